package node

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"kingbus/internal/meta"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/stream"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/memnet"
	"kingbus/test/kit/wait"
)

// TestPrimaryAfterAbsence: while a node was down, the others have replaced the source. After its start, the
// node hears from the leader before it has applied that change. Applications must not get to the old source,
// which may still accept writes.
func TestPrimaryAfterAbsence(t *testing.T) {
	bubble.Test(t, testPrimaryAfterAbsence)
}

func testPrimaryAfterAbsence(t *testing.T) {
	dir := t.TempDir()
	var network memnet.Network
	var members []cluster.Member
	for i := range 3 {
		members = append(members, cluster.Member{Name: fmt.Sprint("n", i+1), Address: fmt.Sprint("127.0.0.1:", i+1)})
	}
	open := func(m cluster.Member, apply func(meta.Settings)) *stream.Stream {
		l, err := network.Listen(m.Address)
		if err != nil {
			t.Fatal(err)
		}
		s, err := stream.Open(stream.Config{
			Dir: filepath.Join(dir, m.Name), ApplySettings: apply,
			Cluster: cluster.Config{Peering: cluster.Peering{
				Name: m.Name, Listener: l, Dial: network.Dial, Initial: members, Heartbeat: 20 * time.Millisecond,
			}},
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = s.Close() })
		return s
	}
	n1, n2, n3 := open(members[0], nil), open(members[1], nil), open(members[2], nil)
	change := func(value string) {
		err := meta.Decide(t.Context(), n1, func(meta.Settings) (map[string]json.RawMessage, error) {
			return map[string]json.RawMessage{"fence/x": json.RawMessage(value)}, nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, s := range []*stream.Stream{n1, n2, n3} {
		if err := s.CatchUp(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	change("1")
	if err := n3.Close(); err != nil {
		t.Fatal(err)
	}
	change("2")

	applying, applied := make(chan struct{}), make(chan struct{})
	n := &Node{}
	n.following.Store(&following{})
	n.stream = open(members[2], func(s meta.Settings) {
		if string(s.Values["fence/x"]) == "2" {
			close(applying)
			<-applied
		}
	})
	<-applying
	if n.usable() {
		t.Error("the node names a source before it has caught up")
	}
	close(applied)
	if err := n.stream.CatchUp(t.Context()); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "a source", func() error { return wait.That(n.usable(), "the node has caught up, and names none") })
}
