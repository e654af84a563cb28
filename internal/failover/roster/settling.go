package roster

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/health"
	"kingbus/internal/health/distrust"
	"kingbus/internal/raftlog/meta"
)

// This file has what the cluster stores about the comparisons of the leader. That includes names of tables, but no key
// and no text of a server, because those are row data.

// settling is the value of formats.SettlingKey.
type settling struct {
	// Attempts has the keys of attemptKey.
	Attempts map[string]Attempt `json:"attempts,omitempty"`
	Accepted []acceptedTables   `json:"accepted,omitempty"`
}

// Attempt is how far the leaders have compared the tables of an open record with one other server.
type Attempt struct {
	// Finished has the tables that need no further look, for a record that does not name all its tables. A named
	// table leaves its record instead.
	Finished []string `json:"finished,omitempty"`
	// Tries counts the comparisons that have reached their end. Next is when the next one is due, and is missing if
	// none will follow.
	Tries int       `json:"tries,omitempty"`
	Next  time.Time `json:"next,omitzero"`
	// Unverified has the first tables without a verdict, and Locking the first ones that are left to the timer.
	Unverified []string `json:"unverified,omitempty"`
	Locking    []string `json:"locking,omitempty"`
}

// Ended reports whether the leader has done what it can.
func (a Attempt) Ended() bool { return a.Tries > 0 && a.Next.IsZero() }

// acceptedTables are tables in which two servers may differ, because an operator has accepted that.
type acceptedTables struct {
	Servers [2]string `json:"servers"`
	distrust.Scope
	At time.Time `json:"at"`
}

// maxFinished limits the bytes of Attempt.Finished in all attempts. The next leader compares the other tables again.
const maxFinished = 128 << 10

func attemptKey(id, other string) string { return id + " " + strings.ToLower(other) }

// Attempt returns the progress of a record's comparison with the server that has a UUID.
func (r *Roster) Attempt(x distrust.Record, other string) Attempt {
	return r.settling.Attempts[attemptKey(x.ID, other)]
}

// ByLeader reports whether the leader compares the tables of a record. After a crash, they have no transactions, so
// their writers would wait.
func ByLeader(x distrust.Record) bool { return x.Reason.Suspect() && x.Reason != distrust.Crashed }

// Settling returns health.Standing.Leader for a replica. Both arguments are UUIDs.
func (r *Roster) Settling(replica, source string) map[string]health.Settling {
	if r.Values[formats.CompareLoginKey] == nil || r.Partial(replica).Exists() {
		return nil
	}
	all := map[string]health.Settling{}
	for _, x := range r.Wrong.SuspectBeyond(replica, source) {
		if ByLeader(x) {
			a := r.Attempt(x, source)
			all[x.ID] = health.Settling{
				Ended: a.Ended(), Unverified: distrust.Scope{Tables: a.Unverified},
				Locking: distrust.Scope{Tables: a.Locking},
			}
		}
	}
	return all
}

// AcceptedTables returns the tables whose difference between two servers an operator has accepted.
func (r *Roster) AcceptedTables(a, b string) (scope distrust.Scope) {
	for _, x := range r.settling.Accepted {
		if r.holds(x) && (x.Servers == [2]string{a, b} || x.Servers == [2]string{b, a}) {
			scope.Tables, scope.More = slices.Concat(scope.Tables, x.Tables), scope.More || x.More
		}
	}
	return scope
}

// holds reports whether an acceptance still counts. A rebuild and a full comparison end it.
func (r *Roster) holds(x acceptedTables) bool {
	return !slices.ContainsFunc(x.Servers[:], func(uuid string) bool {
		return r.nameOf(uuid) == "" || r.Wrong.Checked[strings.ToLower(uuid)].After(x.At)
	})
}

// changeSettling adds a change of formats.SettlingKey to values. It drops what is no longer needed.
func (r *Roster) changeSettling(values Change, change func(*settling)) {
	s := settling{Attempts: map[string]Attempt{}, Accepted: slices.Clone(r.settling.Accepted)}
	maps.Copy(s.Attempts, r.settling.Attempts)
	change(&s)
	records, room := r.tableAfter(values, time.Now()).Records, maxFinished
	for _, key := range slices.Sorted(maps.Keys(s.Attempts)) {
		open := func(x distrust.Record) bool { return x.Open() && strings.HasPrefix(key, x.ID+" ") }
		if !slices.ContainsFunc(records, open) {
			delete(s.Attempts, key)
			continue
		}
		a := s.Attempts[key]
		a.Finished = slices.DeleteFunc(slices.Clone(a.Finished), func(name string) bool {
			room -= len(name)
			return room < 0
		})
		s.Attempts[key] = a
	}
	s.Accepted = slices.DeleteFunc(s.Accepted, func(x acceptedTables) bool { return !r.holds(x) })
	s.Accepted = s.Accepted[max(0, len(s.Accepted)-maxDifferences):]
	switch {
	case len(s.Attempts)+len(s.Accepted) > 0:
		values[formats.SettlingKey] = meta.Encode(s)
	case r.Values[formats.SettlingKey] != nil:
		values[formats.SettlingKey] = nil
	}
}

// acceptTables adds to a change that the leader skips the tables of accepted differences. Otherwise, it would raise
// these findings again. It then has another look at the suspicions that those tables have kept open.
func (r *Roster) acceptTables(findings health.Findings, values Change) {
	if r.Values[formats.CompareLoginKey] == nil || !findings.Contains(health.RowsDiffer) {
		return
	}
	r.changeSettling(values, func(s *settling) {
		for _, d := range differing.all(r) {
			if slices.ContainsFunc(findings, func(f health.Finding) bool { return f.Detail == d.ID }) {
				scope := distrust.Scope{Tables: d.Tables, More: d.More}
				s.Accepted = append(s.Accepted, acceptedTables{[2]string{d.UUID, d.Other}, scope, time.Now().UTC()})
			}
		}
		for key, a := range s.Attempts {
			s.Attempts[key] = Attempt{Finished: a.Finished}
		}
	})
}

// Outcome is what a comparison of the leader has found since its last Outcome.
type Outcome struct {
	// ComparedTables is never Full, and needs no unverified tables.
	ComparedTables
	// Before is what the cluster had about the two servers when the comparison began.
	Before []Compared
	// Accepted is the result of AcceptedTables at that time.
	Accepted distrust.Scope
	// Work has the records for which it runs.
	Work []Work
	// Counts is set at the end, and is about the whole comparison.
	Counts *Counts
}

// Work is the part of an Outcome that is about one record.
type Work struct {
	Record  distrust.Record
	Attempt Attempt
	// Settled is set at the end. It has all tables of the record that this comparison has found equal, or that need
	// no comparison.
	Settled distrust.Scope
}

// NoteOutcome stores an Outcome.
func (s *Store) NoteOutcome(ctx context.Context, o Outcome) error {
	c := NewResult(o.Before, o.ComparedTables)
	c.rest = map[string]bool{}
	for _, w := range o.Work {
		c.Settled[w.Record.ID] = slices.Concat(c.Settled[w.Record.ID], w.Settled.Tables)
		c.rest[w.Record.ID] = w.Settled.More
	}
	return s.Update(meta.Automatic(ctx), func(r *Roster) (Change, error) {
		values, err := r.withResult(c, time.Now().UTC())
		if err != nil {
			return nil, err
		}
		key := comparedPrefix + r.nameOf(o.Replica)
		var last Comparison
		lenient(values[key], &last)
		delete(values, key)
		if o.Counts != nil {
			last.Counts = *o.Counts
			values[key] = meta.Encode(last)
		}
		r.changeTable(values, func(t distrust.Table, now time.Time) distrust.Table {
			for _, w := range o.Work {
				t = r.withRepeated(t, w, o.ComparedTables, now)
			}
			return t
		})
		accepted := r.AcceptedTables(o.Source, o.Replica)
		acceptedSince := accepted.More != o.Accepted.More || !slices.Equal(accepted.Tables, o.Accepted.Tables)
		r.changeSettling(values, func(s *settling) {
			for _, w := range o.Work {
				if acceptedSince { // the leader needs another look, as in acceptTables
					w.Attempt = Attempt{Finished: w.Attempt.Finished}
				}
				other := o.Source
				if w.Record.IsOf(o.Source) {
					other = o.Replica
				}
				s.Attempts[attemptKey(w.Record.ID, other)] = w.Attempt
			}
		})
		return values, nil
	})
}
