package distrust

import "slices"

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
