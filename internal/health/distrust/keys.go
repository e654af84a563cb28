package distrust

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/formats"
)

// Some reasons have a key of their own in the settings. It has the state of their detection and of a rebuild, and
// data before format 12 has only these keys. 0.10.0 reads and writes them, too. So the table follows them: what a key
// has is an open record, and what it has lost is an ended one.

// Settings are the values of a cluster's settings, or the part of them that the archive has.
type Settings = map[string]json.RawMessage

// listKeys has the keys that are lists of elements.
var listKeys = map[string]Reason{
	formats.UnsyncedKey: Unsynced, formats.RelaxedKey: Relaxed, formats.PartialKey: Partial,
	formats.FilteredKey: Filtered, formats.HiddenKey: Hidden, formats.DifferencesKey: Compared,
	formats.DriftsKey: Tested,
}

// namedKeys has the prefixes of the keys that have a text, by the name of a managed server.
var namedKeys = map[string]Reason{formats.UnverifiedPrefix: Unverified, formats.CrashedPrefix: Crashed}

// element has the fields of all lists that the table needs.
type element struct {
	UUID, Shown, Other, Server, Copy string
	Scope
	Crash               struct{ ID string }
	Since, Found, Until time.Time
}

// Concerns reports whether the change of a key can change the table.
func Concerns(key string) bool {
	prefix, _, _ := strings.Cut(key, "/")
	return key == formats.DistrustKey || listKeys[key] != "" || namedKeys[prefix+"/"] != "" ||
		prefix+"/" == formats.ServerPrefix
}

// Follow returns the table after a change of the reasons' own keys at a time.
func (t Table) Follow(values Settings, now time.Time) Table {
	names := Servers(values)
	wanted := slices.Concat(listed(values, names), named(values, names))
	for i, w := range wanted {
		if w.Reason == Tested { // a backup knows only the UUID that its server shows
			wanted[i].UUID = t.identity(w.UUID)
			wanted[i].Server = cmp.Or(names[wanted[i].UUID], w.Server)
		}
	}
	for _, r := range t.Records {
		// A key by name ends with the removal of its server, and the archive has none. But the data stays the same.
		byName := r.Reason == Unverified || r.Reason == Crashed
		if !r.Open() || !r.Reason.HasKey() || byName && names[r.UUID] == "" {
			continue
		}
		var still Scope
		until := now
		for _, w := range wanted {
			switch {
			case !w.continues(r):
			case w.Open():
				still = still.Join(w.Scope)
			default:
				until = w.Until
			}
		}
		if r.Reason != Tested || still.Empty() { // that key has no tables
			t = t.EndTables(r.ID, r.Without(still), until)
		}
	}
	for _, w := range wanted {
		t = t.adopt(w, now)
	}
	return t.followDisputes(names, now)
}

// continues reports whether a record from a key is about the same fault as one of the table.
func (r Record) continues(stored Record) bool {
	return r.Reason == stored.Reason && stored.IsOf(r.UUID) && (r.Reason != Tested || r.Found.Equal(stored.Found))
}

// AddTested returns the table with a record of the reason Tested. Of a known one, it takes only the end and the sound
// servers, unless these are disputed. The record needs a Found, which identifies it.
func (t Table) AddTested(r Record) Table {
	r.Reason, r.UUID = Tested, t.identity(r.UUID)
	if !r.Open() {
		t = t.End(r.continues, r.Until)
	}
	t = t.adopt(r, r.Found)
	t.Records = slices.Clone(t.Records)
	for i, stored := range t.Records {
		if !r.continues(stored) || stored.WasDisputed() {
			continue
		}
		for uuid, at := range r.Sound {
			if old, known := stored.Sound[t.identity(uuid)]; !known || at.Before(old) {
				t.Records[i].Sound = with(t.Records[i].Sound, t.identity(uuid), at)
			}
		}
	}
	return t
}

// Disproved reports whether the interval of a drift is empty, because its only backup has passed another test.
func Disproved(since, until time.Time) bool { return !until.IsZero() && !until.After(since) }

// adopt returns the table with the part of a key's record that it lacks.
func (t Table) adopt(w Record, now time.Time) Table {
	if w.Pending && !w.Open() {
		t.Records = slices.DeleteFunc(slices.Clone(t.Records), w.continues)
		return t
	}
	for i, r := range t.Records {
		switch {
		case !w.continues(r):
		case w.Reason == Tested:
			return t
		case r.Open():
			w.Scope = w.Without(r.Scope)
			if r.Pending && !w.Pending {
				t.Records = slices.Clone(t.Records)
				t.Records[i].Pending = false
			}
		}
	}
	if w.Empty() {
		return t
	}
	t = t.Add(w, now)
	// All nodes must show the same ID before one has stored it.
	r := &t.Records[len(t.Records)-1]
	r.ID = fmt.Sprintf("%s/%s/%d/%d", r.Reason, r.UUID, max(r.Found.UnixMilli(), 0), len(t.Records))
	return t
}

// listed returns the records of the keys that are lists.
func listed(values Settings, names map[string]string) (all []Record) {
	for _, key := range slices.Sorted(maps.Keys(listKeys)) {
		var list []element
		if json.Unmarshal(values[key], &list) != nil {
			continue
		}
		for _, e := range list {
			r := Record{
				Reason: listKeys[key], UUID: e.UUID, Server: cmp.Or(names[strings.ToLower(e.UUID)], e.Server),
				Scope: AllTables, Since: e.Since, Found: e.Found, Until: e.Until,
			}
			switch {
			case e.UUID == "", r.Reason == Relaxed && e.Crash.ID == "":
				continue
			case r.Reason == Unsynced: // only the server knows whether it has restarted
				r.Pending = e.Copy == ""
			case r.Reason == Compared:
				r.Scope = e.Scope
			case r.Reason == Tested:
				r.Pending = Disproved(e.Since, e.Until)
			}
			if e.Other != "" { // it was the source: see followDisputes
				r.Sound = with(nil, strings.ToLower(e.Other), e.Found)
			}
			all = append(all, r)
			r.UUID = e.Shown
			if e.Shown != "" {
				all = append(all, r)
			}
		}
	}
	return all
}

// plainTables matches a list of names that need no quotes.
var plainTables = regexp.MustCompile(`^\w+\.\w+(, \w+\.\w+)*$`)

// CrashedScope returns the tables that a value of formats.CrashedPrefix names.
func CrashedScope(text string) Scope {
	if !plainTables.MatchString(text) {
		return AllTables
	}
	return Scope{Tables: strings.Split(text, ", ")}
}

// named returns the records of the keys by name.
func named(values Settings, names map[string]string) (all []Record) {
	for _, uuid := range slices.Sorted(maps.Keys(names)) {
		for _, prefix := range slices.Sorted(maps.Keys(namedKeys)) {
			r := Record{Reason: namedKeys[prefix], UUID: uuid, Server: names[uuid], Scope: AllTables}
			if json.Unmarshal(values[prefix+r.Server], &r.Text) != nil || r.Text == "" {
				continue
			}
			if r.Reason == Crashed {
				r.Scope = CrashedScope(r.Text)
			}
			all = append(all, r)
		}
	}
	return all
}

// Servers returns the names of the managed servers by their UUIDs.
func Servers(values Settings) map[string]string {
	names := map[string]string{}
	for key, value := range values {
		var s struct{ UUID string }
		name, found := strings.CutPrefix(key, formats.ServerPrefix)
		if !found || json.Unmarshal(value, &s) != nil || s.UUID == "" {
			continue
		}
		if uuid := strings.ToLower(s.UUID); names[uuid] == "" || name < names[uuid] { // MariaDBs can have the same one
			names[uuid] = name
		}
	}
	return names
}
