package operate

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/verdict"
)

func sourcePauseCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "pause-failover DURATION",
		Short: "Pause automatic failover for maintenance; the pause ends by itself",
		Long: `Pause automatic failover for up to a week. The time counts from now, and replaces an earlier
pause. A switchover and a failover on command still work.

If the source is down when the pause ends, kingbus replaces it.`,
		Example: "  kingbus source pause-failover 30min",
		Args:    cobra.ExactArgs(1),
	}
	out := cli.JSONFlag(cmd, p)
	cli.StrictFlag(cmd, "another tool can still fail over")
	return cli.Asking(p, cmd, nil, func(ctx context.Context, c *cli.Client, args []string) error {
		length, err := input.Duration(args[0])
		if err != nil || length < time.Second || length > roster.MaxPause {
			return cli.UsageError("a pause lasts from 1s to 7d, like 30min; " +
				"`kingbus config set failover=off` has no end")
		}
		body := api.PauseFailover{Seconds: length.Seconds()}
		if err := api.OpPauseFailover.Call(ctx, c.Client, body); err != nil {
			return err
		}
		if c.FailoverVerdict(ctx).Code == verdict.FailoverFollow {
			fmt.Fprintln(
				p.Warnings(),
				"warning: with failover=follow, kingbus still follows the other tool: pause it, too",
			)
		}
		return out.Done("automatic failover is paused for " + length.String())
	})
}

func sourceResumeCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "resume-failover",
		Short:   "End the pause of automatic failover now",
		Example: "  kingbus source resume-failover",
		Args:    cobra.NoArgs,
	}
	return cli.Changing(p, cmd, nil, func(ctx context.Context, c *cli.Client, _ []string) (string, error) {
		return "automatic failover is not paused", api.OpResumeFailover.Call(ctx, c.Client)
	})
}

// priorityFlag adds --priority to a command. set gets its value.
func priorityFlag(cmd *cobra.Command, set func(mysqlctl.Priority)) {
	cmd.Flags().Func("priority", "`N` from 1 to 100, or never; a failover prefers a higher one; a new server has 50",
		func(text string) error {
			priority, err := mysqlctl.ParsePriority(text)
			set(priority)
			return err
		})
}

// prioritiesFlag adds --priority to a command for several servers, and returns the values by name.
func prioritiesFlag(cmd *cobra.Command) map[string]mysqlctl.Priority {
	all := map[string]mysqlctl.Priority{}
	cmd.Flags().Func("priority", "`NAME=N` gives a server a priority from 1 to 100, or never; a failover prefers "+
		"a higher one; can be repeated",
		func(text string) (err error) {
			name, value, named := strings.Cut(text, "=")
			if !named {
				return cli.UsageError("name the server, like r2=never")
			}
			all[name], err = mysqlctl.ParsePriority(value)
			return err
		})
	cli.Repeatable(cmd, "priority")
	return all
}
