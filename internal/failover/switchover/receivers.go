package switchover

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/dialer"
)

// A MySQL replica stops for good if its first login after a start fails, unless the cause is a
// network error. A node that dies during the TLS handshake is enough. Such a replica cannot replace
// the source, so the leader starts its receiver again. A MariaDB tries again by itself.

// receiversEvery is the time between two checks of a replica.
const receiversEvery = 10 * time.Second

// tendReceivers keeps the replicas connected, if a check is due. It does not wait for a
// replica that is known to hang, because the fence of another server may be next.
func (r *Runner) tendReceivers(ctx context.Context) {
	if r.receiversAt.IsZero() {
		r.receiversAt, r.steeredAt = time.Now(), time.Now()
	}
	r.steerReplicas(dialer.NoWait(ctx))
	if due(r.receiversAt, receiversEvery) {
		r.receiversAt = time.Now()
		r.restartReceivers(dialer.NoWait(ctx))
	}
}

// checkAfterRestarts is check. If a failover cannot begin, it restarts the receivers that have
// stopped, and checks once more. It does not begin with that, because a replica that is down would
// delay every failover.
func (r *Runner) checkAfterRestarts(ctx context.Context, sw *Switch, now *Roster) error {
	wanted := sw.To
	err := r.check(ctx, sw, now)
	if err == nil || !sw.Failover {
		return err
	}
	if !r.restartReceivers(ctx) {
		return err
	}
	sw.To = wanted
	return r.check(ctx, sw, now)
}

// guardedReplicas returns the servers that kingbus may change, without the source.
func (r *Runner) guardedReplicas() (replicas []mysqlctl.Server) {
	servers := r.fleet.Now().Managed()
	source := r.fleet.sourceUUID()
	for _, s := range servers {
		if s.Unguarded == "" && s.UUID != source && r.fleet.Now().Barred(s) == nil {
			replicas = append(replicas, s)
		}
	}
	return replicas
}

// restartReceivers calls mysqlctl.Conn.RestartReceiver for all replicas at once, and logs the results.
// It reports whether it has restarted a receiver. It also stores the channel options.
func (r *Runner) restartReceivers(ctx context.Context) bool {
	var wait sync.WaitGroup
	var restarted atomic.Bool
	for _, s := range slices.DeleteFunc(r.guardedReplicas(), mysqlctl.Server.Maria) {
		wait.Go(func() {
			cause := ""
			err := r.fleet.polling().On(ctx, s, func(c mysqlctl.Conn) (err error) {
				cause, err = c.RestartReceiver(ctx, r.fleet.Host.Nodes())
				if err == nil && cause == "" {
					_, err = r.fleet.Store.rememberOptions(ctx, s.Name, c)
				}
				return err
			})
			if err != nil {
				r.cfg.Log.Debug("cannot check the receiver of a replica", "server", s.Name, "error", err)
			} else if cause != "" {
				r.cfg.Log.Warn("restarted the receiver of a replica", "server", s.Name, "stopped_by", cause)
				restarted.Store(true)
			}
		})
	}
	wait.Wait()
	return restarted.Load()
}
