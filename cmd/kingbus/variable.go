package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"kingbus/internal/admin"
	"kingbus/internal/archive/upload"
	"kingbus/internal/settings/variable"
	"kingbus/internal/switchover"
	"kingbus/internal/verdict"
)

func configShowCommand(p process) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "show",
		Short:   "Show the variables that can be changed for all nodes without a restart",
		Example: "  kingbus config show\n  kingbus config show --json",
	}
	return listing(p, cmd, variablesPath, func(_ context.Context, _ *client, list []variable.Shown) error {
		w := tabwriter.NewWriter(p.stdout, 0, 8, 2, ' ', 0)
		fmt.Fprintln(w, "VARIABLE\tVALUE\tUNIT\tSET BY")
		for _, v := range list {
			by := "this node, --" + v.Setting
			if v.Set {
				by = "the cluster"
				if v.Own != v.Value {
					by += "; this node has " + v.Own
				}
			}
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", printable(v.Name), printable(v.Value), v.Unit, printable(by))
		}
		return w.Flush()
	})
}

func configSetCommand(p process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set NAME=VALUE…",
		Short: "Change variables on all nodes, without a restart (SET PERSIST)",
		Long: `Change variables on all nodes, without a restart, as the statement SET PERSIST does.
If one of them cannot be changed, none is. ` + "`kingbus config show`" + ` lists the variables.

A shorter retention of the archive waits for an hour before it removes files. The command says
how many.`,
		Example: `  kingbus config set binlog_expire_logs_seconds=604800 kingbus_retain_size=500000000000
  kingbus config set kingbus_acknowledge=quorum+1`,
		Args: cobra.MinimumNArgs(1),
	}
	yes := cmd.Flags().Bool("yes", false, "let a shorter retention of the archive apply without waiting for an hour")
	return asking(p, cmd, nil, func(ctx context.Context, c *client, args []string) error {
		set, failover := map[string]string{}, false
		for _, arg := range args {
			name, value, ok := strings.Cut(arg, "=")
			if _, twice := set[name]; !ok || name == "" || twice {
				return usageError("%q is not NAME=VALUE, or was given twice", arg)
			}
			set[name] = value
			failover = failover || strings.Contains(strings.ToLower(name), "failover")
		}
		var before upload.Status
		retention := slices.ContainsFunc(args, limitsArchive)
		if retention && !*yes {
			before = c.archiveStatus(ctx)
		}
		change := admin.VariablesChange{Set: set, Confirm: retention && *yes}
		if err := c.change(ctx, http.MethodPatch, variablesPath, change); err != nil {
			return err
		}
		_, err := fmt.Fprintln(p.stdout, "changed on all nodes")
		c.warnOfExpiring(ctx, p.stderr, before)
		if failover {
			c.warnOfFailover(ctx, p.stderr)
		}
		return err
	})
}

// warnOfFailover says why an automatic failover would not happen. The change has succeeded, so a node
// that does not answer now is no error.
func (c *client) warnOfFailover(ctx context.Context, out io.Writer) {
	v := c.failoverVerdict(ctx)
	// The verdict has the leader's last survey of the servers, which can be older than a rejoin.
	if v.Next != "" && v.To == "" && c.hasCandidate(ctx) {
		const every, attempts = 250 * time.Millisecond, 20
		for i := 0; i < attempts && v.Next != "" && v.To == ""; i++ {
			time.Sleep(every)
			v = c.failoverVerdict(ctx)
		}
	}
	if v.Next != "" {
		fmt.Fprintf(out, "warning: failover: %s\nwhat to do: %s\n", printable(v.Text), printable(v.Next))
	}
}

// failoverVerdict returns whether kingbus would fail over, or zero if the node does not answer.
func (c *client) failoverVerdict(ctx context.Context) verdict.Failover {
	var st admin.Status
	if _, err := c.read(ctx, statusPath, &st); err != nil {
		return verdict.Failover{}
	}
	return admin.VerdictOf(st.Source).Failover
}

// hasCandidate reports whether a rehearsal finds a server that can replace the source now.
func (c *client) hasCandidate(ctx context.Context) bool {
	var sw switchover.Switch
	return c.answer(ctx, switchPath, admin.SwitchSource{Failover: true, DryRun: true}, &sw) == nil
}

func configResetCommand(p process) *cobra.Command {
	cmd := &cobra.Command{
		Use: "reset NAME…", Short: "Reset variables, so that the settings of each node apply again (RESET PERSIST)",
		Example: "  kingbus config reset binlog_expire_logs_seconds",
		Args:    cobra.MinimumNArgs(1),
	}
	return changing(p, cmd, nil, func(args []string) (request, error) {
		if slices.Contains(args, "") {
			return request{}, usageError("the name of a variable is empty")
		}
		return request{http.MethodPatch, variablesPath, admin.VariablesChange{Reset: args},
			"reset: the settings of each node apply"}, nil
	})
}
