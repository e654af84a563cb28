package switchover

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/internal/mysqlctl"
)

// A MySQL replica stops for good if its first login after a start fails, unless the cause is a
// network error. A node that dies during the TLS handshake is enough. Such a replica cannot replace
// the source, so the leader starts its receiver again. A MariaDB tries again by itself.

// receiversEvery is the time between two checks of a replica.
const receiversEvery = 10 * time.Second

// receiverCheck says when the leader checks a replica again.
type receiverCheck struct {
	next time.Time
	// troubled is when the present series of failed checks and restarts began, or zero.
	troubled time.Time
}

// ended plans the next check. In a series of troubled checks, the pause is half as long as the
// series has lasted. MySQL blocks a host after 100 interrupted logins in a row, and a server that
// hangs for a year gets fewer than 40.
func (c *receiverCheck) ended(now time.Time, troubled bool) {
	pause := receiversEvery
	switch {
	case !troubled:
		c.troubled = time.Time{}
	case c.troubled.IsZero():
		c.troubled = now
	default:
		pause = max(pause, now.Sub(c.troubled)/2)
	}
	c.next = now.Add(pause)
}

// tendReceivers restarts the receivers of those replicas whose check is due.
func (r *Runner) tendReceivers(ctx context.Context) {
	var wait sync.WaitGroup
	checks := map[mysqlctl.Server]*receiverCheck{}
	for _, s := range r.mysqlReplicas() {
		check := r.receivers[s]
		if check == nil {
			check = &receiverCheck{next: time.Now().Add(receiversEvery)}
		}
		checks[s] = check
		if time.Now().Before(check.next) {
			continue
		}
		wait.Go(func() {
			restarted, err := r.restartReceiver(ctx, s)
			check.ended(time.Now(), restarted || err != nil && !unconnected(err))
		})
	}
	wait.Wait()
	r.receivers = checks
}

// unconnected reports whether an error came before the server could see a connection.
func unconnected(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}

// checkAfterRestarts is check. If a failover cannot begin, it restarts the receivers that have
// stopped, and checks once more. It does not begin with that, because a replica that is down would
// delay every failover.
func (r *Runner) checkAfterRestarts(ctx context.Context, sw *Switch, servers []mysqlctl.Server) error {
	wanted := sw.To
	err := r.check(ctx, sw, servers)
	if err == nil || !sw.Failover {
		return err
	}
	var wait sync.WaitGroup
	var again atomic.Bool
	for _, s := range r.mysqlReplicas() {
		wait.Go(func() {
			if restarted, _ := r.restartReceiver(ctx, s); restarted { // it logs its error
				again.Store(true)
			}
		})
	}
	wait.Wait()
	if !again.Load() {
		return err
	}
	sw.To = wanted
	return r.check(ctx, sw, servers)
}

// mysqlReplicas returns the MySQL servers that kingbus may change, without the source.
func (r *Runner) mysqlReplicas() (replicas []mysqlctl.Server) {
	servers, _ := r.store.Servers() // lead logs the error
	source := r.sourceUUID()
	for _, s := range servers {
		if !s.Maria() && s.Unguarded == "" && s.UUID != source {
			replicas = append(replicas, s)
		}
	}
	return replicas
}

// restartReceiver calls mysqlctl.Conn.RestartReceiver, and logs the result.
func (r *Runner) restartReceiver(ctx context.Context, s mysqlctl.Server) (restarted bool, err error) {
	cause := ""
	err = r.dial.On(ctx, s, func(c mysqlctl.Conn) (err error) {
		cause, err = c.RestartReceiver(ctx, r.cfg.Host.Nodes())
		return err
	})
	if err != nil {
		r.cfg.Log.Debug("cannot check the receiver of a replica", "server", s.Name, "error", err)
	} else if cause != "" {
		r.cfg.Log.Warn("restarted the receiver of a replica", "server", s.Name, "stopped_by", cause)
	}
	return cause != "", err
}
