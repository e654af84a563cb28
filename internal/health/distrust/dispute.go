package distrust

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// If two servers differ and the binlog does not explain that, either can be the wrong one. The record belongs to the
// replica, and its Sound has the dispute about the other server:
//
//	state                            Sound[the source at Found]   Sound[anySource]
//	undecided                        never                        never
//	the replica was removed          never                        the removal
//	repaired from that source        Found                        the repair
//	the cause is in the binlog       always                       Found
//
// Any other end, such as an acceptance or a rebuild after a switch, leaves the entries as they are. So the copies of
// the source keep their doubt up to Until.

// anySource is the key of Record.Sound for whichever server is the source. Without it, Found applies.
const anySource = "source"

var (
	never  = time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)
	always = time.Unix(0, 0).UTC()
)

// RepairKind is the kind of doubt in the mark of a replica that was restored from a Disputed backup of its source.
const RepairKind = "disputed"

// decided returns from when the rows of the source count as the right ones.
func (r Record) decided() time.Time {
	at, disputed := r.Sound[anySource]
	switch {
	case !disputed:
		return r.Found
	case !r.Until.IsZero() && r.Until.Before(at):
		return r.Until
	}
	return at
}

// undecided reports whether the replica may still turn out to be the right server.
func (r Record) undecided() bool { return r.Open() && r.disputes(anySource) }

// disputes reports whether a server has differed from that of the record, and has not been found right since.
func (r Record) disputes(uuid string) bool { return r.Sound[strings.ToLower(uuid)].Equal(never) }

// Proves reports whether a server is known to have had the source's rows of the record's tables since some time.
func (r Record) Proves(uuid string) bool {
	_, listed := r.Sound[strings.ToLower(uuid)]
	return listed && !r.disputes(uuid)
}

// sourceWasRight reports whether the source of the finding needs no doubt.
func (r Record) sourceWasRight() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(r.Sound)), func(at time.Time) bool {
		return !at.After(r.Found)
	})
}

// WasDisputed reports whether the record has a dispute, and no repair has shown that the source was right.
func (r Record) WasDisputed() bool {
	_, disputed := r.Sound[anySource]
	return disputed && !r.sourceWasRight()
}

// Dispute returns the table in which the open records that match begin their dispute with a source. source may be "".
func (t Table) Dispute(matches func(Record) bool, source string) Table {
	t.Records = slices.Clone(t.Records)
	for i, r := range t.Records {
		if !r.Open() || !matches(r) {
			continue
		}
		ofSource, ofAny := never, never
		if t.explains(r) {
			ofSource, ofAny = always, latest(r.Found, always)
		}
		t.Records[i].Sound = with(nil, anySource, ofAny)
		if source != "" {
			t.Records[i].Sound[t.identity(source)] = ofSource
		}
	}
	return t
}

// explains reports whether the server of a record has applied statements that account for all its tables.
func (t Table) explains(r Record) bool {
	var explained []string
	for _, cause := range t.Open(r.UUID) {
		if cause.Reason.is(logged) {
			explained = append(explained, cause.Tables...)
		}
	}
	return r.Without(Scope{Tables: explained}).Empty()
}

// followDisputes begins the disputes of new comparisons. Nobody can switch to a removed server, so the dispute rests
// until it is added again. servers has the managed ones, unless now is zero.
func (t Table) followDisputes(servers map[string]string, now time.Time) Table {
	for _, r := range t.Records {
		if _, begun := r.Sound[anySource]; r.Open() && r.Reason == Compared && !begun {
			source := ""
			for uuid, at := range r.Sound {
				if !at.After(r.Found) {
					source = uuid
				}
			}
			t = t.Dispute(func(x Record) bool { return x.ID == r.ID }, source)
		}
	}
	t.Records = slices.Clone(t.Records)
	for i, r := range t.Records {
		switch managed := servers[r.UUID] != ""; {
		case now.IsZero(), !r.Open(), !r.WasDisputed(), managed == r.undecided():
		case managed: // a server that has equalled the source meanwhile is disputed, too
			sound := with(r.Sound, anySource, never)
			maps.DeleteFunc(sound, func(_ string, at time.Time) bool { return !at.Equal(never) })
			t.Records[i].Sound = sound
		default:
			t.Records[i].Sound = with(r.Sound, anySource, latest(now, r.Found.Add(time.Nanosecond)))
		}
	}
	return t
}

// repairedFrom returns the record after its server has got the rows of a source, at a time.
func (r Record) repairedFrom(source string, now time.Time) Record {
	if r.disputes(source) {
		decided := slices.MinFunc([]time.Time{r.decided(), now}, time.Time.Compare)
		r.Sound = with(with(r.Sound, anySource, decided), strings.ToLower(source), latest(r.Found, always))
	}
	return r
}

// repair returns the table in which a replica has got the rows of a source. The repair began at a time, and concerns
// the records that were open then, and that match.
func (t Table) repair(replica, source string, began, now time.Time, matches func(Record) bool) Table {
	t.Records = slices.Clone(t.Records)
	for i, r := range t.Records {
		if r.IsOf(replica) && r.Found.Before(began) && (r.Until.IsZero() || !r.Until.Before(began)) && matches(r) {
			t.Records[i] = r.repairedFrom(source, now)
		}
	}
	return t
}

// Reloaded returns the table after a comparison that began at a time. Equal rows alone do not show which server was
// repaired. But if the comparison has ended a difference of a replica that was restored from a Disputed backup, that
// restore was the repair.
func (t Table) Reloaded(replica, source string, began, now time.Time) Table {
	return t.repair(replica, source, began, now, func(r Record) bool {
		return !r.Open() && slices.ContainsFunc(t.Records, func(x Record) bool {
			return x.Reason == Restored && x.Text == RepairKind && x.IsOf(replica) && x.Found.After(r.Found)
		})
	})
}

// Carry returns the table in which a server keeps its open records under a new UUID. The caller changes the key of
// the differences.
func (t Table) Carry(from, to string, now time.Time) Table {
	t.Records = slices.Clone(t.Records)
	for i, r := range t.Records {
		if !r.Open() || !r.IsOf(from) || r.Reason.HasKey() && r.Reason != Compared {
			continue
		}
		if r.WasDisputed() { // the new record has the dispute for the whole interval
			t.Records[i].Sound = with(r.Sound, anySource, latest(r.Found, always))
			for uuid := range r.Sound {
				t.Records[i] = t.Records[i].repairedFrom(uuid, now)
			}
		}
		r.UUID, r.Origin = to, r.origin()
		t = t.Add(r, now)
	}
	return t.Alias(to, to)
}

func latest(a, b time.Time) time.Time { return slices.MaxFunc([]time.Time{a, b}, time.Time.Compare) }
