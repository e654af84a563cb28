package setup

import (
	"context"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
)

func upgradeCommand(p cli.Process) *cobra.Command {
	finish := &cobra.Command{
		Use: "finish", Short: "Switch to the new data format; afterwards you cannot downgrade", Args: cobra.NoArgs,
		Long: `Let the cluster write the newest data format. After that, no node can be downgraded.
All nodes must be up and upgraded. Only a cluster that was upgraded with HOLD_DATA_FORMAT
needs this command. See docs/upgrade.md.`,
		Example: "  kingbus upgrade finish",
	}
	return cli.Group(&cobra.Command{
		Use: "upgrade", Short: "Finish an upgrade that is held", Example: finish.Example,
	}, cli.Changing(p, finish, nil, func(ctx context.Context, c *cli.Client, _ []string) (string, error) {
		return "no hold keeps the cluster at its previous data format", api.OpFinishUpgrade.Call(ctx, c.Client)
	}))
}
