package roster

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
)

// Observed is what a server has shown of itself. The zero value adds no reason to distrust it.
type Observed struct {
	// Removed is the result of RewoundIn for its GTIDs.
	Removed *history.Refusal
	// Crash is the ID of its Unsynced if it has restarted since, or "".
	Crash string
	// Relaxed is the Crash of its Relaxed, with the restarts that the record lacks.
	Relaxed health.RelaxedCrash
}

// Distrust returns why the data of a server may not match its GTIDs.
func (r *Roster) Distrust(s mysqlctl.Server, seen Observed) health.Distrust {
	d := health.Distrust{Crash: seen.Crash, SkipsSyncs: seen.Crash == "" && r.SkipsSyncs(s.UUID)}
	d.Relaxed = seen.Relaxed
	d.NonTransactional = r.Of(s.Name).Crashed
	d.HiddenErrant = r.Hidden(s.UUID).Reason()
	d.Partial = r.Partial(s.UUID).Reason()
	d.Filtered = r.Filtered(s.UUID).Reason()
	if err := r.Barred(s); err != nil {
		d.Rewinding = err.Error()
	}
	if seen.Removed != nil {
		d.Removed = seen.Removed.Reason
	}
	return d
}

// MayDistrust reports whether Gate can refuse reads from any server, or following it. It spares forwarded reads a
// look at their server.
func (r *Roster) MayDistrust() bool {
	return len(r.Rewinds) > 0 || r.Values[history.RewoundKey] != nil ||
		slices.ContainsFunc(reasons, func(x anyReason) bool { return x.mayRefuse(r) })
}

// Gate returns an error if a reason to distrust a server blocks a use of it: see health.Distrust.Gate. The error
// names the way on.
func (r *Roster) Gate(use health.Effect, s mysqlctl.Server, seen Observed) error {
	refusal := r.Distrust(s, seen).Gate(use, s.Name, s.Maria()).Refusal()
	if refusal == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", s.Name, cmp.Or(r.Barred(s), refusal)) // the API has a code for a rewind
}

// RewoundIn returns why a server has removed transactions whose GTIDs were used again, or nil. Until then, they are
// errant transactions.
func RewoundIn(now stream.Status, executed gtid.Set) *history.Refusal {
	return now.Rewinds.Check(executed.Intersect(now.Executed), now.Histories.Current(), now.HistoryNow())
}

// ErrNeedsCopy is returned for a server that the nodes refuse until it has other data.
var ErrNeedsCopy = errors.New("it needs a new copy of the data")

// CopyAdvice adds the next step to the error of a server that the nodes have refused.
func CopyAdvice(name string, maria bool, refused error) error {
	how := "`kingbus server rejoin " + input.Shell(name) + " --rebuild` makes it"
	if maria {
		how = mysqlctl.MariaRebuild
	}
	return fmt.Errorf("%w. So %w. %s", refused, ErrNeedsCopy, how)
}
