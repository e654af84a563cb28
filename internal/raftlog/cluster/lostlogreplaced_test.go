package cluster

import (
	"context"
	"fmt"
	"testing"

	"kingbus/test/kit/bubble"
)

// TestMendAfterReplacement: a node with a damaged log must find its peers, although all of them
// were replaced since its last checkpoint. The sound part of the log contains the new members.
func TestMendAfterReplacement(t *testing.T) { bubble.Test(t, testMendAfterReplacement) }

func testMendAfterReplacement(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	for i := range 54 {
		g.propose(numbered(i, 5000))
	}
	g.converge(54)
	one := g.nodes["n1"]
	for _, change := range [][2]string{{"n2", "n4"}, {"n3", "n5"}} {
		g.add(change[1])
		g.promote(change[1])
		g.do(func(ctx context.Context, n *Node) error { return n.Remove(ctx, change[0]) })
		g.nodes[change[0]].close()
		delete(g.nodes, change[0])
	}
	for i := range 3 {
		g.propose(numbered(54+i, 100))
	}
	g.converge(57)
	known := one.node.segments.LastIndex()
	for i := range 10 {
		g.propose(numbered(57+i, 100))
	}
	g.converge(67)
	g.await("the commit index is persisted", func() bool {
		written, _ := one.node.hard.committed()
		return written == one.node.applied.Load()
	})
	if one.node.Leading() != nil {
		g.do(func(ctx context.Context, n *Node) error { return n.Transfer(ctx, "n4") })
	}
	at, err := one.node.segments.Seek(known + 1) // after the membership changes
	if err != nil {
		t.Fatal(err)
	}
	one.crash(1)
	if !one.fs.Flip(fmt.Sprintf("d/log/%020d.seg", at.Segment), (at.Offset+60)*8) {
		t.Fatal("nothing to flip")
	}
	one.start()
	g.converge(67)
}
