package distrust

import (
	"cmp"
	"time"
)

// Copy is a backup or a snapshot.
type Copy struct {
	// UUID is that of its server, or "" if that is unknown. Source means that this server was the source.
	UUID   string
	Source bool
	// The copy was taken between From and To.
	From, To time.Time
	// Handed means that the operator has taken it, so kingbus could not refuse its server.
	Handed bool
}

// Bearing is what a record means for a copy.
type Bearing uint8

// The bearings.
const (
	// Unaffected: the record gives the copy no doubt.
	Unaffected Bearing = iota
	// Replay: the copy itself may be right, but the binlog may lack later changes. So the doubt is only about
	// moments after Record.Since.
	Replay
	// Disputed: the copy is of the source, from a time when it was undecided whether that or a replica was right.
	Disputed
	// Own: the copy is of the record's server, from the time of the fault.
	Own
)

// CopyDoubt is a record that makes a restore from a copy doubtful.
type CopyDoubt struct {
	Record
	Bearing Bearing
}

// Doubting returns the doubts of a restore from a copy.
func (t Table) Doubting(c Copy) (all []CopyDoubt) {
	c.UUID = t.identity(c.UUID)
	for _, r := range t.Records {
		if b := r.bearing(c); b != Unaffected {
			all = append(all, CopyDoubt{r, b})
		}
	}
	return all
}

// bearing judges a copy that has the UUID by which the cluster knows its server.
func (r Record) bearing(c Copy) Bearing {
	own := r.IsOf(c.UUID) || r.Reason == Merged
	sound, proven := r.Sound[c.UUID]
	var (
		checkedByRestore = r.Reason.is(verified)
		// Nothing could prove an unknown server sound, so its doubt ends with the record.
		afterRepair = (own || c.UUID == "") && !r.Until.IsZero() && !c.From.Before(r.Until)
		// A later copy would have been refused, so this one was complete before the fault.
		beforeRefusals = own && r.Reason.is(refused) && !c.Handed && (r.Found.IsZero() || c.From.Before(r.Found))
		duringFault    = own && !c.To.Before(r.Since)
		binlogIsRight  = !r.Reason.is(unlogged)
		provenRight    = proven && !c.From.Before(sound)
		ofLaterSource  = !own && c.Source && !c.From.Before(r.Found)
		duringDispute  = c.From.Before(r.decided())
	)
	switch {
	case checkedByRestore, afterRepair, beforeRefusals:
		return Unaffected
	case duringFault:
		return Own
	case binlogIsRight, provenRight, ofLaterSource && !duringDispute:
		return Unaffected
	case ofLaterSource:
		return Disputed
	}
	return Replay
}

// At reports whether the doubt holds for a restore to a moment.
func (d CopyDoubt) At(moment time.Time) bool { return d.Bearing != Replay || !moment.Before(d.Since) }

// EndsWithRepair reports whether the doubt would end if the replica got the rows of this copy.
func (d CopyDoubt) EndsWithRepair() bool { return d.Bearing == Disputed && d.Open() }

// Describe returns the doubt and the way out as sentences about a copy, such as "backup ID".
func (d CopyDoubt) Describe(what string) string {
	stamp := func(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" }
	cause := d.Why()
	if d.Reason != Merged {
		cause = "at " + cmp.Or(d.Server, d.UUID) + ", " + cause
	}
	if d.Bearing == Disputed {
		cause += ", and the source may have been the wrong server"
	}
	if !d.Found.IsZero() {
		cause += ". kingbus has known that since " + stamp(d.Found)
	}
	cause += ". " + d.wayOut()
	tables := ""
	if len(d.Tables) > 0 {
		tables = " in " + d.Names()
	}
	if d.Bearing != Replay {
		return what + " may lack rows or have wrong ones" + tables + ": " + cause
	}
	restore := "a restore of " + what
	if !d.Since.IsZero() {
		restore += " to a moment after " + stamp(d.Since)
	}
	return restore + " may lack changes that are in no binlog" + tables + ": " + cause
}

// wayOut says how to get a backup without the doubt.
func (d CopyDoubt) wayOut() string {
	const later = "A later backup of the source does not have this doubt"
	if d.Open() {
		return later + " once `kingbus check` no longer shows that finding"
	}
	return later
}
