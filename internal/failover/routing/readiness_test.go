package routing

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/base/notify"
	"kingbus/internal/health/verdict"
	"kingbus/internal/port/primaryproxy"
	"kingbus/internal/raftlog/meta"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/formattest"
)

func TestRecords(t *testing.T) {
	formattest.Check[*forwardingReport](t, formats.Report, "forwarding")
}

// portState is how a fakePort behaves. An idle one shows no signs of its fault.
type portState struct {
	Surroundings
	target       string
	fault        primaryproxy.Reason
	idle, silent bool
	starting     bool
}

type fakePort struct {
	*Readiness
	reports meta.Reports

	mu           sync.Mutex
	state        portState
	probes       int
	disconnected bool
}

func (p *fakePort) now() portState {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state
}

func (p *fakePort) with(do func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	do()
}

func (p *fakePort) Address() string { return p.now().target }
func (p *fakePort) Starting() bool  { return p.now().starting }
func (p *fakePort) Disconnect()     { p.with(func() { p.disconnected = true }) }

func (p *fakePort) Traffic() primaryproxy.Traffic {
	s := p.now()
	return primaryproxy.Traffic{Doubtful: s.fault != "" && !s.idle}
}

func (p *fakePort) Probe(ctx context.Context) primaryproxy.Reason {
	p.with(func() { p.probes++ })
	fault := p.now().fault
	if fault == primaryproxy.SourceUnreachable {
		notify.Pause(ctx, 3*time.Second)
	}
	return fault
}

// pair has the nodes a and b.
type pair [2]*fakePort

func newPair(t *testing.T) (nodes pair) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for i, name := range []string{"a", "b"} {
		p := &fakePort{}
		p.Readiness, nodes[i] = NewReadiness(name, p, &p.reports, slog.New(slog.DiscardHandler)), p
		running.Go(func() { p.Run(t.Context(), func() Surroundings { return p.now().Surroundings }) })
	}
	return nodes
}

// live lets time pass in two states. It reports whether a node was withdrawn at any time.
func (nodes pair) live(d time.Duration, states ...portState) (withdrawn bool) {
	for i, p := range nodes {
		p.with(func() { p.state = states[i] })
	}
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(490 * time.Millisecond) {
		for i, p := range nodes {
			if !states[i].silent {
				_ = nodes[1-i].reports.Receive(p.name, p.reports.Own())
			}
			withdrawn = withdrawn || p.Of(p.name).Withdrawn
		}
	}
	return withdrawn
}

func TestReadiness(t *testing.T) {
	linked := Surroundings{Linked: true}
	well := portState{Surroundings: linked, target: "db1"}
	cut := portState{Surroundings: linked, target: "db1", fault: primaryproxy.SourceUnreachable}
	held := portState{Surroundings: linked, target: "db1", fault: primaryproxy.ResponsesHeld}
	behind := portState{Surroundings: linked, fault: primaryproxy.NoMajority}
	switching := portState{fault: primaryproxy.NoSource}
	idle, lost, emergency, hung, moved, old, stopping := cut, cut, cut, well, well, well, well
	idle.idle, lost.Linked, emergency.Emergency, hung.DiskHangs, moved.target = true, false, true, true, "db2"
	old.silent, stopping.fault = true, primaryproxy.Draining
	for name, tc := range map[string]struct {
		a, b             portState
		withdrawn, fault bool
	}{
		"cut off from the source":      {cut, well, true, true},
		"holds responses":              {held, well, true, true},
		"cannot catch up":              {behind, well, true, true},
		"hangs, and missed a switch":   {hung, moved, true, true},
		"hangs, and still forwards":    {hung, well, false, false},
		"the other one only seems fit": {cut, idle, false, true},
		"the other one is older":       {cut, old, false, true},
		"the other one stops":          {cut, stopping, false, true},
		"all hold responses":           {held, held, false, true},
		"lost source":                  {lost, lost, false, false},
		"switch":                       {switching, switching, false, false},
		"emergency":                    {emergency, well, false, false},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			nodes := newPair(t)
			nodes.live(time.Minute, well, well)
			a := nodes[0]
			a.with(func() {
				if a.probes > 0 {
					t.Errorf("%d probes without a fault", a.probes)
				}
			})
			if nodes.live(4*time.Second, tc.a, tc.b) {
				t.Error("withdrawn at once")
			}
			ever := nodes.live(18*time.Second, tc.a, tc.b)
			if got := nodes[1].Of("a"); got.Withdrawn != tc.withdrawn || (got.Fault != "") != tc.fault {
				t.Errorf("got %+v", got)
			}
			ever = nodes.live(time.Second, tc.a, well) || ever // one node notices the end of a shared cause first
			ever = nodes.live(10*time.Second, well, well) || ever
			if got := a.Of("a"); got.Fault != "" {
				t.Errorf("after the repair: %+v", got)
			}
			a.with(func() {
				if ever != tc.withdrawn || a.disconnected != tc.withdrawn {
					t.Errorf("withdrawn: %t, disconnected: %t", ever, a.disconnected)
				}
			})
		})
	}
	bubble.Run(t, "a shared cause reaches one node first", func(t *testing.T) {
		nodes := newPair(t)
		if nodes.live(3*time.Second, held, well) || nodes.live(time.Minute, held, held) {
			t.Error("withdrawn, although no node can forward")
		}
	})
	bubble.Run(t, "a long drain", func(t *testing.T) {
		nodes := newPair(t)
		nodes.live(time.Minute, stopping, well)
		f := verdict.Facts{Linked: true, Paths: []verdict.Path{nodes[1].Of("a"), nodes[1].Of("b")}}
		if got := verdict.Summarize(f, verdict.Situation{}).Writes; got.Code != verdict.WritesFree {
			t.Errorf("got %+v", got)
		}
	})
	bubble.Run(t, "the last node returns", func(t *testing.T) {
		nodes := newPair(t)
		nodes.live(time.Minute, cut, well)
		nodes.live(time.Minute, cut, old)
		if got := nodes[0].Of("a"); got.Withdrawn || got.Fault == "" {
			t.Errorf("got %+v", got)
		}
	})
}
