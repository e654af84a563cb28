package operate

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/base/notify"
	"kingbus/internal/failover/maintenance"
)

const maintenanceHelp = `Make this machine safe to restart, and return when it is. Run the command as root before you
patch or reboot a machine, in any order of the machines.

It waits until the site can do without this machine: no other one is in maintenance, the other
nodes and a replica have caught up, and no backup or rebuild needs it. Then it moves the source
and the leader away. It refuses if a restart would stop the majority of the nodes, or the writes.

During the maintenance, neither role returns to this machine, except by a failover or an election,
and its timer begins no backup. Its absence raises no alert until --limit. The maintenance ends
when the machine has rebooted and caught up. If you restart only services, end it with --end.`

// maintainer runs `kingbus maintenance`.
type maintainer struct {
	p       cli.Process
	c       *cli.Client
	despite *cli.Despite
	said    string
}

func maintenanceCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use: "maintenance", Short: "Make this machine safe to restart", Long: maintenanceHelp, Args: cobra.NoArgs,
		Example: `  kingbus maintenance          # then patch and reboot the machine
  kingbus maintenance --end    # after a restart of only its services
  kingbus maintenance --wait`,
	}
	var q maintenance.Request
	flags := cmd.Flags()
	flags.BoolVar(&q.End, "end", false, "end the maintenance without a reboot, once this machine has caught up")
	wait := flags.Bool("wait", false, "only wait until no machine is in maintenance")
	limit := cli.DurationFlag(flags, "limit", maintenance.DefaultQuiet, "how long the absence raises no alert")
	flags.StringSliceVar(&q.Servers, "servers", nil,
		"`NAMES` of managed servers on this machine that have none of its addresses, as behind NAT")
	cmd.MarkFlagsMutuallyExclusive("end", "wait")
	m := &maintainer{p: p, despite: cli.DespiteFlag(cmd, p, maintenance.Majority, maintenance.Replica)}
	out := cli.JSONFlag(cmd, p)
	return cli.Asking(p, cmd, nil, func(ctx context.Context, c *cli.Client, _ []string) error {
		m.c, q.Seconds, q.Despite = c, limit.Seconds(), m.despite.Accepted()
		if *limit <= 0 {
			return cli.UsageError("--limit must be longer than 0")
		}
		if *wait {
			if err := m.awaitNone(ctx); err != nil {
				return err
			}
			return out.Result(api.Maintained{}, "no machine is in maintenance")
		}
		done, err := m.run(ctx, q)
		if err != nil {
			return err
		}
		return out.Result(done, maintenanceText(done, q.End))
	})
}

// waitFor pauses, and says why if that is news.
func (m *maintainer) waitFor(ctx context.Context, what string) error {
	if what != m.said {
		fmt.Fprintln(m.p.Stderr, "waiting for", cli.Printable(what))
	}
	m.said = what
	notify.Pause(ctx, time.Second)
	return ctx.Err()
}

// awaitNone waits until no machine is in maintenance, but not beyond its time limit.
func (m *maintainer) awaitNone(ctx context.Context) error {
	for {
		now, err := api.OpGetMaintenance.Call(ctx, m.c.Client)
		if err != nil || now.Machine == nil {
			return err
		}
		if now.Machine.Quiet() == 0 {
			return fmt.Errorf("the maintenance of %s has not ended within its time limit: see `kingbus check`",
				now.Machine.Node)
		}
		if err := m.waitFor(ctx, "the end of the maintenance of "+now.Machine.Node); err != nil {
			return err
		}
	}
}

// run repeats the request until it is done.
func (m *maintainer) run(ctx context.Context, q maintenance.Request) (done maintenance.Progress, err error) {
	for err == nil && !done.Done {
		if done, err = api.OpMaintain.Call(ctx, m.c.Client, q); err != nil {
			return done, err
		}
		var reasons []cli.Reason
		for _, r := range done.Refusals {
			reasons = append(reasons, cli.Reason(r))
		}
		if len(reasons) > 0 {
			return done, fmt.Errorf("this machine is not safe to restart, and nothing was changed:%s\nTo restart it "+
				"anyway, run:\n  %s", cli.ReasonLines(reasons), m.despite.Command(reasons))
		}
		if !done.Done {
			err = m.waitFor(ctx, done.Waits)
		}
	}
	return done, err
}

func maintenanceText(done maintenance.Progress, ended bool) (text string) {
	if ended {
		return cli.Printable(done.Node) + " is not in maintenance"
	}
	if done.Source != "" {
		text += cli.Printable(done.Source) + " is the source now.\n"
	}
	if done.Leader != "" {
		text += cli.Printable(done.Leader) + " is the leader now.\n"
	}
	return text + cli.Printable(done.Node) + " is safe to restart. Its absence raises no alert until " +
		done.Until.Format(time.DateTime+" MST") +
		". If you do not reboot it, run `kingbus maintenance --end` afterwards."
}
