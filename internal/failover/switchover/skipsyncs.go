package switchover

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/gtid"
)

// This file decides when the new server of a failover skips syncs. roster.Unsynced is the record of that.

// A server skips syncs if it still lacks skipBacklog transactions after skipAfter. With fewer, the final syncs
// would cost more than is saved.
const (
	skipBacklog = 200
	skipAfter   = 100 * time.Millisecond
)

// skipSyncs lets the new server of a failover skip syncs if it has a backlog. The failover goes on if that fails.
func (r *Runner) skipSyncs(ctx context.Context, sw *roster.Switch, to fleet.Listed, set gtid.Set) {
	if to.Read().Lacks(set).Count() < r.skipBacklog || sw.Stopped {
		return
	}
	servers := r.fleet.Now().Managed()
	if slices.ContainsFunc(servers, func(s mysqlctl.Server) bool { return s.UUID == to.UUID && s.Name != to.Name }) {
		return // a record could not tell two MariaDB servers with one server_id apart
	}
	err := r.fleet.Change(ctx, r.fleet.Dial, to.Login(), func(c mysqlctl.Conn) error {
		if err := c.Await(ctx, set, skipAfter); !errors.Is(err, mysqlctl.ErrLags) {
			return err
		}
		st, err := c.State(ctx)
		backlog := st.Lacks(set).Count()
		if err != nil || backlog < r.skipBacklog {
			return err
		}
		// Resync must rotate the binlog. That would purge an expired file, from which kingbus still needs these.
		if errant := st.Errant(r.fleet.Stream.Status().WithImported()); !errant.IsEmpty() {
			return fmt.Errorf("it has the errant transactions %s", errant.Line())
		}
		if err := r.fleet.Syncs().Resync(ctx, c, to.Login()); err != nil { // each record allows one statement
			return err
		}
		err = c.SkipSyncs(ctx, func(started int64) error {
			record := roster.Unsynced{ID: rand.Text(), UUID: to.UUID, Started: started}
			// An operator can remove the server until StepCheck has stored it. No leader would restore its syncs.
			managed := r.fleet.Store.During(sw).While(func(now *roster.Roster) error {
				_, err := now.Server(to.Name)
				return err
			})
			return managed.SwapUnsynced(ctx, roster.Unsynced{UUID: to.UUID}, record)
		})
		if err == nil {
			r.cfg.Log.Info("the new source skips syncs until it has caught up", "server", to.Name, "backlog", backlog)
		}
		return err
	})
	if err != nil && ctx.Err() == nil {
		r.cfg.Log.Info("cannot let the new source skip syncs", "server", to.Name, "error", err)
	}
}

// maySkipSyncs reports whether a failover is about to promote a server, or has not chosen one yet.
func (r *Runner) maySkipSyncs(now *roster.Roster, name string) bool {
	sw := now.Last()
	if sw == nil || !sw.Failover || sw.Step == roster.StepUndo || sw.Ended() {
		return false
	}
	to := cmp.Or(sw.To, r.cfg.Attempt.Server(sw.ID))
	return to == "" || to == name
}

// restoreSyncs resyncs the servers that no failover is about to promote, until ctx ends. It runs beside the steps,
// which must not wait for a server that is down.
func (r *Runner) restoreSyncs(ctx context.Context) {
	var crashed sync.Map // the IDs of the records that wait for an operator
	for ctx.Err() == nil {
		now, pending := r.fleet.Now(), false
		servers := now.Managed()
		var group sync.WaitGroup
		for _, s := range servers {
			u, found := now.Unsynced(s.UUID)
			_, known := crashed.Load(u.ID)
			if !found || known && u.Copy == "" { // a copy goes on without the command that has started it
				continue
			}
			pending = true
			if r.maySkipSyncs(now, s.Name) {
				continue
			}
			group.Go(func() {
				err := r.fleet.Syncs().ResyncNow(ctx, s)
				if errors.Is(err, roster.ErrNeedsCopy) && !known {
					crashed.Store(u.ID, true)
					r.cfg.Log.Warn("a server has restarted while it skipped syncs", "server", s.Name, "error", err)
				} else if err != nil {
					r.cfg.Log.Debug("cannot restore the syncs of a server; retrying", "server", s.Name, "error", err)
				}
			})
		}
		group.Wait()
		if pending {
			notify.Pause(ctx, retryAfter)
		} else if _, err := r.fleet.Store.Await(ctx, now.Revision); err != nil {
			<-ctx.Done() // the stream may be closing
		}
	}
}
