package rig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

// Cluster is a set of nodes that follow one source, and the network between them.
type Cluster struct {
	T        *testing.T
	Dir      string
	Source   *mysqltest.Instance
	Net      *Network // nil if the nodes connect directly
	settings []string
	forwards bool     // each node gets a PrimaryListen
	release  string   // program of new nodes: see Process
	Names    []string // the members, in the order in which they joined
	Nodes    map[string]*Node
}

// Node is one process of a cluster.
type Node struct {
	*Process
	Listen  string // peer address that it listens on
	address string // peer address that it advertises: Listen, or a proxy of the network
	// PrimaryListen is the address for applications, in a cluster of NewForwardingCluster.
	PrimaryListen string
	// Installing is all that init or join has printed, in a cluster of NewInstalledCluster.
	Installing string
}

// NewCluster starts a cluster that follows src, and waits until it is ready.
func NewCluster(t *testing.T, dir string, src *mysqltest.Instance, size int, settings ...string) *Cluster {
	t.Helper()
	return NewClusterOf(t, "", dir, src, size, settings...)
}

// NewClusterOf is NewCluster with the program of an earlier release.
func NewClusterOf(t *testing.T, release, dir string, src *mysqltest.Instance, size int, settings ...string) *Cluster {
	t.Helper()
	c := &Cluster{T: t, Dir: dir, Source: src, settings: settings, release: release}
	c.start(size)
	return c
}

// NewClusterWithNetwork is NewCluster with a Network between the nodes. Its proxies cost CPU time, so
// use it only for cuts.
func NewClusterWithNetwork(t *testing.T, dir string, src *mysqltest.Instance, size int, settings ...string) *Cluster {
	t.Helper()
	c := &Cluster{T: t, Dir: dir, Source: src, Net: newNetwork(t), settings: settings}
	c.start(size)
	return c
}

// NewForwardingCluster is NewCluster with --primary-listen. Each node keeps that address when it restarts.
func NewForwardingCluster(t *testing.T, dir string, src *mysqltest.Instance, size int, settings ...string) *Cluster {
	t.Helper()
	c := &Cluster{T: t, Dir: dir, Source: src, forwards: true, settings: settings}
	c.start(size)
	return c
}

// NewForwardingClusterWithNetwork is NewForwardingCluster with a Network between the nodes.
func NewForwardingClusterWithNetwork(
	t *testing.T, dir string, src *mysqltest.Instance, size int, settings ...string,
) *Cluster {
	t.Helper()
	c := &Cluster{T: t, Dir: dir, Source: src, Net: newNetwork(t), forwards: true, settings: settings}
	c.start(size)
	return c
}

// start starts the first nodes, and waits until they are ready.
func (c *Cluster) start(size int) {
	c.T.Helper()
	c.prepare(size)
	for _, name := range c.Names {
		c.Nodes[name].Start()
	}
	for _, name := range c.Names {
		c.Nodes[name].Await(name+" is ready", func(s api.Status) bool { return s.Ready })
	}
}

// prepare creates the first nodes.
func (c *Cluster) prepare(size int) {
	c.T.Helper()
	c.Nodes = map[string]*Node{}
	listen, address := map[string]string{}, map[string]string{}
	var initial []string
	for i := range size {
		name := fmt.Sprintf("n%d", i+1)
		c.Names = append(c.Names, name)
		listen[name], address[name] = c.peerAddresses(name)
		initial = append(initial, name+"="+address[name])
	}
	var founding []string
	if size > 1 { // else the node bootstraps by itself
		founding = []string{"--initial-cluster", strings.Join(initial, ",")}
	}
	for _, name := range c.Names {
		c.Nodes[name] = c.newNode(name, listen[name], address[name], founding...)
	}
}

// peerAddresses returns the addresses on which a new node listens, and at which the others reach it.
func (c *Cluster) peerAddresses(name string) (listen, advertise string) {
	c.T.Helper()
	listen = fmt.Sprintf("127.0.0.1:%d", FreePort(c.T))
	if c.Net == nil {
		return listen, listen
	}
	return listen, c.Net.front(c.T, name, listen)
}

func (c *Cluster) newNode(name, listen, address string, more ...string) *Node {
	args := append([]string{"--node-name", name, "--peer-listen", listen, "--peer-advertise", address}, c.settings...)
	p := NewProcess(c.T, c.Dir, name, c.Source, append(args, more...)...)
	p.Release = c.release
	n := &Node{Process: p, Listen: listen, address: address}
	if c.forwards {
		n.PrimaryListen = fmt.Sprintf("127.0.0.1:%d", FreePort(c.T))
		p.Args = append(p.Args, "--primary-listen", n.PrimaryListen)
	}
	return n
}

// Add starts another node, adds it with a command to an existing node, and waits until it is a
// voter.
func (c *Cluster) Add(name string, asked *Node) {
	c.T.Helper()
	listen, address := c.peerAddresses(name)
	n := c.newNode(name, listen, address, "--join")
	c.Names, c.Nodes[name] = append(c.Names, name), n
	n.Start()
	n.Await("it waits to be added", func(s api.Status) bool { return s.Cluster.Role == api.RoleWaiting })
	c.T.Log(asked.Insist("node", "add", name, n.address))
	n.Await("ready, as a voter", func(s api.Status) bool {
		m, is := s.Cluster.Member(name)
		return s.Ready && is && !m.Learner
	})
}

// Insist repeats a command against this node until it succeeds, and returns its output. Commands
// can fail while leadership changes. All commands of the tests may be repeated.
func (n *Node) Insist(args ...string) string {
	n.T.Helper()
	var out string
	wait.For(n.T, fmt.Sprintf("%v to succeed on %s", args, n.Name), Paced(CommandPause, func() (err error) {
		if out, err = n.Run(args...); err != nil {
			n.T.Logf("%v, sent to %s: %v: %s", args, n.Name, err, out)
		}
		return err
	}))
	return out
}

// AwaitPeers waits until this node can be compared with all others. It knows them from their last
// reports, so a node may still count as down, or as one that fetches its log.
func (n *Node) AwaitPeers() *Node {
	n.T.Helper()
	n.Await("the reports of all nodes", func(s api.Status) bool {
		for _, m := range s.Cluster.Members {
			if !m.Up || m.Installing != nil {
				return false
			}
		}
		return true
	})
	return n
}

// Fit returns the nodes that can answer: the processes that run, and are not frozen.
func (c *Cluster) Fit() []*Node {
	var fit []*Node
	for _, name := range c.Names {
		if n := c.Nodes[name]; n.Running() && !n.Frozen && !n.Died() {
			fit = append(fit, n)
		}
	}
	return fit
}

// Leader returns the leader, or nil. If several nodes report that they are the leader, the one with
// the highest term is right. The others are cut off, and do not yet know about it.
func (c *Cluster) Leader() *Node {
	leader, _ := c.survey()
	return leader
}

// survey returns the leader, or nil, and the status of each fit node that responds.
func (c *Cluster) survey() (leader *Node, all map[*Node]api.Status) {
	all = map[*Node]api.Status{}
	for _, n := range c.Fit() {
		if s, err := n.Status(); err == nil {
			all[n] = s
			if s.Node.Leader && s.Node.Term > all[leader].Node.Term {
				leader = n
			}
		}
	}
	return leader, all
}

var errNoLeader = errors.New("no node is the leader")

// AwaitLeader waits for a leader that all fit nodes know, and that is connected to the source.
func (c *Cluster) AwaitLeader() *Node {
	c.T.Helper()
	var leader *Node
	wait.For(c.T, "a leader that all nodes know and that follows the source", Paced(PollPause, func() error {
		var all map[*Node]api.Status
		if leader, all = c.survey(); leader == nil {
			return errNoLeader
		}
		for _, n := range c.Fit() {
			if known := all[n].Cluster.Leader; known != leader.Name {
				return fmt.Errorf("%s is the leader, but %s reports %q", leader.Name, n.Name, known)
			}
		}
		if !all[leader].Source.Connected {
			return unwanted{leader.Name, all[leader]}
		}
		return nil
	}))
	return leader
}

// AwaitOnLeader waits until ok returns true for the status of the leader, and returns that node.
// Only the leader shows its connection to the source, and leadership may move meanwhile.
func (c *Cluster) AwaitOnLeader(what string, ok func(api.Status) bool) *Node {
	c.T.Helper()
	return c.WatchLeader(c.AwaitLeader(), what, ok)
}

// WatchLeader is AwaitOnLeader for a leader that need not be connected to the source. It asks the node n
// first, and other nodes only if n is not the leader.
func (c *Cluster) WatchLeader(n *Node, what string, ok func(api.Status) bool) *Node {
	c.T.Helper()
	wait.For(c.T, what+" on the leader", Paced(PollPause, func() error {
		s, err := n.Status()
		if err != nil || !s.Node.Leader {
			n = cmp.Or(c.Leader(), n)
			return cmp.Or(err, errNoLeader)
		}
		if !ok(s) {
			return unwanted{n.Name, s}
		}
		return nil
	}))
	return n
}

// Follow makes rep a replica of a node, and puts all nodes into the failover list of rep. It has
// several attempts for each node: MySQL stops for good if a node dies during the TLS handshake of the
// last one.
func (c *Cluster) Follow(ctx context.Context, rep *mysqltest.Instance, name string) {
	c.T.Helper()
	var list strings.Builder
	for _, name := range c.Names {
		fmt.Fprintf(
			&list, "DO asynchronous_connection_failover_add_source('', '127.0.0.1', %d, '', 50); ",
			c.Nodes[name].MySQLPort,
		)
	}
	err := rep.Exec(
		ctx,
		fmt.Sprintf(
			"CHANGE REPLICATION SOURCE TO SOURCE_HOST='127.0.0.1', SOURCE_PORT=%d, SOURCE_USER='replica',"+
				" SOURCE_PASSWORD='%s', "+
				"SOURCE_CONNECT_RETRY=1, SOURCE_RETRY_COUNT=5, SOURCE_AUTO_POSITION=1,"+
				" SOURCE_CONNECTION_AUTO_FAILOVER=1; %sSTART REPLICA",
			c.Nodes[name].MySQLPort,
			Password,
			list.String(),
		),
	)
	if err != nil {
		c.T.Fatal(err)
	}
}

// AwaitSource waits until the cluster follows one of the servers, and returns that server.
func (c *Cluster) AwaitSource(servers []*mysqltest.Instance) *mysqltest.Instance {
	c.T.Helper()
	var source *mysqltest.Instance
	c.AwaitOnLeader("another source", func(s api.Status) bool {
		i := slices.IndexFunc(servers, func(inst *mysqltest.Instance) bool {
			return strings.EqualFold(s.Source.ServerUUID, inst.UUID)
		})
		if i < 0 || !s.Source.Connected {
			return false
		}
		source = servers[i]
		return true
	})
	return source
}

// FollowMaria makes rep, a MariaDB server, a replica of this node by GTID.
func (n *Node) FollowMaria(ctx context.Context, rep *mysqltest.Instance) {
	n.T.Helper()
	err := rep.Exec(ctx, fmt.Sprintf("STOP SLAVE; CHANGE MASTER TO MASTER_HOST='127.0.0.1', MASTER_PORT=%d, "+
		"MASTER_USER='replica', MASTER_PASSWORD='%s', MASTER_CONNECT_RETRY=1, MASTER_USE_GTID=slave_pos; START SLAVE",
		n.MySQLPort, Password))
	if err != nil {
		n.T.Fatal(err)
	}
}

// AwaitExecuted waits until every node has exactly the transactions of a set.
func (c *Cluster) AwaitExecuted(all gtid.Set) {
	c.T.Helper()
	for _, name := range c.Names {
		c.Nodes[name].Await("all transactions in "+name, func(s api.Status) bool {
			return s.Stream.Executed.Equal(all)
		})
	}
}

// SwitchSource makes a server the source, with a command to a follower. If killLeader is set, the
// leader is killed in the meantime. The next leader completes the switch, and the old one starts
// again.
func (c *Cluster) SwitchSource(r *rand.Rand, to *mysqltest.Instance, killLeader bool) {
	c.T.Helper()
	leader := c.AwaitLeader()
	var killer sync.WaitGroup
	if killLeader {
		moment := time.Duration(r.IntN(500)) * time.Millisecond
		killer.Go(func() {
			time.Sleep(moment)
			leader.Kill()
		})
	}
	follower := c.Nodes["n1"]
	if follower == leader {
		follower = c.Nodes["n2"]
	}
	// Otherwise, the kill would only hit the wait after the test's own DDL.
	out, err := follower.Run("source", "switch", to.Name, "--despite", "migration")
	killer.Wait()
	if err != nil {
		c.T.Fatalf("switch to %s: %v\n%s", to.Name, err, out)
	}
	c.T.Log(out)
	time.Sleep(300 * time.Millisecond)
	if killLeader {
		leader.Start()
	}
}

// AwaitReady waits until all nodes are ready.
func (c *Cluster) AwaitReady(what string) {
	c.T.Helper()
	for _, name := range c.Names {
		c.Nodes[name].Await("ready, after "+what, func(s api.Status) bool { return s.Ready })
	}
}
