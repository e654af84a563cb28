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

// Doubt is a record that makes a restore from a copy doubtful.
type Doubt struct {
	Record
	// Replay means that the copy itself may be right. The doubt is then only about moments after Since.
	Replay bool
}

// Doubting returns the doubts of a restore from a copy.
func (t Table) Doubting(c Copy) (all []Doubt) {
	c.UUID = t.identity(c.UUID)
	for _, r := range t.Records {
		ended := !r.Until.IsZero() && !c.From.Before(r.Until)
		own := r.IsOf(c.UUID) || r.Reason == Merged
		sound, proven := r.Sound[c.UUID]
		switch {
		case r.Reason.is(verified), ended && (own || c.UUID == ""): // nothing could prove an unknown server sound
		case own && r.Reason.is(refused) && !c.Handed && (r.Found.IsZero() || c.From.Before(r.Found)):
		case own && !c.To.Before(r.Since):
			all = append(all, Doubt{Record: r})
		case !r.Reason.is(unlogged):
		case !own && c.Source && !c.From.Before(r.Found), proven && !c.From.Before(sound):
		default:
			all = append(all, Doubt{r, true})
		}
	}
	return all
}

// At reports whether the doubt holds for a restore to a moment.
func (d Doubt) At(moment time.Time) bool { return !d.Replay || !moment.Before(d.Since) }

// Describe returns the doubt as a sentence about a copy, such as "backup ID".
func (d Doubt) Describe(what string) string {
	stamp := func(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" }
	cause := d.Why()
	if d.Reason != Merged {
		cause = "at " + cmp.Or(d.Server, d.UUID) + ", " + cause
	}
	if !d.Found.IsZero() {
		cause += ". kingbus has known that since " + stamp(d.Found)
	}
	tables := ""
	if len(d.Tables) > 0 {
		tables = " in " + d.Names()
	}
	if !d.Replay {
		return what + " may lack rows or have wrong ones" + tables + ": " + cause
	}
	restore := "a restore of " + what
	if !d.Since.IsZero() {
		restore += " to a moment after " + stamp(d.Since)
	}
	return restore + " may lack changes that are in no binlog" + tables + ": " + cause +
		". A later backup of the source does not have this doubt"
}
