// Command kingbus is a binlog server for MySQL: it reads the binlog from a source like a replica,
// stores it, and serves it to replicas like a source. See `kingbus --help`.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	_ "time/tzdata" // for SET time_zone on machines without time zone files, such as the Docker image

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/settings/config"
)

// aboutKingbus begins the help and the manual page of the root command.
const aboutKingbus = `kingbus keeps the binlog of MySQL or MariaDB on a cluster of nodes. With semi-sync, it replaces
a lost source without the loss of a confirmed commit. It undoes a wrong UPDATE or DELETE, restores
a server or a table to any time, and serves the binlog to replicas and CDC clients.

Begin with ` + "`kingbus init`" + `. A search and an undo also work without any node.`

// aboutCommands follows the list of commands.
const aboutCommands = `Most commands use the HTTP API of a running node:
  on this machine     they read ` + cli.Packaged + `, or the file of --config or --instance.
                      For a node without a file, give its --data-dir and --admin-listen.
  on another machine  give --admin https://HOST:PORT, --admin-tls-ca, and --admin-token-file.
                      --admin-tls-cert and --admin-tls-key can replace the token.
Each of these flags but --instance is also an environment variable, such as KINGBUS_ADMIN.

With --json, a command prints its result as JSON. Progress, warnings and errors go to standard
error. ` + "`kingbus completion --help`" + ` explains how the shell can complete commands and names.
`

func main() {
	p := thisProcess(cli.Packaged)
	p.MySQLRoot = cmp.Or(os.Getenv("KINGBUS_TEST_MYSQL_ROOT"), "/") // tests must not log in to the machine's own server
	os.Exit(run(context.Background(), os.Args[1:], p))
}

func thisProcess(settings string) cli.Process {
	return cli.Process{Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, Environ: os.Environ(), Settings: settings}
}

// run executes a command line and returns the exit code.
func run(ctx context.Context, args []string, p cli.Process) int {
	p = p.ForRun(args)
	root := rootCommand(p)
	root.SetArgs(args)
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		err = p.StrictFailure(cmd)
	}
	if err == nil {
		return 0
	}
	if !errors.Is(err, cli.ErrLogged) {
		fmt.Fprintf(p.Stderr, "kingbus: %v\n", err)
		if answer := (*api.Error)(nil); errors.As(err, &answer) && answer.Advice() != "" {
			printAdvice(p, answer.Failure)
		}
	}
	return cli.ExitCode(err)
}

func rootCommand(p cli.Process) *cobra.Command {
	p.Version = version
	root := cli.Group(&cobra.Command{
		Use:   "kingbus",
		Short: "A highly available binlog server for MySQL and MariaDB",
		Long:  aboutKingbus,
		Example: `  kingbus init                                                # set up the first node
  kingbus status
  kingbus check                                               # what is missing for a failover or a restore
  kingbus binlog search --server db1 --user root --since 1h   # find a mistake, without a node`,
		SilenceUsage:  true,
		SilenceErrors: true,
		Version:       version,
		Args:          cobra.ArbitraryArgs, // cli.Group checks them
	})
	addGroups(root, p)
	root.AddCommand(versionCommand(p), manCommand())
	cli.AddInstanceFlag(root, p)
	explainUsage(root)
	root.SetOut(p.Stdout)
	root.SetErr(p.Stderr)
	root.SetUsageTemplate(strings.ReplaceAll(root.UsageTemplate(), ".FlagUsages ", " | flagList ") +
		"{{if not .HasParent}}\n" + aboutCommands + "\n" + cli.ExitCodes + "\n{{end}}")
	root.SetVersionTemplate("kingbus {{.Version}}\n")
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		for _, s := range config.Settings() {
			if s.Secret && strings.Contains(err.Error(), "--"+s.Key) {
				return fmt.Errorf("there is no --%s: every user of this machine could see its value. "+
					"Write it to a file and give the file with --%[1]s-file, or set %[2]s", s.Key, s.Env())
			}
		}
		if args := cmd.Flags().Args(); cmd.HasSubCommands() && len(args) > 0 {
			return cli.UnknownCommand(cmd, args[0]) // the flags belong to that command
		}
		return fmt.Errorf("%w%s; see `%s --help`", withoutValue(err), nearFlag(cmd, err), cmd.CommandPath())
	})
	return root
}

func init() { cobra.AddTemplateFunc("flagList", flagList) }

// flagList lists flags for a help text. It blanks the value that pflag shows after each switch, which nobody types.
func flagList(flags *pflag.FlagSet) string {
	const value = "[=true|false]"
	return strings.ReplaceAll(flags.FlagUsagesWrapped(120), value, strings.Repeat(" ", len(value)))
}
