package roster

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/health/distrust"
	"kingbus/internal/raftlog/meta"
)

// A comparison cannot tell which of two servers has the right rows. So a difference belongs to both, whatever their
// roles become, and one server can have several.

// Difference says that a comparison has found different rows at two servers.
type Difference struct {
	// ID is random, and each comparison that finds different rows renews it.
	ID string `json:"id"`
	// UUID is that of the server with the finding, which was the replica.
	UUID string `json:"uuid"`
	// Other is the UUID of the other server, and With was its name. Other is missing once that server has been found
	// equal to a third one.
	Other string    `json:"other,omitempty"`
	With  string    `json:"with"`
	Found time.Time `json:"found"`
	// Tables has up to 50 names. More means that further tables have differed.
	Tables []string `json:"tables,omitempty"`
	More   bool     `json:"more,omitempty"`
	// Recipient is the UUID of the server whose rebuild has begun, and will end the difference.
	Recipient string `json:"recipient,omitempty"`
	Rebuild
}

// MaxTables limits Difference.Tables.
const MaxTables = distrust.MaxTables

// Beyond maxDifferences, the oldest one whose server is no longer managed makes room.
const maxDifferences = 20

// Exists reports whether the record says anything.
func (d Difference) Exists() bool { return len(d.Tables) > 0 || d.More }

// pair takes the place of a UUID in the list, because a server can have several differences.
func (d Difference) pair() string { return d.UUID + " " + d.Other }

func (d Difference) identity() (pair, detail string) { return d.pair(), d.ID }

// Involves reports whether a server is one of the two.
func (d Difference) Involves(uuid string) bool {
	return uuid != "" && (d.UUID == uuid || d.Other == uuid)
}

// HasDiffered reports whether a server may have the only right rows, even if the other server was removed since.
func (r *Roster) HasDiffered(uuid string) bool {
	return slices.ContainsFunc(differing.all(r), func(d Difference) bool { return d.Involves(uuid) }) ||
		slices.ContainsFunc(r.Wrong.Open(uuid), func(x distrust.Record) bool { return x.Reason == distrust.Tested })
}

// Differences returns the differences that involve the server with a UUID. One whose own server was removed is left
// out until that server is added again.
func (r *Roster) Differences(uuid string) []Difference {
	return slices.DeleteFunc(slices.Clone(differing.all(r)), func(d Difference) bool {
		return d.UUID != uuid && (!d.Involves(uuid) || r.nameOf(d.UUID) == "")
	})
}

// nameOf returns the name of the managed server with a UUID, or "".
func (r *Roster) nameOf(uuid string) string {
	if found := r.WithUUID(uuid); uuid != "" && len(found) > 0 {
		return found[0].Name
	}
	return ""
}

// Differing returns the reasons for health.RowsDiffer at a server. source is the UUID of the present source. The
// other server of a difference has that finding only as the replica of the first one.
func (r *Roster) Differing(uuid, source string) (all []health.Difference) {
	for _, d := range differing.all(r) {
		if !d.Involves(uuid) || d.UUID != uuid && d.UUID != source {
			continue
		}
		x := health.Difference{ID: d.ID, Other: d.Other, With: d.With, Tables: d.Tables, More: d.More}
		if d.UUID != uuid {
			x.Other, x.With = d.UUID, "the source"
		}
		if name := r.nameOf(x.Other); name != "" {
			x.With, x.Managed = name, true
		}
		all = append(all, x)
	}
	for _, x := range r.Wrong.Open(uuid) {
		if x.Reason == distrust.Tested {
			all = append(all, health.Difference{ID: x.ID, Tested: true, Tables: x.Tables, More: x.More})
		}
	}
	return all
}

// SwapDifference replaces a difference, or removes it if with is zero. It returns ErrChanged if a third one is stored.
func (s *Store) SwapDifference(ctx context.Context, old, with Difference) error {
	return s.Update(meta.Automatic(ctx), func(now *Roster) (Change, error) {
		return differing.swap(now, old.pair(), old, with)
	})
}

// carryDifferences adds to a change that a server keeps its differences and its other doubts under a new UUID.
func (r *Roster) carryDifferences(values Change, from, to string) Change {
	if from == to {
		return values
	}
	r.changeTable(values, func(t distrust.Table, now time.Time) distrust.Table { return t.Carry(from, to, now) })
	if !r.HasDiffered(from) {
		return values
	}
	all := slices.Clone(differing.all(r))
	for i, d := range all {
		switch from {
		case d.UUID:
			all[i].UUID = to
		case d.Other:
			all[i].Other = to
		}
	}
	values[formats.DifferencesKey] = differing.encode(r, all)
	return values
}

// Comparison describes the last comparison of a replica.
type Comparison struct {
	// UUID is that of the replica. With is the name of the source, or its UUID if it was not managed.
	UUID  string    `json:"uuid"`
	With  string    `json:"with"`
	Ended time.Time `json:"ended"`
	Counts
	// LastFull is the end of the last full comparison, whatever its result. It is missing if there was none.
	LastFull time.Time `json:"last_full,omitzero"`
}

// Text describes the comparison. differs means that the server has health.RowsDiffer now.
func (c Comparison) Text(differs bool) string {
	result := fmt.Sprintf("%d equal, %d different, %d unverified", c.Equal, c.Different, c.Unverified)
	if c.Different > 0 && !differs {
		result += "; its finding has ended since"
	}
	scope := "all tables"
	if !c.Full {
		scope = "only some tables"
	}
	return fmt.Sprintf("%s UTC with %s, %s: %s", c.Ended.UTC().Format(time.DateTime), c.With, scope, result)
}

// LastComparison returns that of a managed server, or nil if it was never compared as a replica.
func (r *Roster) LastComparison(s mysqlctl.Server) *Comparison {
	if last := r.Of(s.Name).compared; last.UUID != "" && last.UUID == s.UUID {
		return &last
	}
	return nil
}

// Counts has the number of tables with each result.
type Counts struct {
	Equal      int `json:"equal"`
	Different  int `json:"different"`
	Unverified int `json:"unverified"`
	// Full means that no table was left out.
	Full bool `json:"full"`
}

// Passed reports whether all tables were found equal.
func (c Counts) Passed() bool { return c.Full && c.Different == 0 && c.Unverified == 0 }

// Compared is what comparisons have shown about a managed server.
type Compared struct {
	Server string `json:"server"`
	UUID   string `json:"uuid"`
	// Last is missing if the server was never compared as a replica.
	Last *Comparison `json:"last,omitempty"`
	// Differences are those that involve the server, and have not ended.
	Differences []Difference `json:"differences,omitempty"`
	// Suspects are its open records that a comparison can end. Unproven are those of other servers that give its
	// backups a doubt until their tables are compared.
	Suspects []distrust.Record `json:"suspects,omitempty"`
	Unproven []distrust.Record `json:"unproven,omitempty"`
}

// Comparisons returns an element for each managed server.
func (s *Store) Comparisons() []Compared {
	now, all := s.Now(), []Compared{}
	for _, x := range now.servers {
		all = append(all, now.Compared(x))
	}
	return all
}

// Compared returns what comparisons have shown about a managed server.
func (r *Roster) Compared(x mysqlctl.Server) Compared {
	return Compared{x.Name, x.UUID, r.LastComparison(x), r.Differences(x.UUID), r.suspects(x.UUID), r.unproven(x.UUID)}
}

// Result is the result of a comparison.
type Result struct {
	// Source and Replica are the UUIDs of the servers.
	Source  string    `json:"source"`
	Replica string    `json:"replica"`
	Began   time.Time `json:"began"`
	Counts
	// Tables has the names of the first 50 different tables.
	Tables []string `json:"tables,omitempty"`
	// Settled has an entry for each difference and record that the list of comparisons had at the beginning, by its ID.
	// It names those of its tables that are equal now, or no longer exist. A later difference stays as it is.
	Settled map[string][]string `json:"settled,omitempty"`

	// rest has the IDs of the records whose unnamed tables the leader has settled, in one comparison or in several.
	rest map[string]bool
}

// RecordComparison stores the result of a comparison.
func (s *Store) RecordComparison(ctx context.Context, c Result, ended time.Time) error {
	return s.Update(ctx, func(now *Roster) (Change, error) { return now.withResult(c, ended) })
}

// withResult returns the change that stores the result of a comparison.
func (r *Roster) withResult(c Result, ended time.Time) (Change, error) {
	name := r.nameOf(c.Replica)
	if name == "" {
		return nil, ErrNoServer
	}
	last := Comparison{UUID: c.Replica, With: r.nameOf(c.Source), Ended: ended, Counts: c.Counts}
	if last.With == "" {
		last.With = c.Source
	}
	before := r.Of(name).compared
	if c.Full {
		last.LastFull = ended
	} else if before.UUID == c.Replica {
		last.LastFull = before.LastFull
	}
	all := differing.all(r)
	for _, d := range differing.all(r) {
		all = r.settle(all, d, c)
	}
	all = add(all, Difference{
		UUID: c.Replica, Other: c.Source, With: last.With, Found: ended,
		Tables: c.Tables, More: c.Different > len(c.Tables),
	})
	removed := slices.IndexFunc(all, func(d Difference) bool { return r.nameOf(d.UUID) == "" })
	if removed >= 0 && len(all) > maxDifferences {
		all = slices.Concat(all[:removed], all[removed+1:])
	}
	values := r.changeTable(Change{}, func(t distrust.Table, _ time.Time) distrust.Table {
		if before.UUID == c.Replica && before.Passed() && t.Checked[strings.ToLower(c.Replica)].IsZero() {
			return t.Check(c.Replica, before.Ended) // an older version has recorded it
		}
		return t
	})
	values[comparedPrefix+name], values[formats.DifferencesKey] = meta.Encode(last), differing.encode(r, all)
	if t := r.compareTimer; c.Full && !t.Done.IsZero() {
		values[formats.CompareTimerKey] = meta.Encode(compareTimer{Every: t.Every, Done: ended})
	}
	return r.settleRecords(values, c), nil
}

// settle returns the list without what a comparison has disproved of one difference.
func (r *Roster) settle(all []Difference, d Difference, c Result) []Difference {
	pair, rest := d.pair(), d
	passed := (d.Other == c.Source || d.Other == c.Replica) && c.Passed() && d.Found.Before(c.Began)
	if passed && r.nameOf(d.UUID) == "" { // the server that remains is not alone with its rows
		rest.Other = ""
		return add(put(all, pair, Difference{}), rest)
	}
	equal, seen := c.Settled[d.ID]
	if !seen || d.UUID != c.Replica && d.UUID != c.Source {
		return all
	}
	rest.Tables = slices.DeleteFunc(slices.Clone(d.Tables), func(t string) bool { return slices.Contains(equal, t) })
	rest.More = d.More && (!c.Full || c.Unverified > 0)
	switch {
	case d.Involves(c.Replica) && d.Involves(c.Source), d.Other == "":
		return put(all, pair, rest)
	case r.nameOf(d.Other) == "": // nobody can compare with that server, but it may be added again
	case rest.Exists() || d.UUID == c.Source:
		return all
	}
	// The server equals a third one. So the other server may be alone with the right rows.
	moved := Difference{UUID: d.Other, With: r.nameOf(d.UUID), Found: d.Found, Tables: d.Tables, More: d.More}
	return add(put(all, pair, rest), moved)
}

// add returns a list with another difference, which it joins with that of the same servers.
func add(all []Difference, d Difference) []Difference {
	if !d.Exists() {
		return all
	}
	for _, old := range all {
		if old.UUID == d.UUID && old.Other == d.Other || old.UUID == d.Other && old.Other == d.UUID {
			old.Tables, old.More, old.Found = slices.Concat(old.Tables, d.Tables), old.More || d.More, d.Found
			d = old
			d.Recipient, d.Rebuild = "", Rebuild{} // the rows still differ, so that rebuild has failed
			break
		}
	}
	d.ID, d.Tables = rand.Text(), slices.Compact(slices.Sorted(slices.Values(d.Tables)))
	if len(d.Tables) > MaxTables {
		d.Tables, d.More = d.Tables[:MaxTables], true
	}
	return put(all, d.pair(), d)
}
