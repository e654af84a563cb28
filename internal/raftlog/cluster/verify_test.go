package cluster

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"kingbus/test/kit/bubble"
	"kingbus/test/kit/wait"
)

// damagedHeader flips a bit in the header of an entry, in a log that has not been read yet.
func (m *member) damagedHeader(index uint64) {
	m.g.t.Helper()
	at, err := m.node.segments.Seek(index)
	if err != nil {
		m.g.t.Fatal(err)
	}
	if !m.fs.Flip(fmt.Sprintf("d/log/%020d.seg", at.Segment), 8*at.Offset+3) {
		m.g.t.Fatalf("there is no entry %d at %v", index, at)
	}
}

// TestVerifyBehindDamage: the logs of nodes begin with different entries. Verify compares what all
// of them have, whatever is damaged before that. Damage in what it compares is repaired.
func TestVerifyBehindDamage(t *testing.T) { bubble.Test(t, testVerifyBehindDamage) }

func testVerifyBehindDamage(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3")
	short := g.nodes["n3"] // its segments are shorter, so its log may begin elsewhere
	short.change = func(c *Config) { c.SegmentBytes = 16 << 10 }
	for _, m := range []*member{g.nodes["n1"], g.nodes["n2"]} {
		m.change = func(c *Config) { c.SegmentBytes = 4 << 20 }
	}
	g.start()
	for i := range 100 {
		g.propose(numbered(i, 5000))
	}
	g.converge(100)
	if err := short.node.segments.DropBefore(50); err != nil {
		t.Fatal(err)
	}
	first := short.node.segments.FirstIndex()
	if first < 20 {
		t.Fatalf("the log still begins with entry %d", first)
	}
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit())
	defer cancel()
	g.await("all take part", func() bool {
		v, err := short.node.Verify(ctx, func(_, _ uint64) {})
		return err == nil && len(v.Differences) == 0
	})
	old := g.nodes["n1"]
	old.damagedHeader(first - 5)
	v, err := short.node.Verify(ctx, func(_, _ uint64) {})
	if err != nil || len(v.Differences) != 0 || v.From != first {
		t.Errorf("damage before what is compared: %+v, %v", v, err)
	}
	old.damagedHeader(first)
	g.await("the corruption is repaired", func() bool {
		v, err := short.node.Verify(ctx, func(_, _ uint64) {})
		return err == nil && len(v.Differences) == 0 && len(v.Nodes) == 2
	})
}

// TestVerifyUnreachable: that a node does not answer is no difference.
func TestVerifyUnreachable(t *testing.T) { bubble.Test(t, testVerifyUnreachable) }

func testVerifyUnreachable(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	g.propose(numbered(0, 10))
	g.converge(1)
	m, lost := g.leader(), g.others(g.leader())[0]
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit())
	defer cancel()
	g.await("all take part", func() bool {
		v, err := m.node.Verify(ctx, func(_, _ uint64) {})
		return err == nil && len(v.Differences) == 0
	})
	g.net.set(m.name, lost.name, true) // m still takes it for up
	v, err := m.node.Verify(ctx, func(_, _ uint64) {})
	if err != nil || len(v.Differences) != 1 || v.Differences[0].Node != lost.name || v.Differences[0].To != 0 {
		t.Errorf("%+v, %v", v, err)
	}
	g.net.set(m.name, lost.name, false)
	cancel()
	if v, err := m.node.Verify(ctx, func(_, _ uint64) {}); !errors.Is(err, context.Canceled) {
		t.Errorf("canceled: %+v, %v", v, err)
	}
}
