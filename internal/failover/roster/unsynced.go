package roster

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"kingbus/internal/base/formats"
	"kingbus/internal/health"
	"kingbus/internal/raftlog/meta"
)

// A server that skips syncs can lose rows in a crash of its machine, and keep their GTIDs. So the cluster has a
// record from before the first skipped sync until the same process has synced both logs. After a restart, only
// a rebuild or an operator removes the record. It belongs to the UUID, so it outlasts `kingbus server remove`.

// Unsynced is an element of the value of formats.UnsyncedKey.
type Unsynced struct {
	// ID is random. So a leader does not remove a later record than the one for which it has synced.
	ID   string `json:"id"`
	UUID string `json:"uuid"`
	// Started is the mysqlctl.Conn.StartTime of the process that skips syncs.
	Started int64 `json:"started"`
	// Copy has transactions of the donor of a rebuild. CopyStarted is the start of the process that gets the copy.
	Copy        string `json:"copy,omitempty"`
	CopyStarted int64  `json:"copy_started,omitempty"`
}

// Unsynced returns the record of the server with a UUID.
func (r *Roster) Unsynced(uuid string) (_ Unsynced, found bool) {
	for _, u := range r.unsynced {
		if strings.EqualFold(u.UUID, uuid) {
			return u, true
		}
	}
	return Unsynced{}, false
}

// SkipsSyncs reports whether a server skips syncs, or has restarted meanwhile.
func (r *Roster) SkipsSyncs(uuid string) bool {
	_, found := r.Unsynced(uuid)
	return found
}

func encodeUnsynced(all []Unsynced) json.RawMessage {
	if len(all) == 0 {
		return nil
	}
	return meta.Encode(all)
}

// SwapUnsynced replaces the record of a server if that has the ID of old. The ID "" means no record. Otherwise it
// returns ErrChanged.
func (s *Store) SwapUnsynced(ctx context.Context, old Unsynced, with ...Unsynced) error {
	return s.Update(meta.Automatic(ctx), func(now *Roster) (Change, error) {
		if u, _ := now.Unsynced(old.UUID); u.ID != old.ID {
			return nil, ErrChanged
		}
		rest := slices.DeleteFunc(slices.Clone(now.unsynced), func(u Unsynced) bool { return u.ID == old.ID })
		return Change{formats.UnsyncedKey: encodeUnsynced(append(rest, with...))}, nil
	})
}

// acceptCrashes adds to a change of the settings that an operator has verified the servers of some findings.
func acceptCrashes(now *Roster, findings health.Findings, values Change) error {
	rest := slices.Clone(now.unsynced)
	for _, f := range findings {
		if f.ID != health.CrashedUnsynced {
			continue
		}
		// The switch may have seen transactions that the server has lost since.
		if sw := now.Last(); sw != nil && sw.Fenced() && sw.To == f.Server {
			return ErrBusy
		}
		rest = slices.DeleteFunc(rest, func(u Unsynced) bool { return u.ID == f.Detail })
		values[formats.UnsyncedKey] = encodeUnsynced(rest)
	}
	return nil
}
