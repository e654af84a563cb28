package cluster

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/hook"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/need"
	"kingbus/test/kit/seed"
)

const belowFloor = formats.Oldest - 1

// The releases of these tests.
func tooOld(c *Config)   { c.MinFormat, c.MaxFormat = 1, belowFloor }
func previous(c *Config) { c.MinFormat, c.MaxFormat, c.HoldFormat = 1, formats.Oldest, belowFloor }
func present(*Config)    {}
func holding(c *Config)  { c.HoldFormat = belowFloor }

// oldGroup returns three nodes below the floor that have one payload, and now run a release.
func oldGroup(t *testing.T, release func(*Config)) *group {
	g := newGroup(t, "n1", "n2", "n3").impatient()
	for _, m := range g.nodes {
		m.change = tooOld
	}
	g.start()
	g.propose(numbered(0, 10))
	g.converge(1)
	for _, m := range g.others(nil) {
		m.close()
	}
	for _, m := range g.others(nil) {
		if release != nil {
			m.install(release)
		}
	}
	return g
}

func (m *member) install(release func(*Config)) *member {
	m.close()
	m.change = release
	return m.start()
}

// keepsFormat gives a leader the time to raise the format. No running node may fail, or have another one.
func (g *group) keepsFormat(want uint16) {
	g.t.Helper()
	time.Sleep(10 * time.Second)
	for _, m := range g.nodes {
		if m.node != nil && (m.node.Format() != want || m.node.Err() != nil) {
			g.t.Fatalf("want format %d: %v", want, groupState{g})
		}
	}
}

// TestFloorByMajority: a majority raises the format to the floor, and no further. The last node catches up.
func TestFloorByMajority(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := oldGroup(t, nil)
		g.nodes["n1"].install(present)
		g.keepsFormat(belowFloor)
		g.nodes["n2"].install(present)
		g.keepsFormat(formats.Oldest)
		g.propose(numbered(1, 10))
		if err := g.nodes["n3"].install(holding).node.AwaitFloor(t.Context()); err != nil {
			t.Fatal(err)
		}
		g.keepsFormat(formats.Newest)
		g.converge(2)
	})
}

// TestFloorHeld: a held group accepts no payload. A majority can finish, and a later hold stays.
func TestFloorHeld(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := oldGroup(t, nil)
		next := func(c *Config) { c.HoldFormat = formats.Oldest }
		g.nodes["n1"].install(holding)
		g.nodes["n2"].install(next)
		g.keepsFormat(belowFloor)
		if err := g.leader().node.Propose(t.Context(), numbered(1, 10)); !errors.Is(err, ErrBelowFloor) {
			t.Fatalf("a proposal below the floor: %v", err)
		}
		if err := g.nodes["n2"].node.FinishUpgrade(t.Context()); err != nil {
			t.Fatal(err)
		}
		g.propose(numbered(1, 10))
		if err := g.nodes["n3"].install(holding).node.FinishUpgrade(t.Context()); err != nil { // it has missed that
			t.Fatal(err)
		}
		g.keepsFormat(formats.Oldest)
		g.converge(2)
	})
}

// TestFloorOldMember: a node beside a release that cannot reach the floor stops, and the others go on.
func TestFloorOldMember(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := oldGroup(t, tooOld)
		m := g.nodes["n3"]
		m.close()
		m.change = present
		if _, err := Open(m.config()); !errors.Is(err, ErrOldMember) {
			t.Fatalf("a start beside old members: %v", err)
		}
		g.propose(numbered(1, 10))

		g.nodes["n1"].close() // the old members return after the start
		g.nodes["n2"].close()
		m.start()
		g.nodes["n1"].start()
		g.await("the new node stops", func() bool { return errors.Is(m.node.Err(), ErrOldMember) })
		m.install(tooOld)
		g.nodes["n2"].start()
		g.keepsFormat(belowFloor)
		g.converge(2)

		fresh := g.member("n4").start()
		if err := g.leader().node.Add(t.Context(), "n4", fresh.address); err == nil {
			t.Error("the old members have added a new node")
		}
		fresh.close()
		g.keepsFormat(belowFloor)
	})
}

// elections counts how often a node wins.
type elections struct {
	won atomic.Int32
}

func (*elections) AfterAppend(hook.Appended) {}

func (e *elections) AfterElection(result hook.Election) {
	if result.Self {
		e.won.Add(1)
	}
}

// TestFloorOlderLeads: neither a timeout nor a handover elects a new node beside an older voter that has the log. The
// older leader can finish its upgrade.
func TestFloorOlderLeads(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := oldGroup(t, previous)
		var seen elections
		for _, name := range []string{"n2", "n3"} {
			g.nodes[name].install(func(c *Config) { c.Hooks = []hook.Raft{&seen} })
			g.keepsFormat(belowFloor)
		}
		old := g.nodes["n1"]
		for i := range 5 {
			if old.node.HandOver(t.Context()) == nil {
				t.Fatal("a new node has taken over")
			}
			resume := old.pauseRaft()
			time.Sleep(3 * shortTimeout)
			resume()
			g.propose(numbered(1+i, 10))
			g.keepsFormat(belowFloor)
		}
		if won := seen.won.Load(); won > 0 {
			t.Errorf("new nodes have won %d elections", won)
		}
		if err := old.node.FinishUpgrade(t.Context()); err != nil {
			t.Fatal(err)
		}
		g.keepsFormat(formats.Oldest)
		g.converge(6)
	})
}

// TestFloorOlderBehind: an older voter gets the leadership even if it lacks entries, and no node leads.
func TestFloorOlderBehind(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := oldGroup(t, previous)
		g.nodes["n1"].close()
		g.propose(numbered(1, 10))
		g.nodes["n2"].close()
		g.nodes["n3"].close()
		g.nodes["n2"].install(present)
		old := g.nodes["n1"].start()
		g.await("the older voter leads", func() bool { return old.node.Leading() != nil })
		g.propose(numbered(2, 10))
		g.nodes["n3"].install(present)
		g.keepsFormat(belowFloor)
		g.converge(3)
	})
}

// TestFloorHistories: the nodes of a held group lose power and change their release at random. The group commits
// whenever it has an older voter, and the end of the hold loses nothing, even if the power fails meanwhile.
func TestFloorHistories(t *testing.T) {
	need.RaceInSoak(t)
	first := seed.Of(t)
	for history := range need.More[uint64](t, 8, 200) {
		bubble.Run(t, fmt.Sprint(history), func(t *testing.T) {
			floorHistory(oldGroup(t, previous), rand.New(rand.NewPCG(first, history)))
		})
	}
}

func floorHistory(g *group, rng *rand.Rand) {
	nodes, payloads := g.others(nil), 1
	crash := func(releases ...func(*Config)) {
		for _, i := range rng.Perm(3)[:1+rng.IntN(3)] {
			time.Sleep(time.Duration(rng.IntN(300)) * time.Millisecond)
			nodes[i].crash(rng.Uint64())
			nodes[i].install(releases[rng.IntN(len(releases))])
		}
	}
	older := func(m *member) bool { return m.node.cfg.MinFormat == 1 }
	for range 8 {
		crash(previous, holding, holding)
		g.keepsFormat(belowFloor)
		if !slices.ContainsFunc(nodes, older) {
			continue
		}
		if !older(g.leader()) {
			g.t.Fatalf("a new node leads beside an older voter: %v", groupState{g})
		}
		g.propose(numbered(payloads, 10))
		payloads++
	}
	for _, m := range nodes {
		m.install(present)
	}
	for range 3 {
		crash(present)
	}
	g.keepsFormat(formats.Newest)
	g.propose(numbered(payloads, 10))
	g.converge(payloads + 1)
}
