package backups

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	// failedDir has the records of failed backups. Older releases ignore it, because its name is no ID. It sorts
	// after all IDs, so a listing of only the newest backups includes it.
	failedDir = "failed"
	// maxFailures limits each list of failures in a Summary, which the leader sends to all nodes.
	maxFailures = 8
)

// Failure is the record of a failed backup. It is not encrypted, so it quotes no error, which could name a table.
type Failure struct {
	Version int       `json:"version"`
	ID      string    `json:"id"`
	Time    time.Time `json:"time"`
	// Backup is the ID that the command had for its backup. It exists if the copy of another server has succeeded.
	Backup string `json:"backup,omitempty"`
	// Machine is the host name of the machine that ran the command.
	Machine string `json:"machine,omitempty"`
	// Server is the name in --from of the server that was refused, or whose copy has failed. It is missing after other
	// failures, and if Cause names several servers.
	Server string `json:"server,omitempty"`
	UUID   string `json:"uuid,omitempty"`
	Cause  string `json:"cause"`
	// Corrupt means that the copy had a corrupt page or table.
	Corrupt bool `json:"corrupt,omitempty"`
}

// String returns a sentence about the failure, without a full stop.
func (f Failure) String() string {
	text := "a backup"
	if f.Server != "" {
		text += " of " + f.Server
	}
	text += " failed at " + f.Time.UTC().Format(time.DateTime) + " UTC"
	if f.Machine != "" {
		text += " on the machine " + f.Machine
	}
	return text + ": " + f.Cause
}

func (f Failure) check(id string) error {
	if f.ID != id || f.Time.IsZero() || len(f.Backup+f.Machine+f.Server+f.UUID+f.Cause) > maxFailure {
		return errors.New("impossible id, time or text")
	}
	return nil
}

// PutFailure records that a backup has failed just now.
func (s *Store) PutFailure(ctx context.Context, f Failure) error {
	f.Version, f.Time = version, time.Now().UTC()
	f.ID, f.Server = newID(f.Time), fmt.Sprintf("%.150s", f.Server)
	return s.archive.PutSealed(ctx, objectName(failedDir, f.ID+".json"), f)
}

// RemoveFailure removes the record of a failure. Only the leader calls it.
func (s *Store) RemoveFailure(ctx context.Context, id string) error {
	return s.archive.Store.Delete(ctx, objectName(failedDir, id+".json"))
}

// failures reads the records in failedDir, oldest first. It leaves out a record that the store does not return,
// because that must not prevent a restore. The next listing tries again.
func (r reading) failures(ctx context.Context, d directory) (all []Failure) {
	for _, name := range slices.Sorted(maps.Keys(d)) {
		id, isJSON := strings.CutSuffix(name, ".json")
		if !isJSON || !validID.MatchString(id) {
			continue
		}
		switch f, err := decode[Failure](ctx, r, id, d[name], maxResult); {
		case err == nil:
			all = append(all, f)
		case IsDamaged(err):
			all = append(all, Failure{ID: id, Time: d[name].Written.UTC(), Cause: "its record is corrupt"})
		}
	}
	slices.SortStableFunc(all, func(a, b Failure) int { return a.Time.Compare(b.Time) })
	return all
}

// openFailures returns the failures that still matter, newest first.
//
// A failure is recent until a command that has started after it makes a backup, or until Summary.Old can take over.
// A server with a corrupt copy stays a suspect until a later copy of that server has passed all checks.
func (v Inventory) openFailures(now time.Time) (recent, suspects []Failure) {
	for _, f := range slices.Backward(v.failures) {
		follows := func(b Judged) bool { return b.ID != f.Backup && b.ID > f.Time.UTC().Format(idTime) }
		if now.Sub(f.Time) <= v.overdue() && !slices.ContainsFunc(v.Backups, follows) {
			recent = append(recent, f)
		}
		clears := func(b Judged) bool {
			same := b.Server.UUID == f.UUID || b.Server.UUID == "" && b.Server.Name == f.Server
			return same && b.Began.After(f.Time)
		}
		known := slices.ContainsFunc(suspects, func(newer Failure) bool { return newer.UUID == f.UUID })
		if f.Corrupt && f.UUID != "" && !known && !slices.ContainsFunc(v.Backups, clears) {
			suspects = append(suspects, f)
		}
	}
	return recent[:min(len(recent), maxFailures)], suspects[:min(len(suspects), maxFailures)]
}

// endedFailures returns the IDs of the failures that no longer matter.
func (v Inventory) endedFailures(now time.Time) (ids []string) {
	recent, suspects := v.openFailures(now)
	for _, f := range v.failures {
		if !slices.Contains(recent, f) && !slices.Contains(suspects, f) {
			ids = append(ids, f.ID)
		}
	}
	return ids
}
