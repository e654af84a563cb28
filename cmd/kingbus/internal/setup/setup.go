// Package setup has the commands under "Set up" in `kingbus --help`. They make a machine a node, run that node,
// show and change its settings, and finish an upgrade.
//
// It imports operate, because init and join do some of what `kingbus node` does: they use join tokens, and
// wait for a new node.
package setup

import (
	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
)

// Commands returns the commands of the group, in the order of the help.
func Commands(p cli.Process) []*cobra.Command {
	return []*cobra.Command{
		initCommand(p),
		joinCommand(p),
		serveCommand(p),
		configCommand(p),
		upgradeCommand(p),
	}
}
