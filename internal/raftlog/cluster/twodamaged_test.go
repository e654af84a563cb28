package cluster

import (
	"testing"

	"kingbus/test/kit/bubble"
)

// TestTwoDamagedHeaders: two entries of an old segment are damaged, and their lengths are not known
// any more. A replica reads only the later one. It can be repaired only after the earlier one, which
// nobody reads.
func TestTwoDamagedHeaders(t *testing.T) { bubble.Test(t, testTwoDamagedHeaders) }

func testTwoDamagedHeaders(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	for i := range 60 {
		g.propose(numbered(i, 5000))
	}
	g.converge(60)
	m := g.others(g.leader())[0]
	segment := m.node.segments.Segments()[0]
	for _, index := range []uint64{segment.First + 3, segment.Last - 2} {
		at, err := m.node.segments.Seek(index)
		if err != nil || !m.fs.Flip(segment.File, (at.Offset+17)*8) {
			t.Fatalf("nothing to flip: %v", err)
		}
	}
	read := func() error {
		r, err := m.node.readFrom(segment.Last - 3)
		if err != nil {
			return err
		}
		defer r.Close()
		for {
			e, _, err := r.Next()
			if err != nil {
				m.node.Damaged(err)
				return err
			}
			if e.Index == segment.Last {
				return nil
			}
		}
	}
	if read() == nil {
		t.Fatal("everything can be read")
	}
	g.await("the entries are repaired", func() bool { return read() == nil })
}
