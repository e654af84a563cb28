package cluster

import (
	"testing"

	"kingbus/test/kit/bubble"
)

// replays counts how often a start restores the state machine.
type replays struct {
	*counter
	count *int
}

func (r replays) Restore(index uint64, state []byte, segments []uint64) error {
	*r.count++
	return r.counter.Restore(index, state, segments)
}

// TestDamagedRange: many entries of the newest segment are damaged, with and without sound ones in
// between. The start must not replay the log once for each of them.
func TestDamagedRange(t *testing.T) { bubble.Test(t, testDamagedRange) }

func testDamagedRange(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	for i := range 100 {
		g.propose(numbered(i, 100))
	}
	g.converge(100)
	m := g.others(g.leader())[0]
	m.known()
	all := m.node.segments.Segments()
	newest := all[len(all)-1]
	var bits []int64
	for _, first := range []uint64{newest.Last - 80, newest.Last - 40} {
		for index := first; index < first+30; index++ {
			at, err := m.node.segments.Seek(index)
			if err != nil {
				t.Fatal(err)
			}
			bits = append(bits, (at.Offset+17)*8) // in the header
		}
	}
	m.close()
	for _, bit := range bits {
		if !m.fs.Flip(newest.File, bit) {
			t.Fatal("nothing to flip")
		}
	}
	count := 0
	m.change = func(c *Config) { c.Machine = replays{m.machine, &count} }
	m.start()
	if m.node.CatchingUp() || count > 2 {
		t.Errorf("the start has replayed the log %d times; it is catching up: %v", count, m.node.CatchingUp())
	}
	g.propose(numbered(100, 10))
	g.converge(101)
}
