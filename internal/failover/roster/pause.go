package roster

import (
	"encoding/json"
	"time"
)

// Automatic failover is paused while the settings have PauseKey. The value has the remaining time, and no date,
// so the clocks of the nodes may be wrong. Each node counts from the moment at which it sees a value. The first
// one that has counted a minute stores the rest. So restarts can make a pause longer, but never shorter.

// MaxPause is the longest pause.
const MaxPause = 7 * 24 * time.Hour

// Pause is the value of PauseKey.
type Pause struct {
	// ID is random, and new for each command.
	ID   string        `json:"id"`
	Left time.Duration `json:"left"`
}

// ReadPause decodes a value of PauseKey. id is "" if there is none.
func ReadPause(value json.RawMessage) (id string, left time.Duration) {
	var p Pause
	lenient(value, &p)
	return p.ID, p.Left
}

// Paused reports whether automatic failover is paused.
func (r *Roster) Paused() bool { return r.Values[PauseKey] != nil }
