package cluster

import (
	"sync"
	"sync/atomic"
	"testing"

	"kingbus/internal/raftlog/vfs"
	"kingbus/test/kit/bubble"
)

// heldInstall is a state machine that lets a new node fetch entries after a certain index only
// when its gate opens. The batch with the first of them is on disk by then.
type heldInstall struct {
	*counter
	after uint64
	gate  chan struct{}
}

func (m heldInstall) Reindex(entries []Entry) error {
	if entries[len(entries)-1].Index > m.after {
		<-m.gate
	}
	return m.counter.Reindex(entries)
}

// interruptInstall adds n2 with the settings of another member. n2 loses power when it has fetched
// the log up to an index, but not all of it.
func (g *group) interruptInstall(like *member, after uint64) *member {
	g.t.Helper()
	gate := make(chan struct{})
	open := sync.OnceFunc(func() { close(gate) })
	defer open()
	g.member("n2").change = func(c *Config) {
		like.change(c)
		c.Machine = heldInstall{c.Machine.(*counter), after, gate}
	}
	two := g.add("n2")
	g.await("it has got something", func() bool { return two.node.segments.LastIndex() > after })
	fs := two.fs.Crash(1)
	two.node.stop()
	open()
	two.close()
	two.fs = fs
	if _, err := onDisk(fs).Install(); err != nil {
		g.t.Fatalf("it had got everything: %v", err)
	}
	return two
}

// TestInstallBrokenOff: a node that is far behind is killed again and again while it fetches its
// log. It must still catch up.
func TestInstallBrokenOff(t *testing.T) { bubble.Test(t, testInstallBrokenOff) }

func testInstallBrokenOff(t *testing.T) {
	g := newGroup(t)
	one := g.member("n1")
	one.initial = []Member{{Name: "n1", Address: one.address}}
	one.change = func(c *Config) { c.Window, c.SegmentBytes = 10, 2<<20 }
	one.start()
	const total = 130
	for i := range total {
		g.propose(numbered(i, 100<<10)) // three batches
	}
	g.converge(total)
	two := g.interruptInstall(one, 10)
	var most atomic.Int64
	most.Store(64 << 10) // otherwise the whole installation takes no virtual time
	held := two.change
	two.change = func(c *Config) {
		held(c)
		slowDown(c, &most)
	}
	two.start()
	interrupted := 0
	for seed := range uint64(6) {
		last := two.node.segments.LastIndex()
		g.await("it has got more",
			func() bool { return two.node.segments.LastIndex() > last || two.node.Status().Applied > total })
		if two.node.CatchingUp() {
			interrupted++
		}
		two.crash(seed)
		two.start()
	}
	if interrupted == 0 {
		t.Error("the node had fetched everything before it lost power again")
	}
	g.promote("n2")
	g.converge(total)
	if _, err := vfs.ReadFile(two.fs, "d/install", 1<<30); err == nil {
		t.Error("the file of the installation is still there")
	}
}
