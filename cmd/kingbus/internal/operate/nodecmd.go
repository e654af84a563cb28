package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/cmd/kingbus/internal/monitor"
	"kingbus/internal/admin/api"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/peer"
	"kingbus/internal/settings/config"
)

func nodeCommand(p cli.Process) *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "node",
		Short: "List, add, remove and promote the nodes of the cluster",
		Long: `List, add, remove and promote the nodes of the cluster.

Any node of the cluster can be used (--admin); the leader makes the change. After
an interruption, run the same command again. ` + "`secret`" + ` needs no node.`,
		Example: `  kingbus node list
  kingbus node add n4 10.0.0.4:8407
  kingbus node transfer n2`,
	}, nodeListCommand(p), nodeAddCommand(p), nodePromoteCommand(p), nodeRemoveCommand(p), nodeTransferCommand(p),
		nodeTokenCommand(p), nodeCertificateCommand(p), nodeSecretCommand(p))
}

// nodeSubcommand returns a command whose first argument is the name of a node.
func nodeSubcommand(p cli.Process, cmd *cobra.Command,
	run func(ctx context.Context, c *cli.Client, args []string) error) *cobra.Command {
	return cli.Asking(p, cmd, nodeNames, func(ctx context.Context, c *cli.Client, args []string) error {
		if err := config.CheckNodeName(args[0]); err != nil {
			return cli.WithCode(cli.ExitUsage, err)
		}
		return run(ctx, c, args)
	})
}

func nodeSecretCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "secret",
		Short: "Create a secret with which the nodes of a cluster authenticate each other",
		Long: `Print a new secret. All nodes of a cluster need the same one, in the file that
--peer-secret-file names. Only kingbus may be able to read that file: the secret
allows its owner to read the binlog and to take part in the cluster.

To change the secret, put the new one into the file as the first line, before the
old one, on all nodes. Then remove the old line on all nodes. Nodes notice the
change by themselves. Open connections continue. To end those that were made with
the old secret, do a rolling restart.`,
		Example: `  # Once. Then copy the file to the other nodes.
  (umask 077; kingbus node secret > /etc/kingbus/peer-secret)`,
		Args: cobra.NoArgs,
	}
	out := cli.JSONFlag(cmd, p)
	cmd.RunE = func(*cobra.Command, []string) error {
		secret := peer.NewSecret()
		return cli.WithCode(cli.ExitFailed, out.Result(map[string]string{"secret": secret}, secret))
	}
	return cmd
}

func nodeListCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the nodes, with their lag",
		Example: "  kingbus node list\n  kingbus node list --json",
	}
	return cli.Listing(p, cmd, api.OpGetCluster, func(_ context.Context, _ *cli.Client, c api.Cluster) error {
		if _, err := fmt.Fprintf(p.Stdout, "%s\n", monitor.ClusterText(c, time.Now())); err != nil {
			return err
		}
		return monitor.WriteMembers(p.Stdout, c)
	})
}

func nodeAddCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add NAME HOST:PORT",
		Short: "Add a node to the cluster, as a learner and then as a voter",
		Long: `Add a node to the cluster. Start it first, with an empty data directory, with
--node-name NAME, --peer-listen HOST:PORT, --join, and the --peer-secret-file of
the other nodes; HOST:PORT is what it advertises to the others.

The node becomes a learner, which only copies the log. When it has caught up, it becomes
a voter. That takes as long as copying the whole binlog. The command can be interrupted;
run it again to continue.`,
		Example: `  kingbus serve --data-dir /var/lib/kingbus --node-name n4 --peer-listen 10.0.0.4:8407 --join \
    --peer-secret-file /etc/kingbus/peer-secret   # there
  kingbus node add n4 10.0.0.4:8407               # on any member`,
		Args: cobra.ExactArgs(2),
	}
	learner := cmd.Flags().Bool(
		"learner",
		false,
		"keep it a learner, until kingbus node promote makes it a voter",
	)
	out := cli.JSONFlag(cmd, p)
	return nodeSubcommand(p, cmd, func(ctx context.Context, c *cli.Client, args []string) error {
		name, address := args[0], args[1]
		if err := config.CheckPeerAddress(address); err != nil {
			return cli.WithCode(cli.ExitUsage, err)
		}
		if err := api.OpAddNode.Call(ctx, c.Client, api.NewNode{Name: name, Address: address}); err != nil {
			return err
		}
		return cli.Again(AwaitAdded(ctx, c, name, !*learner, out, p.Stderr))
	})
}

// AwaitAdded waits until a node that was just added has caught up. With promote, it then makes the node a voter.
// It shows the progress on stderr.
func AwaitAdded(ctx context.Context, c *cli.Client, name string, promote bool, out cli.Printer,
	stderr io.Writer) error {
	a := addition{c: c, name: name, out: out, shown: cli.NewProgress(stderr, "")}
	defer a.shown.End()
	return a.wait(ctx, promote)
}

// addition waits until a new node has caught up.
type addition struct {
	c     *cli.Client
	name  string
	out   cli.Printer
	shown *cli.Progress
}

// addEvery is the time between two queries of the node's progress.
const addEvery = 250 * time.Millisecond

// wait shows the progress of the node until it has caught up. With promote, it then makes the node
// a voter.
func (a *addition) wait(ctx context.Context, promote bool) error {
	seen := false
	for {
		group, err := api.OpGetCluster.Call(ctx, a.c.Client)
		if err != nil {
			return err
		}
		m, is := group.Member(a.name)
		if !is && seen {
			return fmt.Errorf("%s is no longer a member: it was removed", a.name)
		}
		if is && !seen {
			seen = true
			if m.Learner {
				a.shown.End()
				fmt.Fprintf(a.out.Steps(), "%s (%s) is a learner of the cluster now, and copies the log\n", a.name,
					m.Address)
			}
		}
		behind, known := monitor.Lag(group, m)
		switch {
		case !is: // the node that answers has not seen the new member yet
		case !m.Learner:
			return a.done("%s is a voter now. %s", a.name, votersText(group.Voters()))
		case !m.Up:
			a.shown.Show("waiting for "+a.name+": "+monitor.StateText(m), 0, 0)
		case m.Installing != nil:
			a.shown.Show(a.name+" fetches the log", m.Installing.Done, m.Installing.Total)
		case !known:
			a.shown.Show("waiting for the leader to report the position of "+a.name, 0, 0)
		case behind > addBehind:
			a.shown.Show(fmt.Sprintf("%s is %d entries behind", a.name, behind), 0, 0)
		case !promote:
			return a.done("%s has caught up, and stays a learner; `kingbus node promote %[1]s` makes it a voter",
				a.name)
		default:
			err := api.OpPromoteNode.Call(ctx, a.c.Client, a.name)
			if err == nil {
				continue // wait until the API shows the node as a voter
			}
			// The node has fallen behind again, or the leader has changed. Both are temporary.
			if !api.HasCode(err, api.CodeConflict, api.CodeNoLeader, api.CodeUncertain, api.CodeUnavailable) {
				return err
			}
			a.shown.Show("waiting to make "+a.name+" a voter: "+cli.Printable(err.Error()), 0, 0)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(addEvery):
		}
	}
}

// addBehind is how many entries a node may still lack when it counts as caught up, because new
// entries arrive all the time.
const addBehind = 1000

func (a *addition) done(format string, args ...any) error {
	a.shown.End()
	return a.out.Done(fmt.Sprintf(format, args...))
}

// votersText says how many of n voters the cluster can lose.
func votersText(n int) string {
	switch lose := (n - 1) / 2; {
	case n == 1:
		return "The cluster has one voter."
	case lose == 0:
		return fmt.Sprintf("The cluster has %d voters and needs all of them: add another one.", n)
	case n%2 == 0:
		return fmt.Sprintf("The cluster has %d voters and can lose %d of them, no more than with %d.", n, lose, n-1)
	default:
		return fmt.Sprintf("The cluster has %d voters and can lose %d of them.", n, lose)
	}
}

func nodePromoteCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "promote NAME",
		Short:   "Make a learner that has caught up a voter",
		Args:    cobra.ExactArgs(1),
		Example: "  kingbus node promote n4",
	}
	return cli.Changing(p, cmd, nodeNames, func(ctx context.Context, c *cli.Client, args []string) (string, error) {
		if err := cli.WithCode(cli.ExitUsage, config.CheckNodeName(args[0])); err != nil {
			return "", err
		}
		return args[0] + " is a voter now", api.OpPromoteNode.Call(ctx, c.Client, args[0])
	})
}

func nodeRemoveCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "remove NAME",
		Short: "Remove a node from the cluster for good",
		Long: `Remove a node from the cluster for good. Its process ends by itself, and its data directory
cannot join again. To reuse the machine, empty the directory and add it as a new node.

The command fails if the remaining nodes that are up would not be a majority.

A disk can have corruption that shows only when it is read. The nodes repair it with the logs
of the others, so each node that is removed is one copy less. With --verify, the command
first reads the logs of all nodes, as ` + "`kingbus verify`" + ` does, and removes the node only
if the others are sound. That takes as long as reading the whole binlog.

The disk of the machine keeps the secrets of the cluster. So kingbus reports the finding
removed_node until you have rotated them, or until you give --wiped, which also works later.`,
		Example: "  kingbus node remove n4\n  kingbus node remove n4 --verify",
		Args:    cobra.ExactArgs(1),
	}
	verify := cmd.Flags().Bool("verify", false, "first check the logs of the nodes that stay; if one has corruption, "+
		"remove nothing")
	wiped := cmd.Flags().Bool("wiped", false, "the disk of the node is wiped, or stays with this cluster")
	out, dry := cli.JSONFlag(cmd, p), cli.DryRunFlag(cmd)
	return nodeSubcommand(p, cmd, func(ctx context.Context, c *cli.Client, args []string) error {
		name := args[0]
		before, err := api.OpGetCluster.Call(ctx, c.Client)
		if err != nil {
			return err
		}
		if *verify {
			if err := verifyWithout(ctx, out, c, before, name); err != nil {
				return fmt.Errorf("%s was not removed: %w", name, err)
			}
		}
		if *dry {
			return out.Planned(previewNodeRemove(before, name))
		}
		m, was := before.Member(name)
		if err := api.OpRemoveNode.Call(ctx, c.Client, name); err != nil {
			return err
		}
		secrets := "\nIts disk has secrets of the cluster: rotate those that `kingbus check` names, or wipe the " +
			"disk, and run this command again with --wiped."
		if *wiped {
			if err := api.OpForgetNode.Call(ctx, c.Client, name); err != nil {
				return fmt.Errorf("%s was removed, but --wiped was not recorded: %w", name, err)
			}
			secrets = ""
		}
		switch {
		case !was && *wiped:
			return out.Done(name + " is not a member, and its secrets no longer count")
		case !was:
			return out.Done(name + " is not a member; nothing to do")
		}
		voters := before.Voters()
		if !m.Learner {
			voters--
		}
		return out.Done(fmt.Sprintf("%s was removed. %s\nIts process ends by itself with exit code %d, and starting "+
			"it again does not help; remove its data directory before you add it again.%s",
			m, votersText(voters), cli.ExitRefused, removedHint(*verify)+secrets))
	})
}

// removedHint says how to find damage on the remaining nodes, unless that was done before.
func removedHint(verified bool) string {
	if verified {
		return ""
	}
	return "\nTo find corruption on the remaining nodes that was not noticed yet, run `kingbus verify`."
}

// verifyWithout compares the logs of all nodes. It returns an error if a node is damaged or could
// not be compared, except for the one that is to be removed.
func verifyWithout(ctx context.Context, out cli.Printer, c *cli.Client, group api.Cluster, name string) error {
	if group.Name == name {
		return cli.UsageError("--verify needs a node that stays: choose it with --admin-listen")
	}
	v, err := c.Verify(ctx, cli.NewProgress(out.Process.Stderr, "entries"))
	if err != nil {
		return err
	}
	v.Differences = slices.DeleteFunc(v.Differences, func(d cluster.Difference) bool { return d.Node == name })
	if err := cli.PrintVerified(out.Steps(), v); err != nil {
		return err
	}
	return cli.VerifyError(v)
}

func nodeTransferCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "transfer NAME",
		Short:   "Make a node the leader",
		Long:    "Make a node the leader. With leader-placement=near-source, this suspends the placement for an hour.",
		Example: "  kingbus node transfer n2",
		Args:    cobra.ExactArgs(1),
	}
	out := cli.JSONFlag(cmd, p)
	return nodeSubcommand(p, cmd, func(ctx context.Context, c *cli.Client, args []string) error {
		if err := api.OpTransferLeadership.Call(ctx, c.Client, args[0]); err != nil {
			return err
		}
		return awaitLeader(ctx, c, out, args[0])
	})
}

// awaitLeader waits until the node that answers knows the new leader. The new leader may be another
// node than name.
func awaitLeader(ctx context.Context, c *cli.Client, out cli.Printer, name string) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	leader := ""
	for {
		group, err := api.OpGetCluster.Call(ctx, c.Client)
		switch {
		case err == nil && group.Leader == name:
			return out.Done(name + " is the leader now")
		case err == nil:
			leader = group.Leader
		case ctx.Err() == nil:
			return err
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			if leader == "" {
				return errors.New("there is no leader at present; look at `kingbus node list` and try again")
			}
			return fmt.Errorf(
				"the leader is %s, not %s, which may have fallen behind; look at `kingbus node list` and try again",
				leader,
				name,
			)
		}
	}
}
