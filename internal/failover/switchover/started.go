package switchover

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
)

// A MariaDB persists no variables. So only its configuration can make it start read-only, and with semi-sync,
// after it was lost as the source. The leader checks that after each start of a managed MariaDB, and remembers
// the result in the settings of the cluster. It fails over automatically only if the source was right.

// checkMariaStarts looks after the managed MariaDB servers. With the configuration of a source,
// a replica applies nothing: its commits wait for semi-sync replicas, and it has none. It returns when it
// has looked after the source, which must not wait for a server that does not answer.
func (u *upkeep) checkMariaStarts(ctx context.Context, revision uint64) (done bool) {
	look := func(s mysqlctl.Server) {
		err := u.fleet.Polling().On(ctx, s, func(c mysqlctl.Conn) error {
			if unguarded, err := u.unguarded(ctx, c, s); err != nil || unguarded {
				return err
			}
			return u.checkMariaStart(ctx, revision, s, c)
		})
		if err != nil {
			u.log.Debug("cannot check a MariaDB server", "server", s.Name, "error", err)
		}
	}
	source, _ := u.fleet.LastSource()
	for _, s := range u.fleet.Now().Managed() {
		if s.Maria() && s.Name != source.Name {
			u.others.Go(func() { look(s) })
		}
	}
	if source.Maria() {
		look(source)
	}
	return true
}

func (u *upkeep) checkMariaStart(ctx context.Context, revision uint64, s mysqlctl.Server, c mysqlctl.Conn) error {
	lacks, err := u.fleet.RecordStart(ctx, s.Name, c)
	if lacks != "" {
		u.log.Warn("a lost source would not be replaced automatically", "server", s.Name, "reason", lacks)
	}
	if err != nil {
		return err
	}
	uuid, err := c.UUID(ctx)
	if err == nil {
		err = fleet.NotSource(u.unchanged(revision), u.fleet.SourceUUID)(ctx, uuid)
	}
	if errors.Is(err, fleet.ErrSource) {
		return nil
	}
	if err != nil {
		return err
	}
	if u.fleet.Now().Barred(s) == nil {
		_, err = c.FirstStart(ctx, u.unchanged(revision))
	}
	return errors.Join(err, c.Unblock(ctx))
}

// startMarias does not leave a failover waiting for checkMariaStarts. It reports whether it has started a replica.
func (u *upkeep) startMarias(ctx context.Context, allowed func(context.Context) error) bool {
	var group sync.WaitGroup
	var some atomic.Bool
	for _, s := range u.guardedReplicas() {
		if !s.Maria() {
			continue
		}
		group.Go(func() {
			err := u.fleet.Change(ctx, u.fleet.Dial, s, func(c mysqlctl.Conn) error {
				started, err := c.FirstStart(ctx, allowed)
				some.CompareAndSwap(false, started)
				return err
			})
			if err != nil {
				u.log.Debug("cannot start a MariaDB replica", "server", s.Name, "error", err)
			}
		})
	}
	group.Wait()
	return some.Load()
}

// unguarded reports whether kingbus must leave a server alone. If it could only follow the server up to now, it
// checks this again, because an operator may have granted the privileges meanwhile.
func (u *upkeep) unguarded(ctx context.Context, c mysqlctl.Conn, server mysqlctl.Server) (bool, error) {
	if server.Unguarded == "" {
		return false, nil
	}
	why, err := c.Unguarded(ctx)
	if err != nil || why == server.Unguarded {
		return true, err
	}
	return true, u.fleet.Store.ChangeServer(ctx, server.Name, func(_ *roster.Roster, stored *mysqlctl.Server) error {
		if *stored == server { // otherwise, it was changed in the meantime
			stored.Unguarded = why
		}
		return nil
	})
}
