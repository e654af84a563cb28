package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/cmd/kingbus/internal/monitor"
	"kingbus/internal/admin/api"
	"kingbus/internal/admin/enroll"
	"kingbus/internal/base/input"
	"kingbus/internal/base/machine"
	"kingbus/internal/base/textfile"
	"kingbus/internal/mysql/portable"
	"kingbus/internal/settings/config"
	"kingbus/internal/setup/install"
)

const serverInstallHelp = `Set up the machine of a MySQL or MariaDB server. Run this as root on each such machine.

It writes option files for the server, the cluster's CA, with which a replica verifies the nodes,
and for MariaDB a TLS certificate. It also installs the handover, and limits the memory of the
local node. It adds only what is missing, so you can repeat it, and it ends with the next step.
If another file would override what kingbus needs, it names that line, and changes nothing.

With --options, it copies those options of the source in which the server would differ. The server
reads the copy before your own files, so you can change an option there later. The command refuses
a line of yours that contradicts the source.

A MariaDB needs two runs. Only after ` + "`kingbus server prepare`" + ` does the command add the settings
with which the server waits for kingbus at each start.

Nothing restarts without --restart or --restart-node, and then only if that is needed. A node
restarts only while the others keep a majority.`

// installation has the flags of `kingbus server install`.
type installation struct {
	install.Config
	p                                 cli.Process
	optionsFile, passwordFile, memory string
}

func serverInstallCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "install",
		Short: "Set up this machine for its MySQL server: option files, handover and memory limit",
		Long:  serverInstallHelp,
		Example: `  kingbus server install --dry-run
  kingbus server install --restart
  kingbus server options --all | ssh r1 kingbus server install --options - --restart`,
		Args: cobra.NoArgs,
	}
	in, flags := installation{p: p}, cmd.Flags()
	flags.StringVar(&in.optionsFile, "options", "",
		"`FILE` with the output of 'kingbus server options --all' at the source, \"-\" for standard input")
	flags.BoolVar(&in.BeforeCopy, "before-copy", false,
		"'kingbus restore into' will replace the server's data, and start it as a replica")
	flags.StringVar(&in.BindAddress, "bind-address", "",
		"`ADDRESS` for a server that listens only on loopback, such as 0.0.0.0")
	flags.BoolVar(&in.RestartServer, "restart", false, "restart the server and the local node, if they need it")
	flags.BoolVar(&in.RestartNode, "restart-node", false, "restart only the local node, if it needs it")
	flags.StringVar(&in.memory, "memory-limit", "1GiB", "`SIZE` for a local node that has no memory-limit, or none")
	flags.BoolVar(&in.NoHandover, "no-handover", false, "do not install the handover")
	flags.BoolVar(&in.Followed, "followed", false,
		"on a machine without a node: state that kingbus manages the server, and follows the source")
	flags.StringVar(&in.Unit, "unit", "", "systemd `UNIT` of the server; default: mariadb, mysql or mysqld")
	flags.StringVar(&in.IncludeDir, "include-dir", "",
		"`DIRECTORY` for the option files; default: one that my.cnf includes")
	flags.StringVar(&in.Name, "name", "", "`NAME` of the managed server, if its address is not one of this machine")
	flags.StringVar(&in.Login.User, "user", "",
		"administrator's account at the server's socket; default: that in ~/.my.cnf, or root")
	flags.StringVar(&in.passwordFile, "password-file", "",
		"`FILE` with the password of --user, \"-\" for standard input; default: ask")
	flags.BoolVar(&in.DryRun, "dry-run", false, "only look for obstacles, and print the files without secrets")
	out := cli.JSONFlag(cmd, p)
	cli.StrictFlag(cmd, "there is a warning, or the machine needs another run; with --dry-run, if anything is missing")
	ask := cli.AskFlags(cmd, p)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := in.readFlags(); err != nil {
			return cli.WithCode(cli.ExitUsage, err)
		}
		if in.RestartServer && !in.DryRun { // a replica must get its replication back, also if ssh has ended
			signal.Ignore(syscall.SIGHUP, syscall.SIGPIPE)
		}
		in.Say = func(text string) { fmt.Fprintln(out.Steps(), cli.Printable(text)) }
		var result install.Result
		err := in.findNode(cmd, ask)
		if err == nil {
			result, err = install.Run(cmd.Context(), in.Config)
		}
		if errors.Is(err, fs.ErrPermission) {
			err = fmt.Errorf("%w; run this command as root", err)
		}
		if err != nil {
			return cli.WithCode(cli.ExitFailed, err)
		}
		for _, warning := range result.Warnings {
			fmt.Fprintln(p.Warnings(), "warning: "+cli.Printable(warning))
		}
		p.DoubtIf(result.LeavesWork(), cli.WorkLeft)
		return cli.WithCode(cli.ExitFailed, out.Result(result, installedText(result)))
	}
	return cmd
}

// bindAddress matches what the servers accept, and nothing that has a meaning in an option file.
var bindAddress = input.Pattern(`^[\w.:*,/%-]{0,1000}$`)

func (in *installation) readFlags() (err error) {
	in.RestartNode, in.Places = in.RestartNode || in.RestartServer, cli.UsualPlaces(in.p)
	switch {
	case !bindAddress().MatchString(in.BindAddress):
		return fmt.Errorf("--bind-address %.80q is not an address, such as 0.0.0.0", in.BindAddress)
	case in.optionsFile == "-" && in.passwordFile == "-":
		return errors.New("--options and --password-file cannot both read the standard input: give one a file")
	case in.optionsFile == "-":
		in.Options, err = textfile.ReadAll(in.p.Stdin, cli.StdinName, portable.MaxSize)
	case in.optionsFile != "":
		in.Options, err = textfile.Read(in.optionsFile, portable.MaxSize)
	}
	if err == nil && in.optionsFile != "" && strings.TrimSpace(in.Options) == "" {
		err = errors.New("the input of --options is empty: check that `kingbus server options --all` has succeeded")
	}
	if err == nil && in.memory != "none" {
		_, err = config.Load(config.Input{Flags: map[string]string{"memory-limit": in.memory}})
	}
	if err == nil && in.Login.User+in.passwordFile != "" {
		in.Login.User = cmp.Or(in.Login.User, "root")
		in.Login.Password, err = cli.ReadSecret(in.p, in.passwordFile)
	}
	return err
}

// findNode sets Node if this machine has one, and Cluster if it can ask any.
func (in *installation) findNode(cmd *cobra.Command, ask func() (*cli.Client, error)) error {
	file, _ := cmd.Flags().GetString("config")
	if name := cli.InstanceOf(cmd); name != "" {
		var err error
		if file, err = cli.InstanceFile(in.p, name); err != nil {
			return cli.WithCode(cli.ExitUsage, err)
		}
	}
	m := enroll.Machine{Settings: cmp.Or(file, in.p.Getenv("KINGBUS_CONFIG"), in.p.Settings)}
	cfg, err := nodeSettings(m)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	isLocal := err == nil && m.Settings != "" && m.Stage(cfg.DataDir) != enroll.StageNone
	if isLocal || cmd.Flags().Changed("admin") || in.p.Getenv("KINGBUS_ADMIN") != "" {
		c, err := ask()
		if err != nil {
			return err
		}
		in.Cluster = c.Cluster()
	}
	if !isLocal || cfg.Admin.URL != "" { // the settings of a client name a node elsewhere
		return nil
	}
	in.Node, err = localNode(cmd.Context(), m, cfg, in.memory)
	return err
}

// nodeSettings returns the settings of a node, with the memory limit that its unit may get from the environment.
func nodeSettings(m enroll.Machine) (*config.Config, error) {
	const variable = "KINGBUS_MEMORY_LIMIT"
	in := config.Input{File: m.Settings}
	text, _ := os.ReadFile(m.Environment()) // most nodes have none
	for _, v := range machine.Variables(string(text)) {
		if v.Name == variable {
			in.Environ = []string{variable + "=" + v.Value}
		}
	}
	return config.Load(in)
}

func localNode(ctx context.Context, m enroll.Machine, cfg *config.Config, memory string) (*install.Node, error) {
	c, err := cli.ClientOf(cfg)
	if err != nil {
		return nil, err
	}
	status, err := api.OpGetStatus.Call(ctx, c.Client)
	if err != nil {
		return nil, fmt.Errorf("nothing was changed, because the node on this machine must run: %w", err)
	}
	n := &install.Node{
		Instance: m.Instance(), Settings: m.Settings, Limit: cfg.MemoryLimit, Running: uint64(status.Memory.Limit),
		CanStop: func(ctx context.Context) error {
			status, err := api.OpGetStatus.Call(ctx, c.Client)
			if err != nil {
				return err
			}
			return monitor.CheckMajorities([]monitor.LocalInstance{{Status: &status}})
		},
		Ready: func(ctx context.Context) error {
			status, err := api.OpGetStatus.Call(ctx, c.Client)
			if err == nil && !status.Ready {
				err = errors.New(strings.Join(status.Reasons, "; "))
			}
			return err
		},
	}
	if wanted, err := config.Load(config.Input{Flags: map[string]string{"memory-limit": memory}}); err == nil {
		n.Wanted, n.WantedText = wanted.MemoryLimit, strings.TrimSpace(memory)
	}
	return n, nil
}

func installedText(r install.Result) string {
	var lines []string
	if r.DryRun {
		for _, f := range r.Files {
			lines = append(lines, fmt.Sprintf("--- %s (mode %s)", f.Path, f.Mode))
			lines = append(lines, strings.Split(f.Text, "\n")...)
		}
		for _, action := range r.Actions {
			lines = append(lines, "would "+action)
		}
		if r.ServerRestart == install.RestartNeeded {
			lines = append(lines, "The server gets these options only with a restart.")
		}
	}
	if r.DryRun || !r.Changed {
		lines = append(lines, "Nothing was changed.")
	}
	lines = append(lines, "Next: "+r.Next+".")
	for i, line := range lines {
		lines[i] = cli.Printable(line)
	}
	return strings.Join(lines, "\n")
}
