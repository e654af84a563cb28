package roster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"kingbus/internal/base/formats"
	"kingbus/internal/health"
	"kingbus/internal/health/distrust"
	"kingbus/internal/raftlog/meta"
)

// maxAccepted limits the accepted findings of a cluster.
const maxAccepted = 100

// ErrNotAccepted is returned for a code that no operator has accepted.
var ErrNotAccepted = errors.New("no such finding is accepted")

// Accepted returns the findings that operators have accepted.
func (s *Store) Accepted() health.Accepted { return s.Now().Accepted }

// Accept accepts findings. Those of an unverified copy, a crash, a partial replica and different rows end, because
// the next one is another matter. The backups until now keep their doubts.
func (s *Store) Accept(ctx context.Context, findings health.Findings) error {
	return s.Update(ctx, func(now *Roster) (Change, error) {
		all, values := slices.Clone(now.Accepted), Change{}
		inTable := func(f health.Finding) bool { return now.recordOf(f) != nil }
		keyed := slices.DeleteFunc(slices.Clone(findings), inTable)
		for _, x := range reasons {
			if err := x.accept(now, keyed, values); err != nil {
				return nil, err
			}
		}
		now.acceptTables(keyed, values)
		for _, f := range findings {
			recorded, err := now.acceptRecord(f, values)
			switch {
			case err != nil:
				return nil, err
			case recorded != nil && recorded.Reason == distrust.Missing: // the next look would find it again
				a := health.Acceptance{ID: f.ID, Digest: recorded.Digest, Text: f.Acceptance().Text}
				all = append(slices.DeleteFunc(all, func(old health.Acceptance) bool { return old == a }), a)
				values[acceptedKey] = meta.Encode(all)
			case recorded != nil:
			case slices.ContainsFunc(reasons, func(x anyReason) bool { return x.accepts(f) }):
			case f.ID == health.UnverifiedCopy:
				values[UnverifiedPrefix+f.Server] = nil
			case f.ID == CompareFailed || f.ID == CompareOverdue: // until the next run of a timer
				values[formats.CompareTimerKey] = nil
			case f.ID == health.CrashedTables:
				values[CrashedPrefix+f.Server] = meta.Encode("")
			case !all.Covers(f):
				all = append(all, f.Acceptance())
				values[acceptedKey] = meta.Encode(all)
			}
		}
		if len(all) > maxAccepted {
			return nil, fmt.Errorf(
				"at most %d findings can be accepted: `kingbus finding revoke` removes some",
				maxAccepted,
			)
		}
		if len(values) == 0 {
			return nil, nil
		}
		return values, nil
	})
}

// Revoke ends the acceptance of all findings with a code.
func (s *Store) Revoke(ctx context.Context, id string) error {
	return s.Update(ctx, func(now *Roster) (Change, error) {
		all := slices.Clone(now.Accepted)
		rest := slices.DeleteFunc(all, func(a health.Acceptance) bool { return a.ID == id })
		if len(rest) == len(all) {
			return nil, fmt.Errorf("%.80q: %w", id, ErrNotAccepted)
		}
		return Change{acceptedKey: meta.Encode(rest)}, nil
	})
}
