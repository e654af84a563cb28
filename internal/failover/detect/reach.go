package detect

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/stream"
)

// A leader that cannot reach the source transfers leadership to a voter that can:
//
//  1. After fleet.MaxSilence without a sign of life from the source, the leader asks the other voters in its
//     report to them.
//  2. All voters check at the same time whether they could follow the source, and report the result.
//  3. If the leader could not, and another one could, the leader transfers leadership. Its successor then stays
//     for moveEvery. That limit does not apply if only a standby session reaches the source.
//
// If the source's side has closed the link without a word, the leader asks at once, because the source
// may have been killed: see Evidence.
//
// While the leader hears from the source, no other node checks it.
const (

	// closedAfter is how long a source that was probably killed must refuse connections. A proxy that
	// restarts refuses them for a shorter time.
	closedAfter = 500 * time.Millisecond
	// checkEvery is the minimum time between two checks of a voter, and ownEvery between those of the
	// leader.
	checkEvery = 3 * time.Second
	ownEvery   = time.Second

	// moveEvery keeps leadership from moving back and forth if several nodes lose the source from
	// time to time.
	moveEvery = time.Minute
)

// ReachReport is a node's report about its connection to the source. A node of an older version
// reports nothing. It is neither asked nor chosen.
type ReachReport struct {
	// Asks is set by a leader without a connection to the source.
	Asks bool `json:"asks,omitempty"`
	// Suspects asks only those voters that have missed the source for long enough themselves: see inherited.go.
	Suspects bool `json:"suspects,omitempty"`
	// Reaches is the answer of a voter that was asked. It is nil if the voter has not checked yet.
	Reaches *bool `json:"reaches,omitempty"`
	// Silent means that the voter got no sign of life from the source.
	Silent bool `json:"silent,omitempty"`
	// Refused means that the source's machine refused the voter's connection.
	Refused bool `json:"refused,omitempty"`
	// Locked means that the voter cannot log in, but that the source replies to its standby session.
	Locked bool `json:"locked,omitempty"`
	// Moved is the last time that this node transferred leadership because it could not reach the
	// source.
	Moved *MoveReport `json:"moved,omitempty"`
}

// MoveReport is a Move in a ReachReport.
type MoveReport struct {
	To    string        `json:"to"`
	Error string        `json:"error"`
	Ago   time.Duration `json:"ago"` // age in nanoseconds, because clocks differ
}

// Move describes a change of the leader because the old leader could not reach the source.
type Move struct {
	From string    `json:"from"`
	To   string    `json:"to"`
	At   time.Time `json:"at"`
	// Error is why From could not reach the source.
	Error string `json:"error"`
}

// ReachConfig has what a Reach needs.
type ReachConfig struct {
	Name    string // of this node
	Log     *slog.Logger
	Stream  *stream.Stream
	Reports *meta.Reports
	Host    fleet.Host
	Monitor *Monitor
}

// Reach knows which nodes can reach the source.
type Reach struct {
	cfg    ReachConfig
	others meta.Section[*ReachReport]
	asks   notify.Signal // receives a value when another node asks
	// lostByOther receives a value when another node has lost the source.
	lostByOther notify.Signal

	mu sync.Mutex
	// silent has the nodes that got no sign of life from the source in their last check.
	silent map[string]bool
	// lacks is the time of the last sign of life from the source, if this node leads without a
	// connection. Otherwise, it is zero.
	lacks time.Time
	quiet time.Time // see inherit
	// closed is set if the source's side has closed the link without a word.
	closed   bool
	advice   Advice      // the next step for an operator, if leadership stays here nevertheless
	checked  time.Time   // when this node last began a check
	answered ReachReport // result of that check, if the leader has asked
	moved    *Move       // the last transfer of leadership because of the source
}

// NewReach returns a Reach, and begins the exchange of reports about the source.
func NewReach(cfg ReachConfig) *Reach {
	r := &Reach{
		cfg: cfg, others: meta.NewSection[*ReachReport](cfg.Reports, "reach"),
		asks: notify.NewSignal(), lostByOther: notify.NewSignal(), silent: map[string]bool{},
	}
	r.others.Report(func() *ReachReport { return r.report(time.Now(), r.leads()) })
	r.others.Watch(func(node string, t *ReachReport) { r.receive(time.Now(), node, t) })
	return r
}

func (r *Reach) leads() bool { return r.cfg.Stream.Cluster().Leading() != nil }

// report returns this node's report, or nil if there is nothing to report.
func (r *Reach) report(now time.Time, leads bool) *ReachReport {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.answered
	t.Asks, t.Suspects = leads && r.asksLocked(now), leads && r.suspectsLocked(now)
	if m := r.moved; m != nil && m.From == r.cfg.Name {
		t.Moved = &MoveReport{To: m.To, Error: m.Error, Ago: now.Sub(m.At)}
	}
	if t == (ReachReport{}) {
		return nil
	}
	return &t
}

// receive handles the report of another node.
func (r *Reach) receive(now time.Time, node string, t *ReachReport) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if t == nil || !t.Silent {
		delete(r.silent, node)
	} else if !r.silent[node] {
		r.silent[node] = true
		r.lostByOther.Set()
	}
	if t == nil {
		return
	}
	if t.Asks || t.Suspects {
		r.asks.Set()
	}
	if m := t.Moved; m != nil {
		at := now.Add(-max(0, m.Ago))
		if r.moved == nil || r.moved.From == node || at.After(r.moved.At) {
			r.moved = &Move{From: node, To: m.To, At: at.UTC(), Error: m.Error}
		}
	}
}

// asked returns the leader that has asked whether this node can reach the source, if there is one.
func (r *Reach) asked() (leader string, yes bool) {
	for name, t := range r.others.All() {
		if t.Asks {
			return name, true
		}
	}
	return "", false
}

// lead records whether this node leads without a connection to the source, and since when. The time is
// zero if that is not known. It reports whether to ask the others.
func (r *Reach) lead(now time.Time, lacks bool, since time.Time, closed bool) (ask bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = closed
	switch {
	case !lacks:
		r.lacks, r.advice = time.Time{}, Advice{}
	case r.lacks.IsZero():
		r.lacks = now
		if !since.IsZero() {
			r.lacks = since
		}
	}
	return r.asksLocked(now) || r.suspectsLocked(now)
}

func (r *Reach) asksLocked(now time.Time) bool {
	return !r.lacks.IsZero() && (r.closed || now.Sub(r.lacks) >= fleet.MaxSilence)
}

// lacked returns how long this node has led without a connection to the source.
func (r *Reach) lacked(now time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lacks.IsZero() {
		return 0
	}
	return now.Sub(r.lacks)
}

// answers returns the answers of the other nodes that have checked.
func (r *Reach) answers() map[string]bool {
	out := map[string]bool{}
	for name, t := range r.others.All() {
		if t.Reaches != nil {
			out[name] = *t.Reaches
		}
	}
	return out
}

// locked reports whether another node reaches the source only over its standby session.
func (r *Reach) locked() bool {
	for _, t := range r.others.All() {
		if t.Locked {
			return true
		}
	}
	return false
}

// due reports whether this node may check again. If so, it records the time.
func (r *Reach) due(now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	every := checkEvery
	if r.answered.Refused { // the source may have restarted, and another check costs nothing if not
		every = ownEvery
	}
	if !r.checked.IsZero() && now.Sub(r.checked) < every {
		return false
	}
	r.checked = now
	return true
}

// answer records the answer to the leader; the zero value means none. It reports whether the answer has
// changed.
func (r *Reach) answer(a ReachReport) (changed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	was := r.answered.Reaches
	r.answered = a
	return (a.Reaches == nil) != (was == nil) || was != nil && *a.Reaches != *was
}

// Advice is the next step for an operator if the leader has no link to the source.
type Advice struct {
	Text string
	// Lost means that other voters cannot follow the source either. Operator means that only an operator can
	// replace it.
	Lost, Operator bool
	// LoginsHang means that Text begins with source.LockedAdvice.
	LoginsHang bool
}

// advise records the advice, and reports whether its text has changed.
func (r *Reach) advise(a Advice) (changed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	changed, r.advice = r.advice.Text != a.Text, a
	return changed
}

// Advice returns the present advice, or the zero value.
func (r *Reach) Advice() Advice {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.advice
}

func (r *Reach) move(m Move) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.moved = &m
}

// LastMove returns the last transfer of leadership because of the source, or nil if none is known.
func (r *Reach) LastMove() *Move {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.moved
}

// candidates has the voters that could take over from a leader without a connection to the source.
type candidates struct {
	members []cluster.MemberStatus // from the leader's point of view
	applied uint64                 // the last entry that the leader has applied
	reaches map[string]bool        // the answers, by name
	// movedJustNow means that leadership has moved to this node within moveEvery.
	movedJustNow bool
	// despite is verdict.Facts.DespiteFlag.
	despite string
}

// successor chooses the voter that takes over. If there is none, advice has the next step for an
// operator. It is empty if no voter has answered yet.
func (c candidates) successor() (to, advice string) {
	var unable, unfit []string
	for _, m := range c.members {
		reaches, answered := c.reaches[m.Name]
		switch {
		case m.Self || m.Learner || !m.Up || !answered:
		case !reaches:
			unable = append(unable, m.Name)
		case m.Unfit(c.applied) != "":
			unfit = append(unfit, m.Unfit(c.applied))
		case to == "":
			to = m.Name
		}
	}
	const checkNetwork = "check the network between this node and the source. "
	switch {
	case to != "" && c.movedJustNow:
		return "", checkNetwork + fmt.Sprintf(
			"%s reaches the source, but leadership has just moved for the same reason; "+
				"it moves at most once in %s",
			to,
			moveEvery,
		)
	case to != "":
		return to, ""
	case len(unfit) > 0:
		return "", checkNetwork + "Another node reaches the source, but cannot lead yet: " + strings.Join(unfit, ", ")
	case len(unable) > 0:
		return "", "check that the source runs and accepts connections. If it is lost, `kingbus failover" +
			c.despite + "` makes another server the source. These nodes cannot follow it either: " +
			strings.Join(unable, ", ")
	}
	return "", ""
}
