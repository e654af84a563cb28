package e2e

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"kingbus/internal/admin"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

// cluster is a set of nodes that follow one source, and the network between them.
type cluster struct {
	t        *testing.T
	dir      string
	src      *mysqltest.Instance
	net      *network
	settings []string
	release  string   // program of new nodes: see process
	names    []string // the members, in the order in which they joined
	nodes    map[string]*node
}

// node is one process of a cluster.
type node struct {
	*process
	listen  string // peer address that it listens on
	address string // peer address that it advertises: a proxy of the network
}

// newCluster starts a cluster that follows src, and waits until it is ready.
func newCluster(t *testing.T, dir string, src *mysqltest.Instance, size int, settings ...string) *cluster {
	t.Helper()
	return newClusterOf(t, "", dir, src, size, settings...)
}

// newClusterOf is newCluster with the program of an earlier release.
func newClusterOf(t *testing.T, release, dir string, src *mysqltest.Instance, size int, settings ...string) *cluster {
	t.Helper()
	c := &cluster{t: t, dir: dir, src: src, net: newNetwork(t), settings: settings, release: release,
		nodes: map[string]*node{}}
	listen, address := map[string]string{}, map[string]string{}
	var initial []string
	for i := range size {
		name := fmt.Sprintf("n%d", i+1)
		c.names = append(c.names, name)
		listen[name] = fmt.Sprintf("127.0.0.1:%d", freePort(t))
		address[name] = c.net.front(t, name, listen[name])
		initial = append(initial, name+"="+address[name])
	}
	var founding []string
	if size > 1 { // else the node bootstraps by itself
		founding = []string{"--initial-cluster", strings.Join(initial, ",")}
	}
	for _, name := range c.names {
		c.nodes[name] = c.newNode(name, listen[name], address[name], founding...)
		c.nodes[name].start()
	}
	for _, name := range c.names {
		c.nodes[name].await(name+" is ready", func(s admin.Status) bool { return s.Ready })
	}
	return c
}

func (c *cluster) newNode(name, listen, address string, more ...string) *node {
	args := append([]string{"--node-name", name, "--peer-listen", listen, "--peer-advertise", address}, c.settings...)
	p := newProcess(c.t, c.dir, name, c.src, append(args, more...)...)
	p.release = c.release
	return &node{p, listen, address}
}

// add starts another node, adds it with a command to an existing node, and waits until it is a
// voter.
func (c *cluster) add(name string, asked *node) {
	c.t.Helper()
	listen := fmt.Sprintf("127.0.0.1:%d", freePort(c.t))
	n := c.newNode(name, listen, c.net.front(c.t, name, listen), "--join")
	c.names, c.nodes[name] = append(c.names, name), n
	n.start()
	n.await("it waits to be added", func(s admin.Status) bool { return s.Cluster.Role == admin.RoleWaiting })
	c.t.Log(asked.insist("node", "add", name, n.address))
	n.await("ready, as a voter", func(s admin.Status) bool {
		m, is := s.Cluster.Member(name)
		return s.Ready && is && !m.Learner
	})
}

// insist repeats a command against this node until it succeeds, and returns its output. Commands
// can fail while leadership changes. All commands of the tests may be repeated.
func (n *node) insist(args ...string) string {
	n.t.Helper()
	var out string
	wait.For(n.t, fmt.Sprintf("%v to succeed on %s", args, n.name), paced(commandPause, func() (err error) {
		if out, err = n.run(args...); err != nil {
			n.t.Logf("%v, sent to %s: %v: %s", args, n.name, err, out)
		}
		return err
	}))
	return out
}

// awaitPeers waits until this node can be compared with all others. It knows them from their last
// reports, so a node may still count as down, or as one that fetches its log.
func (n *node) awaitPeers() *node {
	n.t.Helper()
	n.await("the reports of all nodes", func(s admin.Status) bool {
		for _, m := range s.Cluster.Members {
			if !m.Up || m.Installing != nil {
				return false
			}
		}
		return true
	})
	return n
}

// fit returns the nodes that can answer: the processes that run, and are not frozen.
func (c *cluster) fit() []*node {
	var fit []*node
	for _, name := range c.names {
		if n := c.nodes[name]; n.running() && !n.frozen && !n.died() {
			fit = append(fit, n)
		}
	}
	return fit
}

// leader returns the leader, or nil. If several nodes report that they are the leader, the one with
// the highest term is right. The others are cut off, and do not yet know about it.
func (c *cluster) leader() *node {
	leader, _ := c.survey()
	return leader
}

// survey returns the leader, or nil, and the status of each fit node that responds.
func (c *cluster) survey() (leader *node, all map[*node]admin.Status) {
	all = map[*node]admin.Status{}
	for _, n := range c.fit() {
		if s, err := n.status(); err == nil {
			all[n] = s
			if s.Node.Leader && s.Node.Term > all[leader].Node.Term {
				leader = n
			}
		}
	}
	return leader, all
}

var errNoLeader = errors.New("no node is the leader")

// awaitLeader waits for a leader that all fit nodes know, and that is connected to the source.
func (c *cluster) awaitLeader() *node {
	c.t.Helper()
	var leader *node
	wait.For(c.t, "a leader that all nodes know and that follows the source", paced(pollPause, func() error {
		var all map[*node]admin.Status
		if leader, all = c.survey(); leader == nil {
			return errNoLeader
		}
		for _, n := range c.fit() {
			if known := all[n].Cluster.Leader; known != leader.name {
				return fmt.Errorf("%s is the leader, but %s reports %q", leader.name, n.name, known)
			}
		}
		if !all[leader].Source.Connected {
			return unwanted{leader.name, all[leader]}
		}
		return nil
	}))
	return leader
}

// awaitOnLeader waits until ok returns true for the status of the leader, and returns that node.
// Only the leader shows its connection to the source, and leadership may move meanwhile.
func (c *cluster) awaitOnLeader(what string, ok func(admin.Status) bool) *node {
	c.t.Helper()
	return c.watchLeader(c.awaitLeader(), what, ok)
}

// watchLeader is awaitOnLeader for a leader that need not be connected to the source. It asks the node n
// first, and other nodes only if n is not the leader.
func (c *cluster) watchLeader(n *node, what string, ok func(admin.Status) bool) *node {
	c.t.Helper()
	wait.For(c.t, what+" on the leader", paced(pollPause, func() error {
		s, err := n.status()
		if err != nil || !s.Node.Leader {
			n = cmp.Or(c.leader(), n)
			return cmp.Or(err, errNoLeader)
		}
		if !ok(s) {
			return unwanted{n.name, s}
		}
		return nil
	}))
	return n
}

// follow makes rep a replica of a node, and puts all nodes into the failover list of rep. It has
// several attempts for each node: MySQL stops for good if a node dies during the TLS handshake of the
// last one.
func (c *cluster) follow(ctx context.Context, rep *mysqltest.Instance, name string) {
	c.t.Helper()
	var list strings.Builder
	for _, name := range c.names {
		fmt.Fprintf(
			&list, "DO asynchronous_connection_failover_add_source('', '127.0.0.1', %d, '', 50); ",
			c.nodes[name].mysqlPort,
		)
	}
	err := rep.Exec(
		ctx,
		fmt.Sprintf(
			"CHANGE REPLICATION SOURCE TO SOURCE_HOST='127.0.0.1', SOURCE_PORT=%d, SOURCE_USER='replica',"+
				" SOURCE_PASSWORD='%s', "+
				"SOURCE_CONNECT_RETRY=1, SOURCE_RETRY_COUNT=5, SOURCE_AUTO_POSITION=1,"+
				" SOURCE_CONNECTION_AUTO_FAILOVER=1; %sSTART REPLICA",
			c.nodes[name].mysqlPort,
			password,
			list.String(),
		),
	)
	if err != nil {
		c.t.Fatal(err)
	}
}
