package node

import (
	"context"
	"encoding/pem"
	"sync/atomic"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/follow"
	"kingbus/internal/setup/install"
)

// caEvery is the time between two looks at the node's certificate. A report must not wait for its files.
const caEvery = 5 * time.Second

// clusterCA tells the leader whether managed replicas can verify this node. It implements admin.ClusterCA.
type clusterCA struct {
	n       *Node
	section meta.Section[*fleet.NodeCA]
	own     atomic.Pointer[fleet.NodeCA]
}

func (n *Node) newClusterCA() *clusterCA {
	c := &clusterCA{n: n, section: meta.NewSection[*fleet.NodeCA](&n.reports, "ca")}
	c.section.Report(c.own.Load)
	return c
}

func (c *clusterCA) look(context.Context) {
	c.own.Store(c.n.certificates.ForReplicas(c.n.replicaAddress().Host))
}

// nodes is fleet.Fleet.NodeCAs.
func (c *clusterCA) nodes() map[string]*fleet.NodeCA {
	all := map[string]*fleet.NodeCA{}
	for _, m := range c.n.stream.Cluster().Members() {
		if all[m.Name], _ = c.section.Last(m.Name); m.Self {
			all[m.Name] = c.own.Load()
		}
	}
	return all
}

func (c *clusterCA) CA() install.ClusterCA {
	ca, _ := c.n.certificates.CA() // the renewal logs the error
	if ca == nil {
		return install.ClusterCA{}
	}
	return install.ClusterCA{
		PEM: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Raw})),
		Key: wire.KeyFingerprint(ca), Files: c.n.servers.Now().CAFiles(),
	}
}

func (c *clusterCA) PutCAFile(ctx context.Context, f roster.CAFile) error {
	return c.n.servers.Store.PutCAFile(ctx, f)
}

func (c *clusterCA) Authorities() follow.Authorities { return c.n.follow.Authorities() }

func (c *clusterCA) PutAuthority(ctx context.Context, a follow.Authority) error {
	return c.n.follow.PutAuthority(ctx, a)
}
