package monitor

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/base/textfile"
	"kingbus/internal/settings/notifying"
)

func notifyCommand(p cli.Process) *cobra.Command {
	return cli.Group(&cobra.Command{
		Use: "notify", Short: "Set and test the webhook and the heartbeat", Example: "  kingbus notify test",
	}, notifySetCommand(p), notifyTestCommand(p))
}

func notifySetCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use: "set", Short: "Give all nodes the address of the webhook or of the heartbeat", Args: cobra.NoArgs,
		Long: `Store the URL of the webhook or of the heartbeat in the cluster. No node needs a restart, and no
command shows the URLs again. An empty file removes one. A node with its own notify-url or
heartbeat-url keeps using that. If this node has one, the command says so, and fails.

After a recovery from the archive, both are paused, so that a drill does not call the monitor of
the real site. --resume ends that pause. A new URL without --resume discards the paused ones.`,
		Example: `  kingbus notify set --webhook-file webhook.txt --heartbeat-file heartbeat.txt
  kingbus notify set --resume`,
	}
	var change notifying.Change
	flags := cmd.Flags()
	webhook := flags.String("webhook-file", "", "`FILE` with the URL of the webhook, \"-\" for standard input")
	heartbeat := flags.String("heartbeat-file", "", "`FILE` with the URL of the heartbeat, \"-\" for standard input")
	flags.BoolVar(&change.Resume, "resume", false, "call the URLs again after a recovery")
	out := cli.JSONFlag(cmd, p)
	return cli.Asking(p, cmd, nil, func(ctx context.Context, c *cli.Client, _ []string) (err error) {
		switch {
		case *webhook == "" && *heartbeat == "" && !change.Resume:
			return cli.UsageError("give --webhook-file, --heartbeat-file or --resume")
		case *webhook == "-" && *heartbeat == "-":
			return cli.UsageError("only one URL can come from the standard input")
		}
		if change.Webhook, err = readURL(p, *webhook); err != nil {
			return err
		}
		if change.Heartbeat, err = readURL(p, *heartbeat); err != nil {
			return err
		}
		if err := change.Check(); err != nil {
			return cli.WithCode(cli.ExitUsage, err)
		}
		r, err := api.OpSetNotifications.Call(ctx, c.Client, change)
		if err != nil {
			return err
		}
		if len(r.Own) > 0 {
			return fmt.Errorf("the cluster has the change, but this node keeps using its own %s. Remove that from "+
				"the settings file and from /etc/kingbus/environment of each node, and restart the nodes one at a time",
				cli.Printable(strings.Join(r.Own, " and ")))
		}
		return out.Done("the cluster has the change. Try it with `kingbus notify test`")
	})
}

// readURL returns the text of a file or of the standard input, or nil if file is "".
func readURL(p cli.Process, file string) (*string, error) {
	switch {
	case file == "":
		return nil, nil
	case strings.Contains(file, "://"):
		return nil, cli.UsageError("the URL is a secret: write it into a file, and give the name of that file")
	case file == "-":
		b, err := io.ReadAll(io.LimitReader(p.Stdin, textfile.MaxSize))
		return new(textfile.Trim(textfile.Decode(b))), err
	}
	text, err := textfile.Read(file, textfile.MaxSize)
	return &text, cli.WithCode(cli.ExitUsage, err)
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
