package switchover

import (
	"context"
	"errors"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/instance"
)

// The leader makes a replica verify the nodes as soon as fleet.PlanCA allows it, and turns that off when the plan no
// longer does. It does not turn it off for a failed handshake, which is just what an impostor causes. The exception
// is the first connection, because only that shows whether the server can use the file.

// caState is what the leader remembers about the verification of a replica.
type caState struct {
	// tried is the file with which the replica has not connected yet, or zero.
	tried roster.CAFile
	// seen is the time of the last look. pending means that the next one is due at once.
	seen    time.Time
	pending bool
}

// keepCA changes the verification of a replica, if that is due.
func (u *upkeep) keepCA(ctx context.Context, s mysqlctl.Server, last *caState) error {
	if u.fleet.NodeCAs == nil || !last.pending && !fleet.Due(last.seen, recheckEvery) {
		return nil
	}
	l := u.fleet.Polling().Look(ctx, s, instance.Role|instance.Settings|instance.GTIDs|instance.Channels)
	if l.Err() != nil {
		return l.Err()
	}
	st := l.Read()
	if mysqlctl.ClusterCA(st.Channel) == "" || st.Channel.Connected() {
		last.tried = roster.CAFile{}
	}
	plan, trying := u.fleet.PlanCA(s.Name, st), last.tried.Path != ""
	file, due := nextCA(plan, st, trying)
	last.seen, last.pending = time.Now(), due || trying || plan.File.Path != "" && !mysqlctl.Verifies(st)
	lost := u.fleet.Host.Link().Since.IsZero() // a failover may be near
	if !due || file != "" && lost || !u.reconnectable(st) {
		return nil
	}
	if file != "" {
		last.tried = plan.File // also after an error, the server may have the change
	}
	if err := u.changeCA(ctx, s, file); err != nil {
		return err
	}
	if file != "" {
		u.log.Info("a replica now verifies the nodes", "server", s.Name, "ca", file)
		return nil
	}
	u.log.Warn("a replica no longer verifies the nodes, because it cannot", "server", s.Name,
		"error", st.Channel["Last_IO_Error"], "next_step", "see the finding nodes_unverified of `kingbus check`")
	if !trying {
		return nil
	}
	return u.fleet.Store.ForgetCAFile(ctx, last.tried)
}

// nextCA returns the file that a channel should get, where "" is none. trying means that it has just got its file.
func nextCA(plan fleet.CAPlan, st instance.State, trying bool) (file string, due bool) {
	has, wanted := mysqlctl.ClusterCA(st.Channel), plan.File.Path
	switch {
	case has != "" && (trying && mysqlctl.FailsTLS(st.Channel) || wanted == "" && !plan.Unknown):
		return "", true
	case wanted == "" || mysqlctl.Verifies(st) && (has == "" || has == wanted): // "" is a CA of the operator
		return "", false
	}
	return wanted, st.Channel.Connected()
}

func (u *upkeep) changeCA(ctx context.Context, s mysqlctl.Server, file string) error {
	return u.fleet.Change(ctx, u.fleet.Dial, s, func(c mysqlctl.Conn) error {
		return c.VerifyNodes(ctx, file, func(ctx context.Context) error {
			st, err := c.State(ctx)
			if err == nil && !u.reconnectable(st) {
				err = errors.New("its replication has changed")
			}
			if err == nil {
				_, err = u.fleet.IdleReplica(ctx, s.Name)
			}
			return err
		})
	})
}

// reconnectable reports whether the leader may let a replica connect again. A MySQL's receiver can stop by itself
// after a failed handshake. A MariaDB fetches its relay log again, so that must be short. Under load, it is
// never empty.
func (u *upkeep) reconnectable(st instance.State) bool {
	if !st.MariaDB() {
		stopped := mysqlctl.FailsTLS(st.Channel) && st.Channel.Own() && st.Channel.Threads().Applying
		return st.ReadOnly && (steerable(st) || stopped)
	}
	now := u.fleet.Stream.Status()
	return u.movable(st) || steerable(st) && st.ReadOnly && st.Channel.Connected() &&
		st.Channel.Lag() <= time.Second && st.Lacks(now.Executed).Intersect(now.Purged).IsEmpty()
}
