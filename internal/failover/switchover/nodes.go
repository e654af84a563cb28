package switchover

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/meta"
)

// A MySQL replica fails over between the nodes in its list, and the leader keeps that list current. A MariaDB
// knows one node, and the leader moves it. Both concern only running channels that kingbus has set up.

const (
	// maxNodes limits the addresses of former nodes that the cluster remembers.
	maxNodes = 64
	// steerEvery is the time between two looks at a replica that may need other nodes.
	steerEvery = 2 * time.Second
	// relistEvery repeats an unchanged list, which a rejoin or a copy may have replaced.
	relistEvery = time.Minute
)

// steered is what the leader remembers about a replica.
type steered struct {
	// nodes are those that a MySQL got last. at is when that was, or when a MariaDB was last moved.
	nodes []mysqlctl.Node
	at    time.Time
	// failed is the time of the last error.
	failed time.Time
	ca     caState
	// stopped means that the last look at a MariaDB has not found it replicating.
	stopped bool
}

// without returns the nodes that a second list lacks.
func without(nodes, others []mysqlctl.Node) []mysqlctl.Node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n mysqlctl.Node) bool { return slices.Contains(others, n) })
}

// steerable reports whether the leader may change the nodes of a replica.
func steerable(st instance.State) bool {
	return st.Replicating && st.Channel.Own() && st.Channel["Using_Gtid"] != "No" && st.Channel.Unlimited()
}

// steerReplicas gives the replicas the nodes that they need, and the CA of these nodes.
func (u *upkeep) steerReplicas(ctx context.Context, _ uint64) (done bool) {
	ctx = dialer.NoWait(ctx) // the fence of another server may be next
	var group sync.WaitGroup
	defer group.Wait()
	all := map[string]*steered{}
	for _, s := range u.guardedReplicas() {
		last, steer := cmp.Or(u.steered[s.Name], &steered{}), u.listNodes
		all[s.Name] = last
		if !fleet.Due(last.failed, receiversEvery) {
			continue
		}
		if s.Maria() {
			steer = u.moveMaria
		}
		group.Go(func() {
			if err := errors.Join(u.keepCA(ctx, s, &last.ca), steer(ctx, s, last)); err != nil {
				last.failed = time.Now()
				u.log.Debug("cannot update the nodes of a replica", "server", s.Name, "error", err)
			}
		})
	}
	u.steered = all
	return true
}

// listNodes gives a MySQL replica the present nodes.
func (u *upkeep) listNodes(ctx context.Context, s mysqlctl.Server, last *steered) error {
	nodes := u.fleet.Host.Nodes()
	if len(without(nodes, last.nodes))+len(without(last.nodes, nodes)) == 0 && !fleet.Due(last.at, relistEvery) {
		return nil
	}
	return u.fleet.Polling().On(ctx, s, func(c mysqlctl.Conn) error {
		st, err := instance.Need(ctx, c, instance.Channels)
		if err != nil || !steerable(st) {
			return err
		}
		former, err := u.formerNodes(ctx, nodes)
		if err == nil {
			err = c.ListNodes(ctx, nodes, former)
		}
		if err == nil {
			last.nodes, last.at = nodes, time.Now()
		}
		return err
	})
}

// formerNodes stores the present addresses, and returns the others that it has stored.
func (u *upkeep) formerNodes(ctx context.Context, present []mysqlctl.Node) (former []mysqlctl.Node, err error) {
	err = u.fleet.Store.Update(meta.Automatic(ctx), func(now *roster.Roster) (roster.Change, error) {
		known := now.Nodes
		former = without(known, present)
		if len(without(present, known)) == 0 {
			return nil, nil
		}
		known = slices.Concat(former[max(0, len(former)-maxNodes):], present)
		return roster.Change{roster.NodesKey: meta.Encode(known)}, nil
	})
	return former, err
}

// moveMaria connects a MariaDB that receives nothing to the next node.
func (u *upkeep) moveMaria(ctx context.Context, s mysqlctl.Server, last *steered) error {
	l := u.fleet.Polling().Look(ctx, s, instance.Role|instance.GTIDs|instance.Channels)
	started := last.stopped
	last.stopped = l.Err() != nil || !l.Read().Replicating
	if l.Err() != nil {
		return l.Err()
	}
	lost := !l.Read().Channel.Connected() && l.Read().Channel["Last_IO_Error"] != ""
	if started && !last.stopped && !lost {
		last.at = time.Now() // it lacks old transactions, but a move would only cut off its first login, and a rejoin
	}
	starved := u.fleet.Lag.Starved(l, time.Now())
	to, other := mysqlctl.NextNode(l.Read().Channel, u.fleet.Host.Nodes())
	pause := fleet.StarvedAfter + mysqlctl.LookupTime(l.Read().Channel)
	if !lost && !starved || !other || !fleet.Due(last.at, pause) || !u.movable(l.Read()) {
		return nil
	}
	last.at = time.Now()
	err := u.fleet.Change(ctx, u.fleet.Dial, s, func(c mysqlctl.Conn) error {
		return c.MoveMaria(ctx, to, func(ctx context.Context) error {
			st, err := c.State(ctx)
			if err == nil && !u.movable(st) {
				err = errors.New("its replication has changed")
			}
			if err == nil {
				_, err = u.fleet.IdleReplica(ctx, s.Name)
			}
			return err
		})
	})
	log := u.log.With("server", s.Name, "host", to.Host, "port", to.Port)
	if err == nil {
		log.Info("moved a replica that received nothing to another node")
	} else if ctx.Err() == nil {
		log.Warn("cannot move a replica that receives nothing to another node", "error", err)
	}
	return err
}

// movable reports whether a MariaDB can do without its relay log. A busy applier finishes first, because STOP SLAVE
// would wait for it, or roll its work back.
func (u *upkeep) movable(st instance.State) bool {
	now := u.fleet.Stream.Status()
	unreceived, err := st.Unreceived(now.Executed)
	relayed := st.Lacks(now.Executed).Subtract(unreceived)
	waits := st.Channel.Delay() > 0 && st.Channel.Lag() == 0 && relayed.Intersect(now.Purged).IsEmpty()
	return err == nil && steerable(st) && st.ReadOnly && (relayed.IsEmpty() || waits)
}
