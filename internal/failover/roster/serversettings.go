package roster

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/raftlog/meta"
)

// ServerSettings is an element of the value of formats.ServerSettingsKey. It has the variables that the restore of a
// server's snapshot needs. It outlasts the server, as its snapshots do.
type ServerSettings struct {
	UUID   string            `json:"uuid"`
	Values map[string]string `json:"values"`
	// Since is when a leader first saw the server. Changed has the time at which it first saw the present value, for
	// each variable that has had another one. Both are by the source's clock.
	Since   time.Time            `json:"since"`
	Changed map[string]time.Time `json:"changed,omitempty"`
}

// maxServerSettings is the number of records beyond which those of former servers make room.
const maxServerSettings = 32

func (x ServerSettings) identity() (uuid, detail string) { return x.UUID, "" }

// Exists reports whether a leader has seen the server.
func (x ServerSettings) Exists() bool { return len(x.Values) > 0 }

// serverSettings is stored like a reason, but it is none.
var serverSettings = reason[ServerSettings]{key: formats.ServerSettingsKey, limit: maxServerSettings}

// ServerSettings returns the record of the server with a UUID, or the zero value. Do not change its maps.
func (r *Roster) ServerSettings(uuid string) ServerSettings {
	x, _ := serverSettings.of(r, uuid)
	return x
}

// NoteSettings stores the variables that some managed servers have at a time, by their UUIDs.
func (s *Store) NoteSettings(ctx context.Context, seen map[string]map[string]string, at time.Time) error {
	return s.Update(meta.Automatic(ctx), func(now *Roster) (Change, error) {
		all, changed := serverSettings.all(now), false
		for _, uuid := range slices.Sorted(maps.Keys(seen)) {
			old := now.ServerSettings(uuid)
			// Two MariaDB servers with one server_id cannot be told apart.
			if len(now.WithUUID(uuid)) == 1 && !maps.Equal(old.Values, seen[uuid]) {
				all, changed = put(all, uuid, old.next(uuid, seen[uuid], at)), true
			}
		}
		if !changed {
			return nil, nil
		}
		return Change{serverSettings.key: serverSettings.encode(now, all)}, nil
	})
}

// next returns the record for other values.
func (x ServerSettings) next(uuid string, values map[string]string, at time.Time) ServerSettings {
	if !x.Exists() {
		return ServerSettings{UUID: uuid, Values: values, Since: at}
	}
	changed := map[string]time.Time{}
	maps.Copy(changed, x.Changed)
	for name, was := range x.Values {
		if value, has := values[name]; has && !strings.EqualFold(value, was) {
			changed[name] = at
		}
	}
	x.Values, x.Changed = values, changed
	return x
}
