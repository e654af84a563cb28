package monitor

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
)

func notifyCommand(p cli.Process) *cobra.Command {
	return cli.Group(&cobra.Command{
		Use: "notify", Short: "Test the webhook and the heartbeat", Example: "  kingbus notify test",
	}, notifyTestCommand(p))
}

func notifyTestCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use: "test", Short: "Send a test to the webhook, and one heartbeat", Args: cobra.NoArgs,
		Long: `Let the node send a test message to its notify-url, and call its heartbeat-url once.
Any node can become the sender, so run this on each one. See docs/monitoring.md#notifications.`,
		Example: "  kingbus notify test",
	}
	out := cli.JSONFlag(cmd, p)
	return cli.Asking(p, cmd, nil, func(ctx context.Context, c *cli.Client, _ []string) error {
		result, err := api.OpTestNotifications.Call(ctx, c.Client, api.None{})
		if err != nil {
			return err
		}
		return out.Result(result, "the test was accepted at "+cli.Printable(strings.Join(result.Accepted, " and ")))
	})
}
