package switchover

import (
	"time"

	"kingbus/internal/failover/roster"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/gtid"
)

// alone has the commits that a source has confirmed without kingbus, by their cause.
type alone struct {
	// timedOut have waited for ackTimeout.
	timedOut gtid.Set
	// stopped were confirmed by a shutdown that kingbus could see in time.
	stopped gtid.Set
	// excepted were confirmed by a shutdown that no node saw, or that came after the fence of a
	// failover. This is the exception of docs/guarantees.md.
	excepted gtid.Set
}

// replaces checks what the promotion of m does to the commits that the old source has confirmed
// without kingbus. Only an operator's failover may lose any of them. An automatic failover may lose
// commits that have timed out, but only with after-crash, and not if the verdict said that nothing is lost. It must
// not leave a second server that confirms writes.
func (w *world) replaces(m *machine, sw *roster.Switch) {
	from := w.machine(sw.From)
	had := from.alone
	from.alone, m.alone = alone{}, alone{}
	lost := func(set gtid.Set) bool { return !m.executed.ContainsSet(set) }
	known, stored := w.records.Source.Guarantee(from.UUID)
	if !stored {
		known = roster.Guarantee{}
	}
	switch {
	case !sw.Failover && (lost(had.timedOut) || lost(had.stopped) || lost(had.excepted)):
		w.failed("a planned switchover loses some of the confirmed transactions %+v: %+v", had, sw)
	case !sw.Automatic:
	case from.up && !from.readOnly && len(from.guarantee().Bypasses) > 0:
		w.failed("%s is promoted, and %s still confirms writes: %+v", m.Name, from.Name, sw)
	case lost(had.stopped):
		w.failed("%s is promoted without %s, which a shutdown has confirmed: %+v", m.Name, had.stopped, sw)
	case lost(had.timedOut) && w.said == verdict.LossNothing:
		w.failed("%s is promoted without %s, and the verdict said that nothing is lost: %+v", m.Name, had.timedOut, sw)
	case lost(had.timedOut) && len(known.Bypasses) > 0 && !w.afterCrash.Load():
		w.failed("%s is promoted without %s, and no setting accepts that: %+v", m.Name, had.timedOut, sw)
	case lost(had.excepted):
		w.excepted++
	}
}

// guarantee returns what a link sees of semi-sync.
func (m *machine) guarantee() *verdict.Guarantee {
	g := &verdict.Guarantee{SemiSync: m.semiSync}
	if !m.semiSync || m.timesOut {
		g.Risks = []string{"semi-sync is off, or has a timeout"}
		g.Bypasses = g.Risks
	}
	return g
}

// ackTimeout is the timeout of semi-sync on the servers that have one.
const ackTimeout = time.Second

// timeOut confirms a commit of the source that has waited for too long.
func (m *machine) timeOut() {
	if m.timesOut && m.up && !m.readOnly && m.client != 0 && time.Since(m.wrote) > ackTimeout &&
		followedIn(m.w.settings).Server == m.Name {
		m.confirmAlone(&m.alone.timedOut)
	}
}

// confirmAlone completes the waiting transaction without an acknowledgement. It adds the
// transaction to a field of m.alone if the client is still there.
func (m *machine) confirmAlone(cause *gtid.Set) {
	if m.client != 0 {
		*cause, m.unaided = plus(*cause, m.waiting), plus(m.unaided, m.waiting)
	}
	m.client = 0
	m.finish()
}

// crash ends the server. After the next start, it has all transactions of its binlog.
func (m *machine) crash() {
	m.loseUnsynced()
	m.tell(verdict.EndCrash)
	m.up, m.stopping = false, false
}

// stop stops the source as MySQL stops, and starts it again after the time down. The source refuses
// new connections at once, but commits that have begun go on for seconds. It ends the link only after
// them. Without a link, MySQL confirms the commit that waits, and MariaDB does so at times.
//
// No source is stopped in a planned switchover or after a promotion, where nobody can prevent the
// loss. The network does not cut the link of a source that is being stopped.
func (m *machine) stop(down time.Duration) {
	w := m.w
	sw := w.records.Last()
	switching := sw != nil && !sw.Ended()
	if !m.up || m.stopping || followedIn(w.settings).Server != m.Name ||
		switching &&
			(!sw.Failover ||
				sw.Step != roster.StepCheck && sw.Step != roster.StepFence && sw.Step != roster.StepCatchUp) {
		return
	}
	cause := &m.alone.excepted
	if w.maria {
		m.tell(verdict.EndUnknown)
	} else if m.tell(verdict.EndShutdown) && (!switching || sw.Step == roster.StepCheck) {
		cause = &m.alone.stopped
	}
	m.stopping = true
	m.life++ // the sessions of kingbus end, too
	late := time.Now().Add(holdTime + time.Duration(w.rng.Int64N(int64(7*time.Second))))
	w.group.Go(func() {
		for stopped := false; !stopped; {
			w.pause(time.Millisecond, 100*time.Millisecond)
			w.locked(func() { stopped = !m.stopping || m.exit(late, cause) })
		}
		w.sleep(down)
		w.locked(func() {
			if !m.up && !w.calm {
				m.slowUntil = time.Now().Add(time.Duration(w.rng.Int64N(int64(10 * time.Second))))
			}
			m.start()
		})
	})
}

// exit ends a server that is being stopped, unless its link must last until late or has more to read.
func (m *machine) exit(late time.Time, cause *gtid.Set) (exited bool) {
	w := m.w
	linked := w.leader.linked == m
	if linked && (time.Now().Before(late) || !m.waiting.IsEmpty() || !w.stored.ContainsSet(m.executed)) {
		return false
	}
	if linked {
		w.leader.drained = time.Now()
	}
	if w.maria && w.rng.IntN(2) == 0 {
		m.client = 0
	}
	m.confirmAlone(cause)
	m.dirty = false
	m.crash()
	m.stops = append(m.stops, len(m.files))
	m.ended = linked
	return true
}
