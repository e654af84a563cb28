package fleet

import (
	"cmp"
	"context"
	"slices"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/version"
)

// priorityWait is how long a failover waits for a preferred server.
const priorityWait = 2 * time.Second

// byPreference puts the higher priority first, and then the older series, from which newer ones can replicate.
func byPreference(a, b Listed) int {
	x, y := version.Of(a.state.Version), version.Of(b.state.Version)
	return cmp.Or(cmp.Compare(b.Priority.Rank(), a.Priority.Rank()),
		cmp.Compare(x.Major, y.Major), cmp.Compare(x.Minor, y.Minor))
}

func nonePreferred(list []Listed) bool {
	return !slices.ContainsFunc(list, func(l Listed) bool { return byPreference(l, list[0]) != 0 })
}

// favourite chooses among equally fit replicas. It returns a preferred one, if that catches up within
// priorityWait. Otherwise the most transactions decide, and then the preference.
func (r Reader) favourite(ctx context.Context, fit []Listed) string {
	ctx, cancel := context.WithTimeout(ctx, priorityWait)
	defer cancel()
	stored, preferred := r.fleet.Stream.Status().Executed, slices.MinFunc(fit, byPreference)
	lacks := func(l Listed) uint64 { return l.state.Lacks(stored).Count() }
	for {
		first := slices.MinFunc(fit, func(a, b Listed) int {
			return cmp.Or(cmp.Compare(lacks(a), lacks(b)), byPreference(a, b))
		})
		ready := byPreference(first, preferred) == 0 && lacks(first) == 0
		if nonePreferred(fit) || ready || !notify.Pause(ctx, priorityWait/40) {
			return first.Name
		}
		each(fit, func(l *Listed) {
			if st, err := r.Read(ctx, l.login, instance.Role|instance.GTIDs); err == nil {
				l.state = st
			}
		})
	}
}

// likelyFavourite predicts the result of favourite while the source writes.
func (r Reader) likelyFavourite(fit []Listed) string {
	stored := r.fleet.Stream.Status().Executed
	lacks := func(l Listed) uint64 { return l.state.Lacks(stored).Count() }
	late := func(l Listed) uint64 {
		if !nonePreferred(fit) && l.state.Channel.Connected() && l.state.Channel.Lag() <= priorityWait {
			return 0
		}
		return lacks(l)
	}
	return slices.MinFunc(fit, func(a, b Listed) int {
		return cmp.Or(cmp.Compare(late(a), late(b)), byPreference(a, b), cmp.Compare(lacks(a), lacks(b)))
	}).Name
}
