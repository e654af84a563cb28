package cluster

import (
	"fmt"
	"testing"

	"kingbus/test/kit/bubble"
)

// TestPurgedDamageWhileInstalling: an interrupted installation has left a damaged entry in the log, and
// the peers have purged that entry since. The installation must begin again.
func TestPurgedDamageWhileInstalling(t *testing.T) { bubble.Test(t, testPurgedDamageWhileInstalling) }

func testPurgedDamageWhileInstalling(t *testing.T) {
	g := newGroup(t)
	one := g.member("n1")
	one.initial = []Member{{Name: "n1", Address: one.address}}
	one.change = func(c *Config) { c.Window, c.SegmentBytes = 10, 1<<20 }
	one.start()
	n := 0
	write := func(count int) {
		for range count {
			g.propose(numbered(n, 100<<10))
			n++
		}
		g.await("everything is applied", func() bool { return one.machine.count() == n })
		one.known()
	}
	write(200)
	two := g.interruptInstall(one, 50)
	if !two.fs.Flip(fmt.Sprintf("d/log/%020d.seg", 2), 300_000*8) {
		t.Fatal("nothing to flip")
	}
	write(30)
	g.await("the entry is purged", func() bool {
		one.node.Release(30, one.node.applied.Load())
		return one.node.segments.FirstIndex() > 15
	})
	two.start()
	g.promote("n2")
	g.converge(n)
}
