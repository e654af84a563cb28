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

// checkReceivers does not wait for a replica that is known to hang, because the fence of another server may be next.
func (u *upkeep) checkReceivers(ctx context.Context, _ uint64) (done bool) {
	u.restartReceivers(dialer.NoWait(ctx))
	return true
}

// guardedReplicas returns the servers that kingbus may change, without the source.
func (u *upkeep) guardedReplicas() (replicas []mysqlctl.Server) {
	servers := u.fleet.Now().Managed()
	source := u.fleet.SourceUUID()
	for _, s := range servers {
		if s.Unguarded == "" && s.UUID != source && u.fleet.Now().Barred(s) == nil {
			replicas = append(replicas, s)
		}
	}
	return replicas
}

// restartReceivers calls mysqlctl.Conn.RestartReceiver for all replicas at once, and logs the results.
// It reports whether it has restarted a receiver. It also stores the channel options.
func (u *upkeep) restartReceivers(ctx context.Context) bool {
	var wait sync.WaitGroup
	var restarted atomic.Bool
	for _, s := range slices.DeleteFunc(u.guardedReplicas(), mysqlctl.Server.Maria) {
		wait.Go(func() {
			cause := ""
			err := u.fleet.Polling().On(ctx, s, func(c mysqlctl.Conn) (err error) {
				cause, err = c.RestartReceiver(ctx, u.fleet.Host.Nodes())
				if err == nil && cause == "" {
					_, err = rememberOptions(ctx, u.fleet.Store, s.Name, c)
				}
				return err
			})
			if err != nil {
				u.log.Debug("cannot check the receiver of a replica", "server", s.Name, "error", err)
			} else if cause != "" {
				u.log.Warn("restarted the receiver of a replica", "server", s.Name, "stopped_by", cause)
				restarted.Store(true)
			}
		})
	}
	wait.Wait()
	return restarted.Load()
}
