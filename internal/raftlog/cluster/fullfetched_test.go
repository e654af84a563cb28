package cluster

import (
	"context"
	"sync"
	"testing"
	"time"

	"kingbus/test/kit/bubble"
	"kingbus/test/kit/memfs"
	"kingbus/test/kit/wait"
)

// fillingMachine fills the disk when the log that a node fetches is complete, but not yet noted as such.
type fillingMachine struct {
	*counter
	fs *memfs.FS
}

func (m fillingMachine) Adopt(index uint64, state []byte) error {
	if err := fill(m.fs); err != nil {
		return err
	}
	return m.counter.Adopt(index, state)
}

// TestFullDiskAfterFetch: a node has fetched the whole log, and that has filled its disk. There is no room
// for the checkpoint. Then the cluster purges these entries. The node must remove them, too, and continue.
func TestFullDiskAfterFetch(t *testing.T) { bubble.Test(t, testFullDiskAfterFetch) }

func testFullDiskAfterFetch(t *testing.T) {
	g := newGroup(t)
	one := g.member("n1")
	one.initial = []Member{{Name: "n1", Address: one.address}}
	one.change = func(c *Config) { c.Window, c.SegmentBytes = 10, 1<<20 }
	one.start()
	for i := range 60 {
		g.propose(numbered(i, 100<<10))
	}
	g.converge(60)
	two := g.member("n2")
	log, full := told("the disk is full")
	two.change = func(c *Config) {
		one.change(c)
		c.Log, c.Machine = log, fillingMachine{c.Machine.(*counter), two.fs}
	}
	two.start()
	g.do(func(ctx context.Context, n *Node) error { return n.Add(ctx, "n2", two.address) })
	select {
	case <-full:
	case <-time.After(wait.Limit()):
		t.Fatal("the disk did not become full")
	}
	purge := one.node.applied.Load()
	one.node.Release(purge-5, purge)
	g.await("the node has caught up", func() bool { return !two.node.CatchingUp() })
	two.fs.SetLimit(-1)
	g.promote("n2")
	g.converge(60)
}

// fill leaves no free space on a disk.
func fill(fs *memfs.FS) error {
	const all = 1 << 30
	fs.SetLimit(all)
	space, err := fs.Space("")
	fs.SetLimit(all - int64(space.Free))
	return err
}

// crashingFS records what a power loss would leave after each removal and each rename.
type crashingFS struct {
	*memfs.FS
	mu   sync.Mutex
	left []*memfs.FS
}

func (c *crashingFS) Remove(name string) error { return c.record(c.FS.Remove(name)) }

func (c *crashingFS) Rename(from, to string) error { return c.record(c.FS.Rename(from, to)) }

func (c *crashingFS) record(err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		c.left = append(c.left, c.Crash(uint64(len(c.left))))
	}
	return err
}

// TestFullDiskBeforeReset: the disk of a node is full, and has no room for a checkpoint. So the node needs its whole
// log for a start. Meanwhile the cluster purges all of these entries. The node must give up its
// log, and continue, also after a power loss at any step. It has begun the cluster alone, so its
// settings name no peer.
func TestFullDiskBeforeReset(t *testing.T) { bubble.Test(t, testFullDiskBeforeReset) }

func testFullDiskBeforeReset(t *testing.T) {
	g := newGroup(t)
	roomy := func(c *Config) { c.Window = 10 }
	full := g.member("n1")
	full.initial = []Member{{Name: "n1", Address: full.address}}
	full.change = func(c *Config) {
		cramped := &crampedMachine{counter: c.Machine.(*counter)}
		cramped.full.Store(true)
		c.Machine = cramped
	}
	full.start()
	for _, name := range []string{"n2", "n3"} {
		m := g.member(name)
		m.change = roomy
		m.start()
		g.do(func(ctx context.Context, n *Node) error { return n.Add(ctx, name, m.address) })
		g.promote(name)
	}
	payloads := 20
	for i := range payloads {
		g.propose(numbered(i, 20<<10))
	}
	g.converge(payloads)
	var last uint64
	g.await("the node stops with all of its log applied", func() bool {
		n := full.node
		last = full.lastEntry()
		full.close()
		if n.segments.LastIndex() == last && n.applied.Load() == last {
			return true
		}
		full.start() // an election has just added an entry
		time.Sleep(time.Second)
		return false
	})
	if err := fill(full.fs); err != nil {
		t.Fatal(err)
	}
	for _, m := range g.others(full) {
		g.await("the entries are purged", func() bool {
			g.propose(numbered(payloads, 20<<10))
			payloads++
			g.converge(payloads)
			time.Sleep(100 * time.Millisecond) // checkpoints wait for the stored commit index
			purge := m.node.applied.Load()
			m.node.Release(purge, purge)
			return m.node.FirstIndex() > last+1
		})
	}
	disk := &crashingFS{FS: full.fs}
	full.change = func(c *Config) { roomy(c); c.FS = disk }
	full.start()
	g.converge(payloads)
	full.close()

	full.change = roomy
	for i, fs := range disk.left {
		full.fs = fs
		full.start()
		if n := full.node; !n.CatchingUp() && n.segments.LastIndex() < last {
			t.Errorf("after step %d, the node runs Raft with entry %d, but has acknowledged %d",
				i, n.segments.LastIndex(), last)
		}
		g.converge(payloads)
		full.close()
	}
}
