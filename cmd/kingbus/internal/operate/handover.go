package operate

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/base/machine"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/service"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/setup/install"
)

func serverHandoverCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "handover [NAME]",
		Short: "Prepare the stop of a server; the source switches over first",
		Long: `Prepare the stop of a managed server: the one on this machine, or the one that you name.
The systemd drop-in of docs/restart.md#hand-over-at-each-stop runs this command before each stop.

The source switches over to the best replica, if failover is auto and not paused. If that
is refused or cancelled, for example because of a long write or a migration, kingbus repeats it
for a minute. Then it cuts off the writes, and tries once more. It never takes a replica with
suspect tables, but waits within that minute for their comparison.

If the server stays the source, kingbus ends the sessions of its applications, and it refuses
writes. A server that is about to stop becomes the source only if you name it in a failover.
If the replica is suspect, has other settings, or would lock applications out, automatic failover
waits for the source. These effects last until the server restarts, or for five minutes.

With --unit, the command needs no node to end the sessions. It then logs in at the socket, as
root or with /root/.my.cnf. If the sessions do not end, it kills the server, unless that is read-only.`,
		Example: "  kingbus server handover\n  kingbus server handover db1",
		Args:    cobra.MaximumNArgs(1),
	}
	unit := cmd.Flags().String(
		"unit",
		"",
		"do nothing unless systemd is about to stop the running server of this `UNIT`",
	)
	cli.Repeatable(cmd, "unit") // kingbus-handover@.service
	out := cli.JSONFlag(cmd, p)
	cli.StrictFlag(cmd, "the server stays the source, writes were cut off, or work is left")
	var done roster.Handover
	askNode := cli.Asking(p, cmd, serverNames, func(ctx context.Context, c *cli.Client, args []string) (err error) {
		ask := api.PrepareStop{Server: strings.Join(args, "")}
		if ask.Server == "" && (len(args) > 0 || c.Local.Admin.URL != "") {
			return cli.UsageError("name the server; only a node on its machine can find it without a name")
		}
		done, err = api.OpHandOver.Call(ctx, c.Client, ask)
		return err
	}).RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *unit != "" {
			state, err := machine.Systemctl(cmd.Context(), "show", "--property=ActiveState,Job", "--", *unit)
			if err != nil {
				return cli.WithCode(cli.ExitFailed, fmt.Errorf("NOT PROTECTED: %w", err))
			}
			if !aboutToStop(state) {
				return out.Done("nothing was changed: " + *unit + " has already ended, or does not stop")
			}
		}
		err := askNode(cmd, args)
		// A node that only follows the server, or has no majority, gives a reason why it has done nothing.
		if *unit != "" && (err != nil || done.To == "" && !done.SessionsEnded && done.Reason != "") {
			if err != nil {
				done = roster.Handover{Server: *unit, Reason: err.Error()}
			}
			err = stopWithoutNode(cmd.Context(), p, *unit, &done)
		}
		if err != nil {
			return cli.WithCode(cli.ExitFailed, fmt.Errorf("NOT PROTECTED: %w", err))
		}
		p.DoubtIf(done.SessionsEnded, "there was no switchover")
		p.DoubtIf(done.To != "" && done.CutOff, "writes were cut off")
		p.DoubtIf(done.To != "" && done.Reason != "", cli.WorkLeft)
		return cli.WithCode(cli.ExitFailed, out.Result(done, cli.Printable(done.Text())))
	}
	return cmd
}

// stopWithoutNode keeps the shutdown of a unit's server from confirming commits, and adds its result to done.
func stopWithoutNode(ctx context.Context, p cli.Process, unit string, done *roster.Handover) error {
	var options *service.Options
	server, err := service.Find(ctx, unit)
	if err == nil {
		options, err = server.Options(ctx, nil)
	}
	var stop install.Stop
	if err == nil {
		stop, err = install.BeforeStop(ctx, unit, func(ctx context.Context) (*wire.Client, error) {
			return options.ConnectAtStop(ctx, cli.UsualPlaces(p))
		})
	}
	done.SessionsEnded = stop.SessionsEnded
	if stop.Killed != nil {
		done.Reason += "; the server was killed to end them: " + stop.Killed.Error()
	}
	if err != nil {
		return fmt.Errorf("no handover (%s), and the sessions have not ended: %w", done.Reason, err)
	}
	return nil
}

// aboutToStop reports whether the properties of a unit show a running server with a waiting job. systemd also stops
// the unit of the handover after a crash of the server, and an operator can stop that unit alone.
func aboutToStop(properties string) bool {
	lines := strings.Fields(properties)
	return slices.Contains(lines, "ActiveState=active") && slices.ContainsFunc(lines, func(line string) bool {
		job, found := strings.CutPrefix(line, "Job=")
		return found && job != "" && job != "0"
	})
}
