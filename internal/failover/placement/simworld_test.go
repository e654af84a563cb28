package placement

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kingbus/internal/failover/detect"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/replication/source"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/memfs"
	"kingbus/test/kit/memnet"
	"kingbus/test/kit/seed"
)

// world is a cluster in several zones, in virtual time. Raft, the link, the standby sessions, the detection of a
// lost source and the placement are real. The test carries out the switches.
type world struct {
	t       *testing.T
	ctx     context.Context
	network memnet.Network
	nodes   []*node
	noRoute atomic.Bool // a new connection fails at once where packets are dropped
	hanging atomic.Bool // commits wait at the source

	mu           sync.Mutex
	rng          *rand.Rand
	zones        map[string]rune // by machine
	cuts         map[[2]string]bool
	loss         func(a, b string) float64 // the share of lost packets between two machines; may be nil
	delayed      string                    // see late
	apart, noise time.Duration             // the round trip between zones, and the mean extra delay of a packet
	values       variable.Values
	source       string // its machine
	busy         string
	sessions     []net.Conn  // the servers' ends
	moves        []time.Time // by the placement
}

// node is also the fleet.Host of its parts, as far as they use it.
type node struct {
	fleet.Host
	w             *world
	name, machine string
	log           *slog.Logger
	stream        *stream.Stream
	fleet         *fleet.Fleet
	standby       *source.Standby
	placer        *Placer
	link          atomic.Pointer[fleet.Link]
	unfollow      context.CancelFunc
	// noSession takes its standby session away, and refused fails its rehearsals.
	noSession, refused atomic.Bool
	syncMillis         atomic.Int64
}

// server returns the machine of the MySQL server in a zone.
func server(zone rune) string { return fmt.Sprint("10.0.1.", zone) }

// newWorld starts a node for each letter of zones, and a server in each of the zones a to c. The first node
// leads, and the source is in the zone at.
func newWorld(t *testing.T, zones string, at rune) *world {
	w := &world{
		t: t, ctx: t.Context(), rng: seed.Rand(t), zones: map[string]rune{}, cuts: map[[2]string]bool{},
		apart: 2 * time.Millisecond,
		values: variable.Values{
			LeaderPlacement: variable.PlacementNearSource, Failover: variable.FailoverAuto, FailoverAcceptLoss: true,
			FailoverLimit: variable.MaxFailoverLimit,
		},
	}
	t.Cleanup(func() { time.Sleep(time.Minute) }) // for the packets and sessions that remain
	var members []cluster.Member
	for i, zone := range zones {
		n := &node{w: w, name: fmt.Sprint("k", i+1), machine: fmt.Sprint("10.0.0.", i+1), unfollow: func() {}}
		w.nodes, w.zones[n.machine] = append(w.nodes, n), zone
		members = append(members, cluster.Member{Name: n.name, Address: n.machine + ":1"})
	}
	for _, zone := range "abc" {
		w.zones[server(zone)] = zone
		w.serve(server(zone))
	}
	for _, n := range w.nodes {
		n.start(members)
	}
	time.Sleep(10 * time.Second)
	w.elect(0)
	for _, zone := range "abc" {
		w.must(w.nodes[0].fleet.Store.AddServer(w.ctx, mysqlctl.Server{
			Name: string(zone), Host: server(zone), Port: 3306, User: "u", UUID: string(zone) + sourceUUID[1:],
		}))
	}
	w.follow(at)
	time.Sleep(5 * time.Second)
	if !w.nodes[0].Link().Hears() {
		t.Fatalf("no link: %+v", w.nodes[0].Link().Puller.Status())
	}
	return w
}

func (n *node) start(members []cluster.Member) {
	w, reports, disk := n.w, &meta.Reports{}, memfs.New(1)
	n.log = slog.New(slog.NewTextHandler(w.t.Output(), nil)).With("node", n.name)
	l, err := w.network.Listen(n.machine + ":1")
	w.must(err)
	n.stream, err = stream.Open(stream.Config{
		FS: slowDisk{disk, n}, Dir: "data", Reports: reports, Log: slog.New(slog.DiscardHandler),
		Cluster: cluster.Config{Peering: cluster.Peering{
			Name: n.name, Address: n.machine + ":1", Listener: l, Dial: w.dialer(n.machine), Initial: members,
			Heartbeat: time.Second / 4, Election: time.Second,
		}},
	})
	w.must(err)
	w.t.Cleanup(func() { w.must(n.stream.Close()) })
	n.link.Store(&fleet.Link{})
	n.fleet = fleet.New(n.stream, n, nil)
	n.standby = source.NewStandby(func() (keep, open bool) {
		linked := func(other *node) bool { return other.link.Load() != nil && other.Link().Hears() }
		return !n.noSession.Load(), slices.ContainsFunc(w.nodes, linked)
	})
	reach := detect.NewReach(detect.ReachConfig{
		Name: n.name, Log: n.log, Stream: n.stream, Reports: reports, Host: n,
		Monitor: detect.NewMonitor(detect.MonitorConfig{
			Name: n.name, Fleet: n.fleet, Reports: reports, Log: n.log,
			Attempt: &detect.Attempt{}, ReportNow: n.stream.ReportToAll,
		}),
	})
	n.placer = New(Config{
		Name: n.name, Log: n.log, Fleet: n.fleet, Group: n.stream.Cluster(), Reports: reports, Moved: reach.LastMove,
		Rehearse: w.rehearse,
		Busy: func(urgent bool) (busy string) {
			if !urgent && w.hanging.Load() {
				return "commits wait"
			}
			w.change(func() { busy = w.busy })
			return busy
		},
		Announce: func(context.Context, string) func() {
			w.change(func() { w.moves = append(w.moves, time.Now()) })
			return func() {}
		},
	})
	for _, run := range []func(context.Context) error{n.standby.Run, reach.Run, n.placer.Run} {
		go func() { _ = run(w.ctx) }()
	}
}

func (w *world) rehearse(_ context.Context, voter string, urgent bool) error {
	if !urgent {
		time.Sleep(2 * time.Second)
	}
	if slices.ContainsFunc(w.nodes, func(n *node) bool { return n.name == voter && n.refused.Load() }) {
		return errors.New("access denied")
	}
	return nil
}

func (n *node) Source() string { return n.link.Load().Address }

func (n *node) Variables() (v variable.Values) {
	n.w.change(func() { v = n.w.values })
	return v
}

func (n *node) Link() fleet.Link {
	l := *n.link.Load()
	if l.Puller != nil {
		if s := l.Puller.Status(); s.Connected {
			l.Since, l.Followed, l.Heard = s.Since, true, s.LastHeard
		}
	}
	return l
}

// follow makes the server of a zone the source.
func (w *world) follow(zone rune) {
	w.source = server(zone)
	for _, n := range w.nodes {
		n.unfollow()
		logins := &dialer.Dialer{Policy: dialer.Always(dialer.Trust{Mode: wire.TLSDisabled})}
		logins.Close() // so it keeps no login pending
		p, err := source.New(source.Config{
			Stream: source.Adapt(n.stream), Host: w.source, User: "u", Standby: n.standby, Dialer: logins,
			Password: func(context.Context) ([]byte, error) { return []byte("secret"), nil },
			Dial:     w.dialer(n.machine), Heartbeat: 5 * time.Second, Refresh: time.Hour, Watch: time.Hour,
		})
		w.must(err)
		ctx, cancel := context.WithCancel(w.ctx)
		n.unfollow = cancel
		n.link.Store(&fleet.Link{Address: w.source + ":3306", Puller: p})
		go func() { _ = p.Run(ctx) }()
	}
}

// elect makes a node the leader, as a stop of the leader does.
func (w *world) elect(i int) { w.must(w.leader().stream.Cluster().Transfer(w.ctx, w.nodes[i].name)) }

// leader waits until one node leads.
func (w *world) leader() *node {
	w.t.Helper()
	for range 1000 {
		follows := func(n *node) bool { return !n.stream.Status().Node.Leader }
		if leaders := slices.DeleteFunc(slices.Clone(w.nodes), follows); len(leaders) == 1 {
			return leaders[0]
		}
		time.Sleep(10 * time.Millisecond)
	}
	w.t.Fatal("no node leads")
	return nil
}

// failover returns after how long a failover begins, or 0 if none does within limit.
func (w *world) failover(limit time.Duration) time.Duration {
	for began := time.Now(); time.Since(began) < limit; {
		time.Sleep(10 * time.Millisecond)
		if slices.ContainsFunc(w.nodes, func(n *node) bool { return n.fleet.Now().Switching() }) {
			return time.Since(began)
		}
	}
	return 0
}

// endSwitch stores that the switch is done.
func (w *world) endSwitch() {
	f := w.leader().fleet
	sw := f.Now().Last()
	sw.Step = roster.StepDone
	w.must(f.Store.Put(w.ctx, roster.SwitchKey, roster.EncodeSwitch(*sw)))
}

// expect waits, and compares the leader, the moves so far, and a part of the reason to stay.
func (w *world) expect(after time.Duration, leader string, moves int, stays string) {
	w.t.Helper()
	time.Sleep(after)
	n, moved := w.leader(), len(w.moved())
	s := n.placer.Status()
	if n.name != leader || moved != moves || !strings.Contains(s.Stays, stays) || stays == "" && s.Nearer != "" {
		w.t.Fatalf("%s leads after %d moves, with %+v; want %s, %d and %q", n.name, moved, s, leader, moves, stays)
	}
}

func (w *world) moved() (moves []time.Time) {
	w.change(func() { moves = slices.Clone(w.moves) })
	return moves
}

func (w *world) change(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}
