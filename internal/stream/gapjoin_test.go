package stream

import (
	"slices"
	"testing"

	"kingbus/internal/raftlog/cluster"
	"kingbus/test/kit/memfs"
)

// TestJoinAfterGap: the only node has a damaged entry, so no new node can join. An operator purges the
// file with the damage. Then a new node must be able to join, although the segment with the damage
// also holds the beginning of the next file.
func TestJoinAfterGap(t *testing.T) {
	g := newTrio(t)
	await(t, "the leader knows that all have caught up", func() bool { // or it refuses a removal
		return !slices.ContainsFunc(g.r.s.Cluster().Members(),
			func(m cluster.MemberStatus) bool { return !m.Up || m.Installing != nil })
	})
	for _, name := range []string{"n2", "n3"} {
		if err := g.r.s.Cluster().Remove(t.Context(), name); err != nil {
			t.Fatal(err)
		}
		_ = g.nodes[name].Close() // it was refused
		delete(g.nodes, name)
	}
	g.fill(6)
	spoilEvents(t, g.disks["n1"], 3, 4)
	const name = "n4"
	g.disks[name] = memfs.New(9)
	s := openGolden(t, g.config(name))
	if err := g.r.s.Cluster().Add(t.Context(), name, g.hosts.address(name)); err != nil {
		t.Fatal(err)
	}
	await(t, "the damage was found", func() bool { return g.r.s.Status().Node.Damaged > 0 })
	if err := g.r.s.Purge(t.Context(), g.r.s.Status().Files[3].Name); err != nil {
		t.Fatal(err)
	}
	await(t, "the new node has caught up", func() bool { return caughtUp(s, g.r.s.End()) })
	await(t, "the damage no longer matters", func() bool { return g.r.s.Status().Node.Damaged == 0 })
	v, err := g.r.s.Cluster().Verify(t.Context(), func(_, _ uint64) {})
	damaged := func(d cluster.Difference) bool { return d.To > 0 } // otherwise the node was not compared
	if err != nil || slices.ContainsFunc(v.Differences, damaged) {
		t.Errorf("after the purge, a comparison of the nodes finds %+v, %v", v.Differences, err)
	}
}
