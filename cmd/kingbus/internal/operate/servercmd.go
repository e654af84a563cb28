package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/instance"
)

func serverCommand(p cli.Process) *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "server",
		Short: "Manage the MySQL servers that can be the source",
		Long: `Manage the MySQL servers that can be the source: the present source, and replicas of
kingbus that can replace it. ` + "`kingbus switchover`" + ` moves the role of the source
between them.

The account of each server needs these privileges ON *.*:
` + instance.ManageGrants + `.
On MariaDB, these are
` + instance.MariaManageGrants + `.

` + instance.FollowGrants + ` are enough if another tool or a managed
service decides which server is the source, and kingbus only follows it
(failover=follow). MariaDB also needs SLAVE MONITOR.

It should also have SET_ANY_DEFINER (SET_USER_ID before MySQL 8.2), to enable scheduled events
on a new source, SYSTEM_USER, to end connections of accounts such as root, and SELECT ON
mysql.user, to check whether accounts can log in to a newer server.`,
		Example: `  kingbus server prepare db1 db2 --user dba
  kingbus server add db1 db1:3306 --user kingbus_admin --password-file admin.pw
  kingbus server add db2 db2:3306 --user kingbus_admin --password-file admin.pw
  kingbus server list
  kingbus switchover db2`,
	}, serverInstallCommand(p), serverPrepareCommand(p), serverAddCommand(p), serverListCommand(p),
		serverRejoinCommand(p), serverSurplusCommand(p), serverRewindsCommand(p), serverHandoverCommand(p),
		serverOptionsCommand(p), serverCompareCommand(p), serverChangeCommand(p), serverRemoveCommand(p),
		serverRotateCommand(p), serverLeaveCommand(p))
}

func serverAddCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add NAME HOST[:PORT]",
		Short: "Add a MySQL server, and check its account",
		Long: `Register a MySQL server, so that kingbus manages it: kingbus may then promote it, or make it a
replica. --user is the account with which kingbus does that. It must exist already, and the
command checks it. To create the account and set the server up, use "kingbus server prepare"
instead.

A MySQL server that is the source (your primary) starts read-only from now on, and kingbus makes
it writable after each start. So a source that was replaced accepts no writes when it returns. But
a source that restarts while kingbus is down also stays read-only.`,
		Example: "  kingbus server add db2 db2:3306 --user kingbus_admin --password-file admin.pw",
		Args:    cobra.ExactArgs(2),
	}
	var s mysqlctl.Server
	priorityFlag(cmd, func(given mysqlctl.Priority) { s.Priority = given })
	flags := cmd.Flags()
	flags.StringVar(&s.User, "user", "", "account that manages the server")
	password := flags.String("password-file", "",
		"file with the password of --user, \"-\" for standard input, \"\" to be asked for it")
	flags.StringVar(&s.CA, "ssl-ca", "",
		"file with the CA certificates (PEM) that may sign the server's certificate; it must exist on each node")
	out := cli.JSONFlag(cmd, p)
	return cli.Asking(p, cmd, nil, func(ctx context.Context, c *cli.Client, args []string) (err error) {
		s.Name = args[0]
		if s.Host, s.Port, err = input.Server(args[1], 3306); err != nil {
			return cli.WithCode(cli.ExitUsage, err)
		}
		if s.Password, err = cli.ReadSecret(p, *password); err != nil {
			return err
		}
		if err := api.OpAddServer.Call(ctx, c.Client, s); err != nil {
			return err
		}
		server, unknown := describeServer(ctx, c, s.Name)
		return writeChanges(out, s.Name+" was added", server.added(), unknown)
	})
}

const serverListHelp = `List the MySQL servers that kingbus manages, which means that it may promote them or make them
replicas. The command changes nothing.

LACKS is the number of transactions that kingbus has, and that the server has not applied yet.
The last column says whether the server could replace the source (your primary) now, and if not,
why. ` + "`kingbus check`" + ` prints the fixes.`

func serverListCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the managed servers, and whether each could become the source now",
		Long:    serverListHelp,
		Example: "  kingbus server list\n  kingbus server list --upgrade\n  kingbus server list --json",
	}
	upgrade := cmd.Flags().Bool("upgrade", false,
		"list the settings, accounts and plugins that stand in the way of an upgrade to MySQL 8.4 or 9.7")
	show := func(_ context.Context, _ *cli.Client, list []fleet.Listed) error {
		if !*upgrade || len(list) == 0 {
			return writeServers(p.Stdout, list)
		}
		return writeUpgrades(p.Stdout, list)
	}
	return cli.Listing(p, cmd, api.OpListServers, show)
}

func writeServers(out io.Writer, list []fleet.Listed) error {
	if len(list) == 0 {
		_, err := fmt.Fprintln(out, "there are no managed servers; add one with `kingbus server add`")
		return err
	}
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	column := "" // only with priorities, so that the output of other clusters stays the same
	if slices.ContainsFunc(list, func(l fleet.Listed) bool { return l.Priority != "" }) {
		column = "PRIORITY\t"
	}
	fmt.Fprintln(w, "NAME\tADDRESS\tROLE\tVERSION\tLACKS\t"+column+"CAN BE THE SOURCE")
	for _, l := range list {
		role, version, lacks, can := "replica", "-", "-", "yes"
		switch {
		case l.State == nil:
			role, can = "-", "no: "+l.Error
		case l.Source:
			role, can = "source", "it is"
			if len(l.State.Limits) > 0 {
				can = "it is, and kingbus can only follow it: " + strings.Join(l.State.Limits, "; ")
			}
		case l.OnlyFailover:
			can = "by a failover, but not by a switchover: " + l.Obstacle
		case l.Obstacle != "":
			can = "no: " + l.Obstacle
		case len(l.Warnings) > 0:
			can = "yes, but: " + strings.Join(l.Warnings, "; ")
		case l.State.SemiSync: // kingbus turns it on when the server becomes the source
			can = "yes; until then, set rpl_semi_sync_source_enabled=OFF, because it can stop replication"
		}
		if l.State != nil {
			version, lacks = l.State.Version, cli.Count(l.Lacks.Count(), "transaction")
		}
		if column != "" {
			lacks += "\t" + l.Priority.String()
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", cli.Printable(l.Name), cli.Printable(l.Address()), role,
			cli.Printable(version),
			lacks, cli.Printable(can))
	}
	return w.Flush()
}

// writeUpgrades writes what stands in the way of an upgrade of each server.
func writeUpgrades(out io.Writer, list []fleet.Listed) error {
	var b strings.Builder
	for _, l := range list {
		lines := l.Upgrade
		switch {
		case l.State == nil:
			lines = []string{"no answer: " + l.Error}
		case l.Maria():
			lines = []string{"not checked, because it is a MariaDB"}
		case len(lines) == 0:
			lines = []string{"no setting, account or plugin stands in the way"}
		}
		for _, line := range lines {
			fmt.Fprintf(&b, "%s: %s\n", cli.Printable(l.Name), cli.Printable(line))
		}
	}
	_, err := io.WriteString(out, b.String())
	return err
}

func serverRemoveCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "remove NAME",
		Short:   "Stop managing a server; if it is the source, it starts writable again",
		Example: "  kingbus server remove db1",
		Args:    cobra.ExactArgs(1),
	}
	out, dry := cli.JSONFlag(cmd, p), cli.DryRunFlag(cmd)
	return cli.Asking(p, cmd, serverNames, func(ctx context.Context, c *cli.Client, args []string) error {
		if *dry {
			return out.Planned(previewServerRemove(ctx, c, args[0]))
		}
		server, unknown := describeServer(ctx, c, args[0])
		if err := api.OpRemoveServer.Call(ctx, c.Client, args[0]); err != nil {
			return err
		}
		changes := append(orUnknown(server.removed(), unknown), afterRemove(ctx, c, args[0], server.Listed)...)
		return out.Done(args[0]+" is no longer managed", changes...)
	})
}

const switchHelp = `Make the replica NAME the source (primary), while the old source still works. Use this
switchover for maintenance. If the source is lost, use ` + "`kingbus failover`" + ` instead.

kingbus makes the old source read-only, waits until the replica has applied everything, and makes
the replica writable. Applications cannot write in between. The old source then becomes a replica
of the kingbus nodes. Other replicas of the nodes are not interrupted. Applications that connect
through the nodes' proxy port (the setting primary-listen) only have to reconnect. You must point
all others to the new source.

If the replica does not catch up within --timeout, kingbus cancels the switchover, and the old
source accepts writes again.

kingbus refuses a replica that is known to differ from the source (rows_differ, missing_tables),
that has tables which must be compared first (suspect_tables, unverified_copy, crashed_tables), or
that has another time zone, sql_mode, character set or collation (other_settings). It also waits
for 3 s without DDL, and refuses if the DDL outlasts --timeout (migration). The refusal prints the
command with --despite, and says what that would cost.

The cluster does the work, so the switchover continues even if this command or a node stops. To
see its progress, run "kingbus source switch" without a name.`

func sourceSwitchCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "switch [NAME]",
		Aliases: []string{"switchover"},
		Short:   "Switchover: make another managed server the source, or show the last one",
		Long:    switchHelp,
		Example: "  kingbus source switch db2 --dry-run\n  kingbus source switch db2",
		Args:    cobra.MaximumNArgs(1),
	}
	limit := cli.DurationFlag(cmd.Flags(), "timeout", roster.SwitchoverTime,
		"how long writes may be refused before the switchover is cancelled")
	promoted := cmd.Flags().Bool("promoted", false,
		"only follow the server, because another tool has already promoted it (orchestrator, for example)")
	older := cmd.Flags().Bool("older", false,
		"allow a server with an older version, to downgrade after an upgrade of MySQL")
	lockOut := cmd.Flags().Bool("lock-out", false,
		"switch even if some accounts cannot log in to the new source: missing or locked, or without their plugin")
	to := cmd.Flags().String("to", "", "the same as `NAME`")
	dry := cmd.Flags().Bool("dry-run", false, "only check whether the switchover is possible")
	despite := cli.DespiteFlag(cmd, p, new(roster.Switch).DespiteCodes()...)
	cli.StrictFlag(cmd, cli.HasWarnings+", or "+cli.WorkLeft)
	out := cli.JSONFlag(cmd, p)
	return cli.Asking(p, cmd, serverNames, func(ctx context.Context, c *cli.Client, args []string) error {
		name, err := newSource(*to, args)
		if err != nil {
			return err
		}
		if err := (&roster.Switch{Promoted: *promoted, Despite: despite.Accepted()}).CheckDespite(); err != nil {
			return cli.WithCode(cli.ExitUsage, err)
		}
		if len(args) == 0 && !cmd.Flags().Changed("to") {
			sw, err := api.OpGetSwitchover.Call(ctx, c.Client)
			if err != nil {
				return err
			}
			if sw.Ended() && (sw.Error != "" || *dry) {
				fmt.Fprintf(out.Steps(), "this is the stored result of %s; `kingbus server list` shows what is left "+
					"to do now\n", cli.TimeText(sw.Started))
			}
			return reportSwitch(ctx, c, out, sw, false)
		}
		body := api.SwitchSource{
			To: name, Seconds: limit.Seconds(), DryRun: *dry, Promoted: *promoted, LockOut: *lockOut, Older: *older,
			Despite: despite.Accepted(),
		}
		sw, err := api.OpStartSwitchover.Call(ctx, c.Client, body)
		if err != nil {
			return err
		}
		defer warnOfLoopback(ctx, c, p.Warnings())
		return reportSwitch(ctx, c, out, sw, *dry)
	})
}

// failoverCommand is `source failover` as a command of the root.
func failoverCommand(p cli.Process) *cobra.Command {
	return atTop("failover", "Replace a lost source with another managed server", sourceFailoverCommand(p))
}

// switchoverCommand is `source switch`, but it needs a name. The stored result of an earlier switchover would
// look like a new one.
func switchoverCommand(p cli.Process) *cobra.Command {
	cmd := atTop("switchover", "Make another managed server the source, while the source runs", sourceSwitchCommand(p))
	cmd.Use = "switchover NAME"
	named := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 && !cmd.Flags().Changed("to") {
			return cli.UsageError("name the new source: `kingbus server list` shows the servers. " +
				"`kingbus source switch` shows the last switchover")
		}
		return named(cmd, args)
	}
	return cmd
}

// newSource returns the server that the argument or --to names, or "".
func newSource(to string, args []string) (string, error) {
	switch {
	case len(args) == 0:
		return to, nil
	case to != "" || args[0] == "":
		return "", cli.UsageError("name one server, either as NAME or with --to")
	}
	return args[0], nil
}

// reportSwitch prints the result of a dry run, or follows a switchover or a failover to its end.
func reportSwitch(ctx context.Context, c *cli.Client, out cli.Printer, sw roster.Switch, dry bool) error {
	costs := sw.Costs() // the operator has accepted these
	warns := slices.ContainsFunc(sw.Warnings, func(w string) bool { return !slices.Contains(costs, w) })
	if dry {
		out.Process.DoubtIf(warns || sw.Error != "" && len(sw.Warnings) == 0, cli.HasWarnings)
		return errors.Join(writeDryRun(out.Steps(), sw), out.Data(sw))
	}
	sw, err := watchSwitch(ctx, c, out.Steps(), sw)
	if err != nil {
		return err
	}
	out.Process.DoubtIf(warns, cli.HasWarnings)
	out.Process.DoubtIf(sw.Error != "", cli.WorkLeft)
	return errors.Join(switchResult(out.Steps(), sw), out.Data(sw))
}

const failoverHelp = `Replace a lost source (primary) with one of the replicas that kingbus manages. Unless you name
one, kingbus chooses by their priorities, and by how much they have applied. The replica first
applies the rest of the binlog that kingbus has. That includes every confirmed commit if
semi-sync was strict, which means that the source could not commit without kingbus.

If the old source may still run, end it with kill -9. Do not stop it normally: a shutdown tells
clients that their waiting commits have succeeded, and the new source lacks these commits.

The command refuses to replace a source that still responds. Give --force if you must, for
example because its commits hang on a full disk. kingbus then stops acknowledging its commits,
but makes it read-only only after the promotion. So without strict semi-sync, both servers can
confirm writes for a while. --dry-run warns you of that.

The command refuses if confirmed commits can be lost, for example without strict semi-sync, or
after a shutdown that kingbus could not read. Starting the source then loses nothing. --force does
not accept that loss; --despite loss does.

A refusal prints the command with --despite, and says what that would cost. You can also overrule
these refusals of a replica: rows_differ and missing_tables (it is known to differ from the
source), other_settings (kingbus cannot give it the source's time zone, sql_mode, character set or
collation), replication (its replication was stopped), errant_transactions (it has changes that
kingbus lacks), crashed_relaxed (it has crashed without syncing each commit), and hook (the program
in the setting switch-hook fails).

To let kingbus fail over by itself, run ` + "`kingbus config set failover=auto`" + `.
docs/outage/source-lost.md has all steps for a lost source.`

func sourceFailoverCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "failover [NAME]",
		Short:   "Failover: replace a lost source with another managed server",
		Long:    failoverHelp,
		Example: "  kingbus source failover --dry-run\n  kingbus source failover\n  kingbus source failover db3",
		Args:    cobra.MaximumNArgs(1),
	}
	to := cmd.Flags().String("to", "", "the same as `NAME`")
	limit := cli.DurationFlag(cmd.Flags(), "timeout", time.Minute, "how long the replica may take to catch up; after "+
		"that, the failover fails without promoting it")
	dry := cmd.Flags().Bool("dry-run", false, "only show which server would become the source, and what may be lost")
	force := cmd.Flags().Bool("force", false, "replace the source although it answers")
	despite := cli.DespiteFlag(cmd, p, (&roster.Switch{Failover: true}).DespiteCodes()...)
	cli.StrictFlag(cmd, cli.HasWarnings+", or "+cli.WorkLeft)
	out := cli.JSONFlag(cmd, p)
	return cli.Asking(p, cmd, serverNames, func(ctx context.Context, c *cli.Client, args []string) error {
		name, err := newSource(*to, args)
		if err != nil {
			return err
		}
		body := api.SwitchSource{
			To: name, Failover: true, Force: *force, Seconds: limit.Seconds(), DryRun: *dry,
			Despite: despite.Accepted(),
		}
		sw, err := api.OpStartSwitchover.Call(ctx, c.Client, body)
		if err != nil {
			return err
		}
		return reportSwitch(ctx, c, out, sw, *dry)
	})
}

// writeDryRun begins with what would refuse or cancel the switchover, because people read only the first line.
func writeDryRun(out io.Writer, sw roster.Switch) error {
	var first, last string
	for _, warning := range sw.Warnings {
		if strings.HasPrefix(warning, roster.Conditional) {
			first += cli.Printable(warning) + "\n"
		} else {
			last += "but: " + cli.Printable(warning) + "\n"
		}
	}
	if first != "" {
		first += "otherwise, "
	}
	if len(sw.Warnings) == 0 && sw.Error != "" {
		last = "but: " + cli.Printable(sw.Error) + "\n"
	}
	_, err := io.WriteString(out, first+cli.Printable(sw.To)+" can become the source; nothing was changed\n"+last)
	return err
}

// watchSwitch prints the steps of a switch until it has ended, and returns its last state.
func watchSwitch(ctx context.Context, c *cli.Client, out io.Writer, sw roster.Switch) (roster.Switch, error) {
	const every, patience = 200 * time.Millisecond, 15 * time.Second
	for _, warning := range sw.Warnings {
		fmt.Fprintf(out, "warning: %s\n", cli.Printable(warning))
	}
	printed, answered := 0, time.Now()
	for {
		for ; printed < len(sw.Took); printed++ {
			fmt.Fprintf(out, "%-8s  %.3f s\n", sw.Took[printed].Step, sw.Took[printed].Seconds)
		}
		if sw.Ended() {
			return sw, nil
		}
		select {
		case <-ctx.Done():
			return sw, ctx.Err()
		case <-time.After(every):
		}
		now, err := api.OpGetSwitchover.Call(ctx, c.Client)
		if err != nil { // there may be no leader for a short time
			if time.Since(answered) > patience {
				return sw, fmt.Errorf("the switchover continues, but its progress is not known: %w", err)
			}
			continue
		}
		answered = time.Now()
		if now.ID != sw.ID {
			return sw, errors.New("another switchover has begun in the meantime: " +
				"`kingbus events` shows the result of this one")
		}
		if now.Warnings == nil { // some are only in the response to the start
			now.Warnings = sw.Warnings
		}
		sw = now
	}
}

// switchResult prints how a switch has ended, or returns that as an error.
func switchResult(out io.Writer, sw roster.Switch) error {
	switch {
	case sw.Step == roster.StepFailed && sw.To == "": // a failover has found no server
		return fmt.Errorf("the source was not replaced: %s", cli.Printable(sw.Error))
	case sw.Step == roster.StepFailed && sw.Error == sw.To+" is the source already":
		return errors.New(cli.Printable(sw.Error))
	case sw.Step == roster.StepFailed:
		return fmt.Errorf("%s is not the source: %s", sw.To, cli.Printable(sw.Error))
	}
	fmt.Fprintf(out, "%s is the source\n", sw.To)
	switch {
	case sw.Error == "":
		return nil
	case sw.Failover && !sw.Unfollowed(), sw.AwaitsCopy: // it is normal that the old source is no replica
		fmt.Fprintln(out, cli.Printable(sw.Error))
		return nil
	}
	return errors.New(cli.Printable(sw.Error))
}

// atTop turns a new instance of a command of `kingbus source` into a command of the root, with another name.
func atTop(name, short string, cmd *cobra.Command) *cobra.Command {
	original := "kingbus source " + cmd.Name()
	cmd.Use, cmd.Short, cmd.Aliases = name+strings.TrimPrefix(cmd.Use, cmd.Name()), short, nil
	cmd.Long += "\n\n`" + original + "` is the same command."
	cmd.Example = strings.ReplaceAll(cmd.Example, original, "kingbus "+name)
	return cmd
}
