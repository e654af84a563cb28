package standalone

import (
	"cmp"
	"context"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/storage/archive"
)

// Even a healthy archive is some seconds behind. So a command that needs the newest transactions gets them into the
// archive before it lists that. The evidence is a receipt from the leader, or else a state that covers the time.

// patience is how long a running leader may need for its next state.
const patience = archive.LeaseRenewal + 15*time.Second

// CatchUp says how a command gets the newest transactions into the archive. The zero value does nothing.
type CatchUp struct {
	// Upload asks a node to archive them now. The node may belong to another cluster. Optional.
	Upload func(context.Context) (archive.Receipt, error)
	// Until is the end of the time that the command needs. Zero means its start.
	Until time.Time
	// Waits is called once, before the command waits for the leader's next state. If it is nil, the command does not.
	Waits func()
}

// caughtUp is the result of a CatchUp.
type caughtUp struct {
	began   time.Time
	receipt archive.Receipt
	// failure says why the node has not helped.
	failure string
}

// run returns when the archive is known to have the newest transactions, or when waiting is of no use.
func (c CatchUp) run(ctx context.Context, a *archive.Archive) (out caughtUp) {
	out.began = time.Now()
	if c.Upload == nil && c.Waits == nil {
		return out
	}
	until := out.began
	if !c.Until.IsZero() && c.Until.Before(until) {
		until = c.Until
	}
	s, err := a.State(ctx)
	covered := func() bool { return s.Final || !sourceTime(s, until).After(s.Complete) }
	if err != nil || covered() { // the listing explains the error
		return out
	}
	if c.Upload != nil {
		if out.receipt, err = c.Upload(ctx); err != nil {
			out.failure = err.Error()
		} else if out.receipt.ClusterID == s.Owner.ClusterID && out.receipt.Generation == s.Generation {
			return out
		}
	}
	for told := false; c.Waits != nil && !covered() && renewing(s, out.began); told = true {
		if !told {
			c.Waits()
		}
		if !notify.Pause(ctx, time.Second) {
			break
		}
		if s, err = a.State(ctx); err != nil {
			break
		}
	}
	return out
}

// renewing reports whether a leader can still be expected to replace a state, for a wait that began at a time.
func renewing(s archive.State, began time.Time) bool {
	return max(sourceTime(s, time.Now()).Sub(s.Complete), time.Since(began)) < patience
}

// sourceTime converts a time of this machine to the clock of archive.State.Complete.
func sourceTime(s archive.State, t time.Time) time.Time {
	return t.Add(time.Duration(min(0, s.ClockAhead)) * time.Second)
}

// apply adds the result to the ending of a listing.
func (c caughtUp) apply(l *listed) {
	r, owner, e := c.receipt, l.audit.Owner, &l.ending
	e.Began, e.Behind = sourceTime(l.audit.State, c.began), c.failure
	if r.End.File != "" && r.ClusterID == owner.ClusterID && r.Generation == owner.Generation {
		e.Behind = cmp.Or(r.Unconfirmed, c.failure)
		e.Uploaded = r.Unconfirmed == "" && !r.End.After(l.audit.End) // a copy of the archive has less
	}
}
