package monitor

import (
	"context"
	"fmt"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
	"kingbus/internal/health"
)

func findingCommand(p cli.Process) *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "finding",
		Short: "Accept a finding that is intended, such as a database without a binlog",
		Long: `Accept a finding of "kingbus check" that is intended. It then blocks nothing and raises no
alert. The status and the check name it as an exception to their claims.`,
		Example: "  kingbus finding accept binlog_filter\n  kingbus finding list",
	}, findingListCommand(p), findingAcceptCommand(p), findingRevokeCommand(p))
}

func findingListCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the accepted findings", Example: "  kingbus finding list"}
	return cli.Listing(p, cmd, api.OpListAcceptedFindings,
		func(_ context.Context, _ *cli.Client, all health.Accepted) error {
			w := tabwriter.NewWriter(p.Stdout, 0, 8, 2, ' ', 0)
			if len(all) == 0 {
				fmt.Fprintln(w, "no finding is accepted; `kingbus check` shows the present ones")
			}
			for _, a := range all {
				fmt.Fprintf(w, "%s\t%s\n", cli.Printable(a.ID), cli.Printable(a.Text))
			}
			return w.Flush()
		})
}

const acceptHelp = `Tell kingbus that a problem which ` + "`kingbus check`" + ` reports is intended. CODE is the word
in brackets at the end of that finding. It then raises no alert, and no longer blocks a goal of
the check, or an action such as a promotion. The risk remains, so the status still mentions it,
until you run ` + "`kingbus finding revoke CODE`" + `.

The command accepts the finding as it is now on all servers, or on SERVER if you name one. What
you accept is the present value, such as a particular binlog filter. So the acceptance also
covers any other server with that value, and survives a failover. If the value changes, kingbus
reports a new finding.

Findings about one event, such as crashed_relaxed or backup_test_failed, end for good instead.`

func findingAcceptCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "accept CODE [SERVER]",
		Short:   "Accept the present findings with a code",
		Long:    acceptHelp,
		Example: "  kingbus finding accept binlog_filter\n  kingbus finding accept unverified_copy db1",
		Args:    cobra.RangeArgs(1, 2),
	}
	out := cli.JSONFlag(cmd, p)
	return cli.Asking(p, cmd, nil, func(ctx context.Context, c *cli.Client, args []string) error {
		ask := api.AcceptFinding{ID: findingCode(args[0]), Server: strings.Join(args[1:], "")}
		accepted, err := api.OpAcceptFinding.Call(ctx, c.Client, ask)
		if err != nil {
			return err
		}
		var lines []string
		for _, f := range accepted {
			lines = append(lines, cli.Printable("accepted for "+f.Server+": "+f.Text))
		}
		return out.Done(strings.Join(lines, "\n"))
	})
}

func findingRevokeCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use: "revoke CODE", Short: "End the acceptance of all findings with a code",
		Example: "  kingbus finding revoke binlog_filter", Args: cobra.ExactArgs(1),
	}
	out := cli.JSONFlag(cmd, p)
	return cli.Asking(p, cmd, nil, func(ctx context.Context, c *cli.Client, args []string) error {
		code := findingCode(args[0])
		if err := api.OpRevokeFinding.Call(ctx, c.Client, code); err != nil {
			return err
		}
		return out.Done(cli.Printable(code) + " is no longer accepted")
	})
}

// findingCode returns a code as people type or paste it, in its clean form.
func findingCode(text string) string {
	return strings.ReplaceAll(input.Key(strings.Trim(text, "[]() ")), "-", "_")
}
