package linkstatus

import (
	"errors"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/replication/source"
)

// Report has what other nodes show about the leader's link to the source. They may run an older
// version, so the names in JSON must not change.
type Report struct {
	source.IOThread
	NextStep   string           `json:"next_step,omitempty"`
	KeyRefused bool             `json:"key_refused,omitempty"` // see ports.Admission
	SemiSync   *semisync.Status `json:"semi_sync,omitempty"`
	Cause      Cause            `json:"cause"`
}

// Cause is why the leader has no link. source.Status describes the fields.
type Cause struct {
	Error      string `json:"error,omitempty"`
	Diverged   bool   `json:"diverged,omitempty"`
	Lost       bool   `json:"lost,omitempty"`
	LoginsHang bool   `json:"logins_hang,omitempty"`
}

// datedLink is a Report, with the time when it was created. The report is nil if the leader has no
// source.
type datedLink struct {
	at time.Time
	*Report
}

const (
	// maxReportAdvice is the limit for the next step, which can have several alternatives.
	maxReportAdvice = 2 * roster.MaxText
	// maxReportReplicas limits the replicas in a report. An acknowledgement can wait for at most as
	// many.
	maxReportReplicas = 64
)

// Every is the minimum time between two updates of the Report. Reports are created more
// often: for each node, and when replicas of followers have acknowledged something.
const Every = 400 * time.Millisecond

// Own returns the state of the connection to the source if this node leads.
func (k *Link) Own() *Report {
	if k.Stream.Cluster().Leading() == nil {
		return nil
	}
	if last := k.sent.Load(); last != nil && time.Since(last.at) < Every {
		return last.Report
	}
	var l *Report
	if f := k.Following.Load(); f.Configured() {
		semi := k.Semi.Status()
		if c := semi.Chain; c != nil {
			c.Have = c.Have[:min(len(c.Have), maxReportReplicas)]
		}
		// Do not use the status of the cluster: it would contain the reports, and so this report.
		s := k.Status(f, k.Stream.Status(), api.Cluster{Role: api.RoleLeader})
		s.IOError = roster.Clip(s.IOError)
		cause := Cause{Diverged: s.Diverged, Lost: s.Lost, LoginsHang: s.LoginsHang}
		if s.IOErrno != 0 { // otherwise, the error is an old one
			cause.Error = roster.Clip(s.Error)
		}
		l = &Report{s.IOThread, s.NextStep[:min(len(s.NextStep), maxReportAdvice)], k.keyRefused(), &semi, cause}
	}
	k.sent.Store(&datedLink{at: time.Now(), Report: l})
	return l
}

// OfLeader returns the leader's latest report about its connection, or nil if there is none.
func (k *Link) OfLeader(leader string) *Report {
	l, _ := k.Links.Of(leader)
	return l
}

// KeyOf returns whether the source has shown the remembered key. While that is not known, it returns
// last.
func KeyOf(s source.Status, last *bool) *bool {
	switch {
	case s.Connected:
		return new(true)
	case s.Problem != nil && (s.Problem.Kind == source.KindKey || errors.Is(s.Problem, wire.ErrTLSRequired) ||
		wire.IsCode(s.Problem, wire.ErHostNotPrivileged, wire.ErHostIsBlocked)): // the server has shown no key
		return new(false)
	}
	return last
}

// keyRefused reports whether this node, as the leader, refuses the key of the source.
func (k *Link) keyRefused() bool {
	f := k.Following.Load()
	if f.Puller == nil {
		return false
	}
	right := KeyOf(f.Puller.Status(), nil)
	return right != nil && !*right
}
