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
	doubts := t.Doubting(Copy{UUID: c.Donor, Source: c.Source, From: c.Began, To: c.Began})
	t = t.Prove(uuid, now, func(r Record) bool {
		return c.Donor != "" && r.Found.Before(c.Began) &&
			!slices.ContainsFunc(doubts, func(d Doubt) bool { return d.ID == r.ID })
	})
	if c.Source {
		return t.Check(uuid, c.Began)
	}
	return t.Check(uuid, t.Checked[strings.ToLower(c.Donor)])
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
