package switchover

import (
	"context"
	"time"

	"kingbus/internal/failover/mysqlctl"
)

// The limits of injectEmpty for each replica. Its next run continues.
const (
	injectTime = 5 * time.Second
	injectMost = 100
)

// injectEmpty commits the harmless errant GTIDs of the replicas at the source, if kingbus_inject_empty is on.
func (u *upkeep) injectEmpty(ctx context.Context, revision uint64) bool {
	if !u.fleet.Host.Variables().InjectEmpty {
		return true
	}
	source, managed := u.fleet.Source()
	if !managed || source.Maria() || source.Unguarded != "" || u.fleet.Host.Link().Silent() {
		return true
	}
	for _, replica := range u.fleet.Now().Managed() {
		u.others.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, injectTime)
			defer cancel()
			list := u.fleet.Errants().Injectable(ctx, source, replica, injectMost)
			if len(list) == 0 || u.unchanged(revision)(ctx) != nil {
				return
			}
			log := u.log.With("replica", replica.Name, "first", list[0].String(), "count", len(list))
			err := u.fleet.Dial.On(ctx, source,
				func(c mysqlctl.Conn) error { return c.InjectEmpty(ctx, source.UUID, list) })
			if err != nil {
				log.Warn("cannot commit empty transactions for errant GTIDs", "error", err)
				return
			}
			log.Info("committed empty transactions for errant GTIDs")
		})
	}
	return true
}
