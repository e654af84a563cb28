package fleet

import (
	"cmp"
	"context"
	"slices"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/mysql/instance"
)

// priorityWait is how long a failover waits for a server because of its priority.
const priorityWait = 2 * time.Second

func byPriority(a, b Listed) int { return cmp.Compare(b.Priority.Rank(), a.Priority.Rank()) }

func samePriority(list []Listed) bool {
	return !slices.ContainsFunc(list, func(l Listed) bool { return l.Priority != list[0].Priority })
}

// favourite chooses among equally fit replicas. It returns one with the highest priority, if that catches up
// within priorityWait. Otherwise the most transactions decide, and then the priority.
func (r Reader) favourite(ctx context.Context, fit []Listed) string {
	ctx, cancel := context.WithTimeout(ctx, priorityWait)
	defer cancel()
	stored, highest := r.fleet.Stream.Status().Executed, slices.MinFunc(fit, byPriority).Priority
	lacks := func(l Listed) uint64 { return l.state.Lacks(stored).Count() }
	for {
		first := slices.MinFunc(fit, func(a, b Listed) int {
			return cmp.Or(cmp.Compare(lacks(a), lacks(b)), byPriority(a, b))
		})
		if samePriority(fit) || first.Priority == highest && lacks(first) == 0 || !notify.Pause(ctx, priorityWait/40) {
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
		if !samePriority(fit) && l.state.Channel.Connected() && l.state.Channel.Lag() <= priorityWait {
			return 0
		}
		return lacks(l)
	}
	return slices.MinFunc(fit, func(a, b Listed) int {
		return cmp.Or(cmp.Compare(late(a), late(b)), byPriority(a, b), cmp.Compare(lacks(a), lacks(b)))
	}).Name
}
