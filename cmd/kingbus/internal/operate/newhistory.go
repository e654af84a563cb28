package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
	"kingbus/internal/storage/history"
)

func sourceNewHistoryCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "new-history",
		Short: "Follow a source that was restored or reset, or has purged binlog that kingbus lacks",
		Long: `Follow a source that does not continue the binlog of kingbus. It was restored to an earlier
time, or reset. Or it has purged files that kingbus has not read. Or it is another server,
and lacks transactions or GTIDs: set its address with kingbus source change first.

The command shows the transactions that only kingbus has, those that it will never get, and
what happens to each replica, managed server and slot. Then it asks for confirmation.

Nodes, accounts, settings and the archive stay. The old history stays readable for export,
archive get and restore. A client that has abandoned transactions, or would miss any, gets
error 1236. All others continue.`,
		Example: "  kingbus source new-history --dry-run\n  kingbus source new-history",
		Args:    cobra.NoArgs,
	}
	var r history.Request
	flags := cmd.Flags()
	dry := flags.Bool("dry-run", false, "only show what differs, and what would happen")
	yes := flags.Bool("yes", false, "do not ask for confirmation")
	asJSON := flags.Bool("json", false, "print the plan as JSON")
	flags.StringVar(&r.Start, "start", "", "the source's first file in the new history: oldest (default), current, "+
		"or its name. kingbus never gets the transactions before it")
	flags.BoolVar(&r.Restored, "restored", false, "confirm that a MariaDB was restored to its gtid_slave_pos, if "+
		"kingbus cannot tell that from a reset")
	reused := flags.String("reused", "", "GTID set that stands for other data on the source")
	skipped := flags.String("skipped", "", "GTID set that restore --skip-gtid has left out on the source. Later "+
		"restores of older backups leave it out, too")
	return cli.Asking(p, cmd, nil, func(ctx context.Context, c *cli.Client, _ []string) (err error) {
		if r.Reused, err = history.ParseReused(*reused); err != nil {
			return cli.UsageError("--reused: %w", err)
		}
		if r.Skipped, err = history.ParseReused(*skipped); err != nil {
			return cli.UsageError("--skipped: %w", err)
		}
		r.Start, r.DryRun = input.FileName(r.Start), true
		plan, err := newHistory(ctx, c, r)
		if err != nil {
			return err
		}
		if !*asJSON {
			err = printPlan(p.Stdout, plan)
		}
		if err == nil && plan.Obstacle != "" {
			err = errors.New(cli.Printable(plan.Obstacle))
		}
		if err == nil && !*dry {
			r.DryRun, r.Confirm = false, plan.ID
			plan, err = beginHistory(ctx, p, c, r, plan, *yes)
		}
		if *asJSON {
			return errors.Join(err, cli.WriteJSON(p.Stdout, plan))
		}
		if err == nil {
			_, err = fmt.Fprintln(p.Stdout, historyResult(plan, *dry))
		}
		return err
	})
}

// historyWord is the answer that confirms a new history.
const historyWord = "new history"

// beginHistory asks for confirmation, and carries out a plan.
func beginHistory(
	ctx context.Context, p cli.Process, c *cli.Client, r history.Request, plan history.Plan, yes bool,
) (history.Plan, error) {
	switch {
	case yes || plan.History == nil:
	case !cli.IsTerminal(p.Stdin) || !cli.IsTerminal(p.Stderr):
		return plan, errors.New("nothing was changed: without a terminal, confirm with --yes")
	case !cli.ConfirmWord(p, historyWord):
		return plan, errors.New("nothing was changed")
	}
	done, err := newHistory(ctx, c, r)
	if err != nil {
		return plan, err
	}
	return done, nil
}

func historyResult(plan history.Plan, dry bool) string {
	switch {
	case dry:
		return "nothing was changed"
	case plan.Begun:
		return fmt.Sprintf("history %d has begun; `kingbus status` shows the connection to the source",
			plan.History.Number)
	}
	return "no new history is needed; `kingbus status` shows the connection to the source"
}

func newHistory(ctx context.Context, c *cli.Client, r history.Request) (history.Plan, error) {
	last, err := api.OpBeginHistory.Call(ctx, c.Client, r, nil)
	if err != nil {
		return history.Plan{}, cli.WorkError("comparison", err)
	}
	return *last.Plan, nil
}

func printPlan(out io.Writer, plan history.Plan) error {
	w := tabwriter.NewWriter(out, 15, 8, 2, ' ', 0)
	for _, row := range plan.Rows() {
		fmt.Fprintf(w, "%s\t%s\n", cli.Printable(row[0]), cli.Printable(row[1]))
	}
	return w.Flush()
}
