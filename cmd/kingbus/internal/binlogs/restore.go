package binlogs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin"
	"kingbus/internal/admin/api"
	"kingbus/internal/admin/remote"
	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/recovery/restore"
)

// restoreKind is one of the subcommands of `kingbus restore`.
type restoreKind int

const (
	intoDirectory restoreKind = iota
	ofTables
	onSpareServer
)

// restoreFlags has the flags of all kinds of restore.
type restoreFlags struct {
	to, before, server, passwordFile, backupGTIDs string

	skip        []string
	dry         bool
	replay      restoring
	ask         func() (*cli.Client, error)
	fromArchive *archiveRestore
	fromBackup  *backupRestore
	tables      *tableRestore
}

const toHelp = "keep everything that was committed before this `time`, like 2026-01-31 14:00:00 (UTC), or before so " +
	`long ago, like 2h; "latest" replays the binlog to its end`

func addRestoreFlags(cmd *cobra.Command, p cli.Process) *restoreFlags {
	p.Patience = cli.StoreWaitFlag(cmd, p)
	f, flags := &restoreFlags{replay: restoring{p: p, out: cli.JSONFlag(cmd, p)}}, cmd.Flags()
	on := &f.replay.on
	flags.StringVar(&f.to, "to", "", toHelp+`; "backup" restores a backup as it is, without the binlog`)
	flags.StringVar(&f.before, "before-gtid", "", "keep everything before this transaction")
	flags.StringVar(&f.server, "server", "", "the source, as `HOST[:PORT]` (default: the one that a node names)")
	flags.StringVar(&on.User, "user", "", "account on the server")
	flags.StringVar(&f.passwordFile, "password-file", "",
		"file with the password of --user, \"-\" for standard input, \"\" to be asked for it")
	flags.StringVar(&on.CA, "ssl-ca", "",
		"file with the CA certificates (PEM) that may sign the server's certificate; it must exist on the node")
	cli.AcceptKeyFlag(cmd)
	flags.StringVar(&f.backupGTIDs, "backup-gtids", "", "the GTIDs in the backup: its file xtrabackup_binlog_info, "+
		"@.json or metadata, or a dump; a GTID set; or \"server\" to confirm the server's gtid_executed")
	flags.StringArrayVar(&f.skip, "skip-gtid", nil, "leave this transaction or GTID set out of the replay; can be "+
		"repeated. The restored data then differ from those of all other servers")
	flags.StringVar(&on.ReplicateFrom, "replicate-from", "", "HOST[:PORT] at which the server reaches kingbus, "+
		"if it cannot use the nodes' own addresses, as behind NAT or outside of Kubernetes")
	flags.IntVar(&on.History, "history", 0, "number of the binlog's history, as kingbus status lists them. A "+
		"reset or restore of the source begins a new one. Needed only if several histories have the same time "+
		"or GTIDs")
	flags.BoolVar(&f.dry, "dry-run", false, "only make the checks, and print the plan")
	f.replay.despite = cli.DespiteFlag(cmd, p, restore.Kinds...)
	cli.StrictFlag(cmd, cli.WorkLeft)
	f.ask, f.fromArchive = cli.AskFlags(cmd, p), restoreArchiveFlags(cmd)
	f.fromBackup = backupRestoreFlags(cmd, f.replay.out, f.fromArchive)
	f.fromBackup.despite = f.replay.despite
	f.tables = tableRestoreFlags(cmd, f.fromBackup, f.ask)
	cmd.MarkFlagsMutuallyExclusive("to", "before-gtid")
	p.CompleteFlag(cmd, "to", cobra.FixedCompletions([]string{latest}, cobra.ShellCompDirectiveNoFileComp))
	return f
}

func (f *restoreFlags) run(cmd *cobra.Command, kind restoreKind) error {
	plan, err := restoreRequest(f.to, f.before)
	if err = f.fromBackup.checkMoment(cmd, kind, f.to, err); err != nil {
		return cli.WithCode(cli.ExitUsage, err)
	}
	if err := f.fromBackup.checkClone(cmd, kind); err != nil {
		return cli.WithCode(cli.ExitUsage, err)
	}
	if plan.SkipGTIDs, err = skipGTIDs(f.skip); err != nil {
		return cli.UsageError("--skip-gtid: %w", err)
	}
	if plan.SecondsAgo != nil { // pinAge replaces this time if the plan names a transaction
		f.replay.p.Pin("to", "--to", timeAgo(*plan.SecondsAgo).UTC().Format(time.RFC3339Nano))
	}
	f.acceptNamed(plan)
	// A replica gets the rest from the cluster. A restore of tables waits for the source's GTIDs.
	if !f.fromBackup.into.Replica {
		f.fromArchive.catchUp = new(catchUp(f.replay.p, f.ask, plan.Latest && kind != ofTables))
		f.fromArchive.catchUp.Until = plan.Time
		if plan.SecondsAgo != nil {
			f.fromArchive.catchUp.Until = timeAgo(*plan.SecondsAgo)
		}
	}
	plan.Server = f.replay.on
	f.fromBackup.moment, f.fromBackup.into.DryRun = plan, f.dry
	if kind == ofTables {
		return f.tables.run(cmd, f.server, f.passwordFile)
	}
	err = refuseFlags(cmd, "needs `kingbus restore table`", "as", "exclude", "yes", "full-replay", "resume")
	if err != nil {
		return err
	}
	if kind == intoDirectory {
		return f.fromBackup.run(cmd)
	}
	return f.runReplay(cmd, plan)
}

// acceptNamed accepts the doubts whose risks other flags name.
func (f *restoreFlags) acceptNamed(plan api.PlanRestore) {
	despite := f.replay.despite
	if plan.SkipGTIDs != "" {
		despite.Accept("skip")
	}
	if f.fromArchive.end != "" {
		despite.Accept("archive")
	}
	if f.fromBackup.into.Replica { // it gets the rest from the cluster
		despite.Accept(restore.EndKinds...)
	}
}

func (f *restoreFlags) runReplay(cmd *cobra.Command, plan api.PlanRestore) error {
	err := refuseFlags(cmd, "needs `kingbus restore into`", "backup", "start", "replica", "mysqld", "run-as")
	if err != nil {
		return err
	}
	r := &f.replay
	if plan.BackupGTIDs, err = r.backupGTIDs(f.backupGTIDs); err != nil {
		return cli.UsageError("--backup-gtids: %w", err)
	}
	if r.on.User == "" {
		return cli.UsageError("give an account of the server on which the backup was restored: --user NAME")
	}
	if r.on.Host, r.on.Port, err = input.Server(f.server, 3306); err != nil {
		return cli.UsageError("the server: %w", err)
	}
	r.on.AcceptKeys = cmd.Flag(cli.AcceptKey).Value.String()
	direct, err := f.fromArchive.check(cmd, plan)
	if err == nil && !direct {
		err = r.useNode(f.ask)
	}
	if err != nil {
		return err
	}
	if r.on.Password, err = cli.ReadSecret(r.p, f.passwordFile); err != nil {
		return err
	}
	return r.onServer(cmd.Context(), plan, f.fromArchive, direct, f.dry)
}

// useNode lets a node answer the requests.
func (r *restoring) useNode(ask func() (*cli.Client, error)) error {
	c, err := ask()
	if err == nil {
		r.c = remote.NodeRestorer{Client: c.Client}
	}
	return err
}

// onServer restores a running server, through a node or directly from the archive.
func (r *restoring) onServer(
	ctx context.Context, plan api.PlanRestore, fromArchive *archiveRestore, direct, dry bool,
) (err error) {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	plan.Server = r.on
	if direct {
		err = fromArchive.run(ctx, r, plan, dry)
	} else if err = r.plan(ctx, plan); err == nil && !dry {
		err = r.run(ctx)
	}
	return cli.WithCode(cli.ExitFailed, r.report(err))
}

// latest is the value of --to for everything that kingbus has.
const latest = "latest"

// restoreRequest returns the request for the one flag that is set.
func restoreRequest(to, before string) (r api.PlanRestore, err error) {
	switch {
	case before != "":
		r.BeforeGTID = before
		if _, err = gtid.ParseAnyGTID(before); err != nil {
			err = fmt.Errorf("--before-gtid: %w", err)
		}
	case strings.EqualFold(strings.TrimSpace(to), latest):
		r.Latest = true
	default:
		if r.Time, r.SecondsAgo, err = parseTime("to", to); err != nil {
			err = fmt.Errorf("%w; --to also takes %q", err, latest)
		}
	}
	return r, err
}

// skipGTIDs returns the values of --skip-gtid as one set.
func skipGTIDs(values []string) (string, error) {
	if slices.ContainsFunc(values, func(v string) bool { return strings.Trim(v, ", \t\n") == "" }) {
		return "", errors.New("the value is empty, so the replay would skip nothing")
	}
	set, err := gtid.ParseAnySet(strings.Join(values, ","))
	return set.Line(), err
}

// backupGTIDs returns the value of --backup-gtids for the node. A file is replaced by the GTIDs in
// it.
func (r *restoring) backupGTIDs(value string) (string, error) {
	if b, err := restore.ParseBackup(value); err == nil && (value == "" || b.AsServer || !b.GTIDs.IsEmpty()) {
		return value, nil
	}
	file, err := os.Open(value)
	if err != nil {
		return "", fmt.Errorf("this is neither a GTID set nor a file that can be read: %w", err)
	}
	defer func() { _ = file.Close() }() // only read
	set, warnings, err := restore.ReadBackup(file)
	if err != nil {
		return "", fmt.Errorf("%s: %w", value, err)
	}
	r.warnings = warnings
	return set.Line(), nil
}

// restoring is a restore of a server.
type restoring struct {
	p        cli.Process
	out      cli.Printer
	despite  *cli.Despite
	c        remote.Restorer
	on       api.RestoredServer
	found    restore.Plan
	far      *restore.Progress // set when the server is restored
	backup   string            // its GTIDs, as in the request for the plan
	skip     string            // likewise
	moment   string            // for messages
	warnings []string          // about the file of the backup
	// again is the flag with which the same command names the same moment later.
	again string
	// refused means that the plan has doubts that are not accepted.
	refused bool
}

// Restored is what `kingbus restore --json` prints.
type Restored struct {
	Server string            `json:"server"`
	Done   bool              `json:"done"` // false after --dry-run
	Plan   restore.Plan      `json:"plan"`
	Result *restore.Progress `json:"result,omitempty"`
	Doubts restore.Doubts    `json:"doubts,omitempty"`
}

// report prints the JSON of a restore that has ended without an error, or was refused for its doubts. It returns err.
func (r *restoring) report(err error) error {
	if err != nil && !r.refused {
		return err
	}
	noDoubt := func(warning string) bool { return !slices.Contains(r.found.Doubts.Texts(), warning) }
	r.p.DoubtIf(slices.ContainsFunc(r.found.Warnings, noDoubt), cli.HasWarnings)
	r.p.DoubtIf(r.far != nil && slices.ContainsFunc(r.far.Warnings, noDoubt), cli.WorkLeft)
	if r.far != nil {
		err = cli.Unfinished(r.despite.Open(reasonsOf(r.doubts())...), r.address()+" is restored", "")
	}
	return errors.Join(err, r.out.Data(Restored{r.address(), r.far != nil, r.found, r.far, r.doubts()}))
}

// doubts returns those of the plan, and those that the server has shown after its replay.
func (r *restoring) doubts() restore.Doubts {
	if r.far == nil {
		return r.found.Doubts
	}
	return r.found.Doubts.With(r.far.Doubts)
}

func (r *restoring) address() string {
	return mysqlctl.Server{Host: r.on.Host, Port: r.on.Port}.Address()
}

// plan finds the moment, and prints what the server will have. It refuses doubts that are not accepted.
func (r *restoring) plan(ctx context.Context, ask api.PlanRestore) (err error) {
	ctx, end := showingSearch(ctx, r.p.Stderr)
	r.found, err = r.c.Plan(ctx, ask)
	end()
	if err != nil {
		return err
	}
	r.found.Doubt("backup", r.warnings...)
	r.backup, r.skip, r.moment = ask.BackupGTIDs, ask.SkipGTIDs, momentText(ask, r.holder())
	if r.found.Kept {
		r.moment = "everything up to the end of the unfinished restore" + except(ask)
	} else if ask.SecondsAgo != nil && r.found.Next != nil {
		r.again = fmt.Sprintf(", with --before-gtid %s instead of --to", r.found.Next.GTID)
	}
	flavour := "MySQL"
	if binlog.IsMariaDB(r.found.Version) {
		flavour = "MariaDB"
	}
	w := tabwriter.NewWriter(r.out.Steps(), 0, 8, 2, ' ', 0)
	fmt.Fprintf(w, "server\t%s, %s %s\n", r.address(), flavour, cli.Printable(r.found.Version))
	printReplay(w, r.found, r.moment, r.holder())
	if err := w.Flush(); err != nil {
		return err
	}
	pinAge(r.p, ask, r.found)
	err = r.despite.Refuse(reasonsOf(r.found.Doubts)...)
	r.refused = err != nil
	return err
}

// theArchive holds the binlog of a restore without a node. The nodes may have later transactions.
const theArchive = "the archive"

// holder names what has the binlog of the restore.
func (r *restoring) holder() string {
	if _, direct := r.c.(admin.DirectRestore); direct {
		return theArchive
	}
	return "kingbus"
}

// printReplay writes the rows of a plan that all restores have.
func printReplay(w io.Writer, p restore.Plan, moment, holder string) {
	fmt.Fprintf(w, "its GTIDs\t%s\nmoment\t%s\n", cmp.Or(p.Executed.Line(), "none"), moment)
	fmt.Fprintf(w, "last transaction\t%s\n", transactionText(p.Last, "none that kingbus can read"))
	fmt.Fprintf(w, "first one left out\t%s\n", transactionText(p.Next, "none: "+holder+" has no later one"))
	if !p.ArchiveComplete.IsZero() {
		fmt.Fprintf(w, "archive\tcomplete up to %s\n", zoned(p.ArchiveComplete))
	}
	fmt.Fprintf(w, "to replay\t%s, up to %s\n", cli.Count(p.Left, "transaction"), cli.Printable(p.End.String()))
	for _, warning := range p.Warnings {
		fmt.Fprintf(w, "WARNING\t%s\n", cli.Printable(warning))
	}
}

// momentText describes the moment of a request. It returns "" if the request names none.
func momentText(ask api.PlanRestore, holder string) string {
	switch {
	case ask.Latest:
		return "everything that " + holder + " has" + except(ask)
	case ask.BeforeGTID != "":
		return "everything before " + ask.BeforeGTID + except(ask)
	case !ask.Time.IsZero():
		return "everything before " + zoned(ask.Time) + except(ask)
	case ask.SecondsAgo != nil:
		return "everything before " + zoned(timeAgo(*ask.SecondsAgo)) + except(ask)
	}
	return ""
}

func except(ask api.PlanRestore) string {
	if ask.SkipGTIDs == "" {
		return ""
	}
	return ", except " + ask.SkipGTIDs
}

// zoned returns a time with its zone. If this machine has another zone, the time there follows,
// because people may have meant that.
func zoned(t time.Time) string {
	const form = "2006-01-02 15:04:05.999999 MST"
	text := t.UTC().Format(form)
	if _, offset := t.Local().Zone(); offset != 0 {
		text += " (" + t.Local().Format(form) + ")"
	}
	return text
}

func transactionText(t *restore.Transaction, none string) string {
	switch {
	case t == nil:
		return none
	case t.GTID == "":
		return "committed at " + zoned(t.Committed)
	}
	return fmt.Sprintf("%s, committed at %s", cli.Printable(t.GTID), zoned(t.Committed))
}

// run replays the binlog, and shows the progress until the server has the data of the moment.
func (r *restoring) run(ctx context.Context) error {
	shown := cli.NewProgress(r.p.Stderr, "transactions")
	far, err := remote.Replay{
		Step: r.step, Total: r.found.Left, Again: r.again,
		Request: api.RestoreServer{
			Server:      r.on,
			End:         r.found.End,
			BackupGTIDs: r.backup,
			SkipGTIDs:   r.skip,
			Doubts:      r.found.Doubts.Inherited(),
			JudgeAfter:  r.found.JudgeAfter,
		},
		Progress: func(done uint64) { shown.Show("replaying", done, r.found.Left) },
	}.Run(ctx)
	shown.End()
	if err != nil {
		return err
	}
	r.far = &far
	return r.done(r.out.Steps(), far)
}

func (r *restoring) step(ctx context.Context, ask api.RestoreServer) (restore.Progress, error) {
	ctx, end := showingSearch(ctx, r.p.Stderr)
	defer end()
	return r.c.Step(ctx, ask)
}

func (r *restoring) done(out io.Writer, far restore.Progress) error {
	_, err := fmt.Fprintf(out, "%s has %s, and replicates no more\n", r.address(), r.moment)
	if err == nil && far.EventsOff {
		_, err = fmt.Fprintln(out, "its event scheduler is off: SET GLOBAL event_scheduler = ON starts it")
	}
	printWarnings(out, far.Warnings, r.doubts())
	printDoubts(out, r.doubts())
	return err
}
