package operate

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
)

func userCommand(p cli.Process) *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "user",
		Short: "List, add, change and drop the accounts of replicas and administrators",
		Long: `List, add, change and drop the accounts with which replicas, CDC clients and
administrators log in. All nodes have the same accounts, and store only hashes of their
passwords.

The statements CREATE USER, ALTER USER, DROP USER, GRANT and REVOKE do the same. They
need the privilege SUPER.`,
		Example: `  kingbus user add repl                                   # asks for its password
  kingbus user add dba --super --password-file /root/dba.pw
  kingbus user list`,
	}, userListCommand(p), userAddCommand(p), userAlterCommand(p), userDropCommand(p), userReadsSQLCommand(p))
}

func userListCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the accounts",
		Example: "  kingbus user list\n  kingbus user list --json",
	}
	return cli.Listing(p, cmd, api.OpListUsers, func(_ context.Context, _ *cli.Client, users []api.User) error {
		w := tabwriter.NewWriter(p.Stdout, 0, 0, 2, ' ', 0)
		fmt.Fprintln(w, "USER\tHOST\tPRIVILEGES\tPLUGIN\tNOTES")
		for _, u := range users {
			var notes []string
			for _, note := range []struct {
				text string
				is   bool
			}{
				{"only with TLS", u.RequireTLS}, {"locked", u.Locked}, {"of this node (--replica-user)", u.OfNode},
				{"two passwords", u.OldPassword}, {"reads as " + cli.Printable(u.ReadsUser), u.ReadsUser != ""},
			} {
				if note.is {
					notes = append(notes, note.text)
				}
			}
			if i := slices.Index(u.Privileges, "REPLICATION SLAVE"); i >= 0 && u.Tables != nil {
				u.Privileges[i] += " (" + cli.Printable(strings.Join(u.Tables, ", ")) + ")"
			}
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", cli.Printable(u.User), cli.Printable(u.Host),
				cli.OrNone(strings.Join(u.Privileges, ", ")), cli.OrNone(u.Plugin), strings.Join(notes, ", "))
		}
		return w.Flush()
	})
}

// accountFlags has the flags for the properties of an account.
type accountFlags struct {
	privileges               *[]string
	super, native            *bool
	tls, locked              *bool
	password, hashFile       *string
	tables                   *[]string
	readsUser, readsPassword *string
}

func newAccountFlags(cmd *cobra.Command, isNew bool) accountFlags {
	f := cmd.Flags()
	return accountFlags{
		privileges: f.StringSlice("privileges", []string{"replication slave", "replication client"},
			"replication slave (read the binlog), replication client (see its position), "+
				"super (everything else, including accounts), or usage (nothing); "+
				"references, select, reload and lock tables are for forwarded reads"),
		super: f.Bool("super", false, "all privileges, for an administrator"),
		native: f.Bool("native", false, "use mysql_native_password, for clients without caching_sha2_password "+
			"(MySQL before 5.7.23, MariaDB as a replica, old connectors)"),
		tls:    f.Bool("require-tls", isNew, "allow only sessions with TLS; --require-tls=false also allows others"),
		locked: f.Bool("locked", false, "allow no sessions"),
		password: f.String("password-file", "",
			"file with the password, \"-\" is the standard input; if not given, the command asks for it"),
		hashFile: f.String("hash-file", "",
			"file with the hash of the password, as in MySQL's mysql.user, instead of the password"),
		tables: f.StringArray("tables", nil,
			"limit the binlog to this `LIST`, such as 'shop.*,app.orders'; '*.*' is the whole binlog"),
		readsUser: f.String("reads-user", "",
			"MySQL `USER` with which kingbus runs this account's queries of tables, as for a CDC snapshot. An "+
				"account with --tables cannot query without one. kingbus user reads-sql prints the SQL that creates "+
				"it; \"\" is none"),
		readsPassword: f.String("reads-password-file", "", "`FILE` with the password of --reads-user; default: random"),
	}
}

// change returns the given properties, or for a new account all properties.
func (f accountFlags) change(cmd *cobra.Command, p cli.Process, isNew bool) (c api.UserChange, err error) {
	given := func(name string) bool { return isNew || cmd.Flags().Changed(name) }
	if *f.super {
		*f.privileges = []string{"all"}
	}
	if given("privileges") || *f.super {
		c.Privileges = f.privileges
	}
	if given("require-tls") {
		c.RequireTLS = f.tls
	}
	if given("locked") {
		c.Locked = f.locked
	}
	if cmd.Flags().Changed("tables") {
		c.Tables = f.tables
	}
	if cmd.Flags().Changed("reads-user") {
		c.ReadsUser = f.readsUser
	}
	if *f.readsPassword == "-" && (*f.password == "-" || *f.hashFile == "-") {
		return c, cli.UsageError("only one password can come from the standard input")
	}
	if *f.readsPassword != "" {
		if c.ReadsPassword, err = cli.ReadSecret(p, *f.readsPassword); err != nil {
			return c, err
		}
	}
	if *f.native {
		c.Plugin = "mysql_native_password"
	}
	switch {
	case *f.hashFile != "":
		c.Hash, _, err = cli.ReadPassword(p, *f.hashFile) // a salt may contain line breaks
		c.Hash = strings.TrimSpace(c.Hash)
	case *f.password != "" || isNew || *f.native || cmd.Flags().Changed("password-file"):
		c.Password, err = cli.ReadSecret(p, *f.password)
	}
	return c, err
}

// userSubcommand returns a command that changes one account. change returns what it has requested.
func userSubcommand(p cli.Process, cmd *cobra.Command, did string,
	change func(ctx context.Context, c *cli.Client, user, host string) (api.UserChange, error)) *cobra.Command {
	cmd.Args = cobra.ExactArgs(1)
	cli.StrictFlag(cmd, "a granted table is not found at the source, or "+cli.WorkLeft)
	return cli.Changing(p, cmd, accountNames, func(ctx context.Context, c *cli.Client, args []string) (string, error) {
		user, host, err := input.Account(args[0])
		if err != nil {
			return "", cli.WithCode(cli.ExitUsage, err)
		}
		done := fmt.Sprintf("account %s@%s %s", cli.Printable(user), cli.Printable(host), did)
		requested, err := change(ctx, c, user, host)
		if err != nil {
			return "", err
		}
		if requested.Tables != nil {
			warnOfGrants(ctx, c, p.Warnings(), user, host)
		}
		if requested.User != "" && !cmd.Flags().Changed("require-tls") {
			done += "\nIts clients must use TLS."
		}
		advice := loginAdvice(ctx, c, requested, user, host)
		p.DoubtIf(advice != "", cli.WorkLeft)
		return strings.TrimSpace(done + "\n" + advice), nil
	})
}

const userAddHelp = `Create an account with which a replica, mysqlbinlog or a change data capture tool logs in to
kingbus. The account works on all nodes, and by default may read the whole binlog. It is not an
account of your MySQL servers, and applications do not need one.

HOST limits from where the client may connect. It is a pattern like 10.0.% or 10.0.0.0/16.
Without it, any host may connect.

The client must use TLS, which every node offers. Otherwise, it gets "Access denied". For a
client that has no TLS, give --require-tls=false. Its binlog then travels as plain text.`

func userAddCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use: "add NAME[@HOST]", Short: "Add an account; HOST is a pattern like 10.0.% or 10.0.0.0/16, any if not given",
		Long: userAddHelp,
		Example: `  kingbus user add repl
  kingbus user add repl@10.0.% --password-file /root/repl.pw
  kingbus user add cdc --tables 'shop.*,app.orders'
  kingbus user add old --native --password-file -   # for MariaDB, and MySQL before 5.7.23`,
	}
	f := newAccountFlags(cmd, true)
	add := func(ctx context.Context, c *cli.Client, user, host string) (api.UserChange, error) {
		change, err := f.change(cmd, p, true)
		if err != nil {
			return change, err
		}
		change.User, change.Host = user, host
		return change, api.OpCreateUser.Call(ctx, c.Client, change)
	}
	return userSubcommand(p, cmd, "added", add)
}

func userAlterCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "alter NAME[@HOST]",
		Short: "Change the given properties of an account; --password-file \"\" asks for a new password",
		Long: `Change the given properties of an account. --password-file "" asks for a new password.

--locked ends the sessions of the account on all nodes, and --require-tls ends those without
TLS. A new password ends no session.`,
		Example: `  kingbus user alter repl --password-file ""
  kingbus user alter repl --password-file new.pw --retain-current-password
  kingbus user alter cdc --tables 'shop.*' --reads-user cdc_reads
  kingbus user alter repl --locked`,
	}
	f := newAccountFlags(cmd, false)
	retain := cmd.Flags().Bool("retain-current-password", false, "keep the current password valid beside the new one")
	discard := cmd.Flags().Bool("discard-old-password", false, "remove the retained password")
	alter := func(ctx context.Context, c *cli.Client, user, host string) (api.UserChange, error) {
		change, err := f.change(cmd, p, false)
		if err != nil {
			return change, err
		}
		change.RetainCurrentPassword, change.DiscardOldPassword = *retain, *discard
		return change, api.OpChangeUser.Call(ctx, c.Client, change, user, host)
	}
	return userSubcommand(p, cmd, "changed", alter)
}

func userDropCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "drop NAME[@HOST]",
		Short:   "Drop an account, and end its sessions on all nodes",
		Example: "  kingbus user drop repl@10.0.%",
		Args:    cobra.ExactArgs(1),
	}
	drop := func(ctx context.Context, c *cli.Client, args []string) (string, error) {
		user, host, err := input.Account(args[0])
		if err != nil {
			return "", cli.WithCode(cli.ExitUsage, err)
		}
		done := fmt.Sprintf("account %s@%s dropped", cli.Printable(user), cli.Printable(host))
		return done, api.OpDropUser.Call(ctx, c.Client, user, host)
	}
	return destroying(p, cmd, accountNames, previewUserDrop, drop)
}

// warnOfGrants warns of an account's table grants that match no table. Such a grant is valid, but useless.
func warnOfGrants(ctx context.Context, c *cli.Client, w io.Writer, user, host string) {
	found, err := api.OpCheckGrants.Call(ctx, c.Client, user, host)
	if err != nil {
		found.Unknown = err.Error()
	}
	if found.Unknown != "" {
		fmt.Fprintln(w, "warning: it is unknown whether the source has the granted tables:",
			cli.Printable(found.Unknown))
	}
	if len(found.Unmatched) > 0 {
		fmt.Fprintf(w, "warning: no table of the source matches %s. Names are literal, and their case can matter. "+
			"Correct them with `kingbus user alter --tables` before the client starts\n",
			cli.Printable(strings.Join(found.Unmatched, ", ")))
	}
}
