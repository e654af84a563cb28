package e2e

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin"
	"kingbus/test/kit/mysqltest"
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
	for late := time.Now().Add(patience); ; time.Sleep(200 * time.Millisecond) {
		out, err := n.run(args...)
		if err == nil {
			return out
		}
		n.t.Logf("%v, sent to %s: %v: %s", args, n.name, err, out)
		if time.Now().After(late) {
			n.t.Fatal("it does not succeed")
		}
	}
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
	var leader *node
	var term uint64
	for _, n := range c.fit() {
		if s, err := n.status(); err == nil && s.Node.Leader && s.Node.Term > term {
			leader, term = n, s.Node.Term
		}
	}
	return leader
}

// awaitLeader waits for a leader that all fit nodes know, and that is connected to the source.
func (c *cluster) awaitLeader() *node {
	c.t.Helper()
	for late := time.Now().Add(patience); time.Now().Before(late); time.Sleep(20 * time.Millisecond) {
		leader := c.leader()
		if leader == nil {
			continue
		}
		known := true
		for _, n := range c.fit() {
			s, err := n.status()
			known = known && err == nil && s.Cluster.Leader == leader.name && (n != leader || s.Source.Connected)
		}
		if known {
			return leader
		}
	}
	c.t.Fatal("there is no leader that all know and that follows the source")
	return nil
}

// awaitOnLeader waits until ok returns true for the status of the leader, and returns that node.
// Only the leader shows its connection to the source, and leadership may move meanwhile.
func (c *cluster) awaitOnLeader(what string, ok func(admin.Status) bool) *node {
	c.t.Helper()
	n := c.awaitLeader()
	for late := time.Now().Add(patience); ; time.Sleep(20 * time.Millisecond) {
		s, err := n.status()
		switch {
		case err == nil && s.Node.Leader && ok(s):
			return n
		case n.died():
			c.t.Fatalf("%s: %s ended by itself: %v", what, n.name, n.proc.Err)
		case time.Now().After(late):
			text, _ := json.MarshalIndent(s, "", "  ")
			c.t.Fatalf("timeout while waiting for %s on the leader, %s: %v\n%s", what, n.name, err, text)
		case !s.Node.Leader:
			n = cmp.Or(c.leader(), n)
		}
	}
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
