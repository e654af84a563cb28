package routing

import (
	"context"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/settings/variable"
)

// Opening reports whether the source at an address is read-only, and the leader will make it writable once it has
// a link: see upkeep.reopenSource. Any node can ask. Its error means that nothing listens at the address. After other
// errors it reports false, because a fault of the managing account must not stop applications.
func (r *Router) Opening(ctx context.Context, address string) (opening bool, err error) {
	s, managed := r.fleet.Source()
	if !managed || s.Unguarded != "" || r.fleet.Host.Link().Stopped ||
		r.fleet.Host.Variables().Failover == variable.FailoverFollow {
		return false, nil
	}
	err = r.fleet.Polling().On(ctx, s, func(c mysqlctl.Conn) (err error) {
		opening, err = c.Reopens(ctx, mysqlctl.Source{Nodes: r.fleet.Host.Nodes(), Chain: r.fleet.Now().Source.Chain})
		return err
	})
	if fleet.Refused(err) && s.Address() == address {
		return false, err
	}
	return opening && err == nil, nil
}
