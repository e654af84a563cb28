package routing

import (
	"context"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/variable"
)

// Opening reports whether the source at an address is read-only, and the leader will make it writable once it has
// a link: see upkeep.reopenSource. Any node can ask. After an error, it returns what Unanswered returns.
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
	switch {
	case err == nil:
		return opening, nil
	case fleet.Refused(err) && s.Address() != address: // the port may have another way to that server
		return false, nil
	}
	return Unanswered(ctx, err)
}

// Unanswered turns the error of a question to the source into the result of primaryproxy.Config.Opening. Connections
// wait for a source that does not reply, because a server is slow after its start. They go on if the source refuses
// kingbus, because a fault of one account must not stop applications.
func Unanswered(ctx context.Context, failure error) (wait bool, err error) {
	const erQueryTimeout, erStatementTimeout = 3024, 1969 // of MySQL, and of MariaDB
	timedOut := wire.IsCode(failure, wire.ErLockWaitTimeout, erQueryTimeout, erStatementTimeout)
	switch {
	case fleet.Refused(failure): // nothing listens
		return false, failure
	case ctx.Err() != nil, wire.Interrupted(failure), timedOut:
		return true, failure
	}
	return false, nil
}
