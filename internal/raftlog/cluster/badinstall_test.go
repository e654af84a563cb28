package cluster

import (
	"testing"

	"kingbus/internal/raftlog/vfs"
	"kingbus/test/kit/bubble"
)

// TestDamagedInstallFile: a node was stopped while it fetched the whole log, and the file with the state
// that the log has to reach is damaged. The other nodes have everything, so the node must begin again.
func TestDamagedInstallFile(t *testing.T) { bubble.Test(t, testDamagedInstallFile) }

func testDamagedInstallFile(t *testing.T) {
	g := newGroup(t)
	one := g.member("n1")
	one.initial = []Member{{Name: "n1", Address: one.address}}
	one.change = func(c *Config) { c.Window, c.SegmentBytes = 10, 1<<20 }
	one.start()
	const total = 200
	for i := range total {
		g.propose(numbered(i, 100<<10))
	}
	g.converge(total)
	two := g.interruptInstall(one, 50)
	if !two.fs.Flip("d/install", 8*40) {
		t.Fatal("nothing to flip")
	}
	two.start()
	g.promote("n2")
	g.converge(total)
	two.close()
	two.start()
	g.converge(total)
}

// TestDamagedMendFile: a node was stopped while it fetched entries that it had lost, and the file that
// names them is damaged.
func TestDamagedMendFile(t *testing.T) { bubble.Test(t, testDamagedMendFile) }

func testDamagedMendFile(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	for i := range 60 {
		g.propose(numbered(i, 5000))
	}
	g.converge(60)
	m := g.others(g.leader())[0]
	m.known()
	m.crash(1)
	m.loseTail()
	if err := vfs.WriteFile(m.fs, "d/mend", []byte("{")); err != nil {
		t.Fatal(err)
	}
	m.start()
	g.await("it takes part", func() bool { return !m.node.CatchingUp() })
	g.propose(numbered(60, 10))
	g.converge(61)
	m.close()
	m.start()
	g.converge(61)
}
