package operate

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
)

func serverHandoverCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "handover [NAME]",
		Short: "Prepare the stop of a server; the source switches over first",
		Long: `Prepare the stop of a managed server: the one on this machine, or the one that you name.
The systemd drop-in of docs/restart.md runs this command before each stop.

The source switches over to the best replica, if failover is auto and not paused. If that
fails, for example because of a long write, kingbus cuts off the writes, and tries once more.

If the server stays the source, kingbus ends the sessions of its applications, and it refuses
writes. A server that is about to stop becomes the source only if you name it in a failover.
If applications cannot log in to the replica, automatic failover waits for the source. These
effects last until the server restarts, or for five minutes. Before an upgrade from 0.6.0
is finished, writes can resume sooner.`,
		Example: "  kingbus server handover\n  kingbus server handover db1",
		Args:    cobra.MaximumNArgs(1),
	}
	unit := cmd.Flags().String(
		"unit",
		"",
		"do nothing unless systemd is about to stop the running server of this `UNIT`",
	)
	out := cli.JSONFlag(cmd, p)
	cli.StrictFlag(cmd, "the server stays the source, writes were cut off, or work is left")
	return cli.Asking(p, cmd, serverNames, func(ctx context.Context, c *cli.Client, args []string) error {
		ask := api.PrepareStop{Server: strings.Join(args, "")}
		if ask.Server == "" && (len(args) > 0 || c.Local.Admin.URL != "") {
			return cli.UsageError("name the server; only a node on its machine can find it without a name")
		}
		if *unit != "" {
			state, err := exec.CommandContext(ctx, "systemctl", "show", "--property=ActiveState,Job", "--", *unit).
				CombinedOutput()
			if err != nil {
				return fmt.Errorf("NOT PROTECTED: systemctl show: %w: %s", err, cli.Printable(string(state)))
			}
			if !aboutToStop(string(state)) {
				return out.Done("nothing was changed: " + *unit + " has already ended, or does not stop")
			}
		}
		done, err := api.OpHandOver.Call(ctx, c.Client, ask)
		if err != nil {
			return fmt.Errorf("NOT PROTECTED: %w", err)
		}
		p.DoubtIf(done.SessionsEnded, "there was no switchover")
		p.DoubtIf(done.To != "" && done.CutOff, "writes were cut off")
		p.DoubtIf(done.To != "" && done.Reason != "", cli.WorkLeft)
		return out.Result(done, cli.Printable(done.Text()))
	})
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
