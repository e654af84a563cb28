package binlogs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/restorer"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/recovery/backup/table"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/recovery/search"
)

// tableRestore is one run of `kingbus restore table`.
type tableRestore struct {
	*backupRestore
	ask    func() (*cli.Client, error)
	names  []string
	as     string
	resume string
	except []string
	yes    bool
	full   bool
	wanted table.Request
	source mysqlctl.Server
	dialer dialer.Dialer
	later  table.Later
	behind bool // the archive may lack transactions of the source
	result RestoredTables
	// managed asks the node that has named the source, or else the archive.
	managed func(context.Context) ([]mysqlctl.Server, error)
}

// RestoredTables is what `kingbus restore table --json` prints.
type RestoredTables struct {
	Server string        `json:"server"`
	Done   bool          `json:"done"` // false after --dry-run, with Resume, and if something is missing
	Drop   *table.Drop   `json:"drop,omitempty"`
	Plan   restorer.Plan `json:"plan"`
	Result *table.Plan   `json:"result,omitempty"`
	// Script is the file with the objects that the operator has to create.
	Script string `json:"script,omitempty"`
	// Resume is the file for --resume, if doubts have left the copies under their temporary names.
	Resume string `json:"resume,omitempty"`
	// Doubts has all reasons why the result may not be exact.
	Doubts restore.Doubts `json:"doubts,omitempty"`
}

// tableRestoreFlags adds the flags for a table to a command.
func tableRestoreFlags(cmd *cobra.Command, from *backupRestore, ask func() (*cli.Client, error)) *tableRestore {
	t, flags := &tableRestore{backupRestore: from, ask: ask}, cmd.Flags()
	flags.StringArrayVar(&t.names, "table", nil, "restore this `DATABASE.TABLE` or 'DATABASE.*' into the source")
	flags.StringVar(&t.as, "as", "", "restore under this `NAME`, like orders_old, or 'shop_old.*' for a database. "+
		"The copy has no triggers and foreign keys")
	flags.StringArrayVar(&t.except, "exclude", nil, "leave out this `TABLE` of the database; can be repeated")
	flags.BoolVar(&t.yes, "yes", false, "change the source without asking")
	flags.BoolVar(&t.full, "full-replay", false, "replay the binlog for all tables, and not only for the requested "+
		"ones and their ancestors")
	flags.StringVar(&t.resume, "resume", "", "finish a restore that has stopped at a doubt, from the `FILE` that it "+
		"has named")
	return t
}

func (t *tableRestore) run(cmd *cobra.Command, server, passwordFile string) (err error) {
	if err := t.checkFlags(cmd); err != nil {
		return cli.WithCode(cli.ExitUsage, err)
	}
	defer t.dialer.Close()
	if err := t.findSource(cmd, server); err != nil {
		return err
	}
	if t.source.Password, err = cli.ReadSecret(t.out.Process, passwordFile); err != nil {
		return err
	}
	ctx, stop := untilSignal(cmd.Context())
	defer stop()
	signal.Ignore(syscall.SIGPIPE) // the temporary tables must be removed
	if t.resume != "" {
		return cli.WithCode(cli.ExitFailed, t.finishHeld(ctx))
	}
	from, err := t.findMoment(ctx, cmd)
	if err == nil {
		err = restorer.OrAlone(t.restore(ctx, from))
	}
	if from != nil {
		err = errors.Join(err, from.Close())
	}
	return cli.WithCode(cli.ExitFailed, err)
}

func (t *tableRestore) checkFlags(cmd *cobra.Command) (err error) {
	switch {
	case cmd.Flags().Changed("as") && t.as == "":
		return errors.New("--as is empty: give the name of the copy")
	case t.moment.Server.User == "":
		return errors.New("give an administrator of the source: --user NAME")
	case !t.yes && !t.into.DryRun && !cli.IsTerminal(t.out.Process.Stdin):
		return errors.New("there is no terminal to ask before the source is changed, so give --yes or --dry-run")
	}
	if t.wanted, err = table.ParseRequest(t.names[0], t.as, t.names[1:]...); err != nil {
		return err
	}
	if err := t.wanted.Exclude(t.except...); err != nil {
		return err
	}
	return refuseFlags(cmd, "cannot be used with --table",
		"into", "start", "replica", "backup-gtids", "replicate-from", "mysql-listen")
}

// findSource takes the source from --server, or else from a node. That node, or else the archive, knows its key.
func (t *tableRestore) findSource(cmd *cobra.Command, address string) (err error) {
	if address == "" {
		if address, err = t.askForSource(cmd.Context()); err != nil {
			return cli.WithCode(cli.ExitFailed, fmt.Errorf("%w. Without a node, name the source with --server", err))
		}
	}
	t.source = mysqlctl.Server{User: t.moment.Server.User, CA: t.moment.Server.CA}
	if t.source.Host, t.source.Port, err = input.Server(address, 3306); err != nil {
		return cli.UsageError("--server: %w", err)
	}
	t.source.Name, t.result.Server = t.source.Address(), t.source.Address()
	if t.dialer.Policy != nil {
		return nil
	}
	settings, err := t.archiveSettings(cmd)
	if err != nil {
		return err
	}
	guard, err := cli.ArchiveGuard(cmd.Context(), t.out.Process, settings.URL)
	t.dialer.Policy = guard.Policy
	return cli.WithCode(cli.ExitFailed, err)
}

func (t *tableRestore) askForSource(ctx context.Context) (address string, _ error) {
	c, err := t.ask()
	if err != nil {
		return "", err
	}
	st, err := api.OpGetStatus.Call(ctx, c.Client)
	if err != nil {
		return "", err
	}
	if st.Source.Address == "" {
		return "", errors.New("the cluster has no source")
	}
	t.managed = func(ctx context.Context) (servers []mysqlctl.Server, _ error) {
		list, err := api.OpListServers.Call(ctx, c.Client)
		for _, s := range list {
			servers = append(servers, s.Server)
		}
		return servers, err
	}
	t.dialer.Policy, err = c.ClusterPolicy(ctx)
	return st.Source.Address, err
}

func (t *tableRestore) onSource(ctx context.Context, f func(mysqlctl.Conn) error) error {
	return mysqlctl.Patiently(&t.dialer).On(ctx, t.source, f)
}

// onManaged implements table.Managed. It logs in with the account of the source.
func (t *tableRestore) onManaged(ctx context.Context, f func(mysqlctl.Conn) error) error {
	servers, err := t.managed(ctx)
	if err != nil {
		err = fmt.Errorf("the managed servers are unknown: %w. Without --server, the command asks a node", err)
	}
	for _, s := range servers {
		s.User, s.Password, s.CA = t.source.User, t.source.Password, t.source.CA
		err = errors.Join(err, mysqlctl.Patiently(&t.dialer).On(ctx, s, f))
	}
	if err != nil {
		return fmt.Errorf("%w (see docs/restore.md#old-tables)", err)
	}
	return nil
}

// archiveWait is how long the archive may get none of the newest transactions of the source, such as the DROP.
const archiveWait = time.Minute

// findMoment checks the source, and opens the archive. If no flag names a moment, it takes that of the DROP.
// Close the archive unless it is nil.
func (t *tableRestore) findMoment(ctx context.Context, cmd *cobra.Command) (*archived.Archive, error) {
	var st instance.State
	err := t.onSource(ctx, func(c mysqlctl.Conn) (err error) {
		if t.wanted, err = t.wanted.Check(ctx, c); err == nil {
			st, err = instance.Need(ctx, c, instance.GTIDs)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	open := func(ctx context.Context) (*archived.Archive, error) { return t.open(ctx, cmd) }
	named := t.momentText() != ""
	from, err := archived.AwaitServer(ctx, open, archiveWait, st, func(lacks error) bool {
		if !named { // a named moment may be archived already
			fmt.Fprintf(t.out.Process.Stderr, "%s: %v; waiting while the archive catches up\n", t.source.Name, lacks)
		}
		return !named
	})
	if from == nil {
		return nil, err
	}
	if err != nil {
		err = fmt.Errorf("%s: %w. The archive is behind, or belongs to another source", t.source.Name, err)
		if !named {
			return from, fmt.Errorf("%w. So the last DROP is unknown: give --before-gtid or --to", err)
		}
		fmt.Fprintf(t.out.Process.Stderr, "WARNING: %v\n", err)
		t.behind = true
	}
	if named {
		return from, nil
	}
	fmt.Fprintln(t.out.Process.Stderr, "searching for the DROP of", cli.Printable(t.wanted.Names(t.wanted.From)))
	drop, err := t.wanted.FindDrop(ctx, searchIn(from))
	if again, ok := errors.AsType[*table.DroppedAgain](err); ok {
		return from, t.chooseDrop(again)
	}
	if err == nil {
		t.result.Drop, t.moment.BeforeGTID = &drop, drop.GTID
		fmt.Fprintf(t.out.Steps(), "found at %s: %s\n", zoned(drop.Time), cli.Printable(drop.Statement))
		printWarnings(t.out.Steps(), drop.Warnings, nil)
	}
	return from, err
}

// chooseDrop returns the refusal that lists the moments, each with its command.
func (t *tableRestore) chooseDrop(again *table.DroppedAgain) error {
	var list strings.Builder
	for _, d := range again.Drops {
		fmt.Fprintf(&list, "\nbefore %s at %s:\n  %s", cli.Printable(fmt.Sprintf("%.80s", d.Statement)), zoned(d.Time),
			t.despite.Command(nil, "--before-gtid", d.GTID))
	}
	return fmt.Errorf("%w. Nothing was changed. Choose a moment, here with the newest first:%s", again, list.String())
}

func searchIn(a *archived.Archive) table.Search { return (&search.Searcher{Binlog: a.Catalogue()}).Run }

// restore runs a scratch server with the data of the moment, and copies from it.
func (t *tableRestore) restore(ctx context.Context, from *archived.Archive) error {
	request, err := t.request()
	if err != nil {
		return err
	}
	defer t.endProgress()
	request.Only, request.FullReplay = t.wanted.Tables(), t.full
	request.FallsBack, request.Moment.AnyAge = t.fallsBack, !t.behind
	request.Refuse = func(p restorer.Plan) error {
		t.result.Plan, t.result.Doubts = p, t.concerning(p.Doubts)
		return t.refused(t.refuse(p, t.result.Doubts))
	}
	if t.into.DryRun {
		if t.result.Plan, err = restorer.Preview(ctx, from, request); err != nil {
			return err
		}
		if err := request.Refuse(t.result.Plan); err != nil {
			return err
		}
		if t.inPlace {
			defer printDoubts(t.out.Steps(), t.result.Doubts)
			return t.out.Result(t.result, onlyAStart)
		}
		return t.out.Result(t.result, "dry run: nothing was restored. The command shows the tables after the replay, "+
			"and asks before it changes the source")
	}
	if t.managed == nil {
		t.managed = from.Managed
	}
	old, err := restorer.Start(ctx, from, request)
	if err != nil {
		return err
	}
	t.endProgress()
	if t.inPlace {
		fmt.Fprintf(t.out.Steps(), "this command uses the clone up: delete %s when it has ended\n",
			cli.Printable(old.Plan.Clone))
	}
	if t.wanted.Selection = old.Selection; old.Selection != nil {
		fmt.Fprintln(t.out.Steps(), "replayed only the rows of", someTables(old.Plan.Replay.Tables))
	}
	t.findLater(ctx, from, old.Plan)
	printWarnings(t.out.Steps(), old.Warnings, slices.Concat(old.Doubts, old.Remarks))
	printWarnings(t.out.Steps(), t.concerning(old.Remarks).Texts(), nil)
	t.result.Plan, t.wanted.Donor = old.Plan, old.Plan.OtherDonor(t.source)
	t.result.Plan.Warnings = slices.Concat(old.Plan.Warnings, old.Warnings)
	replayed := slices.DeleteFunc(t.concerning(old.Doubts), func(d restore.Doubt) bool {
		return d.Kind == "zone" // the source builds its own indexes
	})
	t.result.Doubts = slices.Concat(t.concerning(old.Plan.Doubts), replayed)
	printWarnings(t.out.Steps(), replayed.Texts(), nil) // before the question
	var failed error                                    // it names its server already
	err = old.On(ctx, func(c mysqlctl.Conn) error {
		failed = t.copy(ctx, c, request.Progress)
		return nil
	})
	return errors.Join(err, failed, old.Close())
}

// concerning returns the doubts that may concern a requested table.
func (t *tableRestore) concerning(doubts restore.Doubts) restore.Doubts {
	return slices.DeleteFunc(slices.Clone(doubts), func(d restore.Doubt) bool {
		return !slices.ContainsFunc(t.wanted.Tables(), func(n lexer.TableName) bool {
			return len(restore.Doubts{d}.About(n)) > 0
		})
	})
}

// refused prints the JSON that goes with a refusal. nil stays nil.
func (t *tableRestore) refused(err error) error {
	if err == nil {
		return nil
	}
	return errors.Join(err, t.out.Data(t.result))
}

// judge returns the refusal for the doubts that are known so far. Without --yes, it asks about them first.
func (t *tableRestore) judge(ctx context.Context, plan *table.Plan) error {
	t.endProgress()
	reasons := reasonsOf(slices.Concat(t.result.Doubts, plan.Doubts))
	if t.yes {
		return t.despite.Refuse(reasons...)
	}
	return t.despite.Ask(ctx, reasons...)
}

// wayText describes how a plan replays the binlog.
func wayText(w *restorer.Way) string {
	if w.Full {
		return "full, because " + cli.Printable(w.Reason)
	}
	return "only the rows of " + someTables(w.Tables) + " and of the ancestors by foreign key, unless the backup " +
		"shows an obstacle"
}

func someTables(names []string) string { return cli.Printable(input.Some(names, 10)) }

// findLater looks for tables that were replaced since the moment. Without the binlog, that stays unknown.
func (t *tableRestore) findLater(ctx context.Context, from *archived.Archive, plan restorer.Plan) {
	var err error
	if !t.alone {
		t.later, err = t.wanted.FindLater(ctx, searchIn(from), plan.Plan)
	}
	if err != nil && ctx.Err() == nil {
		fmt.Fprintf(t.out.Process.Stderr, "WARNING: %v\n", err)
	}
	t.later.Incomplete = t.later.Incomplete || t.alone || t.behind || err != nil
}

// copy shows the tables, and copies them if the operator agrees.
func (t *tableRestore) copy(ctx context.Context, old mysqlctl.Conn, show scratch.Progress) error {
	show("counting the rows", "", 0, 0)
	err := t.onSource(ctx, func(c mysqlctl.Conn) (err error) {
		t.result.Result, err = t.wanted.Plan(ctx, old, c, t.later)
		return err
	})
	t.endProgress()
	if err != nil {
		t.saveScript()
		return fmt.Errorf("nothing was changed: %w", err)
	}
	plan, out := t.result.Result, t.out.Steps()
	printTables(out, t.source.Name, plan)
	if !t.inPlace { // a clone is used up, so its rows are copied, and keep their temporary names
		if err := t.judge(ctx, plan); err != nil {
			t.result.Doubts = append(t.result.Doubts, plan.Doubts...)
			return t.refused(err)
		}
	}
	if !t.yes && !cli.Confirmed(ctx, t.out.Process, "yes") {
		return errors.New("nothing was changed")
	}
	plan.Managed, plan.Accepts = t.onManaged, func() bool { return t.judge(ctx, plan) == nil }
	shown := len(plan.Warnings)
	err = plan.Apply(ctx, old, t.onSource, func(step string, done, all uint64) {
		show(cli.Printable(step), "rows", done, all)
	})
	t.endProgress()
	if err != nil {
		return err
	}
	printWarnings(out, plan.Warnings[shown:], plan.Doubts)
	if plan.Held != nil {
		return t.reportHeld(plan)
	}
	return t.report(plan)
}

// report prints the result of a restore that has changed the source.
func (t *tableRestore) report(plan *table.Plan) error {
	out, name := t.out.Steps(), cli.Printable(t.wanted.Names(t.wanted.To))
	t.result.Doubts, t.result.Done = slices.Concat(t.result.Doubts, plan.Doubts), len(plan.Missing) == 0
	t.saveScript()
	t.out.Process.DoubtIf(plan.Script()+t.result.Script != "", cli.WorkLeft)
	if t.result.Done {
		kept := ""
		if n := len(plan.Existing); n > 0 {
			kept = fmt.Sprintf(", apart from %s that the source still has", cli.Count(uint64(n), "object"))
		}
		defer printDoubts(out, t.result.Doubts)
		state := name + " is restored on " + t.source.Name
		return errors.Join(t.out.Result(t.result, state+kept+". The rows were read back and compared"),
			cli.Unfinished(t.despite.Open(reasonsOf(t.result.Doubts)...), state, ""))
	}
	printDoubts(out, t.result.Doubts)
	for _, missing := range plan.Missing {
		fmt.Fprintln(out, "NOT restored:", cli.Printable(missing))
	}
	return errors.Join(t.out.Data(t.result), fmt.Errorf("%s is incomplete on %s: see the lines with NOT restored",
		name, t.source.Name))
}

// saveScript writes the objects that the operator has to create into a new file. The scratch server is gone soon, so
// it prints them if that fails.
func (t *tableRestore) saveScript() {
	if t.result.Result == nil || t.result.Result.Script() == "" {
		return
	}
	script := t.result.Result.Script()
	file, err := t.saveFile("kingbus-by-hand-*.sql", []byte(script))
	if err != nil {
		fmt.Fprintf(t.out.Steps(), "WARNING: %v. The objects to create by hand, as a quoted string: %q\n", err, script)
		return
	}
	t.result.Script = file
	fmt.Fprintln(t.out.Steps(), "the objects to create by hand are in", cli.Printable(file))
}

func printTables(out io.Writer, server string, plan *table.Plan) {
	fmt.Fprintf(out, "\nOn %s:\n", server)
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	if plan.NewDatabase != "" {
		fmt.Fprintf(w, "create\tdatabase %s\n", cli.Printable(plan.NewDatabase))
	}
	for _, t := range plan.Tables {
		fmt.Fprintf(w, "create\ttable %s\trows: %d\tforeign keys: %d\ttriggers: %d\n", cli.Printable(t.As), t.Rows,
			len(t.ForeignKeys), len(t.Triggers))
	}
	for _, p := range plan.Programs {
		fmt.Fprintf(w, "create\t%s\n", cli.Printable(p.String()))
	}
	for _, name := range plan.Existing {
		fmt.Fprintf(w, "keep\t%s, which exists\n", cli.Printable(name))
	}
	for _, missing := range plan.Missing {
		fmt.Fprintf(w, "leave out\t%s\n", cli.Printable(missing))
	}
	_ = w.Flush() // a lost terminal must not end the restore
	printWarnings(out, plan.Warnings, nil)
}
