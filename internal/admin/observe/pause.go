package observe

import (
	"encoding/json"

	"kingbus/internal/failover/roster"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/raftlog/meta"
)

// pauseEvents returns the event for the beginning or the end of a pause of automatic failover.
func pauseEvents(before meta.Settings, values map[string]json.RawMessage) []journal.Event {
	value, changes := values[roster.PauseKey]
	was := roster.ReadPause(before.Values[roster.PauseKey])
	switch is := roster.ReadPause(value); {
	case !changes || is.ID == was.ID:
		return nil
	case is.ID == "":
		return []journal.Event{{Kind: journal.FailoverResumed, What: "the pause of automatic failover has ended"}}
	default:
		what := "automatic failover is paused for " + is.Left.String()
		if is.Server != "" {
			what += ", or until " + is.Server + " is back from its planned stop"
		}
		return []journal.Event{{Kind: journal.FailoverPaused, What: what, Cause: is.Why}}
	}
}
