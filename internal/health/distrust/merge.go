package distrust

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// A job can leave an ended record each hour. So ended records of the same server and reason are merged into one that
// covers their tables, their intervals, and the gap between them. That removes no doubt, and reaches no other server.

// compactRecords is the size from which Compact merges records.
const compactRecords = maxRecords / 2

// Compact returns the table with fewer records, if it has many. It gives none of some copies a new doubt. It keeps a
// table so far below its limit that Encode, which knows no copies, has nothing to merge.
func (t Table) Compact(copies []Copy) Table {
	spares := func(a, b, merged Record) bool {
		return !slices.ContainsFunc(copies, func(c Copy) bool {
			c.UUID = t.identity(c.UUID)
			had := func(r Record) bool { return r.bearing(c) >= merged.bearing(c) && r.Covers(merged.Scope) }
			return merged.bearing(c) != Unaffected && !had(a) && !had(b)
		})
	}
	t.Records = slices.Clone(t.Records)
	for len(t.Records) > compactRecords && t.merge(spares) {
	}
	return t
}

// merge joins two records that allowed accepts, and reports whether there were two. It prefers a short gap and old
// records, because a copy from that gap gets a doubt.
func (t *Table) merge(allowed func(a, b, merged Record) bool) bool {
	var ended []int
	var newest time.Time
	for i, r := range t.Records {
		if !r.Until.IsZero() && !r.Reason.is(rediscovered) {
			ended, newest = append(ended, i), latest(newest, r.Until)
		}
	}
	slices.SortStableFunc(ended, func(i, k int) int {
		a, b := &t.Records[i], &t.Records[k]
		return cmp.Or(cmp.Compare(a.UUID, b.UUID), cmp.Compare(a.Reason, b.Reason), a.Since.Compare(b.Since))
	})
	type pair struct {
		first, second int
		cost          float64
	}
	var pairs []pair
	for n := 1; n < len(ended); n++ {
		if a, b := &t.Records[ended[n-1]], &t.Records[ended[n]]; a.UUID == b.UUID && a.Reason == b.Reason {
			gap, age := max(b.Since.Sub(a.Until), 0), newest.Sub(b.Until)
			pairs = append(pairs, pair{ended[n-1], ended[n], gap.Hours() / (1 + age.Hours())})
		}
	}
	slices.SortStableFunc(pairs, func(a, b pair) int { return cmp.Compare(a.cost, b.cost) })
	for _, p := range pairs {
		a, b := t.Records[p.first], t.Records[p.second]
		if merged := a.mergedWith(b); allowed(a, b, merged) {
			t.Records[p.first] = merged
			t.Records = slices.Delete(t.Records, p.second, p.second+1)
			return true
		}
	}
	return false
}

// mergedWith returns a record that has all doubts of two ended ones. The other one does not begin earlier.
func (r Record) mergedWith(other Record) Record {
	merged := Record{
		ID: r.ID, Reason: r.Reason, UUID: r.UUID, Server: other.Server, Scope: r.Join(other.Scope),
		Text: "more than once", Since: r.Since, Until: latest(r.Until, other.Until),
		Found: slices.MinFunc([]time.Time{r.Found, other.Found}, time.Time.Compare),
	}
	if merged.More && !r.More && !other.More {
		merged.Scope = r.databases().Join(other.databases())
	}
	if !r.Reason.is(unlogged) {
		return merged
	}
	merged.Sound = map[string]time.Time{}
	for uuid, at := range r.Sound {
		if its, both := other.Sound[uuid]; both {
			merged.Sound[uuid] = latest(at, its)
		}
	}
	merged.Sound = with(merged.Sound, anySource, latest(r.decided(), other.decided()))
	return merged
}

// databases returns the scope with names such as shop.* in place of its tables.
func (s Scope) databases() (out Scope) {
	for _, name := range s.Tables {
		schema, _, _ := strings.Cut(name, ".")
		out.Tables = append(out.Tables, schema+".*")
	}
	return out
}

// shrink makes a table smaller, and reports whether it could. It never removes a doubt: two records are merged, or
// else one gives up the names of its tables.
func (t *Table) shrink() bool {
	if t.merge(anyPair) {
		return true
	}
	i := slices.IndexFunc(t.Records, func(r Record) bool { return len(r.Tables) > 0 && !r.Reason.HasKey() })
	if i >= 0 {
		t.Records[i].Scope = AllTables
	}
	return i >= 0
}

func anyPair(_, _, _ Record) bool { return true }
