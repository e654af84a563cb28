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
	// Server is the source whose handover has begun the pause, and Why is the reason. Both are "" if an operator has
	// begun it.
	Server string `json:"server,omitempty"`
	Why    string `json:"why,omitempty"`
	// Unseen are the accounts in Why that count as in use only because Server cannot tell.
	Unseen []string `json:"unseen,omitempty"`
}

// Awaited returns why failovers wait for the return of a source, or "".
func (p Pause) Awaited(source string) string {
	if p.Server != source {
		return ""
	}
	return p.Why
}

// PausedByOperator reports whether automatic failover is paused, and not because of a handover.
func (r *Roster) PausedByOperator() bool { return r.Paused() && r.Pause.Server == "" }

// ReadPause decodes a value of PauseKey. The ID is "" if there is none.
func ReadPause(value json.RawMessage) (p Pause) {
	lenient(value, &p)
	return p
}

// Paused reports whether automatic failover is paused.
func (r *Roster) Paused() bool { return r.Values[PauseKey] != nil }
