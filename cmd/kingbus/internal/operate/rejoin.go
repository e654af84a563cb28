package operate

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/admin/remote"
	"kingbus/internal/failover/rejoin"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
)

const rejoinHelp = `Make a server that kingbus manages a read-only replica of the kingbus nodes. You usually do that
with the old source (primary) after a failover.

That server may have errant transactions: changes of data that kingbus never received. They must
be removed first, in one of two ways:

A rewind (--rewind) saves these transactions in the kingbus cluster, reverses their row changes,
and removes their GTIDs. It copies no data.

A rebuild (--rebuild) saves them as a binlog file in the current directory. Then MySQL's CLONE
plugin replaces ALL DATA of the server with a copy of another one. Both servers need the plugin
and the same version, and the account of kingbus needs ` + instance.CloneGrants + `. MariaDB has no
CLONE, so restore a backup there: see docs/errant-transactions.md.

With both flags, the server is rebuilt only if it cannot be rewound. With neither, the command
lists the errant transactions, and asks whether to rebuild.

kingbus does not copy from a server with a replication filter, a delay, or tables of another
engine than InnoDB, because the copy would lack rows. If it cannot check that, the command asks
you at a terminal, even with --rebuild. Without a terminal, it refuses, and prints the command
with --despite that accepts the risk.

A server also needs a rebuild if replication cannot bring it up to date: if it lacks rows that
were imported into the source, as by a dump that sets gtid_purged, or cannot continue after
` + "`kingbus source new-history`" + `. A server that can replicate gets no copy, even with --rebuild. If
you know that its rows are wrong, add --force-copy.`

func serverRejoinCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rejoin NAME",
		Short: "Make a managed server a replica of kingbus, for example the old source after a failover",
		Long:  rejoinHelp,
		Example: "  kingbus server rejoin db1\n  kingbus server rejoin db1 --rewind --dry-run\n" +
			"  kingbus server rejoin db1 --rebuild\n  kingbus server rejoin db1 --rebuild --force-copy --dry-run",
		Args: cobra.ExactArgs(1),
	}
	rebuild := cmd.Flags().Bool("rebuild", false, "if the server needs a copy, replace its data without asking")
	force := cmd.Flags().Bool("force-copy", false, "with --rebuild: replace its data even if it can replicate")
	rewind := cmd.Flags().Bool("rewind", false, "save and remove its errant transactions, without a copy")
	dryRun := cmd.Flags().Bool("dry-run", false, "with --rewind or --rebuild: only print the plan or the refusal")
	out := cli.JSONFlag(cmd, p)
	despite := cli.DespiteFlag(cmd, p)
	cli.StrictFlag(cmd, "--rebuild alone makes no copy, or the state of the server is unknown afterwards")
	return cli.Asking(p, cmd, serverNames, func(ctx context.Context, c *cli.Client, args []string) error {
		r := rejoining{c: c, out: out, name: args[0], rewind: *rewind, rebuild: *rebuild, force: *force}
		r.despite, r.copied = despite, new(bool)
		switch {
		case r.force && (!r.rebuild || r.rewind):
			return cli.UsageError("--force-copy needs --rebuild, and cannot be combined with --rewind")
		case *dryRun && !r.rewind && !r.rebuild:
			return cli.UsageError("--dry-run needs --rewind or --rebuild")
		case *dryRun:
			return r.dryRun(ctx)
		}
		return r.run(ctx)
	})
}

// rejoining is one run of `server rejoin`.
type rejoining struct {
	c               *cli.Client
	out             cli.Printer
	name            string
	rewind, rebuild bool
	force           bool
	despite         *cli.Despite
	copied          *bool // a copy was begun
}

// Rejoined is the JSON of `server rejoin` after a rewind.
type Rejoined struct {
	cli.Changed
	Rewind roster.Rewind `json:"rewind"`
}

// makeReplica rejoins, rewinds or rebuilds the server. The result has an ID after a rewind.
func (r rejoining) makeReplica(ctx context.Context) (rewound roster.Rewind, err error) {
	if r.force {
		return rewound, r.forceCopy(ctx)
	}
	err = r.rejoin(ctx)
	copies := api.HasCode(err, api.CodeSurplus)
	if copies && r.rewind {
		if rewound, err = r.server().Rewind(ctx, r.printRewind); err == nil {
			err = r.rejoin(ctx)
		}
		reason := api.ReasonOf(err)
		copies = r.rebuild && (reason == api.ReasonNotRewindable || api.HasCode(err, api.CodeSurplus))
	}
	if copies {
		rewound, err = roster.Rewind{}, r.replaceData(ctx, err)
	} else if err == nil && r.rebuild && rewound.ID == 0 {
		r.out.Process.DoubtIf(!r.rewind, r.name+" was not rebuilt")
		fmt.Fprintf(r.out.Process.Stderr, "%s was not rebuilt, because it can replicate with its present data; "+
			"--force-copy demands a copy\n", r.name)
	}
	return rewound, err
}

func (r rejoining) run(ctx context.Context) error {
	rewound, err := r.makeReplica(ctx)
	if err != nil {
		return err
	}
	server, unknown := describeServer(ctx, r.c, r.name)
	r.out.Process.DoubtIf(unknown != nil, "the state of "+r.name+" is unknown")
	result := r.name + " is a replica of kingbus"
	if err := r.print(result, server.rejoined(), unknown, rewound); err != nil {
		return err
	}
	return cli.Unfinished(r.despite.Open(r.wrongRows(server.Findings)...), result,
		"`kingbus check` says how to repair it, or how to accept that")
}

// wrongRows returns why the rows of a server that replicates again may be wrong. A difference counts only if the
// operator has asked for a rebuild, and has got none.
func (r rejoining) wrongRows(findings health.Findings) (reasons []cli.Reason) {
	for _, f := range findings.Open() {
		differs := f.ID == health.RowsDiffer || f.ID == health.MissingTables
		if f.ID == health.CrashedRelaxed || differs && r.rebuild && !*r.copied {
			reasons = append(reasons, cli.Reason{Code: f.ID, Text: f.Text})
		}
	}
	return reasons
}

func (r rejoining) print(result string, changes []string, unknown error, rewound roster.Rewind) error {
	if rewound.ID == 0 {
		return writeChanges(r.out, result, changes, unknown)
	}
	if unknown != nil {
		changes = nil
	}
	rewound.Step = roster.RewindDone
	changes = append(changes, fmt.Sprintf("`kingbus server rewinds %d` saves the removed transactions", rewound.ID))
	if *r.out.AsJSON {
		return r.out.Data(Rejoined{cli.Changed{Done: true, Message: result, Details: changes}, rewound})
	}
	return r.out.Done(result, changes...)
}

// replaceData rebuilds the server if the operator wants that. Otherwise, it returns cause.
func (r rejoining) replaceData(ctx context.Context, cause error) error {
	p := r.out.Process
	if !r.rebuild && !cli.IsTerminal(p.Stdin) {
		if server, _ := describeServer(ctx, r.c, r.name); !server.Maria() { // kingbus cannot rebuild a MariaDB
			fmt.Fprintln(p.Stderr, "without a terminal, a rebuild of MySQL needs --rebuild")
		}
		return cause
	}
	fmt.Fprintln(p.Stderr, cause)
	plan, err := api.OpPlanRebuild.Call(ctx, r.c.Client, r.name)
	// After any other error, the doubts about the donor are unknown.
	if err == nil || r.rebuild && api.HasCode(err, api.CodeConflict) {
		if err := r.confirm(plan, cause); err != nil {
			return err
		}
		err = r.copy(ctx, api.RebuildServer{})
	}
	if api.ReasonOf(err) == api.ReasonRejoining { // the leader was quicker
		return r.rejoin(ctx)
	}
	return err
}

// rebuildWord is the answer that confirms the replacement of a server's data.
const rebuildWord = "rebuild"

// confirm returns nil if the data of the server may be replaced, and declined if the operator says no. With --rebuild,
// it asks only about doubts that are not accepted. Without a terminal, it refuses those.
func (r rejoining) confirm(plan rejoin.Rebuild, declined error) error {
	p := r.out.Process
	printRebuildWarnings(p, plan)
	if refusal := r.despite.Refuse(rebuildReasons(plan)...); r.rebuild && (refusal == nil || !cli.IsTerminal(p.Stdin)) {
		return refusal
	}
	if !confirmRebuild(p, r.name, plan) {
		return declined
	}
	return nil
}

// confirmRebuild asks.
func confirmRebuild(p cli.Process, name string, plan rejoin.Rebuild) bool {
	fmt.Fprintf(p.Stderr, "\nALL DATA of %s will be replaced with a copy of %s. Its errant transactions are "+
		"saved first.\nType %q to confirm: ", name, cli.Printable(cmp.Or(plan.From, "another server")), rebuildWord)
	answer, _ := bufio.NewReader(p.Stdin).ReadString('\n') // if reading fails, the answer differs from the word
	if strings.TrimSpace(answer) != rebuildWord {
		fmt.Fprintf(p.Stderr, "not confirmed, so %s keeps its data\n", name)
		return false
	}
	return true
}

func (r rejoining) server() remote.Server { return remote.Server{Client: r.c.Client, Name: r.name} }

func (r rejoining) rejoin(ctx context.Context) error {
	return cli.WatchSteps(r.out.Process).During("rejoining "+r.name, func() error {
		return r.server().Rejoin(ctx, func() {
			fmt.Fprintf(r.out.Process.Stderr, "waiting for the leader, which is working on %s\n", r.name)
		})
	})
}

func (r rejoining) copy(ctx context.Context, ask api.RebuildServer) error {
	*r.copied = true
	return cli.WatchSteps(r.out.Process).During("rebuilding "+r.name, func() error {
		return r.server().Rebuild(ctx, ask, r.saveErrant, r.printStep)
	})
}

func (r rejoining) printRewind(plan roster.Rewind) { r.printStep(rewindPlanText(r.name, plan)) }
func (r rejoining) printStep(text string)          { fmt.Fprintln(r.out.Steps(), text) }

// saveErrant writes the errant transactions into a new file in the current directory.
func (r rejoining) saveErrant(write func(io.Writer) error) error {
	file := unusedName(r.name + "-surplus")
	n, err := cli.WriteNew(file, write)
	if err == nil {
		r.printStep(fmt.Sprintf("wrote %s, %d bytes", file, n))
	}
	return err
}

// unusedName returns a name for a binlog file that does not exist yet. `kingbus server surplus` may have
// written the first one.
func unusedName(stem string) string {
	const most = 1000 // then cli.WriteNew returns the error
	name := stem + ".binlog"
	for i := 2; i < most; i++ {
		if _, err := os.Lstat(name); err != nil {
			break
		}
		name = fmt.Sprintf("%s-%d.binlog", stem, i)
	}
	return name
}
