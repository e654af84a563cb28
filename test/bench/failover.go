package bench

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"kingbus/internal/admin"
	"kingbus/test/kit/mysqltest"
)

// timing is an election timeout, with the longest interruption that is allowed.
type timing struct {
	name string
	args []string
	most float64 // ms
}

var timings = []timing{
	{"defaults", nil, 600},
	{"300 ms", []string{"--election-timeout", "300ms"}, 1000},
}

// mostTransfer is the goal for a transfer of leadership, in ms.
const mostTransfer = 200

// quickRounds is the number of rounds with --quick.
const quickRounds = 3

// failover measures how long commits are interrupted when the leader is killed or hands leadership
// over. Small transactions are written all the time. The interruption ends when a new leader has
// committed a transaction that began after the event.
func (b *bench) failover(ctx context.Context) (err error) {
	inst, err := mysqltest.Launch(ctx, mysqltest.Options{Name: "source", Args: sourceArgs()})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, inst.Close()) }()
	user := mysqltest.User{Name: account, Password: b.password, Grants: "REPLICATION SLAVE, REPLICATION CLIENT"}
	if err := inst.CreateUser(ctx, user); err != nil {
		return err
	}
	w, err := newWriter(ctx, inst)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, w.stop()) }()
	for _, t := range timings {
		if err := b.failovers(ctx, inst, w, t); err != nil {
			return err
		}
	}
	return nil
}

func (b *bench) failovers(ctx context.Context, inst *mysqltest.Instance, w *writer, t timing) (err error) {
	rounds := b.cfg.Rounds
	if b.cfg.Quick {
		rounds = min(rounds, quickRounds)
	}
	b.say("\n%s, %s", phaseFailover, strings.Join(append([]string{t.name}, t.args...), " "))
	b.memory.enter(phaseFailover)
	c, err := b.newCluster(3, t.args...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.discard()) }()
	if err := c.start(ctx, inst.Addr()); err != nil {
		return err
	}
	for _, m := range []struct {
		what     string
		most     float64 // ms, of the worst
		atMedian bool    // it is a goal for the median, too
		measure  func(context.Context, *mysqltest.Instance, *writer) (time.Duration, error)
	}{
		{"kill -9 of the leader", t.most, false, c.killLeader},
		{"transfer of leadership", mostTransfer, true, c.moveLeader},
	} {
		var all series
		for round := range rounds {
			took, err := m.measure(ctx, inst, w)
			if err != nil {
				return fmt.Errorf("%s, %s, round %d: %w", m.what, t.name, round+1, err)
			}
			all.add(float64(took) / 1e6)
		}
		b.say("  %s: median %.0f ms, worst %.0f ms of %.0f", m.what, all.median(), all.max(), all)
		median := fmt.Sprintf("%s, median of %d", m.what, rounds)
		if m.atMedian {
			b.report.limit(phaseFailover, t.name, median, "ms", all, nil, m.most)
		} else {
			b.report.info(phaseFailover, t.name, median, "ms", all)
		}
		b.report.limit(phaseFailover, t.name, m.what+", worst", "ms", all.worst(), nil, m.most)
	}
	return nil
}

// killLeader kills the leader, and returns how long another node took to commit a new transaction.
// Before the kill, it waits until all nodes have caught up. The killed node runs again on return.
func (c cluster) killLeader(ctx context.Context, inst *mysqltest.Instance, w *writer) (time.Duration, error) {
	leader, err := c.caughtUp(ctx, w.mark())
	if err != nil {
		return 0, err
	}
	began := time.Now()
	if err := leader.stop(false); err != nil {
		return 0, err
	}
	s, err := c.committed(ctx, w.mark()) // what begins now cannot have come through the dead leader
	if err != nil {
		return 0, err
	}
	if err := leader.startWith(inst.Addr()); err != nil {
		return 0, err
	}
	return s.at.Sub(began), leader.awaitReady(ctx)
}

// moveLeader transfers leadership, and returns how long the new leader took to commit a new
// transaction. Only a transaction that began after the new leader was seen to lead counts, since
// the old leader may have committed earlier ones.
func (c cluster) moveLeader(ctx context.Context, _ *mysqltest.Instance, w *writer) (time.Duration, error) {
	leader, err := c.caughtUp(ctx, w.mark())
	if err != nil {
		return 0, err
	}
	to := c.after(leader)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	began := time.Now()
	asked := make(chan error, 1)
	go func() {
		err := leader.transfer(ctx, to)
		if err != nil {
			cancel(err) // then nothing is to be waited for
		}
		asked <- err
	}()
	s, err := cluster{to}.first(ctx, to.name+" to lead", func(st admin.Status) bool { return st.Node.Leader })
	if err == nil {
		s, err = cluster{to}.committed(ctx, w.mark())
	}
	if err != nil {
		cancel(err)
	}
	if asking := <-asked; err == nil {
		err = asking
	}
	return s.at.Sub(began), err
}

// committed waits until a leader has more transactions than mark.
func (c cluster) committed(ctx context.Context, mark uint64) (sight, error) {
	return c.first(ctx, "a leader that commits something new", func(st admin.Status) bool {
		return st.Node.Leader && st.Stream.Executed.Count() > mark
	})
}
