package roster

import (
	"cmp"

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
		if sw, err := Read(before).Switch(); err != nil || sw != nil && sw.NeedsSource() {
			return cmp.Or(err, ErrBusy)
		}
		return nil
	}}
}
