package roster

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/health/distrust"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive/backups"
)

// This file changes Roster.Wrong. A reason with a key of its own begins and ends through that key.

// tableAfter returns the table as it is after a change.
func (r *Roster) tableAfter(values Change, now time.Time) distrust.Table {
	after := Change{}
	maps.Copy(after, r.Values)
	maps.Copy(after, values)
	if _, changed := values[formats.DistrustKey]; changed {
		// Read must not see the changes of the keys, which would then have no time.
		return distrust.Decode(values[formats.DistrustKey]).Follow(after, now)
	}
	return r.Wrong.Stamp(now).Follow(after, now)
}

// changeTable adds a change of the table to a change of the settings. formats.DistrustKey has the whole table until
// withTable divides it.
func (r *Roster) changeTable(values Change, change func(t distrust.Table, now time.Time) distrust.Table) Change {
	now := time.Now()
	t, accepted := change(r.tableAfter(values, now), now), r.Accepted
	if value, changed := values[acceptedKey]; changed {
		accepted = nil
		lenient(value, &accepted)
	}
	t.Intended = nil
	for _, a := range accepted {
		if a.ID == health.MissingTables {
			t.Intended = append(t.Intended, a.Digest)
		}
	}
	values[formats.DistrustKey] = t.Encode(now)
	return values
}

// withTable returns a change together with its effect on the table, as a cluster with a data format stores it.
func (r *Roster) withTable(values Change, format func() uint16) Change {
	if values[acceptedKey] == nil && !slices.ContainsFunc(slices.Collect(maps.Keys(values)), distrust.Concerns) {
		return values
	}
	values = r.changeTable(maps.Clone(values), func(t distrust.Table, _ time.Time) distrust.Table { return t })
	table := values[formats.DistrustKey]
	delete(values, formats.DistrustKey)
	maps.Copy(values, distrust.Changes(r.Values, table, format()))
	return values
}

// ChangeWrong changes the table. It stores nothing if the table stays the same. change may be called several times.
func (s *Store) ChangeWrong(
	ctx context.Context, change func(r *Roster, t distrust.Table, now time.Time) distrust.Table,
) error {
	return s.Update(meta.Automatic(ctx), func(r *Roster) (Change, error) {
		return r.changeTable(Change{}, func(t distrust.Table, now time.Time) distrust.Table {
			return change(r, t, now)
		}), nil
	})
}

// StampWrong stores the changes of the table that an older node has made through the keys of the reasons.
func (s *Store) StampWrong(ctx context.Context) error {
	return s.ChangeWrong(ctx, func(_ *Roster, t distrust.Table, _ time.Time) distrust.Table { return t })
}

// Suspect makes tables of a managed server suspect. The record needs a Reason for which Suspect is true, and a Scope.
// Since is when the tables were last right, or zero for now. A repeated call with the same Origin changes nothing, even
// after that record has ended. The records of two servers with the same Origin are one doubt, which both share.
func (s *Store) Suspect(ctx context.Context, server mysqlctl.Server, x distrust.Record) error {
	x.UUID, x.Server = server.UUID, server.Name
	return s.ChangeWrong(ctx, func(_ *Roster, t distrust.Table, now time.Time) distrust.Table {
		return t.Suspect(x, now)
	})
}

// Lack is what a replica lacks of the source's tables and other objects. It is zero if the replica lacks nothing.
type Lack struct {
	// Finding is health.MissingTables, with the Detail that an operator would accept.
	Finding health.Finding
	// Names has the first objects, for people. Scope has the tables whose restore they concern, and may be empty.
	Names string
	Scope distrust.Scope
	// Since is when the replica last lacked nothing, or zero if the caller does not know.
	Since time.Time
}

// NoteMissing stores the result of a complete look at the objects of a replica that has caught up. source is the UUID
// of the other server. An accepted lack counts as none.
func (s *Store) NoteMissing(ctx context.Context, replica mysqlctl.Server, source string, l Lack) error {
	return s.ChangeWrong(ctx, func(r *Roster, t distrust.Table, now time.Time) distrust.Table {
		x := distrust.Record{
			Reason: distrust.Missing, UUID: replica.UUID, Server: replica.Name, Scope: l.Scope, Text: l.Names,
			Since: l.Since, Sound: map[string]time.Time{strings.ToLower(source): now.UTC()},
		}
		if l.Finding.ID == "" {
			t = t.Prove(replica.UUID, now, func(old distrust.Record) bool { return old.Reason == distrust.Missing })
		} else if !r.Accepted.Covers(l.Finding) {
			x.Digest = l.Finding.Acceptance().Digest
		}
		for _, old := range t.Open(replica.UUID) {
			if old.Reason == distrust.Missing && old.Digest == x.Digest {
				return t
			}
		}
		t = t.End(func(old distrust.Record) bool { return old.Reason == distrust.Missing && old.IsOf(x.UUID) }, now)
		if x.Digest == "" {
			return t
		}
		return t.Add(x, now)
	})
}

// recordOf returns the open record whose ID is the Detail of a finding, or nil.
func (r *Roster) recordOf(f health.Finding) *distrust.Record {
	for _, x := range r.Wrong.Records {
		if x.Open() && x.ID == f.Detail {
			return &x
		}
	}
	return nil
}

// acceptRecord adds to a change that an operator has accepted a finding. It returns the result of recordOf.
func (r *Roster) acceptRecord(f health.Finding, values Change) (*distrust.Record, error) {
	x := r.recordOf(f)
	switch {
	case x == nil && f.ID == health.SuspectTables:
		return nil, ErrChanged
	case x == nil:
	case x.Reason == distrust.Tested:
		r.endTested(values, *x, backups.DriftAccepted)
	default:
		r.changeTable(values, func(t distrust.Table, now time.Time) distrust.Table {
			return t.End(func(open distrust.Record) bool { return open.ID == x.ID }, now)
		})
	}
	return x, nil
}

// restoreKeys adds to a change that a server has its keys by name again, which its removal has ended.
func (r *Roster) restoreKeys(values Change, s mysqlctl.Server) Change {
	for _, x := range r.Wrong.Open(s.UUID) {
		switch x.Reason {
		case distrust.Unverified:
			values[UnverifiedPrefix+s.Name] = meta.Encode(x.Text)
		case distrust.Crashed:
			values[CrashedPrefix+s.Name] = meta.Encode(crashedText(x, x.Scope))
		}
	}
	return values
}

// crashedText returns the value of CrashedPrefix for the tables that remain of a record.
func crashedText(x distrust.Record, rest distrust.Scope) string {
	if rest.More {
		return x.Text
	}
	return strings.Join(rest.Tables, ", ")
}
