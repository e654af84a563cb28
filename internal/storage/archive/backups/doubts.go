package backups

import (
	"cmp"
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

// Lacks reports whether a known fault makes a replay of this backup differ from a later one. Drifts have their own
// rules.
func (b Backup) Lacks(later Backup) bool {
	return slices.ContainsFunc(b.faultsBefore(later), func(d distrust.CopyDoubt) bool {
		shared := func(its distrust.CopyDoubt) bool { return its.ID == d.ID && its.Bearing == d.Bearing }
		return !d.Empty() && !slices.ContainsFunc(later.Wrong, shared)
	})
}

// faultsBefore returns the doubts of a replay up to a later backup. It leaves out what tests have found, because
// further tests must confirm or end that. But none can once such a finding has ended in favour of the replica.
func (b Backup) faultsBefore(later Backup) []distrust.CopyDoubt {
	return slices.DeleteFunc(slices.Clone(b.Wrong), func(d distrust.CopyDoubt) bool {
		fromTest := d.Reason == distrust.Tested || d.Reason == distrust.Unlogged
		outvoted := d.WasDisputed() && !d.Open() && d.Bearing != distrust.Own && later.Began.After(d.Until)
		return fromTest && !outvoted || d.Pending || !d.At(later.Began)
	})
}

// explains reports whether known faults account for the tables in which a replay of this backup differs from a later
// one. The test then says nothing about any server as it is now.
func (b Backup) explains(later Backup, tables distrust.Scope) bool {
	faults := b.faultsBefore(later)
	for _, d := range later.faultsBefore(later) {
		if d.Bearing == distrust.Disputed || d.Bearing == distrust.Own && !d.Open() {
			faults = append(faults, d)
		}
	}
	unexplained := func(name string) bool {
		return !slices.ContainsFunc(faults, func(d distrust.CopyDoubt) bool { return d.Has(name) })
	}
	known := slices.ContainsFunc(faults, func(d distrust.CopyDoubt) bool { return !d.Empty() })
	return known && !slices.ContainsFunc(tables.Tables, unexplained)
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
		ofSource := from.Server.Role == RoleSource && b.Server.Role == RoleSource
		if !r.Differs() || !ofSource || from.explains(b, r.Scope()) {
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
	for _, d := range drifts {
		// Nobody can switch to a server that is not managed. One that differs from its own backup is the wrong one.
		against, _ := Listing{Backups: all}.Find(d.Against)
		if against.Server.Role == RoleSource && !d.IsOf(against.Manifest) {
			t = t.Dispute(func(r distrust.Record) bool {
				return r.Reason == distrust.Tested && r.Found.Equal(d.Found) && servers[r.UUID] != "" &&
					!slices.ContainsFunc(in.Wrong.Records, r.Shares)
			}, against.Server.UUID)
		}
	}
	v := Inventory{failures: l.Failures}
	var copies []distrust.Copy
	for _, b := range all {
		v.Backups, copies = append(v.Backups, Judged{Backup: b}), append(copies, b.Copy())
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
	return drifts, t.Compact(copies)
}

// Doubted reports whether the rows of a backup may be wrong even if it passes a test. It needs Binlog.Mark.
func (b Backup) Doubted() bool {
	own := func(d distrust.CopyDoubt) bool { return d.Bearing == distrust.Own }
	return b.Drift != nil || b.Foreign() || slices.ContainsFunc(b.Wrong, own)
}

// RowsDoubt is why a restore from a backup may have wrong rows in some tables.
type RowsDoubt struct {
	Text string
	distrust.Scope
	// The tables have had these names at some time between From and To. Both are zero for the time of the backup.
	From, To time.Time
	// EndsWithRepair is that of distrust.CopyDoubt.
	EndsWithRepair bool
}

// DoubtsAt returns the doubts that a restore to a moment has because of the servers. what names the backup. It needs
// Binlog.Mark.
func (b Backup) DoubtsAt(moment time.Time, what string) (all []RowsDoubt) {
	var drifted distrust.Scope
	for _, d := range b.Wrong {
		switch {
		case b.Drift != nil && d.Reason == distrust.Tested && d.Found.Equal(b.Drift.Found):
			drifted = drifted.Join(d.Scope)
		case d.At(moment):
			from := d.Found
			if d.Reason == distrust.Tested { // the names are those in a backup from before the test
				from = cmp.Or(d.Since, from)
			}
			all = append(all, RowsDoubt{
				Text: d.Describe(what), Scope: d.Scope, From: from, To: cmp.Or(d.Until, Latest),
				EndsWithRepair: d.EndsWithRepair(),
			})
		}
	}
	if b.Doubt != "" && (!b.Recorded || !b.hasTable) {
		all = append(all, RowsDoubt{Text: what + " " + DoubtText(b.Doubt), Scope: distrust.AllTables})
	}
	if drifted.Empty() {
		drifted = distrust.AllTables
	}
	if d := b.Drift; d != nil {
		text := fmt.Sprintf("%s may have wrong rows, because the test of %s UTC found different rows in a backup of "+
			"the same server, %s. It compared them with backup %s",
			what, d.Found.UTC().Format(time.DateTime), d.Server, d.Against)
		all = append(all, RowsDoubt{Text: text, Scope: drifted, From: d.Since, To: cmp.Or(d.Until, Latest)})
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
