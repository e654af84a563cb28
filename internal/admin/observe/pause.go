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
	was, _ := roster.ReadPause(before.Values[roster.PauseKey])
	switch is, left := roster.ReadPause(value); {
	case !changes || is == was:
		return nil
	case is == "":
		return []journal.Event{{Kind: journal.FailoverResumed, What: "the pause of automatic failover has ended"}}
	default:
		what := "automatic failover is paused for " + left.String()
		return []journal.Event{{Kind: journal.FailoverPaused, What: what}}
	}
}
