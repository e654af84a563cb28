package detect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/verdict"
	"kingbus/internal/settings/variable"
)

// With kingbus_failover_stalled, the leader replaces a source in which a commit hangs. The alarm of stall.go is not
// enough for that, because it also counts a source that admits no login. So each voter keeps a session at the source,
// and only the replies on that session are evidence. The failover is both automatic and forced.

const (
	// hangEvery is the time between two looks at the commits. A look is evidence for hangValid.
	hangEvery = 2 * time.Second
	hangValid = 4 * hangEvery
	// hangRetry is the pause between two logins.
	hangRetry = 10 * time.Second
)

// hangReport says that a voter has seen the same commit in each of its last looks.
type hangReport struct {
	// End is the result of binlogEnd during these looks.
	End string `json:"end"`
	// For is how long the commit has hung, without the time that its rows may need.
	For time.Duration `json:"for"`

	at time.Time
}

// hangWatch is the state of watchHang.
type hangWatch struct {
	source         mysqlctl.Server
	session        *mysqlctl.Conn // nil if there is none
	dialed, looked time.Time
	end            string
	clock          stallClock
}

func (w *hangWatch) disconnect() {
	if w.session != nil {
		_ = w.session.Close()
	}
	w.session, w.clock = nil, stallClock{}
}

// stallLimit returns verdict.Stall.Limit.
func (m *Monitor) stallLimit(v variable.Values) time.Duration {
	if v.FailoverStalled == 0 || v.Failover != variable.FailoverAuto {
		return 0
	}
	return max(v.FailoverStalled, v.FailoverDelay, stallAfter)
}

// binlogEnd returns a text that changes with each transaction, and with the source.
func (m *Monitor) binlogEnd() string {
	st := m.fleet.Stream.Status()
	return st.Source.UUID + " " + st.SourceEnd.String()
}

// watchHang runs on each node, so a new leader has the evidence at once.
func (m *Monitor) watchHang(ctx context.Context) {
	var w hangWatch
	defer w.disconnect()
	for notify.Pause(ctx, notify.Next(hangEvery)) {
		report, err := m.lookForHang(ctx, &w)
		if err != nil {
			m.cfg.Log.Debug("cannot watch the commits of the source", "server", w.source.Name, "error", err)
			w.disconnect()
		}
		if was := m.hang.Swap(report); was != nil || report != nil {
			m.cfg.ReportNow()
		}
	}
}

// lookForHang returns this node's report, or nil if it sees no commit hang.
func (m *Monitor) lookForHang(ctx context.Context, w *hangWatch) (_ *hangReport, err error) {
	var source mysqlctl.Server
	if m.stallLimit(m.fleet.Host.Variables()) > 0 && m.fleet.Stream.Status().Node.Voter {
		source, _ = m.watched()
	}
	if source.UUID != w.source.UUID { // a new password must not end the session
		w.disconnect()
	}
	w.source = source
	if w.session == nil {
		// An open watchdog shows that the source answers, so these logins cannot get the node blocked.
		if source.Name != "" && !source.Maria() && m.hasWatchdog(source.UUID) && time.Since(w.dialed) >= hangRetry {
			w.dialed = time.Now()
			w.session, err = m.fleet.Dial.CommitSession(ctx, source)
		}
		return nil, err
	}
	if end := m.binlogEnd(); end != w.end {
		w.end, w.clock = end, stallClock{}
		_, err = w.session.Exec(ctx, "DO 0") // a broken session must be replaced while logins work
		return nil, err
	}
	commit, err := w.session.OldestCommit(ctx, w.clock.connection)
	if time.Since(w.looked) > hangValid { // the commit may have waited for kingbus meanwhile
		w.clock = stallClock{}
	}
	w.looked = time.Now()
	if hung := w.clock.hung(w.looked, commit); hung > 0 {
		return &hangReport{End: w.end, For: hung, at: w.looked}, nil
	}
	return nil, err
}

func (m *Monitor) ownHang() *hangReport {
	if r := m.hang.Load(); r != nil && time.Since(r.at) <= hangValid {
		return r
	}
	return nil
}

// hungFor returns how long at least two voters have seen a commit hang at the present end of the binlog.
func (m *Monitor) hungFor() time.Duration {
	var longest, second time.Duration
	add := func(r *hangReport) {
		if r != nil && r.End == m.binlogEnd() {
			longest, second = max(longest, r.For), max(second, min(longest, r.For))
		}
	}
	add(m.ownHang())
	for _, r := range m.hangs.All() {
		add(r)
	}
	return second
}

// forStall reports whether replaceStalled has begun a switch. s may be nil.
func forStall(s *roster.Switch) bool { return s != nil && s.Automatic && s.Force }

// addStall adds the facts of kingbus_failover_stalled.
func (m *Monitor) addStall(f *verdict.Facts, now *roster.Roster, values variable.Values) {
	if limit := m.stallLimit(values); limit > 0 {
		hung := m.hungFor()
		last, _ := now.Unattended() // the Runner logs the error
		repeated := forStall(last) && last.Step == roster.StepDone || now.LimitReached(1, time.Now())
		f.Stall = verdict.Stall{Limit: limit, Seen: hung > 0, Repeated: repeated}
		f.Stalled = f.Stalled || hung >= stallAfter
	}
}

// stallObjection is Objection for a source that answers.
func (m *Monitor) stallObjection() error {
	f := m.Facts()
	if m.hungFor() < f.Stall.Limit {
		return errors.New("no two voters see a commit hang any more, so the source stays")
	}
	f.Stalled, f.Promoting, f.NoCandidate = true, false, "" // the failover checks the servers again
	if v := verdict.Of(f).Failover; v.Code != verdict.FailoverReady {
		return fmt.Errorf("commits hang, and kingbus does not replace the source by itself: %s. To go on: "+
			"`kingbus failover --force%s`", cmp.Or(v.Obstacle, v.Text), f.DespiteFlag())
	}
	return nil
}

// replaceStalled runs on the leader. It begins the failover of a source in which a commit has hung for too long.
func (m *Monitor) replaceStalled(ctx context.Context) {
	for notify.Pause(ctx, notify.Next(hangEvery)) {
		hung := m.hungFor()
		if hung == 0 {
			continue
		}
		last, err := m.fleet.Now().Unattended() // the Runner logs the error
		if err != nil || !MayFailOver(last, time.Now()) || m.stallObjection() != nil {
			continue
		}
		want := roster.Switch{Failover: true, Automatic: true, Force: true, Seconds: roster.FailoverTime.Seconds()}
		if _, err := m.fleet.Store.Begin(ctx, want, time.Now()); err != nil {
			m.cfg.Log.Error("a commit hangs in the source, but no failover can begin", "error", err)
			continue
		}
		m.cfg.Log.Warn("a commit hangs in the source; starting a failover", "after", hung.Round(time.Second))
	}
}
