package cluster

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"kingbus/test/kit/bubble"
)

// TestVoteAfterLoss: a leader knows that a node has lost entries, but dies before the node gets them
// back. The third node lacks them, too. The two must not elect a leader, or the entries would be
// lost, although a majority has acknowledged them.
func TestVoteAfterLoss(t *testing.T) { bubble.Test(t, testVoteAfterLoss) }

func testVoteAfterLoss(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3")
	disks := g.gateDisks()
	g.start()
	for i := range 20 {
		g.propose(numbered(i, 100))
	}
	g.converge(20)
	leader := g.leader()
	lost, slow := g.others(leader)[0], g.others(leader)[1]
	lost.known()
	old := lost.fs.Crash(1)
	gate := make(chan struct{})
	disks.set(slow, gate) // its disk hangs
	for i := range 20 {
		g.propose(numbered(20+i, 100))
	}
	g.await("two of three have all", func() bool {
		n := leader.machine.count()
		k := lost.machine.count()
		return n == 40 && k == 40
	})
	lost.close()
	lost.fs = old
	died, refused := make(chan struct{}), make(chan struct{}, 100)
	lost.change = func(c *Config) {
		c.Patience = shortTimeout // it soon runs Raft without the entries
		c.Log = slog.New(slog.NewTextHandler(writerFunc(func(p []byte) (int, error) {
			switch {
			case strings.Contains(string(p), "this node lacks entries that it has acknowledged"):
				leader.crash(2)
				close(died)
			case strings.Contains(string(p), "refused to vote"):
				refused <- struct{}{}
			}
			return len(p), nil
		}), nil))
	}
	lost.start()
	<-died
	fs := slow.fs.Crash(2) // what it has not written is lost
	disks.set(slow, nil)
	close(gate)
	slow.node.stop()
	slow.close()
	slow.fs = fs
	slow.start()
	g.await("they have tried to elect a leader", func() bool {
		slow.campaign(lost)
		time.Sleep(shortTimeout)
		return len(refused) > 0 || lost.node.Leading() != nil || slow.node.Leading() != nil
	})
	leader.start()
	g.elect(leader, lost, slow)
	g.propose(numbered(40, 100))
	g.converge(41)
}
