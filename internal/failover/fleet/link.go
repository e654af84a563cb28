package fleet

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"syscall"
	"time"

	"kingbus/internal/failover/roster"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/replication/source"
)

// Link is how this node follows the source.
type Link struct {
	// User is the account of the link.
	User    string
	Address string // host:port of the source; "" if there is none
	Stopped bool   // replication is stopped
	// Puller is nil if there is no source, if replication is stopped, or if Problem has a reason why
	// the source cannot be followed.
	Puller  *source.Puller
	Problem error
	// Since is when this node began to follow the source without interruption, or zero. The leader
	// then makes the source writable if the source has restarted, and remembers which scheduled events
	// are enabled there.
	Since time.Time
	// Heard is when the source last sent something on that connection, or zero.
	Heard time.Time
	// SemiSync reports whether semi-sync was on at the source when this node last saw it.
	SemiSync bool
	// Pinned is that of health.Case. Users is its field Own.
	Pinned bool
	Users  []string
	// Expiring returns that of health.Case for an address. It may be nil.
	Expiring func(address string) time.Time
	// Chain returns the certificates of the last login at an address. It may be nil.
	Chain func(address string) (chain []*x509.Certificate, known bool)
	// Followed reports that the leader receives the binlog. The leader may be another node.
	Followed bool
	// Diverged reports that the leader has stopped, and that a new history would let it continue.
	Diverged bool
	// Refusal is why this node leads, and cannot follow a source that answers. Otherwise, it is "".
	Refusal source.Kind
	// Short is source.Problem.PowerLoss of that refusal, and Cut its field of that name.
	Short bool
	Cut   uint64
	// Guarantee is what the leader sees over its link now, or nil. Only the leader has its bypasses.
	Guarantee *verdict.Guarantee
	// Drained is source.Status.Drained if all that this node has received is committed, or zero.
	Drained time.Time
}

// Name is used in logs.
func (l Link) Name() string { return cmp.Or(l.Address, "-") }

// Hears reports whether the source has sent something on this node's link within MaxSilence.
func (l Link) Hears() bool { return time.Since(l.Heard) < MaxSilence }

// Silent reports whether this node has a link on which nothing arrives. It times out only much later.
func (l Link) Silent() bool { return !l.Heard.IsZero() && !l.Hears() }

// Lost reports whether a leader with this link should ask other nodes about the source. since is
// the time of the source's last sign of life, or zero. closed means that its side has closed the link
// without a word.
func (l Link) Lost() (lost bool, since time.Time, closed bool) {
	switch {
	case l.Address == "" || l.Stopped:
		return false, time.Time{}, false
	case l.Problem != nil: // for example, a file is missing on this node
		return true, time.Time{}, false
	}
	s := l.Puller.Status()
	since = s.Closed
	if s.Connected {
		since = s.LastHeard
	}
	return linkLost(s, time.Now().Add(-MaxSilence)), since, !s.Closed.IsZero()
}

// linkLost reports whether there is no connection to the source, for a reason that may not affect
// other nodes. A refused password, or a source that lacks transactions, affects all nodes alike. A
// connection without any data for the time silent, not even a heartbeat, counts as lost.
func linkLost(s source.Status, silent time.Time) bool {
	switch {
	case s.State == source.StateStopped:
		return false
	case s.Connected:
		return s.LastHeard.Before(silent)
	case s.Problem != nil:
		// The source may accept the account from another host.
		return wire.IsCode(s.Problem, wire.ErHostNotPrivileged, wire.ErHostIsBlocked)
	}
	return true
}

// Check returns nil if this node could follow the source now. locked is that of ReachReport.
func (l Link) Check(ctx context.Context) (locked bool, err error) {
	switch {
	case l.Problem != nil:
		return false, l.Problem
	case l.Puller == nil:
		return false, errors.New("no source is configured on this node, or it is stopped")
	}
	return l.Puller.Reach(ctx, CheckTime)
}

// Refused reports whether a check has failed because nothing listens at the source's address.
func Refused(err error) bool { return errors.Is(err, syscall.ECONNREFUSED) }

// GuaranteeOf returns the guarantee of a managed source, or nil. The link has newer risks than the
// settings. Only the settings have the bypasses on all nodes.
func GuaranteeOf(now *roster.Roster, uuid string, link Link) *verdict.Guarantee {
	stored, known := now.Source.Guarantee(uuid)
	g := verdict.Guarantee{SemiSync: stored.SemiSync, Risks: stored.Risks, Bypasses: stored.Bypasses}
	switch live := link.Guarantee; {
	case live != nil && known:
		g.SemiSync, g.Risks, g.Starved = live.SemiSync, live.Risks, live.Starved
	case live != nil && link.Followed:
		g = verdict.Guarantee{SemiSync: live.SemiSync, Risks: live.Risks, Bypasses: live.Risks, Starved: live.Starved}
	case !known:
		return nil
	}
	return &g
}

const (
	// MaxSilence is how long a link may be silent. The source sends something each second.
	MaxSilence = 2 * time.Second
	// CheckTime limits the wait for the source's first answer in a check.
	CheckTime = 2 * time.Second
	// SlowTime is how long a busy source may take for several statements.
	SlowTime = 10 * time.Second
	// LinkEvery is the time between two looks at the link.
	LinkEvery = 250 * time.Millisecond
)
