package operations

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"kingbus/test/kit/rig"
)

// kind is what a fault does.
type kind string

const (
	sigterm     kind = "SIGTERM"
	sigkill     kind = "SIGKILL"
	sigstop     kind = "SIGSTOP"
	proxyDies   kind = "dead proxy"
	proxyHangs  kind = "hanging proxy"
	fullPool    kind = "full connection pool"
	fullDisk    kind = "full disk"
	lag         kind = "lag"
	stopReplica kind = "STOP REPLICA"
	semiSyncOff kind = "semi-sync off"
	semiSyncOn  kind = "semi-sync on"
)

// role is the process that a fault hits, as of the start of the round.
type role string

const (
	source    role = "source"
	replica   role = "replica" // the one that the verdict names
	leader    role = "leader"
	follower1 role = "first follower"
	follower2 role = "second follower" // not the successor of a leader that the first fault has hit
)

func (r role) isNode() bool { return r != source && r != replica }

// fault is one thing that happens to an installation.
type fault struct {
	kind kind
	at   role
}

func (f fault) String() string { return fmt.Sprintf("%s at the %s", f.kind, f.at) }

func (f fault) isSignal() bool { return f.kind == sigterm || f.kind == sigkill || f.kind == sigstop }

// faults has each fault as often as its weight. The source and the leader matter most.
var faults = slices.Concat(
	weighted(5, source, sigterm, sigkill, sigstop),
	weighted(3, source, proxyDies, proxyHangs, fullPool, semiSyncOff, semiSyncOn),
	weighted(1, source, fullDisk), // the servers try a failed write again only after a minute
	weighted(1, replica, sigterm, sigkill, sigstop, lag, lag, stopReplica, stopReplica),
	weighted(3, leader, sigterm, sigkill, sigstop, fullDisk),
	weighted(1, follower1, sigterm, sigkill, sigstop, fullDisk),
	weighted(1, follower2, sigkill),
)

func weighted(weight int, at role, kinds ...kind) (all []fault) {
	for _, k := range slices.Repeat(kinds, weight) {
		all = append(all, fault{k, at})
	}
	return all
}

// semiSync is a configuration of the source.
type semiSync string

const (
	strict  semiSync = "strict semi-sync"
	timeout semiSync = "semi-sync with a timeout"
	async   semiSync = "no semi-sync"
)

// plan has all random choices of a round.
type plan struct {
	number   int
	semiSync semiSync // before the faults
	faults   [2]fault
	gap      time.Duration // between the faults
	// brief means that the faults are repaired after duration, whatever kingbus is doing then. duration is
	// also how long a replica lags, and how long a cluster stays without a majority.
	brief    bool
	duration time.Duration
	// acts means that the operator runs the command that the status names, instead of repairing first.
	acts bool
}

// drawPlan returns the plan of a round. It depends only on the arguments.
func drawPlan(base uint64, number int) plan {
	r := rand.New(rand.NewPCG(base, uint64(number)))
	p := plan{
		number:   number,
		semiSync: []semiSync{strict, strict, strict, strict, strict, strict, timeout, async}[r.IntN(8)],
		gap:      rig.Between(r, 0, time.Second>>r.IntN(4)).Round(time.Millisecond),
		brief:    r.IntN(4) == 0,
		duration: rig.Between(r, 0, 6*time.Second).Round(time.Millisecond),
		acts:     r.IntN(2) == 0,
	}
	for p.faults[0] == p.faults[1] {
		p.faults = [2]fault{faults[r.IntN(len(faults))], faults[r.IntN(len(faults))]}
	}
	// Nothing can happen to a killed process, and one that got a signal runs no statement.
	if a, b := p.faults[0], p.faults[1]; a.at == b.at && (a.kind == sigkill || a.isSignal() && !b.isSignal()) {
		p.faults = [2]fault{b, a}
	}
	for _, f := range slices.Backward(p.faults[:]) { // the first change of semi-sync must change something
		if f.kind == semiSyncOn {
			p.semiSync = async
		} else if f.kind == semiSyncOff {
			p.semiSync = strict
		}
	}
	return p
}

func (p plan) String() string {
	text := fmt.Sprintf("%s; %s, then %s after %s", p.semiSync, p.faults[0], p.faults[1], p.gap)
	switch {
	case p.brief:
		return fmt.Sprintf("%s; repair after %s", text, p.duration)
	case p.acts:
		return text + "; the operator acts"
	}
	return text + "; the operator repairs"
}

// has reports whether a fault of one of the kinds hits a role.
func (p plan) has(at role, kinds ...kind) bool {
	return slices.ContainsFunc(p.faults[:], func(f fault) bool { return f.at == at && slices.Contains(kinds, f.kind) })
}

// losesMajority reports whether the faults hit two nodes.
func (p plan) losesMajority() bool {
	a, b := p.faults[0].at, p.faults[1].at
	return a.isNode() && b.isNode() && a != b
}

// losesSource reports whether kingbus cannot go on with the source until the repair.
func (p plan) losesSource() bool {
	return p.has(source, sigterm, sigkill, sigstop, proxyDies, proxyHangs, fullDisk)
}
