package distrust

import (
	"cmp"
	"crypto/rand"
	"maps"
	"slices"
	"strings"
	"time"
)

// Table has all records. Its methods return a changed copy. stored.go says how the settings hold it.
type Table struct {
	// Records has the oldest one first.
	Records []Record `json:"records,omitempty"`
	// Checked has the last evidence that a server had all rows of the source, by its UUID.
	Checked map[string]time.Time `json:"checked,omitempty"`
	// Known has the UUID by which the cluster knows a server, if a restore has given it another one, by that other one.
	Known map[string]string `json:"known,omitempty"`
	// Intended has the Digest of each lack of objects that an operator has accepted. A backup asks no node.
	Intended []string `json:"intended,omitempty"`
}

// Limits of a table. Beyond the first two, ended records are merged.
const (
	maxRecords = 300
	maxBytes   = 256 << 10
	maxServers = 50
	maxText    = 400
)

// Open returns the open records of the server with a UUID.
func (t Table) Open(uuid string) []Record {
	return slices.DeleteFunc(slices.Clone(t.Records), func(r Record) bool { return !r.Open() || !r.IsOf(uuid) })
}

// Add returns the table with a record that was found at a time. Without a Since, its interval begins at the last
// evidence about its server, or at that time for a reason that kingbus notices at once.
func (t Table) Add(r Record, now time.Time) Table {
	r.ID, r.UUID, r.Scope = rand.Text(), strings.ToLower(r.UUID), r.Join(Scope{})
	r.Text = strings.ToValidUTF8(r.Text[:min(len(r.Text), maxText)], "")
	if r.Found.IsZero() {
		r.Found = now.UTC()
	}
	switch checked := t.Checked[r.UUID]; {
	case !r.Since.IsZero(), r.Reason == Restored:
	case r.Reason.is(sudden):
		r.Since = r.Found
	case checked.Before(r.Found):
		r.Since = checked
	}
	t.Records = append(slices.Clip(t.Records), r)
	return t
}

// Suspect is Add, unless the server has had a record with the same Origin. The new record takes in an open one of the
// same reason that no other server shares, so that each migration does not add a finding.
func (t Table) Suspect(r Record, now time.Time) Table {
	r.UUID = t.identity(r.UUID)
	if slices.ContainsFunc(t.Records, func(old Record) bool { return old.IsOf(r.UUID) && old.Shares(r) }) {
		return t
	}
	for _, old := range t.Open(r.UUID) {
		shared := slices.ContainsFunc(t.Records, func(x Record) bool { return x.Shares(old) && !x.IsOf(old.UUID) })
		if old.Reason == r.Reason && !shared {
			r.Scope = r.Join(old.Scope)
			t = t.End(func(x Record) bool { return x.ID == old.ID }, now)
		}
	}
	return t.Add(r, now)
}

// Recur returns the table in which the first open record that matches has another Recurs, and whether there is one.
func (t Table) Recur(matches func(Record) bool, until time.Time) (Table, bool) {
	i := slices.IndexFunc(t.Records, func(r Record) bool { return r.Open() && matches(r) })
	if i >= 0 {
		t.Records = slices.Clone(t.Records)
		t.Records[i].Recurs = until.UTC()
	}
	return t, i >= 0
}

// End returns the table in which the open records that match have ended.
func (t Table) End(matches func(Record) bool, now time.Time) Table {
	t.Records = slices.Clone(t.Records)
	for i, r := range t.Records {
		if r.Open() && matches(r) {
			t.Records[i].end(now)
		}
	}
	return t
}

// end ends a record. A zero time is unknown.
func (r *Record) end(now time.Time) {
	r.gone = now.IsZero()
	if r.Until = now.UTC(); !r.gone && r.Reason != Tested && now.Before(r.Found) { // the nodes' clocks can differ
		r.Until = r.Found
	}
}

// EndTables returns the table in which an open record has ended for some tables. An ended record keeps their interval.
func (t Table) EndTables(id string, right Scope, now time.Time) Table {
	i := slices.IndexFunc(t.Records, func(r Record) bool { return r.Open() && r.ID == id })
	if i < 0 {
		return t
	}
	r := t.Records[i]
	rest := r.Without(right)
	switch ended := r.Without(rest); {
	case ended.Empty():
	case rest.Empty():
		return t.End(func(r Record) bool { return r.ID == id }, now)
	default:
		t.Records = slices.Clone(t.Records)
		t.Records[i].Scope, r.Scope = rest, ended
		r.end(now)
		t.Records = slices.Insert(t.Records, i, r)
	}
	return t
}

// Prove returns the table with the evidence that the server with a UUID had the source's rows at a time. right says
// for which records that holds. It counts only for those that were found earlier, and not while the source itself
// may be the wrong server.
func (t Table) Prove(uuid string, at time.Time, right func(Record) bool) Table {
	uuid, t.Records = strings.ToLower(uuid), slices.Clone(t.Records)
	for i, r := range t.Records {
		news := r.Reason.is(unlogged) && !r.IsOf(uuid) && !r.Proves(uuid) && r.Found.Before(at)
		if news && !r.undecided() && right(r) {
			t.Records[i].Sound = with(r.Sound, uuid, at)
		}
	}
	return t
}

// Check returns the table with another Checked for the server with a UUID. A zero time removes the evidence.
func (t Table) Check(uuid string, at time.Time) Table {
	t.Checked = with(t.Checked, strings.ToLower(uuid), at)
	return t
}

// Alias returns the table in which the server with a UUID shows another one.
func (t Table) Alias(uuid, shown string) Table {
	uuid, shown = strings.ToLower(uuid), strings.ToLower(shown)
	if uuid == shown && t.Known[shown] == "" {
		return t
	}
	known := map[string]string{}
	maps.Copy(known, t.Known)
	delete(known, shown)
	if uuid != shown && len(known) < maxRecords {
		known[shown] = uuid
	}
	t.Known = known
	return t
}

// identity returns the UUID by which the cluster knows the server that shows one.
func (t Table) identity(shown string) string {
	shown = strings.ToLower(shown)
	return cmp.Or(t.Known[shown], shown)
}

// with returns a copy of some times with another one. The oldest one makes room, which can only add doubts.
func with(times map[string]time.Time, uuid string, at time.Time) map[string]time.Time {
	out := map[string]time.Time{}
	maps.Copy(out, times)
	delete(out, uuid)
	if at.IsZero() {
		return out
	}
	if len(out) >= maxServers {
		byTime := func(a, b string) int { return out[a].Compare(out[b]) }
		delete(out, slices.MinFunc(slices.Sorted(maps.Keys(out)), byTime))
	}
	out[uuid] = at.UTC()
	return out
}

// Expire returns the table without the records that ended before the oldest data which can be restored. The record of
// a restore stays, because the mark at its server would bring it back.
func (t Table) Expire(oldest time.Time) Table {
	t.Records = slices.DeleteFunc(slices.Clone(t.Records), func(r Record) bool {
		return !r.Until.IsZero() && r.Until.Before(oldest) && r.Reason != Restored
	})
	return t
}

// Stamp returns the table in which the changes that Read has found in the keys of the reasons have a time.
func (t Table) Stamp(now time.Time) Table {
	t.Records = slices.DeleteFunc(slices.Clone(t.Records), func(r Record) bool { return r.Pending && !r.Open() })
	for i := range t.Records {
		r := &t.Records[i]
		if r.Found.IsZero() {
			r.Found = now.UTC()
		}
		if r.gone {
			r.end(now)
		}
	}
	return t
}
