package roster

import (
	"context"
	"slices"
	"time"

	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/variable"
)

// kingbus_failover_limit ends a crash loop. Only an operator resets the count: with a switch, or with a rejoin
// (Store.Attend).

// FailoverWindow is how long an automatic failover counts.
const FailoverWindow = time.Hour

// storedFailovers is the value of failoversKey.
type storedFailovers struct {
	// Before is the ID of the switch that followed these failovers. The value counts only for that switch.
	Before uint64      `json:"before,string"`
	Times  []time.Time `json:"times"`
}

// countedFailovers returns the times of the automatic failovers that count for the limit.
func (r *Roster) countedFailovers(now time.Time) []time.Time {
	last, _ := r.Unattended() // the leader logs the error
	if last == nil || !last.Automatic {
		return nil
	}
	var times []time.Time
	if r.failovers.Before == last.ID {
		times = slices.Clone(r.failovers.Times)
	}
	if last.Step == StepDone {
		times = append(times, last.Started)
	}
	// The clock of an earlier leader may have been ahead.
	return slices.DeleteFunc(times, func(at time.Time) bool { return now.Sub(at).Abs() >= FailoverWindow })
}

// LimitReached reports whether kingbus leaves the next failover to an operator.
func (r *Roster) LimitReached(limit int, now time.Time) bool {
	return len(r.countedFailovers(now)) >= max(1, limit)
}

// carryCount adds the counted failovers to the change of the settings that begins this switch.
func (s *Switch) carryCount(before *Roster, values Change) {
	if times := before.countedFailovers(s.Started); s.Automatic && len(times) > 0 {
		times = times[max(0, len(times)-variable.MaxFailoverLimit):]
		values[failoversKey] = meta.Encode(storedFailovers{s.ID, times})
	}
}

// Attend notes that an operator has looked after the last automatic failover. That resets the count for
// kingbus_failover_limit.
func (s *Store) Attend(ctx context.Context) error {
	last, err := s.Switch()
	if err != nil || last == nil || !last.Automatic || !last.Ended() {
		return err
	}
	return s.Put(ctx, attendedKey, meta.Encode(last.ID))
}

// Unattended returns the last switch. After Attend, it is no longer marked as automatic.
func (r *Roster) Unattended() (*Switch, error) {
	last, err := r.Switch()
	if last != nil && r.attended.is(last) {
		last.Automatic = false
	}
	return last, err
}
