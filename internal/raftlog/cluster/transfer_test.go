package cluster

import (
	"context"
	"testing"
	"time"

	"kingbus/internal/raftlog/vfs"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/wait"
)

// slowSync is a disk whose syncs take time.
type slowSync struct{ vfs.FS }

func (s slowSync) Create(name string) (vfs.File, error) { return s.slow(s.FS.Create(name)) }

func (s slowSync) OpenWrite(name string) (vfs.File, error) { return s.slow(s.FS.OpenWrite(name)) }

func (slowSync) slow(f vfs.File, err error) (vfs.File, error) { return slowSyncFile{f}, err }

type slowSyncFile struct{ vfs.File }

func (f slowSyncFile) SyncData() error {
	time.Sleep(5 * time.Millisecond)
	return f.File.SyncData()
}

// TestTransferToNewVoter: a node ignores a transfer while it applies a membership change. The transfer
// must not wait for an election timeout then, because the leader accepts nothing meanwhile.
func TestTransferToNewVoter(t *testing.T) {
	for gap := time.Duration(0); gap <= 2*announceAfter; gap += 4 * time.Millisecond {
		bubble.Run(t, gap.String(), func(t *testing.T) { testTransferToNewVoter(t, gap) })
	}
}

func testTransferToNewVoter(t *testing.T, gap time.Duration) {
	const election = 10 * time.Second
	g := newGroup(t, "n1")
	one, two := g.nodes["n1"], g.member("n2")
	for _, m := range []*member{one, two} {
		m.change = func(c *Config) {
			c.Heartbeat, c.Election, c.Patience = election/4, election, 0
			c.FS = slowSync{c.FS}
		}
		m.start()
	}
	if err := g.leader().node.Add(t.Context(), two.name, two.address); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "a voter", func() error { return one.node.Promote(t.Context(), two.name) })
	time.Sleep(gap)
	ctx, cancel := context.WithTimeout(t.Context(), election/2)
	defer cancel()
	if err := one.node.Transfer(ctx, two.name); err != nil {
		t.Fatal(err)
	}
	if got := g.leader(); got != two {
		t.Errorf("%s leads", got.name)
	}
}
