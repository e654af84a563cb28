package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/cmd/kingbus/internal/monitor"
	"kingbus/internal/admin"
	"kingbus/internal/admin/api"
	"kingbus/internal/health/verdict"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/settings/follow"
)

func sourceCommand(p cli.Process) *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "source",
		Short: "Show, choose or replace the source, pause failovers, and start or stop replication",
		Long: `Show or choose the MySQL server that the cluster follows, and start or stop replication
from it. A switchover or a failover makes another managed server the source.

A change applies to all nodes and overrides their own settings. It is stored in the log
of the cluster, with the password. Only a node with a data key encrypts that log: see
docs/security.md#encryption-at-rest.

The statements CHANGE REPLICATION SOURCE TO, START REPLICA, STOP REPLICA and RESET
REPLICA ALL do the same as change, start, stop and reset. They need the privilege SUPER.`,
		Example: `  kingbus source stop
  kingbus source change --host db2 --port 3306 --user repl --password-file /root/repl.pw --ssl
  kingbus source start
  kingbus source show`,
	}, sourceShowCommand(p), sourceChangeCommand(p), sourceStartCommand(p), sourceStopCommand(p),
		sourceResetCommand(p), sourceSwitchCommand(p), sourceFailoverCommand(p),
		sourcePauseCommand(p), sourceResumeCommand(p), sourceNewHistoryCommand(p),
		sourceEmergencyCommand(p), sourceConnectionsCommand(p))
}

func sourceShowCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "show",
		Short:   "Show the source of the cluster, and how this node follows it",
		Example: "  kingbus source show\n  kingbus source show --json",
	}
	return cli.Listing(p, cmd, api.OpGetSource, func(ctx context.Context, c *cli.Client, f api.Followed) error {
		st, err := api.OpGetStatus.Call(ctx, c.Client) // for the clock of the node and the name of the leader
		if err != nil {
			return err
		}
		st.Source = f.Link
		return cli.PrintTrimmed(p.Stdout, func(out io.Writer) error {
			w := tabwriter.NewWriter(out, 15, 8, 2, ' ', 0)
			row := func(name, format string, args ...any) {
				fmt.Fprintf(w, "%s\t%s\n", name, fmt.Sprintf(format, args...))
			}
			monitor.PrintSourceAlone(row, st)
			row("", "")
			row("all nodes", "%s", saidText(f))
			return w.Flush()
		})
	})
}

// saidText returns the cluster's settings of the source.
func saidText(f api.Followed) string {
	var out []string
	add := func(name, value string) { out = append(out, name+" "+cli.Printable(value)) }
	said := f.Said
	for _, t := range []struct {
		name string
		text *string
	}{
		{"host", said.Host}, {"user", said.User}, {"ssl-ca", said.SSLCA}, {"ssl-cert", said.SSLCert},
		{"ssl-key", said.SSLKey}, {"start", said.Start}, {"compression", said.Compression},
	} {
		if t.text != nil {
			add(t.name, *t.text)
		}
	}
	if said.Port != nil {
		add("port", fmt.Sprint(*said.Port))
	}
	if said.ZstdLevel != nil {
		add("zstd-level", fmt.Sprint(*said.ZstdLevel))
	}
	if said.HeartbeatSeconds != nil {
		add("heartbeat", fmt.Sprint(time.Duration(*said.HeartbeatSeconds*float64(time.Second))))
	}
	for _, t := range []struct {
		name string
		flag *bool
	}{{"ssl", said.SSL}, {"ssl-verify", said.SSLVerify}, {"get-public-key", said.GetPublicKey}} {
		if t.flag != nil {
			add(t.name, fmt.Sprint(*t.flag))
		}
	}
	if f.HasPassword {
		out = append(out, "a password")
	}
	if len(out) == 0 {
		return "no settings: each node uses its own"
	}
	return strings.Join(out, ", ") + ". For everything else, each node uses its own settings"
}

const sourceChangeHelp = `Change the server from which kingbus replicates (the source), or how it connects there. This
is like CHANGE REPLICATION SOURCE TO on a replica, and promotes no server. To make a replica
your new primary, use ` + "`kingbus switchover`" + `.

Run ` + "`kingbus source stop`" + ` before the change, and ` + "`kingbus source start`" + ` after it. With
semi-sync, commits wait in between. Whatever you do not name keeps its value. The flags also
have the names of the node's settings, such as --source-tls-ca for --ssl-ca.

If you change only the password, you need not stop replication. If kingbus manages servers with
the same account, it uses the new password for them, too, unless they refuse it.

A new source must have every transaction that kingbus has. Otherwise, kingbus does not replicate
from it, and lists what is missing. If that is intended, as after a restore, see
` + "`kingbus source new-history`" + `.`

func sourceChangeCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "change",
		Short: "Change the source, or how the cluster connects to it",
		Long:  sourceChangeHelp,
		Example: `  kingbus source change --host db2 --port 3306 --user repl --password-file /root/repl.pw --ssl
  kingbus source change --password-file ""   # asks for it
  kingbus source change --accept-key sha256:…   # also while the source is followed`,
		Args: cobra.NoArgs,
	}
	change := changeFlags(cmd, p)
	cmd.Flags().SetNormalizeFunc(sourceFlagName)
	return cli.Changing(p, cmd, nil, func(ctx context.Context, c *cli.Client, _ []string) (string, error) {
		ch, err := change()
		done := "the source is changed on all nodes; `kingbus source start` starts replication"
		switch ch {
		case follow.Change{AcceptKey: ch.AcceptKey, AcceptNextKey: ch.AcceptNextKey}:
			done = "the key is accepted on all nodes"
		case follow.Change{Password: ch.Password}:
			done += " if it is stopped"
		}
		if err != nil {
			return "", err
		}
		return done, api.OpChangeSource.Call(ctx, c.Client, ch)
	})
}

// sourceFlagName lets sourceChangeCommand accept the names of the settings, such as --source-tls-ca.
func sourceFlagName(_ *pflag.FlagSet, name string) pflag.NormalizedName {
	switch name {
	case "source-tls-ca", "source-tls-cert", "source-tls-key":
		name = "ssl-" + strings.TrimPrefix(name, "source-tls-")
	case "source-compression", "source-zstd-level", "source-heartbeat", "source-password-file":
		name = strings.TrimPrefix(name, "source-")
	}
	return pflag.NormalizedName(name)
}

// changeFlags defines the flags of sourceChangeCommand, and returns a function that reads them.
func changeFlags(cmd *cobra.Command, p cli.Process) func() (follow.Change, error) {
	var ch follow.Change
	flags, given := cmd.Flags(), map[string]func(){}
	text := func(name string, to **string, help string) {
		v := flags.String(name, "", help)
		given[name] = func() { *to = v }
	}
	flag := func(name string, to **bool, help string) {
		v := flags.Bool(name, false, help)
		given[name] = func() { *to = v }
	}
	text("host", &ch.Host, "name or address of the server")
	text("user", &ch.User, "account for replication")
	text("ssl-ca", &ch.SSLCA,
		"file on each node with the CA certificates (PEM) that may sign the source's certificate")
	text("ssl-cert", &ch.SSLCert, "file on each node with the certificate (PEM) to present to the source")
	text("ssl-key", &ch.SSLKey, "file on each node with the private key (PEM) for --ssl-cert")
	text("accept-key", &ch.AcceptKey, "public key of the source's certificate from now on, as the error shows it, "+
		"for --source-tls=pinned; \"\" forgets the remembered key")
	text("accept-next-key", &ch.AcceptNextKey, nextKeyHelp)
	text("compression", &ch.Compression, "zstd, zlib, uncompressed, or several separated by commas; "+
		"the best one that the source supports is used")
	text("start", &ch.Start, "where an empty binlog begins: oldest, current, the name of a binlog file, "+
		"or gtid:SET (after these transactions)")
	flag("ssl", &ch.SSL, "require TLS; --ssl=false turns it off")
	flag("ssl-verify", &ch.SSLVerify, "require a certificate that was issued for the host")
	flag("get-public-key", &ch.GetPublicKey, "without TLS, ask the source for the RSA key that encrypts the password")
	port := flags.Uint16("port", 0, "port of the server; 3306 if the first --host comes without one")
	given["port"] = func() { ch.Port = port }
	level := flags.Int("zstd-level", 0, "zstd level, 1 to 22")
	given["zstd-level"] = func() { ch.ZstdLevel = level }
	heartbeat := cli.DurationFlag(
		flags,
		"heartbeat",
		0,
		"how long the source may be silent before it must send a heartbeat",
	)
	given["heartbeat"] = func() { ch.HeartbeatSeconds = new(heartbeat.Seconds()) }
	password := flags.String("password-file", "",
		"file with the password of the account; \"-\" is the standard input, \"\" asks for it")
	return func() (follow.Change, error) {
		changed := flags.Changed("password-file")
		for name, take := range given {
			if flags.Changed(name) {
				changed = true
				take()
			}
		}
		if !changed {
			return ch, cli.UsageError("nothing to change; see `kingbus source change --help`")
		}
		if flags.Changed("password-file") {
			secret, err := cli.ReadSecret(p, *password)
			if err != nil {
				return ch, err
			}
			ch.Password = &secret
		}
		return ch, nil
	}
}

const sourceStartHelp = `Let kingbus replicate from the source (your primary) again, for example after
` + "`kingbus source stop`" + `. This is like START REPLICA, and applies to the whole cluster. kingbus
continues where its stored binlog ends.

Run ` + "`kingbus source show`" + ` afterwards, to see whether the connection works.`

func sourceStartCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "start",
		Short: "Start replication from the source; `kingbus source show` shows its state",
		Long:  sourceStartHelp,
		Example: `  kingbus source start
  kingbus source start --until after:3E11FA47-71CA-11E1-9E33-C80AA9429562:1-5000`,
		Args: cobra.NoArgs,
	}
	until := cmd.Flags().String("until", "",
		"where to stop again: after:SET or before:SET of GTIDs, or FILE:POSITION of the source")
	return cli.Changing(p, cmd, nil, func(ctx context.Context, c *cli.Client, _ []string) (string, error) {
		return "replication from the source is started; `kingbus source show` shows its state",
			api.OpStartSource.Call(ctx, c.Client, api.StartSource{Until: *until})
	})
}

func sourceStopCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "stop",
		Short:   "Stop replication from the source until `kingbus source start`",
		Example: "  kingbus source stop",
		Long: `Stop replication from the source until ` + "`kingbus source start`" + `, also after restarts of nodes.
Replicas are still served.

With semi-synchronous replication, all commits at the source then wait until its timeout.
In that case, the command asks for confirmation at a terminal. In a script, it prints a
warning and stops replication.`,
		Args: cobra.NoArgs,
	}
	yes := cmd.Flags().Bool("yes", false, "do not ask for confirmation")
	out := cli.JSONFlag(cmd, p)
	return cli.Asking(p, cmd, nil, func(ctx context.Context, c *cli.Client, _ []string) error {
		st, err := api.OpGetStatus.Call(ctx, c.Client)
		if err == nil && awaited(st.Source) { // the request below reports a node that does not reply
			fmt.Fprintln(p.Stderr, stopWarning)
			if !*yes && cli.IsTerminal(p.Stdin) && cli.IsTerminal(p.Stderr) && !cli.ConfirmWord(p, stopWord) {
				return errors.New("nothing was changed")
			}
		}
		if err := api.OpStopSource.Call(ctx, c.Client); err != nil {
			return err
		}
		return out.Done("replication from the source is stopped until `kingbus source start`")
	})
}

const stopWarning = `WARNING: with semi-sync, ALL COMMITS AT THE SOURCE WAIT while replication is stopped: until the
source's timeout, or until ` + "`kingbus source start`" + `. To avoid that, first turn off semi-sync at the source.`

// awaited reports whether commits at the source would wait for kingbus after a stop of replication.
func awaited(s api.Source) bool {
	semi := s.LeaderSemiSync
	if s.Connected {
		semi = &s.SemiSync
	}
	switch {
	case s.Address == "" || s.State == api.SourceStopped:
		return false
	case semi != nil:
		return semi.Enabled && semi.State != semisync.StateAside && semi.State != semisync.StateAsync
	}
	// Without a link, only the verdict and the node's last connection are known.
	return admin.VerdictOf(s).Writes.Code == verdict.WritesBlocked ||
		s.SemiSync.Enabled && s.SemiSync.State != semisync.StateAside
}

// stopWord is the answer that confirms a stop of replication.
const stopWord = "stop"

func sourceResetCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "reset",
		Short:   "Remove the source of the cluster, so that the settings of each node apply again",
		Example: "  kingbus source stop\n  kingbus source reset",
		Long: `Remove the source of the cluster. After ` + "`kingbus source start`" + `, the leader follows
the source in its own settings. The binlog stays.`,
		Args: cobra.NoArgs,
	}
	reset := func(ctx context.Context, c *cli.Client, _ []string) (string, error) {
		return "the source of the cluster is removed; `kingbus source start` uses that in the settings of each node",
			api.OpResetSource.Call(ctx, c.Client)
	}
	return destroying(p, cmd, nil, previewSourceReset, reset)
}
