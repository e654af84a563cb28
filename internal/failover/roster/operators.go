package roster

import (
	"cmp"
	"encoding/json"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/follow"
)

// ForOperators returns the settings for all changes that are not part of a switch. It refuses a
// change of the source with ErrBusy while a switch depends on the source. For example, a failover
// stops replication from the lost source. If it started again, kingbus would acknowledge commits
// that the new source lacks.
func ForOperators(settings meta.Keeper) meta.Keeper {
	return guarded{settings, func(before meta.Settings, values Change) error {
		if _, changes := values[follow.Key]; !changes {
			return nil
		}
		now := Read(before)
		if sw, err := now.Switch(); err != nil || sw != nil && sw.NeedsSource() {
			return cmp.Or(err, ErrBusy)
		}
		return checkFollowed(now, values[follow.Key])
	}}
}

// checkFollowed returns an error if a value of follow.Key names the server of an unfinished rewind.
func checkFollowed(now *Roster, value json.RawMessage) error {
	var s mysqlctl.Server // its host and its port
	_ = json.Unmarshal(value, &s)
	return now.Gate(health.BlocksFollowing, s, Observed{})
}
