package distrust

import (
	"slices"
	"time"
)

// SharedBy reports whether another server has the same doubt about all tables of the record. others are the open
// records of that server.
func (r Record) SharedBy(others []Record) bool {
	return slices.ContainsFunc(others, func(its Record) bool {
		return its.Shares(r) && its.Covers(r.Scope)
	})
}

// SuspectBeyond returns the records that make tables of a server suspect, and that another server does not share.
func (t Table) SuspectBeyond(uuid, other string) []Record {
	others := t.Open(other)
	return slices.DeleteFunc(t.Open(uuid), func(r Record) bool { return !r.Reason.Suspect() || r.SharedBy(others) })
}

// Resembles reports whether the servers of two records may have the same wrong rows, although they share no doubt.
// That matters once one of these replicas is the source.
func (r Record) Resembles(other Record) bool {
	return r.Reason == other.Reason && r.Reason.is(replicated)
}

// Equalled is EndTables for a record of a replica whose tables have equalled those of the source. If the source has a
// record that resembles it, both may be wrong. So the replica shares that doubt from now on.
func (t Table) Equalled(r Record, equal Scope, source string, now time.Time) Table {
	t = t.EndTables(r.ID, equal, now)
	for _, its := range t.Open(source) {
		heir := its
		heir.UUID, heir.Server, heir.Origin = r.UUID, r.Server, its.origin()
		heir.Tables = slices.DeleteFunc(slices.Clone(equal.Tables), func(name string) bool { return !its.Has(name) })
		heir.More = equal.More && r.More && its.More
		if its.Resembles(r) && !heir.Empty() && !heir.SharedBy(t.Open(r.UUID)) {
			t = t.Add(heir, now)
		}
	}
	return t
}
