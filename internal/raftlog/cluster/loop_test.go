package cluster

import (
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"kingbus/internal/raftlog/folder"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/memfs"
)

// TestTurnsOfFollowers: followers lose their leader at the same moment, and have the same clock. They must not
// become candidates at the same moment, because then they may all fail.
func TestTurnsOfFollowers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		group := folder.Membership{Voters: []uint64{7, 3, 9}}
		var moments []time.Duration
		for _, id := range group.Voters {
			n := newNode(Config{
				FS: memfs.New(1), Log: slog.New(slog.DiscardHandler),
				Peering: Peering{Heartbeat: 270 * time.Millisecond, Election: 1080 * time.Millisecond},
			})
			n.id = id
			n.members.Store(&group)
			n.countTime(time.Now())
			<-n.clock.C
			moments = append(moments, time.Duration(time.Now().UnixNano())%n.cfg.tick())
		}
		slices.Sort(moments)
		if want := []time.Duration{0, 30 * time.Millisecond, 60 * time.Millisecond}; !slices.Equal(moments, want) {
			t.Errorf("within a tick, the nodes count time at %v, want %v", moments, want)
		}
	})
}

// TestStopsWhileAsked: a leader stops while a peer's request waits for a proposal, and the leader
// waits for the request. The stop must not block.
func TestStopsWhileAsked(t *testing.T) { bubble.Test(t, testStopsWhileAsked) }

func testStopsWhileAsked(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3")
	asked, goOn := make(chan struct{}, 16), make(chan struct{})
	for _, m := range g.nodes {
		m.change = func(c *Config) {
			c.Answer = func(ctx context.Context, body json.RawMessage) (json.RawMessage, error) {
				asked <- struct{}{}
				<-goOn
				return body, m.node.Propose(context.WithoutCancel(ctx), []byte("x"))
			}
		}
	}
	g.start()
	g.propose(numbered(0, 10))
	g.converge(1)
	leader := g.leader()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _, _ = g.others(leader)[0].node.AskLeader(ctx, json.RawMessage(`1`)) // the leader stops
	}()
	<-asked
	lead := leader.node.Leading()
	leader.node.stop() // as after a failure of one of its goroutines
	<-leader.node.loopEnded
	<-lead.Done()
	close(goOn)
	<-leader.node.stopped
	cancel()
	<-done
}
