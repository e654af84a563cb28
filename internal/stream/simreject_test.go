package stream

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/testkit/memfs"
)

// reject makes a firewall refuse the connections that one node opens to another one, or ends that. It
// also ends the present ones. So for the node from, the other one looks like a process that has ended.
func (w *simNet) reject(from, to string, on bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !on {
		delete(w.rejected, [2]string{from, to})
		return
	}
	w.rejected[[2]string{from, to}] = true
	for _, c := range w.conns {
		if c.opened && c.out.from == from && c.out.to == to {
			c.in.end(true)
			c.out.end(true)
		}
	}
}

// reject makes a firewall refuse the connections between two nodes, in one direction or in both.
func (m *sim) reject() {
	a, b := m.pick(m.nodes), m.pick(m.nodes)
	if a == b {
		return
	}
	m.net.reject(a.name, b.name, true)
	if m.rng.IntN(2) == 0 {
		m.net.reject(b.name, a.name, true)
	}
}

// TestRejectedLeader: a leader that lives keeps its leadership as long as it has a majority, although
// for some nodes it looks like a process that has ended. When its process really ends, the others elect
// a leader without waiting for an election timeout.
func TestRejectedLeader(t *testing.T) {
	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			cryptotest.SetGlobalRandom(t, seed)
			rejectLeader(t, rand.New(rand.NewPCG(seed, 12)))
		})
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}

func rejectLeader(t *testing.T, rng *rand.Rand) {
	const heartbeat = 100 * time.Millisecond
	jitter := []time.Duration{0, 5 * time.Millisecond, 20 * time.Millisecond}[rng.IntN(3)]
	// The network uses its random numbers under its own lock.
	net := newSimNet(rand.New(rand.NewPCG(rng.Uint64(), 13)))
	nodes, dead := map[string]*Stream{}, atomic.Value{}
	dead.Store("")
	net.setQuality(jitter, 0, 0)
	var initial []cluster.Member
	var names []string
	for i := range 3 + 2*rng.IntN(2) {
		names = append(names, fmt.Sprintf("n%d", i+1))
		initial = append(initial, cluster.Member{Name: names[i], Address: names[i]})
	}
	for _, name := range names {
		s, err := Open(Config{
			FS: memfs.New(rng.Uint64()), Dir: "data", Log: slog.New(slog.DiscardHandler),
			Cluster: cluster.Config{Peering: cluster.Peering{
				Name: name, Address: name, Listener: net.listen(name), Initial: initial, Heartbeat: heartbeat,
				Dial: net.dialer(name, func() bool { return dead.Load() != name }),
			}},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = s.Close() }()
		nodes[name] = s
	}
	leader := func(except string) string {
		for late := time.Now().Add(time.Minute); time.Now().Before(late); time.Sleep(time.Millisecond) {
			for name, s := range nodes {
				if name != except && s.node.Leading() != nil {
					return name
				}
			}
		}
		t.Fatal("there is no leader")
		return ""
	}
	first := leader("")
	time.Sleep(10 * heartbeat) // all know it
	lead := nodes[first].node.Leading()
	others := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == first })
	for range 5 {
		rng.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
		few := others[:len(others)/2] // without them, the leader still has a majority
		var hear []string             // these still hear from the leader
		for _, name := range few {
			which := rng.IntN(3)
			net.reject(first, name, which != 0)
			net.reject(name, first, which != 1)
			if which == 0 {
				hear = append(hear, name)
			}
		}
		for until := time.Now().Add(upTo(rng, 30*heartbeat)); time.Now().Before(until); time.Sleep(heartbeat / 20) {
			for _, name := range hear {
				if nodes[name].node.Leader() == 0 {
					t.Fatalf("%s has forgotten the leader, although it hears from it", name)
				}
			}
		}
		if lead.Err() != nil {
			t.Fatal("the leader was deposed, although it had a majority")
		}
		for _, name := range few {
			net.reject(first, name, false)
			net.reject(name, first, false)
		}
		time.Sleep(30 * heartbeat) // until all are connected again
	}
	dead.Store(first)
	net.mu.Lock()
	net.end(first, simProcessEnds)
	net.mu.Unlock()
	began := time.Now()
	next := leader(first)
	if took := time.Since(began); took >= 10*heartbeat { // in virtual time
		t.Errorf("%s leads only after %s", next, took)
	}
}
