package operate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/optionfile"
	"kingbus/internal/mysql/portable"
	"kingbus/internal/mysql/service"
	"kingbus/internal/mysql/sysvar"
)

const serverOptionsHelp = `Print the settings of the source as lines for the my.cnf of a replica, so that applications
notice no difference after a switchover or a failover. The command changes nothing.

With --all, run it as root on the source's machine. It prints everything from the server's option
files and its command line, and each changed variable. It leaves out what belongs to a machine or
a role, such as paths, sizes of caches, syncs and filters, and names those options. Give the output
to ` + "`kingbus server install --options`" + ` on the replica's machine, which checks it first. The
command logs in at the local socket, unless you name the server, and needs no kingbus node.

Without --all, it works on any machine, but prints only the variables that are known to affect or
limit statements, such as sql_mode, the time zone and max_connections. It reads the present source
of the cluster, or the server that you name. Read the comments in its output, add the lines at the
end of the replica's configuration, and restart the replica.

A warning names each value that cannot be copied. ` + "`kingbus check --alike`" + ` shows what still differs.`

// optionsRun is one run of `kingbus server options`.
type optionsRun struct {
	p                          cli.Process
	login                      mysqlctl.Server
	passwordFile, unit, mysqld string
	all, secrets               bool
}

func serverOptionsCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "options [HOST[:PORT]]",
		Short: "Print the source's settings as lines for the my.cnf of a replica",
		Long:  serverOptionsHelp,
		Example: `  kingbus server options --all | ssh r1 kingbus server install --options - --restart
  umask 077
  kingbus server options --all --show-secrets > options.cnf
  kingbus server options db1 --user dba --password-file dba.pw`,
		Args: cobra.MaximumNArgs(1),
	}
	r, flags := optionsRun{p: p}, cmd.Flags()
	flags.BoolVar(&r.all, "all", false, "print all options of the server on this machine, also its plugins")
	flags.StringVar(&r.login.User, "user", "root", "account at the source; it needs no privileges")
	flags.StringVar(&r.passwordFile, "password-file", "",
		"`FILE` with the password of --user, \"-\" for standard input; default: ask")
	flags.StringVar(&r.login.CA, "ssl-ca", "", "`FILE` with the CA certificates (PEM) of the source")
	cli.AcceptKeyFlag(cmd)
	flags.BoolVar(&r.secrets, "show-secrets", false,
		"also print the values that can contain a secret: init_connect, and the passwords of plugins")
	flags.StringVar(&r.unit, "unit", "", "with --all: systemd `UNIT` of the server; default: mariadb, mysql or mysqld")
	flags.StringVar(&r.mysqld, "mysqld", "", "with --all: `PATH` of the server's binary; default: that of its process")
	out, ask := cli.JSONFlag(cmd, p), cli.AskFlags(cmd, p)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		var options sysvar.Options
		read := func(ctx context.Context, c instance.Conn) (err error) {
			options, err = r.read(ctx, c)
			return err
		}
		switch {
		case !r.all && r.unit+r.mysqld != "":
			return cli.UsageError("--unit and --mysqld need --all")
		case r.all && len(args) == 0:
			err = r.atSocket(cmd.Context(), flags.Changed("user") || r.passwordFile != "", read)
		default:
			err = r.overNetwork(cmd.Context(), ask, args, read)
		}
		if err == nil {
			err = r.print(out, options)
		}
		return cli.WithCode(cli.ExitFailed, err)
	}
	return cmd
}

func (r optionsRun) read(ctx context.Context, c instance.Conn) (sysvar.Options, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if r.all {
		return portable.Read(ctx, c, r.mysqld, r.secrets)
	}
	state, err := instance.Read(ctx, c, instance.Settings|instance.Privileges|instance.Handshake)
	return sysvar.Original{Variables: state.Variables, MariaDB: state.MariaDB()}.Options(r.secrets), err
}

func (r optionsRun) print(out cli.Printer, options sysvar.Options) error {
	// The shell has created the file with the usual mode, which lets everybody read it.
	if file, is := r.p.Stdout.(*os.File); is && r.all {
		if info, err := file.Stat(); err == nil && info.Mode().IsRegular() && info.Mode()&0o007 != 0 {
			if err := file.Chmod(info.Mode() &^ 0o077); err != nil && r.secrets {
				return fmt.Errorf("all users could read the secrets in the output: %w", err)
			}
		}
	}
	for _, text := range options.Omissions() {
		fmt.Fprintln(r.p.Stderr, cli.Printable(text))
	}
	for _, left := range options.NotCopied {
		fmt.Fprintf(r.p.Stderr, "warning: %s is not copied, because %s\n", left.Variable, cli.Printable(left.Reason))
	}
	for _, text := range options.Warnings {
		fmt.Fprintln(r.p.Stderr, "warning:", cli.Printable(text))
	}
	return out.Result(options, "[mysqld]\n"+strings.Join(options.Lines, "\n"))
}

// onServer is work with a connection.
type onServer func(context.Context, instance.Conn) error

// atSocket logs in to the server that systemd runs on this machine. given means that the flags name an account.
func (r optionsRun) atSocket(ctx context.Context, given bool, do onServer) error {
	server, err := service.Find(ctx, r.unit)
	if err != nil {
		return fmt.Errorf("%w. For a server without a unit, run `kingbus server options --all 127.0.0.1`", err)
	}
	options, err := server.Options(ctx, nil)
	if err != nil {
		return err
	}
	var login service.Login
	if given {
		login.User = r.login.User
		if login.Password, err = cli.ReadSecret(r.p, r.passwordFile); err != nil {
			return err
		}
	}
	c, err := options.Connect(ctx, login, optionfile.Places{Root: r.p.MySQLRoot, Home: "/root"})
	if err != nil {
		return err
	}
	defer func() { _ = c.Quit() }() // the connection has only read
	return do(ctx, mysqlctl.Over(c))
}

// overNetwork logs in to the server in args, or else to the source of the cluster.
func (r optionsRun) overNetwork(
	ctx context.Context,
	ask func() (*cli.Client, error),
	args []string,
	do onServer,
) error {
	c, err := ask()
	if err != nil {
		return err
	}
	address, policy, err := sourceToRead(ctx, r.p, c, args)
	if err != nil {
		return err
	}
	source, err := cli.ParseServer(address, r.login)
	if err != nil {
		return cli.WithCode(cli.ExitUsage, err)
	}
	if source.Password, err = cli.ReadSecret(r.p, r.passwordFile); err != nil {
		return err
	}
	d := dialer.Dialer{Policy: policy}
	defer d.Close()
	conn, err := mysqlctl.Patiently(&d)(ctx, source)
	if err == nil {
		defer func() { _ = conn.Close() }() // the connection has only read
		err = do(ctx, conn)
	}
	if err != nil {
		return fmt.Errorf("read the settings of the source: %w", err)
	}
	return nil
}

// sourceToRead returns the address in args, or else that of the source. The policy verifies it as the cluster does.
func sourceToRead(ctx context.Context, p cli.Process, c *cli.Client, args []string) (string, dialer.Policy, error) {
	source, err := api.OpGetSource.Call(ctx, c.Client)
	switch {
	case errors.Is(err, api.ErrNoNode) && len(args) > 0:
		return args[0], cli.LocalGuard(ctx, p, func() (*cli.Client, error) { return c, nil }).Policy, nil
	case errors.Is(err, api.ErrNoNode):
		return "", nil, fmt.Errorf("%w. To work without a node, run `kingbus server options HOST`", err)
	case err != nil:
		return "", nil, err
	case len(args) > 0:
	case source.Link.Address == "":
		return "", nil, cli.UsageError("the cluster has no source, so name it: `kingbus server options HOST`")
	default:
		args = []string{source.Link.Address}
	}
	policy, err := c.ClusterPolicy(ctx)
	return args[0], policy, err
}
