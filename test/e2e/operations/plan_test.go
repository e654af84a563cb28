package operations

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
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
	source       role = "source"
	replica      role = "replica" // the one that the verdict names
	otherReplica role = "other replica"
	leader       role = "leader"
	follower1    role = "first follower"
	follower2    role = "second follower" // not the successor of a leader that the first fault has hit
)

func (r role) isNode() bool { return r == leader || r == follower1 || r == follower2 }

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

// event is what happens to the installation in a round.
type event string

const (
	twoFaults event = "two faults"
	rolling   event = "rolling restart"
	reboot    event = "reboot"
	powerLoss event = "power loss" // only of the processes: the files keep what was not synced
)

// signal returns how the event ends all processes, or "".
func (e event) signal() kind {
	switch e {
	case reboot:
		return sigterm
	case powerLoss:
		return sigkill
	default:
		return ""
	}
}

// step is the stop or the start of one process, and the pause after it.
type step struct {
	at    role
	pause time.Duration
}

func (s step) String() string { return string(s.at) }

// drawSteps returns a step for each process, in a random order.
func drawSteps(r *rand.Rand) (steps []step) {
	all := []role{source, replica, otherReplica, leader, follower1, follower2}
	longest := 3 * time.Second >> r.IntN(5)
	for _, i := range r.Perm(len(all)) {
		steps = append(steps, step{all[i], rig.Between(r, 0, longest)})
	}
	return steps
}

// plan has all random choices of a round.
type plan struct {
	number   int
	event    event
	semiSync semiSync // before the faults
	faults   [2]fault
	gap      time.Duration // between the faults
	// brief means that the faults are repaired after duration, whatever kingbus is doing then. duration is
	// also how long a replica lags, how long a cluster stays without a majority, and how late a source boots.
	brief    bool
	duration time.Duration
	// acts means that the operator runs the command that the status names, instead of repairing first. In a
	// rolling restart, the operator moves the leadership away from each node.
	acts bool
	// stops and starts are for the events without faults.
	stops, starts []step
	work          []work
	// allReplicas means that a backup runs on each replica, not only on the one that the verdict names.
	allReplicas bool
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
	events := append(slices.Repeat([]event{twoFaults}, 14), rolling, rolling, reboot, reboot, reboot, powerLoss)
	if p.event = events[r.IntN(len(events))]; p.event == twoFaults {
		p.drawFaults(r)
	} else {
		p.semiSync, p.stops, p.starts = strict, drawSteps(r), drawSteps(r)
	}
	p.drawWork(r)
	return p
}

func (p *plan) drawFaults(r *rand.Rand) {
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
}

func (p *plan) drawWork(r *rand.Rand) {
	// A backup would block the statements of these two faults.
	if r.IntN(2) == 0 && !p.has(replica, lag, stopReplica) {
		p.work, p.allReplicas = []work{[]work{backupLock, readLock, longRead}[r.IntN(3)]}, r.IntN(2) == 0
	}
	for _, w := range []work{accounts, ddl, timeouts} {
		if r.IntN(3) == 0 || w == ddl && p.does(longRead) { // a read blocks only DDL
			p.work = append(p.work, w)
		}
	}
	// A full pool would take each connection that a killer frees, until no application has one.
	if r.IntN(3) == 0 && !p.has(source, fullPool) {
		p.work = append(p.work, []work{idleKiller, slowKiller}[r.IntN(2)])
	}
}

func (p plan) String() string {
	if len(p.work) == 0 {
		return p.describeEvent() + "; nobody works"
	}
	return p.describeEvent() + "; with " + list(p.work)
}

func list[T any](items []T) string {
	var each []string
	for _, item := range items {
		each = append(each, fmt.Sprint(item))
	}
	return strings.Join(each, ", ")
}

func (p plan) describeEvent() string {
	if p.event == rolling {
		return fmt.Sprintf("%s; %s", p.semiSync, p.event)
	}
	if p.event != twoFaults {
		return fmt.Sprintf("%s; %s of %s; start of %s", p.semiSync, p.event, list(p.stops), list(p.starts))
	}
	text := fmt.Sprintf("%s; %s, then %s after %s", p.semiSync, p.faults[0], p.faults[1], p.gap)
	switch {
	case p.brief:
		return fmt.Sprintf("%s; repair after %s", text, p.duration)
	case p.acts:
		return text + "; the operator acts"
	}
	return text + "; the operator repairs"
}

// does reports whether the round has one of the kinds of work.
func (p plan) does(some ...work) bool {
	return slices.ContainsFunc(p.work, func(w work) bool { return slices.Contains(some, w) })
}

// has reports whether a fault of one of the kinds hits a role.
func (p plan) has(at role, kinds ...kind) bool {
	return slices.Contains(kinds, p.event.signal()) ||
		slices.ContainsFunc(p.faults[:], func(f fault) bool { return f.at == at && slices.Contains(kinds, f.kind) })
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
