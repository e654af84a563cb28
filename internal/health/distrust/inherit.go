package distrust

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"kingbus/internal/mysql/doubtmark"
)

// A doubt follows the data: from a donor to its copy, and from a restore to its server.

// Copying describes the copy that a server gets.
type Copying struct {
	// Donor is the UUID of the donor, or "" if that is uncertain. Source means that it was the source.
	Donor  string    `json:"donor,omitempty"`
	Source bool      `json:"source,omitempty"`
	Began  time.Time `json:"began"`
}

// Inherit returns the table in which a server that is getting a copy has the open records of its donor, as suspect
// tables. It can be repeated.
func (t Table) Inherit(uuid, name string, c Copying, now time.Time) Table {
	for _, r := range t.Open(c.Donor) {
		_, wasSource := r.Sound[strings.ToLower(uuid)]
		inherited := func(own Record) bool { return own.Shares(r) && !own.Found.Before(c.Began) }
		switch {
		case r.Pending, r.Reason.is(verified), slices.ContainsFunc(t.Open(uuid), inherited):
			continue
		case r.Reason == Compared && c.Source && wasSource: // this copy ends the difference
			continue
		}
		heir := Record{Reason: Copied, UUID: uuid, Server: name, Origin: r.origin(), Scope: r.Scope, Text: r.Why()}
		if r.Reason == Copied {
			heir.Text = r.Text
		}
		if r.Reason != Missing {
			heir.Digest = r.Digest
		}
		if heir.Empty() { // no comparison of single tables could end it
			heir.Scope = AllTables
		}
		t = t.Add(heir, now)
	}
	return t
}

// SuspectReplicas returns the table in which the tables of a record of the reason Unlogged are suspect at all other
// servers, unless they were found right since. servers has their names by their UUIDs.
func (t Table) SuspectReplicas(r Record, servers map[string]string, now time.Time) Table {
	for _, uuid := range slices.Sorted(maps.Keys(servers)) {
		switch checked := t.Checked[uuid]; {
		case uuid == t.identity(r.UUID):
		case checked.After(r.Found):
			t = t.Prove(uuid, checked, r.Shares)
		default:
			t = t.Suspect(Record{
				Reason: Unreplicated, UUID: uuid, Server: servers[uuid], Origin: r.origin() + " " + uuid,
				Scope: r.Scope, Since: r.Since,
			}, now)
		}
	}
	return t
}

// Rebuilt returns the table after a copy has arrived. It leaves the reasons with a key to their keys.
func (t Table) Rebuilt(uuid string, c Copying, now time.Time) Table {
	t = t.End(func(r Record) bool {
		return r.IsOf(uuid) && !r.Reason.is(ownKey|verified) && r.Found.Before(c.Began) && !r.Recurs.After(c.Began)
	}, now)
	if c.Source {
		t = t.repair(uuid, c.Donor, c.Began, now, func(Record) bool { return true })
	}
	for i, r := range t.Records {
		if r.disputes(uuid) { // it no longer has the rows that have differed
			t.Records[i].Sound = with(r.Sound, strings.ToLower(uuid), time.Time{})
		}
	}
	donor := Copy{UUID: t.identity(c.Donor), Source: c.Source, From: c.Began, To: c.Began}
	t = t.Prove(uuid, now, func(r Record) bool {
		prevails := r.Reason == Compared && r.IsOf(c.Donor) && c.Source && !r.Open() // this copy has ended it
		return c.Donor != "" && r.Found.Before(c.Began) && (prevails || r.bearing(donor) == Unaffected)
	})
	if c.Source {
		return t.Check(uuid, c.Began)
	}
	return t.Check(uuid, t.Checked[strings.ToLower(c.Donor)])
}

// SuspectOthers returns the table after Rebuilt. If that copy has ended a difference, but was not one of the disputed
// source, a third server may still have the rows that have lost. So their tables become suspect there. servers has the
// names of the managed servers by their UUIDs.
func (t Table) SuspectOthers(uuid string, c Copying, servers map[string]string, now time.Time) Table {
	for _, r := range t.Records {
		prevailed := r.IsOf(c.Donor) && c.Source
		if r.Reason != Compared || !r.WasDisputed() || r.Until.Before(c.Began) || !r.IsOf(uuid) && !prevailed {
			continue
		}
		for _, other := range slices.Sorted(maps.Keys(servers)) {
			if !strings.EqualFold(other, uuid) && !strings.EqualFold(other, c.Donor) {
				t = t.Suspect(Record{
					Reason: Copied, UUID: other, Server: servers[other], Origin: r.origin() + " " + other,
					Scope: r.Scope, Text: "a rebuild has ended a difference between two other servers",
				}, now)
			}
		}
	}
	return t
}

// Unrecorded returns the records that the mark of a restore adds for a server whose data are from a time. A mark stays
// in its server and in all copies of it. So it adds nothing if the server has had its records, or if all servers with
// that mark were found right before that time.
func (t Table) Unrecorded(uuid string, mark doubtmark.Mark, at time.Time) (all []Record) {
	id, ended, open := mark.Restored.UTC().Format(time.RFC3339Nano), false, false
	for _, r := range t.Records {
		switch {
		case r.Digest != id:
		case r.IsOf(t.identity(uuid)):
			return nil
		case r.Until.IsZero() || at.Before(r.Until):
			open = true
		default:
			ended = true
		}
	}
	if ended && !open {
		return nil
	}
	for _, d := range mark.Doubts {
		r := Record{Reason: Restored, UUID: uuid, Text: d.Kind, Digest: id, Scope: Scope{More: len(d.Tables) == 0}}
		for _, name := range d.Tables {
			r.Tables = append(r.Tables, name.String())
		}
		// Two restores with the same doubt have the same wrong rows, so neither can prove the other one right.
		r.Scope = r.Join(Scope{})
		r.Origin = fmt.Sprintf("restore/%.8x", sha256.Sum256(fmt.Append(nil, d.Kind, r.Scope)))
		if !slices.ContainsFunc(all, r.Shares) {
			all = append(all, r)
		}
	}
	return all
}
