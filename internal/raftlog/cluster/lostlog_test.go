package cluster

import (
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kingbus/test/kit/bubble"
)

// loseTail removes all segments except the first three, like a disk that loses synced writes.
func (m *member) loseTail() {
	const keep = 3
	m.g.t.Helper()
	names, err := m.fs.ReadDir("d/log")
	if err != nil {
		m.g.t.Fatal(err)
	}
	slices.Sort(names)
	names = slices.DeleteFunc(names, func(n string) bool { return !strings.HasSuffix(n, ".seg") })
	if len(names) <= keep {
		m.g.t.Fatalf("there are %d segments only", len(names))
	}
	for _, name := range names[keep:] {
		if err := m.fs.Remove(filepath.Join("d/log", name)); err != nil {
			m.g.t.Fatal(err)
		}
	}
	if err := m.fs.SyncDir("d/log"); err != nil {
		m.g.t.Fatal(err)
	}
}

// TestLostLog: a node has lost the end of its log. It must get back everything that it may have
// acknowledged, not only the entries that are provably lost. If the leader dies then, the entries
// that only those two nodes had must still exist.
func TestLostLog(t *testing.T) { bubble.Test(t, testLostLog) }

func testLostLog(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3")
	disks := g.gateDisks()
	g.start()
	for i := range 60 {
		g.propose(numbered(i, 5000))
	}
	g.converge(60)
	leader := g.leader()
	lost, slow := g.others(leader)[0], g.others(leader)[1]
	g.await("so much is known to be committed at the next start", func() bool {
		written, _ := lost.node.hard.committed()
		return written == lost.node.applied.Load()
	})
	gate := make(chan struct{})
	disks.set(slow, gate) // its disk hangs
	for i := range 40 {
		g.propose(numbered(60+i, 5000))
	}
	g.await("two of three have all", func() bool {
		n := leader.machine.count()
		k := lost.machine.count()
		return n == 100 && k == 100
	})
	lost.crash(1)
	lost.loseTail()
	gated, died := lost.change, make(chan struct{})
	lost.change = func(c *Config) {
		gated(c)
		c.Log = slog.New(slog.NewTextHandler(writerFunc(func(p []byte) (int, error) {
			if strings.Contains(string(p),
				"the log is complete again") { // the leader dies now, and the slow node loses what it has not written
				leader.crash(2)
				fs := slow.fs.Crash(2)
				disks.set(slow, nil)
				close(gate)
				slow.node.stop()
				slow.close()
				slow.fs = fs
				close(died)
			}
			return len(p), nil
		}), nil))
	}
	lost.start()
	<-died
	slow.start()
	g.elect(lost, slow)
	g.propose(numbered(100, 10))
	g.converge(101)
	leader.start()
	g.converge(101)
}

// TestRecoverWithLostLog: the last remaining node can become a new cluster even if its log was
// damaged. The plan must show how much was lost.
func TestRecoverWithLostLog(t *testing.T) { bubble.Test(t, testRecoverWithLostLog) }

func testRecoverWithLostLog(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	for i := range 60 {
		g.propose(numbered(i, 5000))
	}
	g.converge(60)
	lost := g.others(g.leader())[0]
	var committed uint64
	g.await("all is known to be committed at the next start", func() bool {
		committed, _ = lost.node.hard.committed()
		return committed == lost.node.applied.Load()
	})
	lost.crash(1)
	lost.loseTail()
	for _, m := range g.nodes {
		m.close()
	}
	log, asks := told("no peer could supply the missing entries")
	c := lost.config()
	c.Log = log
	n, err := Open(c)
	if err != nil {
		t.Fatal(err)
	}
	<-asks
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	var plan RecoverPlan
	c = lost.config()
	if err := c.Listener.Close(); err != nil {
		t.Fatal(err)
	}
	c.Listener = nil
	done, err := Recover(c, func(p RecoverPlan) bool {
		plan = p
		return true
	})
	if !done || err != nil || plan.LostTo < committed || plan.Last >= committed {
		t.Fatalf("%v, %v: %+v of %d entries", done, err, plan, committed)
	}
	lost.start()
	g.await("it is the leader", func() bool { return lost.node.Leading() != nil })
	if last := lost.node.segments.LastIndex(); last < plan.Last {
		t.Errorf("its log ends with entry %d, it had %d", last, plan.Last)
	}
	lost.close()
}

// TestFetchBeyondApplied: the asking node knows that an entry is committed. A peer that has the
// entry must send all entries up to it, even if the peer does not know that they are committed.
// There may be no other node left that knows.
func TestFetchBeyondApplied(t *testing.T) { bubble.Test(t, testFetchBeyondApplied) }

func testFetchBeyondApplied(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	for i := range 5 {
		g.propose(numbered(i, 100))
	}
	g.converge(5)
	m := g.others(g.leader())[0]
	n, last := m.node, m.node.segments.LastIndex()
	term, err := n.segments.Term(last)
	if err != nil {
		t.Fatal(err)
	}
	g.await("it has noted what it has applied", func() bool { return n.applied.Load() == last })
	m.pauseRaft()
	n.applied.Store(last - 2) // as after a start
	for _, c := range []struct {
		term uint64
		ok   bool
	}{{0, false}, {term, true}, {term + 1, false}} {
		if a := n.answerFetch(
			fetchRequest{Last: 1, LastTerm: 1, Applied: 1, To: last, ToTerm: c.term}); (a.Error == "") != c.ok {
			t.Errorf("term %d: %+v", c.term, a)
		}
	}
}
