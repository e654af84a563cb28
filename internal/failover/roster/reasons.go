package roster

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"kingbus/internal/base/formats"
	"kingbus/internal/health"
	"kingbus/internal/raftlog/meta"
)

// The cluster stores one list of servers for each reason to distrust their data. This file has the rules that all
// lists share. A record belongs to the UUID of its server, so it outlasts `kingbus server remove`, and the loss of
// all servers. It ends with a rebuild, or when an operator accepts its finding.

// reasons has a row for each reason.
var reasons = []anyReason{unsynced, relaxed, partial, filtered, hidden, differing}

var (
	unsynced = reason[Unsynced]{key: formats.UnsyncedKey, finding: health.CrashedUnsynced, gates: true}
	relaxed  = reason[Relaxed]{
		key: formats.RelaxedKey, finding: health.CrashedRelaxed, accepted: Relaxed.withoutCrash, limit: maxRelaxed,
	}
	partial = reason[Partial]{key: formats.PartialKey, finding: health.PartialReplica, gates: true}
	hidden  = reason[Hidden]{key: formats.HiddenKey, gates: true}
	// A Difference is about two servers, so both UUIDs are its identity.
	differing = reason[Difference]{key: formats.DifferencesKey, finding: health.RowsDiffer}
	filtered  = reason[Filtered]{key: formats.FilteredKey, finding: health.RemovedFilter, limit: maxFiltered}
)

// reason describes one list. Its records have the type T.
type reason[T record] struct {
	// key is the setting that has the list.
	key string
	// finding is the code of the finding that an operator can accept, or "".
	finding string
	// accepted returns what remains of a record after that. If it is nil, nothing remains.
	accepted func(T) T
	// gates means that a record can make Gate refuse reads from its server, or following it.
	gates bool
	// Beyond limit records, the oldest one of a server that is no longer managed makes room. 0 means never.
	limit int
}

// record is what a list says about one server.
type record interface {
	// Exists reports whether the record says anything. Other records are not stored, and count as equal.
	Exists() bool
	// identity returns the UUID of the server, and the health.Finding.Detail of the record's finding.
	identity() (uuid, detail string)
}

// anyReason is a reason with any type of records.
type anyReason interface {
	read(r *Roster)
	mayRefuse(r *Roster) bool
	accepts(f health.Finding) bool
	accept(now *Roster, findings health.Findings, values Change) error
}

// Rebuild is the part of a record that says that its server is getting a copy. It is zero until one begins.
type Rebuild struct {
	// Copy has transactions of the donor. CopyStarted is the start of the process that gets the copy.
	Copy        string `json:"copy,omitempty"`
	CopyStarted int64  `json:"copy_started,omitempty"`
	// CopyFiles is mysqlctl.Conn.FilesSinceCopy before the copy.
	CopyFiles int `json:"copy_files,omitempty"`
}

// read decodes the list for a new Roster.
func (x reason[T]) read(r *Roster) {
	var all []T
	lenient(r.Values[x.key], &all)
	r.distrusted[x.key] = all
}

// all returns the list. Do not change it.
func (x reason[T]) all(r *Roster) []T {
	all, _ := r.distrusted[x.key].([]T)
	return all
}

func (x reason[T]) mayRefuse(r *Roster) bool { return x.gates && len(x.all(r)) > 0 }

func isAbout[T record](record T, uuid string) bool {
	own, _ := record.identity()
	return strings.EqualFold(own, uuid)
}

// of returns the record of the server with a UUID, or the zero value.
func (x reason[T]) of(r *Roster, uuid string) (record T, found bool) {
	all := x.all(r)
	if i := slices.IndexFunc(all, func(record T) bool { return isAbout(record, uuid) }); i >= 0 {
		return all[i], true
	}
	return record, false
}

// put replaces the record of a server in a copy of a list. A record that says nothing removes it.
func put[T record](all []T, uuid string, with T) []T {
	all = slices.DeleteFunc(slices.Clone(all), func(old T) bool { return isAbout(old, uuid) })
	if with.Exists() {
		all = append(all, with)
	}
	return all
}

// encode returns the value of the setting for a changed list.
func (x reason[T]) encode(now *Roster, all []T) json.RawMessage {
	if x.limit > 0 && len(all) > x.limit {
		gone := slices.IndexFunc(all, func(record T) bool {
			uuid, _ := record.identity()
			return len(now.WithUUID(uuid)) == 0
		})
		if gone >= 0 {
			all = slices.Concat(all[:gone], all[gone+1:])
		}
	}
	if len(all) == 0 {
		return nil
	}
	return meta.Encode(all)
}

// with returns the value of the setting in which a server has another record.
func (x reason[T]) with(now *Roster, uuid string, record T) json.RawMessage {
	return x.encode(now, put(x.all(now), uuid, record))
}

// swap returns the change that replaces the record of a server, or none if the server has the new one already. It
// returns ErrChanged unless the stored record equals old in all fields, because the caller has judged only that one.
func (x reason[T]) swap(now *Roster, uuid string, old, with T) (Change, error) {
	stored, _ := x.of(now, uuid)
	is := func(other T) bool { return reflect.DeepEqual(stored, other) || !stored.Exists() && !other.Exists() }
	switch {
	case is(with):
		return nil, nil
	case !is(old):
		return nil, ErrChanged
	}
	return Change{x.key: x.with(now, uuid, with)}, nil
}

func (x reason[T]) accepts(f health.Finding) bool { return x.finding != "" && f.ID == x.finding }

// accept adds to a change of the settings that an operator has verified the servers of some findings.
func (x reason[T]) accept(now *Roster, findings health.Findings, values Change) error {
	stored := x.all(now)
	all := stored
	for _, f := range findings {
		if !x.accepts(f) {
			continue
		}
		// The switch may have seen transactions that the server has lost since.
		if sw := now.Last(); sw != nil && sw.Fenced() && sw.To == f.Server {
			return ErrBusy
		}
		i := slices.IndexFunc(stored, func(record T) bool {
			_, detail := record.identity()
			return detail == f.Detail
		})
		if i < 0 { // it is not stored yet, or the server has a later record, which the operator has not seen
			return fmt.Errorf("%s: %w: see `kingbus check`, and try again", f.Server, ErrChanged)
		}
		var rest T
		if x.accepted != nil {
			rest = x.accepted(stored[i])
		}
		uuid, _ := stored[i].identity()
		all = put(all, uuid, rest)
		values[x.key] = x.encode(now, all)
	}
	return nil
}
