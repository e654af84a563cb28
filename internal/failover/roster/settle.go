package roster

import (
	"slices"
	"time"

	"kingbus/internal/health/distrust"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive/backups"
)

// This file has what a comparison proves about the records of the table, apart from the differences of two servers.

// endsByComparison reports whether a comparison of a record's server can end it.
func endsByComparison(x distrust.Record) bool {
	return x.Reason.Suspect() || x.Reason == distrust.Tested
}

// suspects returns the records of a server that a comparison can end.
func (r *Roster) suspects(uuid string) []distrust.Record {
	return slices.DeleteFunc(r.Wrong.Open(uuid), func(x distrust.Record) bool { return !endsByComparison(x) })
}

// right returns the tables of a record that a comparison has found equal. It has More if no table is left unverified,
// because a different one has a record of its own from then on.
func (c Result) right(x distrust.Record) distrust.Scope {
	equal, seen := c.Settled[x.ID]
	switch {
	case x.Recurs.After(c.Began): // a table may have gone wrong after it was compared
	case c.Passed() && (seen || !x.Found.IsZero() && x.Found.Before(c.Began)):
		return distrust.Scope{Tables: x.Tables, More: true}
	case seen:
		return distrust.Scope{Tables: equal, More: c.Full && c.Unverified == 0 || c.rest[x.ID]}
	}
	return distrust.Scope{}
}

// disproved returns the tables of a record that a comparison with another server has cleared. That server proves
// nothing about a table for which it has the same doubt, or about which a backup test blames both. A source is not
// cleared by a replica that may have made the same mistake.
func (r *Roster) disproved(x distrust.Record, other string, c Result) distrust.Scope {
	right := c.right(x)
	for _, its := range r.Wrong.Open(other) {
		blamed := its.Reason == distrust.Tested && x.Reason == distrust.Tested
		if its.Shares(x) || blamed || x.IsOf(c.Source) && its.Resembles(x) {
			right = distrust.Scope{Tables: slices.DeleteFunc(slices.Clone(right.Tables), its.Has)}
		}
	}
	return right
}

// settleRecords adds to a change what a comparison ends and proves.
func (r *Roster) settleRecords(values Change, c Result) Change {
	ended := map[string]distrust.Scope{}
	for _, pair := range [][2]string{{c.Replica, c.Source}, {c.Source, c.Replica}} {
		for _, x := range r.suspects(pair[0]) {
			right, name := r.disproved(x, pair[1], c), r.nameOf(pair[0])
			switch rest := x.Without(right); {
			case x.Without(rest).Empty():
			case x.Reason == distrust.Crashed:
				values[CrashedPrefix+name] = meta.Encode(crashedText(x, rest))
			case x.Reason == distrust.Unverified:
				values[UnverifiedPrefix+name] = nil
			case x.Reason != distrust.Tested:
				ended[x.ID] = right
			case pair[0] == c.Source: // its replicas may have got the wrong rows from it
			case rest.Empty() && !slices.ContainsFunc(c.Tables, x.Has):
				r.endTested(values, x, backups.DriftCompared)
			}
		}
	}
	return r.changeTable(values, func(t distrust.Table, now time.Time) distrust.Table {
		t = t.Reloaded(c.Replica, c.Source, c.Began, now)
		for _, x := range r.Wrong.Records {
			if right, found := ended[x.ID]; found && x.IsOf(c.Replica) {
				t = t.Equalled(x, right, c.Source, now)
			} else if found {
				t = t.EndTables(x.ID, right, now)
			}
		}
		proves := func(x distrust.Record) bool {
			right := c.right(x)
			return x.Reason != distrust.Missing && x.Without(right).Empty() && !slices.ContainsFunc(c.Tables, x.Has) &&
				(!x.Open() || !x.IsOf(c.Source))
		}
		t = t.Prove(c.Replica, c.Began, proves).Prove(c.Source, c.Began, proves)
		if c.Full && c.Unverified == 0 {
			t = t.Check(c.Replica, c.Began).Check(c.Source, c.Began)
		}
		return t
	})
}

// unproven returns the records of other servers that a comparison of a server could prove it right about.
func (r *Roster) unproven(uuid string) []distrust.Record {
	return slices.DeleteFunc(slices.Clone(r.Wrong.Records), func(x distrust.Record) bool {
		return x.Proves(uuid) || x.IsOf(uuid) || !x.Reason.Spreads() || len(x.Tables) == 0
	})
}
