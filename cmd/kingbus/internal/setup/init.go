package setup

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/admin/enroll"
	"kingbus/internal/base/input"
	"kingbus/internal/raftlog/vfs"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/archive/store"
)

// commonSettings are the flags of init that become settings of all nodes.
var commonSettings = []string{
	"archive", "archive-retain-age", "failover", "failover-limit", "rejoin", "inject-empty", "primary-networks",
	"retain-size", "retain-age", "source-tls",
}

// initializer runs `kingbus init`.
type initializer struct {
	*setup
	reads, production bool
	archiveGID        int
	source            firstSource
	// answers reads from the terminal. It is nil if there is none.
	answers *bufio.Reader
}

const initHelp = `Create a new kingbus cluster, with this machine as its first node. The command writes the
settings, creates a certificate authority, a certificate and the secrets, and starts the
service. To add the other machines, run ` + "`kingbus join`" + ` on each.

At a terminal, the command asks for the options that you have not given. By default, all ports
use TLS, and the stored binlog may take half of the free disk space. kingbus remembers the TLS
key that it first sees at the source (your primary), and refuses another one later. The node
nearest to the source becomes the leader, which replicates from it, so that commits are fast.

With --production, the cluster recovers from common incidents by itself: failover=auto,
rejoin=rewind, failover-limit=3 and inject-empty. The archive keeps 14 days, and each node forwards
applications from port 6446. Your own flags override these choices. You must name the archive,
and the networks of the applications. The command also gives an empty archive directory to the
group kingbus-archive, which ` + "`kingbus join`" + ` then creates on the other machines.

The command never overwrites an installation. If it is interrupted, run it again. Do not use it
to replace a lost node, because it would create a second cluster. Use ` + "`kingbus join`" + ` for that.`

func initCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Begin a cluster on this machine: settings, CA, certificates and secrets",
		Long:  initHelp,
		Example: `  kingbus init
  kingbus init --production --archive file:///srv/archive --primary-networks 10.0.1.0/24
  kingbus init --archive s3://backups/kingbus?region=eu-central-1 --reads --failover auto
  kingbus init --source mysql://repl@db1:3306 --source-password-file source.pw`,
		Args: cobra.NoArgs,
	}
	in := &initializer{}
	f := cmd.Flags()
	f.BoolVar(&in.production, "production", false, "choose the settings for production, and prepare the archive")
	f.String("archive", "", "`URL` of the archive: s3://BUCKET/PREFIX?region=NAME, or file:///DIR for a directory "+
		"that all nodes share. It is encrypted, so keep a copy of the new file archive.key")
	f.String("archive-retain-age", "", "`DURATION` for which the archive keeps the binlog (default: no limit)")
	f.IntVar(&in.archiveGID, "archive-gid", 0, "`NUMBER` for the group of the archive's directory, with --production; "+
		"it must be free on all machines (default: 2500)")
	f.BoolVar(&in.reads, "reads", false, "forward reads of tables to the source, as CDC tools need it")
	f.String("failover", "", "`MODE` for a lost source: with off, you start the failover; with auto, kingbus "+
		"does; with follow, another tool does, and kingbus finds the new source (default: off)")
	f.String("failover-limit", "", "largest `NUMBER` of automatic failovers in an hour (default: 1)")
	f.String("rejoin", "", "`MODE` for a former source that returns: off, clean, rewind or rebuild (default: off)")
	f.Bool("inject-empty", false, "commit an empty transaction at the source for each harmless errant transaction")
	f.String("primary-networks", "", "`NETWORKS` that may connect to --primary-listen, like 10.0.1.0/24, or all; "+
		"a port on an address other than loopback needs them")
	f.String("retain-size", "", "`SIZE` of the binlog to keep (default: half of the free disk space)")
	f.String("retain-age", "", "`DURATION` for which to keep the binlog (default: no limit)")
	f.String("notify-url-file", "", "`FILE` with the URL of a webhook for notifications; all nodes get a copy")
	f.String("heartbeat-url-file", "", "`FILE` with a URL to call while all is well; all nodes get a copy")
	f.StringVar(&in.source.url, "source", "", "follow the source at once, with an account that exists: "+
		"`URL` is mysql://USER@HOST:PORT")
	f.StringVar(&in.source.passwordFile, "source-password-file", "", "`FILE` with the password for --source, or - "+
		"for standard input")
	f.String("source-tls", "pinned", "TLS `MODE` for the source: disabled, preferred, required, pinned (trust the "+
		"first key), verify-ca or verify-identity")
	in.setup = newSetup(cmd, p)
	cli.StrictFlag(cmd, "there are warnings, or the node does not run yet")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if cli.IsTerminal(p.Stdin) && !*in.out.AsJSON {
			in.answers = bufio.NewReader(p.Stdin)
		}
		return in.Explain(in.run(cmd.Context()))
	}
	return cmd
}

func (in *initializer) run(ctx context.Context) error {
	if err := in.Inspect(); err != nil {
		return err
	}
	if !in.Progress.Installed {
		if err := in.install(ctx); err != nil {
			return err
		}
	}
	cfg, c, err := in.Start(ctx, func(group api.Cluster) bool { return group.LeaderID != 0 })
	if err != nil {
		return cli.Again(err)
	}
	in.noteChosen(cfg)
	if c == nil {
		return in.finish(cfg, false, "", nil)
	}
	if err := in.Machine.Founded(); err != nil {
		return cli.Again(err)
	}
	if err := in.follow(ctx, c, cfg); err != nil {
		return cli.Again(err)
	}
	return in.finish(cfg, true, "The node "+cfg.Peers.Name+" runs, and has begun a new cluster.", in.next(cfg))
}

// install checks everything that it can before it writes the first file.
func (in *initializer) install(ctx context.Context) error {
	if err := in.choose(); err != nil {
		return err
	}
	if err := in.interview(); err != nil {
		return err
	}
	settings, err := in.common()
	if err != nil {
		return err
	}
	local, err := in.Local()
	if err != nil {
		return err
	}
	free, err := vfs.FreeSpace(in.DataDir)
	if err != nil {
		return err
	}
	if settings["retain-size"] == "" {
		settings["retain-size"] = enroll.RetainSize(free)
	}
	settings["leader-placement"] = variable.PlacementNearSource
	cfg, err := config.Load(config.Input{Flags: settings})
	if err == nil {
		err = cli.CheckArchiveAddress(ctx, cfg.Archive.URL)
	}
	if err != nil {
		return cli.WithCode(cli.ExitUsage, err)
	}
	if err := in.CheckVisible("--archive", store.Dir(cfg.Archive.URL)); err != nil {
		return err
	}
	if err := in.checkSource(ctx, cfg); err != nil {
		return err
	}
	bundle, err := enroll.NewBundle(settings, in.reads, time.Now())
	if err != nil {
		return err
	}
	if err := in.copyURLs(bundle.Files); err != nil {
		return cli.WithCode(cli.ExitUsage, err)
	}
	if in.Encrypts() { // `server prepare` stores a password in the cluster
		delete(bundle.Files, "reads-password-file")
	}
	bundle.RetainSize = cfg.Variables.Retention.Bytes
	in.Warn(bundle.Warnings(free)...)
	if err := in.prepareArchive(ctx, store.Dir(cfg.Archive.URL)); err != nil {
		return err
	}
	in.Warn(in.Machine.ArchiveWarnings(cfg.Archive.URL)...)
	undo, err := in.Machine.Begin(in.Progress)
	if err != nil {
		return err
	}
	if err := in.Machine.Install(bundle, local, time.Now()); err != nil {
		return errors.Join(err, undo())
	}
	return nil
}

// common returns the settings of all nodes that the flags name.
func (in *initializer) common() (map[string]string, error) {
	settings := in.FlagTexts(commonSettings...)
	if in.production && settings["archive"] == "" {
		return nil, cli.UsageError("--production needs --archive: file:///DIR for a directory that all nodes mount, " +
			"or s3://BUCKET/PREFIX?region=NAME")
	}
	if in.asksForNetworks() && strings.Trim(input.Unquote(settings["primary-networks"]), ", ") == "" {
		return nil, cli.UsageError("the port for applications needs --primary-networks: the networks of your " +
			"applications, like 10.0.1.0/24, or all. MySQL sees each client as coming from a node, so its accounts " +
			"keep no host out")
	}
	if networks, err := input.ParseNetworks(settings["primary-networks"]); err == nil && len(networks) > 0 {
		settings["primary-networks"] = networks.String() // nodes of 0.10.0 do not know "all"
	}
	if settings["inject-empty"] == "false" {
		delete(settings, "inject-empty")
	}
	for key, text := range settings {
		if d, is := variable.Lookup(key); is && d.Doubt(text) != "" {
			return nil, cli.UsageError("%s", d.Doubt(text))
		}
	}
	return settings, nil
}

// interview asks at a terminal for the flags that were not given.
func (in *initializer) interview() error {
	if in.answers == nil {
		return nil
	}
	hostname, _ := os.Hostname() // local reports the error
	yesOrNo := func(yes, no string) func(string) (string, error) {
		return func(answer string) (string, error) {
			is, err := isYes(answer)
			if is {
				return yes, err
			}
			return no, err
		}
	}
	archiveQuestion := "Archive, as s3://BUCKET/PREFIX?region=NAME or file:///DIR"
	if !in.production {
		archiveQuestion += " [none]"
	}
	asIs := func(answer string) (string, error) { return answer, nil }
	for _, q := range []struct {
		flag, question string
		value          func(answer string) (string, error)
	}{
		{"host", "Name or address at which nodes and clients reach this machine [" + hostname + "]", asIs},
		{"archive", archiveQuestion, func(a string) (string, error) {
			if a == "none" || a == "" {
				if in.production {
					return "", errors.New("--production needs an archive")
				}
				return "", nil
			}
			return a, cli.CheckArchiveAddress(in.Cmd.Context(), a)
		}},
		{"reads", "Will CDC tools such as Debezium connect? [y/N]", yesOrNo("true", "false")},
		{"failover", "Fail over automatically when the source is lost? [y/N]", yesOrNo("auto", "")},
		{"primary-networks", "Networks of the applications, like 10.0.1.0/24, or all", networksAnswer},
	} {
		if q.flag == "primary-networks" && !in.asksForNetworks() {
			continue
		}
		for !in.Cmd.Flags().Changed(q.flag) {
			answer, err := in.ask(q.question)
			if err != nil {
				return err
			}
			if answer, err = q.value(answer); err == nil {
				err = in.Cmd.Flags().Set(q.flag, answer)
			}
			if err != nil {
				fmt.Fprintln(in.Process.Stderr, err)
			}
		}
	}
	return nil
}

// errNoAnswer is returned if the operator ends the questions.
var errNoAnswer = errors.New("not confirmed; nothing was changed")

func (in *initializer) ask(question string) (string, error) {
	fmt.Fprintf(in.Process.Stderr, "%s: ", question)
	answer, err := in.answers.ReadString('\n')
	if err != nil {
		return "", errNoAnswer
	}
	return strings.TrimSpace(answer), nil
}

// isYes reads the answer to a question whose default is no.
func isYes(answer string) (bool, error) {
	switch strings.ToLower(answer) {
	case "y", "yes":
		return true, nil
	case "", "n", "no":
		return false, nil
	}
	return false, errors.New("answer y or n")
}

// next returns the commands that follow init.
func (in *initializer) next(cfg *config.Config) []nextStep {
	host, _, _ := net.SplitHostPort(cfg.Peers.Advertise) // Load has checked both
	_, port, _ := net.SplitHostPort(cfg.Admin.Listen)
	steps := []nextStep{
		{
			"Add two more machines. Install kingbus on each, and run this here",
			in.Command("node token") + " | ssh MACHINE " + cli.JoinLine(net.JoinHostPort(host, port)),
		},
	}
	if in.production {
		steps = append(steps, nextStep{
			"Run this on each database machine. docs/production.md has its flags for a replica, and for MariaDB",
			in.Command("server install"),
		})
	}
	steps = append(steps, nextStep{
		"Then prepare the MySQL servers, the source first", in.Command("server prepare HOST…"),
	})
	if cfg.DataKey.Given() {
		steps[0].Purpose += ", with the machine's --data-key-file or --data-key-command"
	}
	if key := cfg.Archive.IdentityFile; key != "" {
		steps = append(steps, nextStep{
			"Keep a copy of the archive's key outside of the nodes. Without it, nobody can read the archive",
			"scp " + input.Shell(key) + " SAFE-MACHINE:",
		})
	}
	return steps
}

// copyURLs adds the addresses for notifications to the files of a new cluster.
func (in *initializer) copyURLs(files map[string][]byte) error {
	for _, key := range config.URLKeys() {
		flag := in.FlagTexts(key + "-file")
		if flag[key+"-file"] == "" {
			continue
		}
		cfg, err := config.Load(config.Input{Flags: flag})
		if err != nil {
			return err
		}
		address, err := cfg.ReadURL(key)
		if err != nil {
			return err
		}
		files[key+"-file"] = []byte(address.Reveal() + "\n")
	}
	return nil
}
