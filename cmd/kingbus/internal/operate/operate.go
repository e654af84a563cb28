// Package operate has the commands under "Operate" in `kingbus --help`. They change a running cluster: its
// source, MySQL servers, nodes, accounts, tokens, replicas and slots.
//
// It imports monitor, because its lists print parts of the status.
package operate

import (
	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
)

// Commands returns the commands of the group, in the order of the help.
func Commands(p cli.Process) []*cobra.Command {
	return []*cobra.Command{
		switchoverCommand(p),
		failoverCommand(p),
		maintenanceCommand(p),
		sourceCommand(p),
		serverCommand(p),
		nodeCommand(p),
		userCommand(p),
		tokenCommand(p),
		replicaCommand(p),
		slotCommand(p),
	}
}
