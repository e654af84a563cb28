package rig

import (
	"net"
	"sync"
	"testing"

	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

// The tests build no release before the previous one, and the stored directories of those releases belong to servers
// that are gone. So a test that needs an old cluster with a live source lets package stream write an old data format.
// Like a cluster of that time, it lacks the settings with which a new cluster begins.

// BeginOld gives a single node that has never run the data directory of an older format.
func (p *Process) BeginOld(format uint16) {
	p.T.Helper()
	s, stop := p.openOld(format, cluster.Peering{})
	defer stop()
	p.awaitIdentity(s)
}

// NewOldCluster begins a cluster of three nodes with an older data format. Its members run in the process of the test,
// and only take part in Raft. Each function of stop ends one of them, so that the test can start that node.
func NewOldCluster(t *testing.T, dir string, src *mysqltest.Instance, format uint16) (
	c *Cluster, stop map[string]func(),
) {
	t.Helper()
	c, stop = &Cluster{T: t, Dir: dir, Source: src}, map[string]func(){}
	c.prepare(3)
	var initial []cluster.Member
	for _, name := range c.Names {
		initial = append(initial, cluster.Member{Name: name, Address: c.Nodes[name].Listen})
	}
	streams := map[*Node]*stream.Stream{}
	for name, n := range c.Nodes {
		l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", n.Listen)
		if err != nil {
			t.Fatal(err)
		}
		peering := cluster.Peering{Name: name, Address: n.Listen, Listener: l, Initial: initial}
		streams[n], stop[name] = n.openOld(format, peering)
	}
	for n, s := range streams {
		n.awaitIdentity(s)
	}
	return c, stop
}

func (p *Process) openOld(format uint16, peering cluster.Peering) (s *stream.Stream, stop func()) {
	p.T.Helper()
	peering.MinFormat, peering.MaxFormat = format, format
	s, err := stream.Open(stream.Config{Dir: p.Dir, Cluster: cluster.Config{Peering: peering}})
	if err != nil {
		p.T.Fatal(err)
	}
	stop = sync.OnceFunc(func() {
		if err := s.Close(); err != nil {
			p.T.Error(err)
		}
	})
	p.T.Cleanup(stop)
	return s, stop
}

func (p *Process) awaitIdentity(s *stream.Stream) {
	p.T.Helper()
	wait.For(p.T, "the old cluster of "+p.Name, func() error {
		return wait.That(s.HasIdentity(), "it has %+v", s.Status().Node)
	})
}
