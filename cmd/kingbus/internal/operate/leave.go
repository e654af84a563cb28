package operate

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/admin/enroll"
	"kingbus/internal/setup/install"
	"kingbus/internal/setup/prepare"
)

func serverLeaveCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "leave",
		Short: "Let all MySQL servers work without kingbus again: the reverse of prepare",
		Long: `Let all MySQL servers work without kingbus again, while applications write. Run the command
on a node. To give up only one server, use ` + "`kingbus server remove`" + `.

The command turns automatic failover and semi-sync off, and points the replicas at the source.
The cluster then stops managing and following the servers, and its accounts are dropped.
The nodes keep their binlog, and go on forwarding applications to the source. The archive
records that it ends on purpose, until kingbus follows a source again.

After an error or an interruption, run the command again.`,
		Example: `  kingbus server leave --user dba --dry-run
  kingbus server leave --user dba --replication-user repl --replication-password-file repl.pw`,
	}
	const defaultFile = "replicator.pw"
	var o prepare.LeaveOptions
	flags := cmd.Flags()
	flags.StringVar(&o.Replication.User, "replication-user", "replicator",
		"`USER` of the replicas at the source, created if missing")
	flags.StringVar(&o.PasswordFile, "replication-password-file", "",
		"`FILE` with its password, generated if missing; default: "+defaultFile+" beside the admin token")
	flags.StringSliceVar(&o.IgnoreClients, "ignore-client", nil, "`USER` of clients that need no more binlog")
	flags.BoolVar(&o.Configured, "confirm-config", false, "the configuration files are changed as shown")
	keep := flags.Bool("keep-accounts", false, "do not drop the accounts of prepare, and the logins for reads")
	return planning(p, cmd, func(ctx context.Context, c *cli.Client, m prepare.Members) (*prepare.Plan, string, error) {
		o.Members, o.PasswordFile = m, cmp.Or(o.PasswordFile, besideToken(c.Local, defaultFile))
		if o.PasswordFile == "" {
			return nil, "", cli.UsageError("give --replication-password-file FILE")
		}
		if _, err := os.Stat(o.PasswordFile); errors.Is(err, fs.ErrNotExist) && o.PasswordFile != "-" {
			o.Replication.Password = prepare.NewPassword("")
			o.Save = func() error { return savePassword(o.PasswordFile, o.Replication.Password) }
		} else if o.Replication.Password, err = cli.ReadSecret(p, o.PasswordFile); err != nil {
			return nil, "", err
		}
		if !*keep {
			o.Drop = []string{managingUser, enroll.ReadsUser, cli.BackupUser}
		}
		accounts, err := api.OpListUsers.Call(ctx, c.Client)
		if err != nil {
			return nil, "", err
		}
		for _, a := range accounts {
			if !*keep && a.ReadsUser != "" && !slices.Contains(o.Drop, a.ReadsUser) {
				o.Drop = append(o.Drop, a.ReadsUser)
			}
			if len(a.Tables) > 0 {
				o.Partial = append(o.Partial, a.User)
			}
		}
		plan, err := prepare.NewLeave(ctx, o)
		if err != nil {
			return nil, "", err
		}
		return plan, install.Leftovers + "\n\nThe servers work without kingbus. Before you stop the nodes, point " +
			"applications and load balancers at the source, " + cli.Printable(plan.Source) + ".", nil
	})
}
