package binlogs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin"
	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/restorer"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/settings/config"
)

// backupRestore has the flags of a restore from a backup in the archive.
type backupRestore struct {
	out     cli.Printer
	archive *archiveRestore
	despite *cli.Despite
	scratch scratchFlags
	into    restorer.Into
	id      string
	// clone counts only with inPlace. variables are its options.
	clone     restorer.Clone
	inPlace   bool
	variables []string
	// alone means that the backup is restored without the binlog.
	alone bool
	// moment has the flags that all restores share. It names no moment without --to and --before-gtid.
	moment api.PlanRestore
	// endProgress removes the progress of the request before other output.
	endProgress func()
}

// backupRestoreFlags adds these flags to a command.
func backupRestoreFlags(cmd *cobra.Command, out cli.Printer, archive *archiveRestore) *backupRestore {
	b, flags := &backupRestore{out: out, archive: archive}, cmd.Flags()
	flags.StringVar(&b.into.Dir, "into", "", "restore a backup of the archive into this empty data `directory`")
	flags.StringVar(&b.id, "backup", "", "use the backup with this `ID` (default: the newest one that fits)")
	flags.StringVar(&b.into.Unit, "start", "", "start this systemd `unit` at the end, like mysql")
	flags.BoolVar(&b.into.Replica, "replica", false, "the server will be a replica of this cluster")
	flags.BoolVar(&b.inPlace, "in-place", false, "DIR has a writable clone of a snapshot: change it, instead of "+
		"fetching a backup")
	flags.StringVar(&b.clone.Dir, "from-dir", "", "with --in-place: `DIR` with the clone, which the command uses up")
	flags.BoolVar(&b.clone.Confirmed, "confirm-clone", false, "with --in-place: DIR is a clone, although it is the "+
		"data directory of this machine's server")
	flags.StringArrayVar(&b.variables, "variable", nil,
		"with --in-place: `NAME=VALUE` of the snapshot's server that affects the stored data, such as "+
			"lower_case_table_names=1 or sync_binlog=1. The archive has those of managed servers")
	b.clone.Wait = archiveWait
	flags.Var((*cli.DurationValue)(&b.clone.Wait), "wait",
		"with --in-place: how long the archive may lack the newest transactions of the snapshot")
	b.scratch.add(flags)
	return b
}

// checkClone checks the flags of a restore in place.
func (b *backupRestore) checkClone(cmd *cobra.Command, kind restoreKind) (err error) {
	switch {
	case !b.inPlace:
		return refuseFlags(cmd, "needs --in-place, which allows the command to change the clone of a snapshot",
			"from-dir", "confirm-clone", "variable", "wait")
	case kind == onSpareServer:
		return errors.New("--in-place needs `kingbus restore into` or `kingbus restore table`")
	case b.alone || cmd.Flags().Changed("backup"):
		return errors.New("--in-place uses no backup: leave out --backup, and name a moment, such as --to latest")
	case kind == ofTables && b.clone.Dir == "":
		return errors.New("--in-place needs the clone of a snapshot: --from-dir DIR")
	case b.clone.Wait < 0:
		return errors.New("--wait cannot be negative")
	case kind == intoDirectory:
		b.clone.Dir = b.into.Dir
	}
	b.clone.Options, err = parseVariables(b.variables)
	return err
}

// onlyAStart ends the dry run of a restore in place.
const onlyAStart = "dry run: nothing was changed. Only a start of the clone shows whether its recovery succeeds, its " +
	"exact GTIDs, and whether a MySQL lacks tablespaces that were outside of its data directory"

// refuseFlags returns a usage error if one of the flags was given. The reason follows its name.
func refuseFlags(cmd *cobra.Command, reason string, names ...string) error {
	for _, name := range names {
		if cmd.Flags().Changed(name) {
			return cli.UsageError("--%s %s", name, reason)
		}
	}
	return nil
}

// checkMoment notes whether the moment is that of the backup. invalid is the error of restoreRequest.
func (b *backupRestore) checkMoment(cmd *cobra.Command, kind restoreKind, to string, invalid error) error {
	flags := cmd.Flags()
	named := flags.Changed("to") || flags.Changed("before-gtid")
	b.alone = input.Word(to) == "backup" || !named && kind != ofTables
	switch {
	case b.alone && !named && !flags.Changed("backup"):
		return errors.New("name the moment: --to TIME, --to latest or --before-gtid GTID")
	case !b.alone && named:
		return invalid
	case !b.alone:
		return nil
	case flags.Changed("backup") && b.id == "":
		return errors.New("--backup is empty: `kingbus backup list` shows the IDs")
	case kind == onSpareServer:
		return errors.New("a backup of the archive needs `kingbus restore into DIR` or `kingbus restore table`")
	}
	return refuseFlags(cmd, "needs the binlog: name a moment, such as --to latest",
		"replica", "skip-gtid", "history", "archive-end")
}

// momentText describes the moment of the flags. It returns "" if they name none.
func (b *backupRestore) momentText() string {
	if b.alone {
		return "the backup as it is"
	}
	return momentText(b.moment, theArchive)
}

// run restores into a directory.
func (b *backupRestore) run(cmd *cobra.Command) error {
	err := refuseFlags(cmd, "cannot be used with --into, which runs a server of its own in that directory",
		"server", "user", "password-file", "ssl-ca", cli.AcceptKey, "backup-gtids", "replicate-from", "mysql-listen",
		"work-dir",
		"from-dir")
	switch {
	case err != nil:
		return err
	case b.into.Dir == "":
		return cli.UsageError("the name of the data directory is empty: give one like /var/lib/mysql")
	case b.into.Replica && b.moment.SkipGTIDs != "":
		return cli.UsageError("--skip-gtid cannot be used with --replica, which needs the data of its source")
	}
	request, err := b.request()
	if err != nil {
		return err
	}
	ctx, stop := untilSignal(cmd.Context())
	defer stop()
	from, err := b.open(ctx, cmd)
	if err != nil {
		return err
	}
	refused := false
	request.Refuse = func(p restorer.Plan) error {
		err := b.refuse(p, p.Doubts)
		refused = err != nil
		return err
	}
	b.into.Accepts = func(doubts restore.Doubts) bool { return len(b.despite.Open(reasonsOf(doubts)...)) == 0 }
	o, err := restorer.RestoreInto(ctx, from, request, b.into)
	b.endProgress()
	if b.inPlace && b.into.DryRun && err == nil {
		fmt.Fprintln(b.out.Steps(), onlyAStart)
		printDoubts(b.out.Steps(), o.Doubts)
	}
	if o.Done {
		b.printOutcome(b.out.Steps(), o)
		printDoubts(b.out.Steps(), o.Doubts)
	}
	b.out.Process.DoubtIf(len(o.XA) > 0 && !b.into.Replica, "XA transactions are still prepared")
	if o.Done || refused || err == nil {
		err = errors.Join(err, b.out.Data(o))
	}
	if err = restorer.OrAlone(err); err == nil {
		err = b.unfinished(o)
	}
	return cli.WithCode(cli.ExitFailed, errors.Join(err, from.Close()))
}

// refuse returns the refusal for some doubts of a plan, or nil.
func (b *backupRestore) refuse(p restorer.Plan, doubts restore.Doubts) error {
	pinAge(b.out.Process, b.moment, p.Plan)
	return b.despite.Refuse(reasonsOf(doubts)...)
}

// unfinished returns the error for the doubts that have shown during a restore, or nil.
func (b *backupRestore) unfinished(o restorer.Outcome) error {
	next := ""
	if o.Start != "" {
		next = "So " + b.into.Unit + " was not started. To accept that, run:\n  " + o.Start
	}
	return cli.Unfinished(b.despite.Open(reasonsOf(o.Doubts)...), o.Dir+" is restored", next)
}

// archiveSettings returns the archive of the flags, the environment or the settings file.
func (b *backupRestore) archiveSettings(cmd *cobra.Command) (config.Archive, error) {
	p := b.out.Process
	in := config.Input{
		Flags: map[string]string{}, Environ: p.Environ, File: cmd.Flag("config").Value.String(), Fallback: p.Settings,
	}
	for _, name := range []string{"archive", "archive-identity-file"} {
		if f := cmd.Flag(name); f.Changed {
			in.Flags[name] = f.Value.String()
		}
	}
	return namedArchive(cli.LoadSettings(cmd, p, in, true))
}

// open opens the archive that the flags, the environment or the settings file name.
func (b *backupRestore) open(ctx context.Context, cmd *cobra.Command) (*archived.Archive, error) {
	p := b.out.Process
	settings, err := b.archiveSettings(cmd)
	if err != nil {
		return nil, err
	}
	cfg, err := b.archive.config()
	if err != nil {
		return nil, err
	}
	if b.alone {
		return readArchive(ctx, p, settings, cfg, archived.OpenBackups)
	}
	from, err := readArchive(ctx, p, settings, cfg, archived.OpenArchive)
	return from, restorer.OrAlone(err)
}

// request returns the request for the flags. It prints the plan and the progress.
func (b *backupRestore) request() (r restorer.Request, err error) {
	r = restorer.Request{Backup: b.id, Dir: b.scratch.workDir, Mysqld: b.scratch.mysqld, RunAs: b.scratch.runAs}
	r.Progress, b.endProgress = backupProgress(b.out.Process)
	if b.inPlace {
		r.Clone = &b.clone
		r.Clone.Say = func(text string) {
			b.endProgress()
			fmt.Fprintln(b.out.Steps(), cli.Printable(text))
		}
	}
	moment := b.momentText()
	r.Planned = func(p restorer.Plan) {
		b.endProgress()
		w := tabwriter.NewWriter(b.out.Steps(), 0, 8, 2, ' ', 0)
		if b.inPlace {
			fmt.Fprintf(w, "clone\t%s, %s\n", cli.Printable(p.Clone), scratch.Release(p.Version))
		} else {
			fmt.Fprintf(w, "backup\t%s, %s, %s\n", p.Backup, scratch.Release(p.Version), config.FormatSize(p.Size))
			fmt.Fprintf(w, "copied from\t%.300s\n", cli.Printable(p.Server))
		}
		if !p.Committed.IsZero() {
			fmt.Fprintf(w, "its data are from\t%s\n", zoned(p.Committed))
		}
		if b.alone {
			fmt.Fprintf(w, "its GTIDs\t%s\nmoment\t%s\n", p.Executed.Line(), moment)
			printWarnings(w, p.Warnings, nil)
		} else {
			printReplay(w, p.Plan, cmp.Or(moment, "everything before "+cli.Printable(p.End.String())), theArchive)
		}
		if p.Replay != nil {
			fmt.Fprintf(w, "replay\t%s\n", wayText(p.Replay))
		}
		if !b.inPlace {
			fmt.Fprintf(w, "tests\t%s\n", p.ProofText())
			fmt.Fprintf(w, "time and disk\t%s\n", restorer.CostText(p.LastTest))
		}
		_ = w.Flush() // a lost terminal must not end the restore
	}
	r.Moment, err = admin.MomentOf(b.moment)
	r.Moment.AnyAge = b.into.Replica
	if moment == "" || b.alone { // the caller finds the moment, or needs none
		return r, nil
	}
	return r, cli.WithCode(cli.ExitUsage, err)
}

// fallsBack implements restorer.Request.FallsBack.
func (b *backupRestore) fallsBack(why string) {
	b.endProgress()
	fmt.Fprintln(b.out.Steps(), "falling back to the full replay, because", cli.Printable(why))
}

func (b *backupRestore) printOutcome(out io.Writer, o restorer.Outcome) {
	state := "A server can start on it as the user " + o.Owner
	if o.Started {
		state = b.into.Unit + " is running"
	}
	fmt.Fprintf(out, "%s is restored. %s\n", o.Dir, state)
	if o.OldFiles != "" {
		fmt.Fprintf(out, "the snapshot's binlog, relay logs, persisted variables and certificates are now %s. No "+
			"server reads them. Delete them when you have checked the result\n", o.OldFiles)
	}
	if len(o.Events) > 0 {
		fmt.Fprintf(out, "disabled scheduled events: %s\n", cli.Printable(strings.Join(o.Events, ", ")))
	}
	if len(o.UnknownEvents) > 0 {
		fmt.Fprintf(out, "the source may have had these disabled: %s\n",
			cli.Printable(strings.Join(o.UnknownEvents, ", ")))
	}
	printWarnings(out, o.Warnings, o.Doubts)
	if o.Options != "" && !b.into.Replica { // a replica needs the present options of the source
		fmt.Fprintf(out, "if this machine lacks the settings of the backed-up server, such as its time zone, run "+
			"`kingbus server install --options %s --restart` before applications connect\n", input.Shell(o.Options))
	}
	if b.into.Replica { // replication ends its XA transactions, and a switchover enables its events
		host, _ := os.Hostname()
		fmt.Fprintf(out, "next: when the server runs, run `kingbus server prepare %s --user DBA` on the source's "+
			"machine, or on another node. DBA is your administrator\n",
			cli.Printable(input.Shell(cmp.Or(host, "HOST"))))
		return
	}
	if len(o.Events) > 0 {
		lacking := ", which the saved settings lack"
		if b.inPlace { // it saves none
			lacking = ""
		}
		fmt.Fprintln(out, "if the server becomes a source, enable them again: ALTER DEFINER = … EVENT … ENABLE. "+
			"They run only with event_scheduler = ON"+lacking)
	}
	for _, xid := range o.XA {
		fmt.Fprintf(out, "WARNING: the XA transaction %s is prepared. It keeps its locks until XA COMMIT or "+
			"XA ROLLBACK\n", cli.Printable(xid))
	}
}

// backupProgress returns a function that shows the steps of a backup or a restore. end removes the bar
// before other output. Both are safe for concurrent use.
func backupProgress(p cli.Process) (show scratch.Progress, end func()) {
	var mu sync.Mutex
	shown, last := cli.NewProgress(p.Stderr, ""), ""
	stalled, limit := cli.WatchSteps(p), newUnitLimit(p)
	show = func(step, unit string, done, all uint64) {
		mu.Lock()
		defer mu.Unlock()
		if stalled.Note(step, done) {
			limit.extend()
		}
		if step != last {
			shown.End()
			shown, last = cli.NewProgress(p.Stderr, unit), step
		}
		shown.Show(step, done, all)
	}
	return show, func() {
		stalled.Stop()
		mu.Lock()
		defer mu.Unlock()
		shown.End()
	}
}
