package switchover

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/gtid"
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

// restartReceivers calls refetchRelayLog and mysqlctl.Conn.RestartReceiver for all replicas at once, and logs the
// results. It reports whether it has restarted a receiver. It also stores the channel options.
func (u *upkeep) restartReceivers(ctx context.Context) bool {
	var wait sync.WaitGroup
	var restarted atomic.Bool
	for _, s := range slices.DeleteFunc(u.guardedReplicas(), mysqlctl.Server.Maria) {
		wait.Go(func() {
			cause := ""
			err := u.fleet.Polling().On(ctx, s, func(c mysqlctl.Conn) (err error) {
				cause, err = u.refetchRelayLog(ctx, c, s.Name)
				if err == nil && cause == "" {
					cause, err = c.RestartReceiver(ctx, u.fleet.Host.Nodes())
				}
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

// refetchRelayLog replaces a relay log that a replica cannot read, if the nodes can send all of it again. It returns
// the cause, or "" if it has changed nothing. If the replica stops at the same place again, the relay log was not
// torn, and an operator has to look.
func (u *upkeep) refetchRelayLog(ctx context.Context, c mysqlctl.Conn, name string) (cause string, _ error) {
	if torn, err := c.HasTornRelayLog(ctx, u.fleet.Host.Nodes()); err != nil || !torn {
		return "", err
	}
	st, err := c.State(ctx)
	if err != nil {
		return "", err
	}
	relayed, err := gtid.ParseSet(st.Channel["Retrieved_Gtid_Set"])
	now := u.fleet.Stream.Status()
	replaceable := now.Executed.ContainsSet(st.Lacks(relayed)) && st.Lacks(now.Purged).IsEmpty()
	last, _ := u.refetched.Load(name)
	if err != nil || !replaceable || last == st.Executed.String() {
		return "", err
	}
	if err := c.RefetchRelayLog(ctx); err != nil {
		return "", err
	}
	u.refetched.Store(name, st.Executed.String())
	return "an unreadable relay log, which it now fetches again", nil
}
