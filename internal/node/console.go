package node

import (
	"sync/atomic"
	"time"

	"kingbus/internal/admin"
	"kingbus/internal/agreed"
	"kingbus/internal/meter"
)

// consoles shares with the other nodes what the console shows of all nodes. Commits are always reported, so
// that a page has the last minutes when it opens, also after a change of the leader. Clients are reported
// only while a page is open somewhere.
type consoles struct {
	n       *Node
	looked  atomic.Int64          // when this node was last asked for the clients of all nodes, in Unix time
	looks   agreed.Section[*bool] // true while a page is open there
	readers agreed.Section[[]admin.Reader]
	commits agreed.Section[[]meter.Second]
}

// lookTime is how long after a request the other nodes go on reporting their clients.
const lookTime = 10 // seconds

func newConsoles(n *Node) *consoles {
	c := &consoles{
		n:       n,
		looks:   agreed.NewSection[*bool](&n.reports, "console"),
		readers: agreed.NewSection[[]admin.Reader](&n.reports, "readers"),
		commits: agreed.NewSection[[]meter.Second](&n.reports, "commits"),
	}
	c.looks.Report(func() *bool {
		if time.Now().Unix()-c.looked.Load() > lookTime {
			return nil
		}
		return new(true)
	})
	c.readers.Report(func() []admin.Reader {
		if len(c.looks.All()) == 0 {
			return nil
		}
		return admin.ReadersOf(n.cfg.Peers.Name, n.replicas())
	})
	c.commits.Report(func() []meter.Second { return n.meter.Seconds() })
	c.commits.Watch(func(_ string, seconds []meter.Second) {
		for _, s := range seconds {
			n.meter.Timeline.Add(s)
		}
	})
	return c
}

// Readers implements admin.Others.
func (c *consoles) Readers(own []admin.Reader) []admin.Reader {
	c.looked.Store(time.Now().Unix())
	for _, readers := range c.readers.All() {
		own = append(own, readers...)
	}
	return own
}

// Commits implements admin.Others.
func (c *consoles) Commits(after int64) []meter.Second { return c.n.meter.Commits(after) }

// replicas returns the clients that read the binlog from this node.
func (n *Node) replicas() (out []admin.Replica) {
	sent := n.meter.Dumps()
	for _, r := range n.server.Replicas() {
		out = append(out, admin.Replica{ReplicaStatus: r, Traffic: sent[r.Session]})
	}
	return out
}
