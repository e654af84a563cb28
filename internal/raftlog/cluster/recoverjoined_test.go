package cluster

import (
	"testing"

	"kingbus/internal/raftlog/segment"
	"kingbus/test/kit/bubble"
)

// TestRecoverDamagedAfterJoin: the last node has joined lately. Its only checkpoint is that of the
// state with which it joined, in the middle of a segment. An entry before it is damaged.
func TestRecoverDamagedAfterJoin(t *testing.T) { bubble.Test(t, testRecoverDamagedAfterJoin) }

func testRecoverDamagedAfterJoin(t *testing.T) {
	recoverAfterJoin(t, 10, 10, func(m *member, file segment.Info, _ uint64) { m.flip(file.First, 10<<10) })
}

// TestRecoverUnreadableCheckpoint: the disk cannot read the block with the entry of that checkpoint, and
// with the entries around it. The state after the checkpoint is sound. It has 60 payloads.
func TestRecoverUnreadableCheckpoint(t *testing.T) {
	spoil := func(m *member, file segment.Info, checkpoint uint64) {
		err := segment.Inspect(m.fs, "d/log", func(f segment.Finding) error {
			if f.Entry != nil && f.Entry.Index == checkpoint {
				m.fs.Spoil(f.File, f.Offset, false)
			}
			return nil
		})
		if err != nil {
			m.g.t.Fatal(err)
		}
	}
	bubble.Run(t, "entries follow", func(t *testing.T) { recoverAfterJoin(t, 10, 0, spoil) })
	bubble.Run(t, "no entries follow", func(t *testing.T) { recoverAfterJoin(t, 0, 0, spoil) })
}

// recoverAfterJoin recovers a node that has joined after 60 payloads, and has got more since. Then its
// log was damaged. kept is how many payloads after the checkpoint are still there.
func recoverAfterJoin(t *testing.T, more, kept int, damage func(*member, segment.Info, uint64)) {
	g := newGroup(t)
	one := g.member("n1")
	one.initial = []Member{{Name: "n1", Address: one.address}}
	one.change = func(c *Config) { c.Window, c.SegmentBytes = 10, 1<<20 }
	one.start()
	for i := range 60 {
		g.propose(numbered(i, 1000))
	}
	g.converge(60)
	g.member("n2").change = one.change
	two := g.add("n2")
	if more > 0 {
		g.promote("n2")
	}
	for i := range more {
		g.propose(numbered(60+i, 1000))
	}
	g.converge(60 + more)
	two.known()
	checkpoints, err := onDisk(two.fs).Checkpoints()
	if err != nil || len(checkpoints) != 1 || checkpoints[0] < 60 {
		t.Fatalf("there are the checkpoints %d, %v", checkpoints, err)
	}
	last := two.node.applied.Load()
	if kept < more {
		last = checkpoints[0]
	}
	active := two.node.segments.Segments()[0]
	one.close()
	two.close()
	damage(two, active, checkpoints[0])
	c := two.config()
	if err := c.Listener.Close(); err != nil {
		t.Fatal(err)
	}
	c.Listener = nil
	var plan RecoverPlan
	done, err := Recover(c, func(p RecoverPlan) bool {
		plan = p
		return true
	})
	if !done || err != nil {
		t.Fatalf("the state after entry %d is sound, but cannot be recovered: %v", checkpoints[0], err)
	}
	if plan.Last != last || kept < more && plan.LostTo <= last {
		t.Errorf("the log ended at entry %d; the plan is %+v", last, plan)
	}
	two.start()
	g.await("it is the leader", func() bool { return two.node.Leading() != nil })
	if got := two.machine.count(); got != 60+kept {
		t.Errorf("%d payloads are left", got)
	}
	g.propose(numbered(60+kept, 1000))
	hasNew := func() bool {
		got := two.machine.count()
		return got == 61+kept
	}
	g.await("it applies the new payload", hasNew) // a proposal that was only accepted may be lost
	two.close()
	two.start()
	g.await("it has the new payload after a restart", hasNew)
}
