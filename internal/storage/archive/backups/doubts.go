package backups

import (
	"fmt"
	"slices"
	"time"

	"kingbus/internal/health/distrust"
)

// This file connects the backups with the table of reasons: what it says about them, and what their tests add to it.

// Copy returns a backup for package distrust. The operator may have taken a copy long before it was handed over.
func (m Manifest) Copy() distrust.Copy {
	c := distrust.Copy{UUID: m.Server.UUID, Source: m.Server.Role == RoleSource, From: m.Began, To: m.Ended}
	if m.Method == Handed {
		c.From, c.To, c.Handed = m.Committed, m.Current(), true
	}
	c.To = latest(c.From, c.To)
	return c
}

func markWrong(all []Backup, t distrust.Table) {
	for i, b := range all {
		all[i].Wrong, all[i].hasTable = t.Doubting(b.Copy()), len(t.Records) > 0
	}
}

// Lacks reports whether a known fault explains why a replay of this backup differs from a later one in some tables.
// Drifts have their own rules.
func (b Backup) Lacks(later Backup, tables distrust.Scope) bool {
	var explained distrust.Scope
	for _, d := range b.Wrong {
		shared := func(its distrust.Doubt) bool { return its.ID == d.ID }
		fromTest := d.Reason == distrust.Tested || d.Reason == distrust.Unlogged
		if !fromTest && !d.Pending && d.At(later.Began) && !slices.ContainsFunc(later.Wrong, shared) {
			explained = explained.Join(d.Scope)
		}
	}
	unexplained := func(name string) bool { return !explained.Has(name) }
	return !explained.Empty() && !slices.ContainsFunc(tables.Tables, unexplained)
}

// Scope returns the tables in which a test has found different rows.
func (r Result) Scope() distrust.Scope {
	return distrust.Scope{Tables: r.Different, More: len(r.Different) < r.Tables-r.Equal}
}

// withTests returns a table with what the tests of some backups have found. Each backup needs its role and its doubts.
func withTests(t distrust.Table, all []Backup, drifts Drifts) distrust.Table {
	l, tests := Listing{Backups: all}, testsOf(all)
	for _, d := range drifts {
		r := distrust.Record{UUID: d.UUID, Server: d.Server, Scope: distrust.AllTables, Found: d.Found, Until: d.Until}
		r.Pending = distrust.Disproved(d.Since, d.Until)
		if i := slices.IndexFunc(tests, func(r Result) bool { return r.Ended.Equal(d.Found) }); i >= 0 {
			r.Scope = tests[i].Scope()
		}
		switch against, listed := l.Find(d.Against); {
		case !listed:
			r.Since = d.Since
		case d.Against < d.Backup && d.IsOf(against.Manifest):
			r.Since = against.after()
		}
		// The test may have run long after the backup in which it has found the fault.
		for _, b := range slices.Backward(all) {
			if c := b.Copy(); c.Source && c.UUID != "" && !d.IsOf(b.Manifest) && c.From.After(d.Since) {
				r.Sound = map[string]time.Time{c.UUID: c.From}
			}
		}
		if d.UUID != "" {
			t = t.AddTested(r)
		}
	}
	for _, r := range tests {
		from, _ := l.Find(r.Restored)
		b, _ := l.Find(r.Backup)
		if !r.Differs() || from.Server.Role != RoleSource || b.Server.Role != RoleSource || from.Lacks(b, r.Scope()) {
			continue
		}
		// The later backup has the changes, so the record ends where it begins.
		at := b.Copy().From
		t = t.Suspect(distrust.Record{
			Reason: distrust.Unlogged, UUID: b.Server.UUID, Server: b.origin(), Origin: r.Restored + " " + r.Backup,
			Scope: r.Scope(), Since: from.after(), Found: at, Until: at,
		}, at)
	}
	return t
}

// after returns the first time at which a fault cannot have changed a backup.
func (m Manifest) after() time.Time {
	if m.Method == Handed {
		return m.Committed.Add(time.Nanosecond)
	}
	return m.Copy().To.Add(time.Nanosecond)
}

// Learn returns in.Drifts and in.Wrong with all that a listing adds, for the leader to store. servers has the names of
// the managed servers by their UUIDs.
func (in Binlog) Learn(l Listing, servers map[string]string, now time.Time) (Drifts, distrust.Table) {
	all, drifts := in.markDrifts(l.Backups)
	t := withTests(in.Wrong, all, drifts)
	for _, r := range t.Records {
		if r.Reason == distrust.Unlogged && !slices.ContainsFunc(in.Wrong.Records, r.Shares) {
			t = t.SuspectReplicas(r, servers, now)
		}
	}
	v := Inventory{failures: l.Failures}
	for _, b := range all {
		v.Backups = append(v.Backups, Judged{Backup: b})
	}
	_, corrupt := v.openFailures(now)
	t = t.End(func(r distrust.Record) bool {
		same := func(f Failure) bool { return f.ID == r.Origin }
		return r.Reason == distrust.Corrupt && !slices.ContainsFunc(corrupt, same)
	}, now)
	for _, f := range corrupt {
		t = t.Suspect(distrust.Record{
			Reason: distrust.Corrupt, UUID: f.UUID, Server: f.Server, Origin: f.ID, Found: f.Time,
			Scope: distrust.AllTables,
		}, now)
	}
	return drifts, t
}

// Doubted reports whether the rows of a backup may be wrong even if it passes a test. It needs Binlog.Mark.
func (b Backup) Doubted() bool {
	own := func(d distrust.Doubt) bool { return !d.Replay }
	return b.Drift != nil || b.Foreign() || slices.ContainsFunc(b.Wrong, own)
}

// Doubt is why a restore from a backup may have wrong rows in some tables.
type Doubt struct {
	Text string
	distrust.Scope
}

// DoubtsAt returns the doubts that a restore to a moment has because of the servers. what names the backup. It needs
// Binlog.Mark.
func (b Backup) DoubtsAt(moment time.Time, what string) (all []Doubt) {
	drifted := distrust.AllTables
	for _, d := range b.Wrong {
		switch {
		case b.Drift != nil && d.Reason == distrust.Tested && d.Found.Equal(b.Drift.Found):
			drifted = d.Scope
		case d.At(moment):
			all = append(all, Doubt{d.Describe(what), d.Scope})
		}
	}
	if b.Doubt != "" && (!b.Recorded || !b.hasTable) {
		all = append(all, Doubt{what + " " + DoubtText(b.Doubt), distrust.AllTables})
	}
	if d := b.Drift; d != nil {
		all = append(all, Doubt{fmt.Sprintf("%s may have wrong rows, because the test of %s UTC found different "+
			"rows in a backup of the same server, %s. It compared them with backup %s",
			what, d.Found.UTC().Format(time.DateTime), d.Server, d.Against), drifted})
	}
	return all
}

// Latest is a moment after all others.
var Latest = time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)

// Doubts returns the texts of DoubtsAt for the latest moment.
func (b Backup) Doubts() (texts []string) {
	for _, d := range b.DoubtsAt(Latest, "backup "+b.ID) {
		texts = append(texts, d.Text)
	}
	return texts
}

// DoubtText describes Manifest.Doubt, as the end of a sentence about the backup.
func DoubtText(doubt string) string {
	return fmt.Sprintf("may lack rows or have wrong ones, because of the server that was copied: %.600s", doubt)
}

// addDoubts adds which backups have a doubt.
func (s *Summary) addDoubts(v Inventory) {
	sound := false
	for _, b := range v.Backups {
		doubts := b.Doubts()
		switch {
		case b.Range.From.IsZero(), b.Foreign():
		case len(doubts) == 0:
			sound = sound || b.Range.Present()
		default:
			s.DoubtedBackups++
			if b.Range.Present() {
				s.Doubt = fmt.Sprintf("%.900s", doubts[0])
			}
		}
	}
	if sound {
		s.Doubt = ""
	}
}
