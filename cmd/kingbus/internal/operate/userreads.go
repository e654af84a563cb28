package operate

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
)

func userReadsSQLCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "reads-sql NAME[@HOST]",
		Short: "Print the statements that create the MySQL user of an account",
		Long: `Print the statements that create the MySQL user of an account with --reads-user. They grant
what the account may read, and contain the password of that user, or for MariaDB its hash.

Run them at the source, and again after the account has got more tables or privileges.
They revoke nothing: ` + "`kingbus check`" + ` names what that user should lose.`,
		Example: "  kingbus user reads-sql debezium | mysql --host=db1 --user=dba --password",
		Args:    cobra.ExactArgs(1),
	}
	out := cli.JSONFlag(cmd, p)
	return cli.Asking(p, cmd, accountNames, func(ctx context.Context, c *cli.Client, args []string) error {
		user, host, err := input.Account(args[0])
		if err != nil {
			return cli.WithCode(cli.ExitUsage, err)
		}
		sql, err := api.OpReadsSQL.Call(ctx, c.Client, api.None{}, user, host)
		if err != nil {
			return err
		}
		if sql.Unlogged {
			fmt.Fprintln(p.Stderr, "warning: the source refuses password hashes, so these statements stay out of its "+
				"binlog. Also run them on each replica")
		}
		return out.Result(sql, strings.Join(sql.Statements, ";\n")+";")
	})
}

// loginAdvice returns what the MySQL user of an account needs after a change, or "".
func loginAdvice(ctx context.Context, c *cli.Client, change api.UserChange, user, host string) string {
	if change.Tables == nil && change.ReadsUser == nil {
		return ""
	}
	users, _ := api.OpListUsers.Call(ctx, c.Client) // `kingbus check` has the same advice
	name := input.Shell(strings.TrimSuffix(user+"@"+host, "@%"))
	for _, u := range users {
		switch {
		case u.User != user || !strings.EqualFold(u.Host, host):
		case u.ReadsUser != "":
			return "Run the output of `kingbus user reads-sql " + name + "` at the source, and then `kingbus check`."
		case u.Tables == nil:
		case slices.Contains(u.Privileges, "SELECT"), slices.Contains(u.Privileges, "REFERENCES"):
			return "To read tables, it needs its own MySQL user: run `kingbus user alter " + name +
				" --reads-user USER`."
		}
	}
	return ""
}
