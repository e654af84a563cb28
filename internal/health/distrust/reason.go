// Package distrust has the one table of all reasons why a server may have wrong rows. It does no I/O.
//
// A Record belongs to the UUID of a server's data. It names its tables, and has an interval: from the last evidence
// that they were right until the repair. An open record is a finding of its server. Any record, open or ended, can
// give a doubt to a backup or a snapshot: see Table.Doubting. A difference also doubts the source: see dispute.go.
//
// The settings of the cluster store the table, and the archive has a copy. Some reasons also have a key of their own,
// which decides whether such a record is open: see keys.go.
package distrust

import (
	"maps"
	"slices"
)

// Reason is why a server may have wrong rows. It is stored, so the values must not change.
type Reason string

// The reasons.
const (
	// Unsynced: it has skipped syncs for a failover. Relaxed: it has crashed with relaxed syncs.
	Unsynced Reason = "unsynced"
	Relaxed  Reason = "relaxed"
	// Partial: it has replicated with table grants. Filtered: it has had a replication filter.
	Partial  Reason = "partial"
	Filtered Reason = "filtered"
	// Hidden: it has errant transactions that its GTID state lacks.
	Hidden Reason = "hidden"
	// Crashed: it has crashed as the source, with tables without transactions.
	Crashed Reason = "crashed"
	// Unverified: kingbus could not check the donor of its rebuild.
	Unverified Reason = "unverified"
	// Corrupt: a backup has found corrupt data in its copy.
	Corrupt Reason = "corrupt"
	// Compared: a comparison has found different rows. Tested: a backup test has.
	Compared Reason = "compared"
	Tested   Reason = "tested"
	// Missing: it has caught up, but lacks tables or other objects of the source.
	Missing Reason = "missing"
	// Unlogged: two backups of the source differ by more than the binlog between them. Unreplicated: it was a replica
	// at that time, or when a table was loaded at the source without the binlog.
	Unlogged     Reason = "unlogged"
	Unreplicated Reason = "unreplicated"
	// OwnValues: it has applied DDL that gives each server its own values, or a REPLACE that costs it child rows.
	OwnValues Reason = "own_values"
	// Repeated takes the place of OwnValues for a statement that recurs, while its tables were last found equal.
	Repeated Reason = "repeated"
	// Restored: it comes from a restore that had a doubt. Copied: the donor of its rebuild had a record.
	Restored Reason = "restored"
	Copied   Reason = "copied"
	// Merged is about all servers. 0.10.0 has stored it in place of old records.
	Merged Reason = "merged"
)

// trait is a set of properties of a reason.
type trait uint16

const (
	// ownKey: the reason has a key of its own in the settings.
	ownKey trait = 1 << iota
	// sudden: the rows were right until about the time when kingbus noticed the reason.
	sudden
	// refused: `kingbus backup create` refuses the server while the record is open.
	refused
	// unlogged: the binlog may lack the right rows, so other servers and a replay may lack them, too.
	unlogged
	// suspect: nothing has shown a difference yet, and a comparison ends the record table by table.
	suspect
	// verified: each backup and each restore checks for this fault itself, so the record gives no doubt.
	verified
	// replicated: all replicas get the reason at once, and may then have the same wrong rows, or different ones.
	replicated
	// logged: the cause is in the binlog, so a difference that follows from it does not doubt the source.
	logged
	// rediscovered: a test or a mark shows the same fault again and again. Only its record tells that it is known,
	// so such records are never merged.
	rediscovered
)

// reasons has a row for each reason. The text is what a server of that reason has done or shown.
var reasons = map[Reason]struct {
	traits trait
	text   string
}{
	Unsynced:     {ownKey | sudden | refused, "it has skipped syncs for a failover, and may have crashed meanwhile"},
	Relaxed:      {ownKey | sudden | refused, "it has crashed with relaxed syncs"},
	Partial:      {ownKey | sudden | refused, "it has replicated with table grants"},
	Filtered:     {ownKey | sudden | refused, "it has had a replication filter"},
	Hidden:       {ownKey | sudden | refused, "it has had errant transactions that its GTID state lacks"},
	Crashed:      {ownKey | sudden | suspect, "it has crashed as the source, and has tables without transactions"},
	Unverified:   {ownKey | sudden | suspect, "its rebuild may have left out rows"},
	Corrupt:      {verified | rediscovered, "a backup has found corrupt data in its copy"},
	Compared:     {ownKey | unlogged, "a comparison has found different rows"},
	Tested:       {ownKey | unlogged | rediscovered, "a backup test has found different rows"},
	Missing:      {unlogged, "it has caught up, but lacks objects of the source"},
	Unlogged:     {unlogged | rediscovered, "a backup test has found changes that are in no binlog"},
	Unreplicated: {suspect | replicated, "kingbus has found changes at its source that are in no binlog"},
	OwnValues:    {sudden | suspect | replicated | logged, "it has applied a statement that can give it other rows"},
	Repeated:     {verified | logged, "it keeps applying a statement that has not given it other rows so far"},
	Restored:     {suspect | rediscovered, "it comes from a restore that had a doubt"},
	Copied:       {sudden | suspect, "it is a copy of a server that may have wrong rows"},
	Merged:       {unlogged, "kingbus has found more faults of servers than it can keep apart"},
}

// Reasons returns all reasons, sorted.
func Reasons() []Reason { return slices.Sorted(maps.Keys(reasons)) }

func (r Reason) is(t trait) bool { return reasons[r].traits&t != 0 }

// Suspect reports whether the reason makes tables only suspect. A comparison then ends it table by table.
func (r Reason) Suspect() bool { return r.is(suspect) }

// Refused reports whether `kingbus backup create` refuses a server while it has the reason.
func (r Reason) Refused() bool { return r.is(refused) }

// Spreads reports whether other servers and a replay may have the fault, too, because the binlog may lack the
// right rows.
func (r Reason) Spreads() bool { return r.is(unlogged) }

// HasKey reports whether the reason has a key of its own, through which its records begin and end.
func (r Reason) HasKey() bool { return r.is(ownKey) }
