package node

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kingbus/internal/failover/logins"
	"kingbus/internal/node/ports"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/memnet"
	"kingbus/test/kit/wait"
)

// trio is a cluster of three streams with the default timeouts, for tests in virtual time.
type trio struct {
	t       *testing.T
	dir     string
	network memnet.Network
	members []cluster.Member
	streams [3]*stream.Stream
	cut     [3]atomic.Bool // the member neither sends nor receives
}

func newTrio(t *testing.T) *trio {
	g := &trio{t: t, dir: t.TempDir()}
	for i := range g.streams {
		g.members = append(g.members,
			cluster.Member{Name: fmt.Sprint("n", i+1), Address: fmt.Sprint("127.0.0.1:", i+1)})
	}
	for i := range g.streams {
		g.open(i, nil)
	}
	for _, s := range g.streams {
		if err := s.CatchUp(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	return g
}

func (g *trio) open(i int, apply func(meta.Settings)) *stream.Stream {
	m := g.members[i]
	l, err := g.network.Listen(m.Address)
	if err != nil {
		g.t.Fatal(err)
	}
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		to := slices.IndexFunc(g.members, func(m cluster.Member) bool { return m.Address == address })
		c, err := g.network.Dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return cuttable{c, func() bool { return g.cut[i].Load() || g.cut[to].Load() }}, nil
	}
	s, err := stream.Open(stream.Config{
		Dir: filepath.Join(g.dir, m.Name), ApplySettings: apply,
		Cluster: cluster.Config{Peering: cluster.Peering{Name: m.Name, Listener: l, Dial: dial, Initial: g.members}},
	})
	if err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() { _ = s.Close() })
	g.streams[i] = s
	return s
}

// cuttable is a connection that loses what is written while it is cut.
type cuttable struct {
	net.Conn
	cut func() bool
}

func (c cuttable) Write(b []byte) (int, error) {
	if c.cut() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// leader returns the index of the member that leads.
func (g *trio) leader() (i int) {
	wait.For(g.t, "a leader", func() error {
		i = slices.IndexFunc(g.streams[:], func(s *stream.Stream) bool { return s.Cluster().Leading() != nil })
		return wait.That(i >= 0, "no member leads")
	})
	return i
}

// majorityEvery is how often ports.Admission checks that its node is not cut off.
const majorityEvery = 100 * time.Millisecond

// admissionOf returns the Admission of a node that has no emergency.
func admissionOf(s *stream.Stream) *ports.Admission {
	return &ports.Admission{Stream: s, Following: logins.NewCurrent(), Emergency: func() bool { return false }}
}

// node returns the Admission of a member, once it names the source.
func (g *trio) node(i int) *ports.Admission {
	n := admissionOf(g.streams[i%3])
	wait.For(g.t, "a source", func() error { return wait.That(n.Usable(), "the node names none") })
	return n
}

// TestPrimaryDuringElection: the leader is lost, and the source stays. The other nodes must not
// close the connections of applications.
func TestPrimaryDuringElection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := newTrio(t)
		old := g.leader()
		time.Sleep(time.Second) // all members have reports of each other
		var watchers sync.WaitGroup
		nodes := []*ports.Admission{g.node(old + 1), g.node(old + 2)}
		end := time.Now().Add(10 * time.Second)
		g.cut[old].Store(true)
		for _, n := range nodes {
			watchers.Go(func() {
				for time.Now().Before(end) {
					changed := n.Stream.Cluster().LeaderChanged()
					if !n.Usable() {
						t.Error("a node names no source during the election")
						return
					}
					select {
					case <-changed:
					case <-time.After(majorityEvery):
					}
				}
			})
		}
		watchers.Wait()
	})
}

// TestPrimaryCutOff: the other nodes may replace the source, so a node that is cut off must stop
// naming it. That takes no longer than two election timeouts.
func TestPrimaryCutOff(t *testing.T) {
	for name, after := range map[string]int{"leader": 0, "follower": 1} {
		bubble.Run(t, name, func(t *testing.T) {
			g := newTrio(t)
			i := (g.leader() + after) % 3
			n := g.node(i)
			g.cut[i].Store(true)
			began := time.Now()
			for n.Usable() && time.Since(began) < time.Minute {
				time.Sleep(time.Millisecond)
			}
			if took := time.Since(began); took > 2*time.Second+majorityEvery {
				t.Errorf("the node has kept the source for %s of virtual time", took)
			}
			if n.Usable() {
				t.Error("the node names the source again")
			}
		})
	}
}

// TestPrimaryAfterAbsence: while a node was down, the others have replaced the source. After its start, the
// node hears from the leader before it has applied that change. Applications must not get to the old source,
// which may still accept writes.
func TestPrimaryAfterAbsence(t *testing.T) {
	bubble.Test(t, testPrimaryAfterAbsence)
}

func testPrimaryAfterAbsence(t *testing.T) {
	g := newTrio(t)
	n1, n3 := g.streams[0], g.streams[2]
	change := func(value string) {
		err := meta.Decide(t.Context(), n1, func(meta.Settings) (map[string]json.RawMessage, error) {
			return map[string]json.RawMessage{"fence/x": json.RawMessage(value)}, nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	change("1")
	if err := n3.Close(); err != nil {
		t.Fatal(err)
	}
	change("2")

	applying, applied := make(chan struct{}), make(chan struct{})
	n := admissionOf(g.open(2, func(s meta.Settings) {
		if string(s.Values["fence/x"]) == "2" {
			close(applying)
			<-applied
		}
	}))
	<-applying
	if n.Usable() {
		t.Error("the node names a source before it has caught up")
	}
	close(applied)
	if err := n.Stream.CatchUp(t.Context()); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "a source", func() error {
		return wait.That(n.Usable(), "the node has caught up, and names none")
	})
}
