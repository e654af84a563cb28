package source

import (
	"cmp"
	"time"

	"kingbus/internal/mysql/binlog"
)

// State is what the Puller is doing, in words for operators.
type State = string

// The states.
const (
	StateWaiting    State = "waiting for leadership"
	StateConnecting State = "connecting"
	StateChecking   State = "checking the source"
	StateStreaming  State = "streaming"
	StateRetrying   State = "waiting to connect again"
	StateProblem    State = "stopped by an error"
	StateStopped    State = "stopped"
)

// Status describes the link to the source. All that show the link read this struct: the HTTP API,
// the metrics, SHOW REPLICA STATUS, and the reports between nodes. The Puller sets what it knows, and
// package linkstatus adds the rest.
//
// The HTTP API shows all fields of Connection and Progress. Reports have all fields of IOThread, so
// SHOW REPLICA STATUS shows them on all nodes.
//
// What is counted since the process started is in meter.Counts, because each change of the source
// creates a new Puller.
type Status struct {
	Connection
	Progress
	IOThread `json:"-"` // only reports need it as JSON

	// Problem is why State is StateProblem. It stays during retries, until events arrive. It must
	// not be changed.
	Problem *Problem
	// Closed is when the source's side closed the connection without a word, as the operating system
	// does for a process that was killed. It is zero once the source answers again, or the leadership ends.
	// A MySQL server that is being stopped first ends the binlog: see errSourceEnded.
	Closed time.Time
	// Drained is when the source ended a link on which it had nothing more to send, as it does at the end
	// of a shutdown. It is zero once the source answers again.
	Drained time.Time
	// NeedsFailover means that only an operator can replace the lost source.
	NeedsFailover bool
	// Lost means that other voters cannot follow the source either, so that a failover is a way on.
	Lost bool
	// LoginsHang means that LockedAdvice applies.
	LoginsHang bool
	// Diverged is that of Problem, while the Puller tries in vain to follow the source.
	Diverged bool
	// LastEventAge is how old the newest event was when it arrived, by this node's clock and the
	// source's. It is 0 once the source has reported that it has no more events.
	LastEventAge time.Duration
	// End is where the stream ends once everything received is committed. Received can be later, because a
	// source leaves out what the stream has.
	End binlog.Position
	// Reading is zero unless the source is a MariaDB.
	Reading Reading

	isKingbus bool     // the source is another kingbus
	denied    *Problem // a refused login that is no Problem: see loginProblem
}

// Refusal returns why this node tries in vain to follow a source that answers, or nil.
func (st *Status) Refusal() *Problem {
	if st.Connected || st.State == StateWaiting {
		return nil
	}
	return cmp.Or(st.Problem, st.denied)
}

// IOThread describes the link as MySQL describes the I/O thread of a replica. The names in JSON are
// those in the reports of the previous release, which may run on other nodes.
type IOThread struct {
	// Running is Yes, No or Connecting.
	Running string `json:"running"`
	IOState string `json:"state"`
	SSL     bool   `json:"tls"`
	ByGTID  bool   `json:"by_gtid"` // the binlog is requested by GTID and position, not by position alone
	// Read is the end of the received events, as a position of the source.
	Read binlog.Position `json:"received"`
	// Lag is the age of the newest stored event. It is valid only if LagKnown is set.
	Lag      time.Duration `json:"behind"` // nanoseconds
	LagKnown bool          `json:"known"`
	// The last error and its time. IOErrno is 0 if there is none.
	IOErrno   uint16    `json:"errno"`
	IOError   string    `json:"error"`
	IOErrorAt time.Time `json:"error_at,omitzero"`
	// Heartbeats counts the heartbeats of the present connection. The last one arrived at
	// HeartbeatAt.
	Heartbeats  uint64    `json:"heartbeats"`
	HeartbeatAt time.Time `json:"heartbeat_at,omitzero"`
	// Oldest is the source's oldest binlog file when kingbus last asked, for KeptBy.
	Oldest string `json:"oldest,omitempty"`
	// Condition is an input of the verdict.
	Condition Condition `json:"condition,omitzero"`
}

// Connection describes the state of the connection.
type Connection struct {
	// State is a short text: "not configured", "connecting", "streaming" …
	State State `json:"state"`
	// Connected is true while this node receives the binlog.
	Connected bool `json:"connected"`
	// Since is when this state began.
	Since time.Time `json:"since,omitzero"`
	// Error is the last error. It remains after the connection has recovered. NextStep tells an
	// operator how to fix it.
	Error    string    `json:"error,omitempty"`
	ErrorAt  time.Time `json:"error_at,omitzero"`
	NextStep string    `json:"next_step,omitempty"`
}

// Progress describes the source, and what was received from it.
type Progress struct {
	// TLS is the TLS version of the connection. It is "" if the connection is not encrypted, or if
	// there is none.
	TLS string `json:"tls,omitempty"`
	// TLSMode is how this node uses TLS for the connection to the source: see --source-tls. Modes
	// up to "required" do not protect against a server that impersonates the source, and could get
	// the password.
	TLSMode string `json:"tls_mode,omitempty"`
	// Coordinates is the position in the source's binlog up to which everything is committed.
	Coordinates binlog.Position `json:"coordinates"`
	ServerID    uint32          `json:"server_id,omitempty"`
	ServerUUID  string          `json:"server_uuid,omitempty"`
	Version     string          `json:"version,omitempty"`
	// Received is the position up to which events were received. It may be inside a transaction.
	// Proposed is the position up to which this node has proposed them to the log.
	Received binlog.Position `json:"received"`
	Proposed binlog.Position `json:"proposed"`
	// Behind is how many seconds the committed binlog is behind the source. It is the age of the
	// newest event when it arrived, or its present age until it is committed. It is 0 if the source
	// has no more events, and nil if this node does not follow the source.
	Behind *float64 `json:"seconds_behind,omitempty"`
	// LastEvent is when the newest event was created, by the source's clock.
	LastEvent time.Time `json:"last_event,omitzero"`
	// LastHeard is when the source last sent anything, including heartbeats.
	LastHeard time.Time `json:"last_heard,omitzero"`
	// NextTry is when kingbus will connect again, if it is waiting to do so.
	NextTry time.Time `json:"next_try,omitzero"`
	// Standby is true while this node has an idle session with the source, so that it needs no login to follow it.
	Standby bool `json:"standby_session,omitempty"`
	// Kept is missing if the source is not known to remove any binlog.
	Kept *Kept `json:"binlog_kept,omitempty"`
}

// Status returns a snapshot.
func (p *Puller) Status() Status {
	p.mu.Lock()
	defer p.mu.Unlock()
	st := p.status
	st.Connected = !st.Since.IsZero()
	st.SSL, st.Read = st.TLS != "", st.Received
	st.Condition.Replica = st.Condition.Replica || st.isKingbus
	st.Condition.Answers = st.denied != nil
	if st.Problem != nil {
		st.Condition.Answers = st.Problem.Kind != KindDiskFull
		st.Diverged = st.Problem.Diverged && !st.Connected && st.State != StateWaiting
		plain := *st.Problem
		st.NextStep, plain.Action = plain.Action, ""
		st.Error = plain.Error()
	}
	return st
}

// update changes the status under its lock.
func (p *Puller) update(f func(*Status)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f(&p.status)
}

// listed records the source's list of files. It may be missing: see errLocked.
func (st *Status) listed(f *facts) {
	if len(f.files) > 0 {
		st.Oldest = f.files[0].name
	}
}

func (p *Puller) setState(s State) {
	p.update(func(st *Status) {
		st.State = s
		st.NextTry = time.Time{}
		if s != StateStreaming {
			st.Since = time.Time{}
		}
		if s == StateWaiting { // the next leader may have a link, for any length of time
			st.Closed = time.Time{}
		}
		if s == StateChecking { // the source has accepted the login
			st.Closed, st.Drained = time.Time{}, time.Time{}
		}
	})
}

// publish updates the status with what has arrived.
func (r *receiver) publish() { r.report(r.stage == stageEvents) }

// report is publish. Only accepted events change the state to streaming.
func (r *receiver) report(accepted bool) {
	p := r.s.p
	now := p.cfg.Now()
	p.update(func(st *Status) {
		if accepted && st.State != StateStreaming {
			st.State, st.Since, st.Heartbeats = StateStreaming, now, 0
		}
		if r.good {
			st.Problem, st.denied = nil, nil
		}
		if r.good || st.Heartbeats > 0 {
			p.live = r.conn
		}
		st.Received = binlog.Position{File: r.file, Pos: r.pos}
		st.End = st.Received
		if r.run.empty() && !r.tracker.InTransaction() {
			st.End = r.proposed
		}
		st.LastHeard = now
		if last := time.Unix(int64(r.lastTime), 0).UTC(); r.lastTime > 0 && last.After(st.LastEvent) {
			st.LastEvent = last
		}
		switch {
		case r.idle:
			st.LastEventAge = 0
		case r.fresh:
			st.LastEventAge = max(0, now.Sub(st.LastEvent))
		}
	})
	r.fresh, r.idle = false, false
}
