package bench

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/mysqltest"
)

// fanOutWriters is how many connections commit at the same time.
const fanOutWriters = 8

// fanOut measures what replicas cost the source: how many transactions it commits per second.
func (b *bench) fanOut(ctx context.Context) error {
	b.memory.enter(phaseFanOut)
	b.say("\n%s, %d writers", phaseFanOut, fanOutWriters)
	if err := b.noReplicas(ctx); err != nil {
		return err
	}
	return b.manyReplicas(ctx)
}

// noReplicas measures what a node without replicas costs the source. A bare replica shows what a
// simple store on the same disk costs.
func (b *bench) noReplicas(ctx context.Context) error {
	all := []*arrangement{
		{name: "nothing"}, {name: "bare replica", attach: b.withBare}, {name: "one node", attach: b.withNodes(1)},
	}
	return b.arranged(ctx, all, func() error {
		times, err := b.takeTurns(ctx, all, fanOutWriters)
		if err != nil {
			return err
		}
		const set, what = "0 replicas", "commits at the source, with kingbus / "
		b.report.compare(phaseFanOut, set, what+"alone", "/s", times[2].rate, times[0].rate, atLeast)
		b.report.compare(phaseFanOut, set, what+"with a bare replica", "/s", times[2].rate, times[1].rate, noGoal)
		return nil
	})
}

// manyReplicas attaches 100 and 400 replicas to the source itself, and then to a node of kingbus that
// follows it. Every replica must receive every transaction. The output shows how long the last
// replica took after the end.
func (b *bench) manyReplicas(ctx context.Context) (err error) {
	inst, err := b.startCommitted(ctx, "--max-connections=1000")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, inst.Close()) }()
	node, err := b.newCluster(1)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.discard()) }()
	counts := []int{100, 400}
	if b.cfg.Quick {
		counts = []int{20, 80}
	}
	direct, through := make([]series, len(counts)), make([]series, len(counts))
	for range b.cfg.Runs {
		for i, n := range counts {
			if err := b.commitRate(ctx, inst, inst.Addr(), n, &direct[i]); err != nil {
				return fmt.Errorf("%d replicas of the source: %w", n, err)
			}
			if err := b.commitRateThrough(ctx, inst, node, n, &through[i]); err != nil {
				return fmt.Errorf("%d replicas of kingbus: %w", n, err)
			}
		}
	}
	for i, n := range counts {
		b.report.compare(phaseFanOut, fmt.Sprintf("%d replicas", n), "commits at the source, by kingbus / directly",
			"/s", through[i], direct[i], atLeast)
	}
	return nil
}

// commitRateThrough is commitRate with replicas of a node that follows the source.
func (b *bench) commitRateThrough(
	ctx context.Context, inst *mysqltest.Instance, node cluster, n int, to *series,
) (err error) {
	if err := node.start(ctx, inst.Addr()); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.stop()) }()
	count, err := executed(ctx, inst)
	if err != nil {
		return err
	}
	if _, err := node.caughtUp(ctx, count); err != nil {
		return err
	}
	return b.commitRate(ctx, inst, node[0].mysql, n, to)
}

// commitRate attaches n replicas to addr, has writers commit at the source for a while, and waits
// until every replica has received every transaction.
func (b *bench) commitRate(ctx context.Context, inst *mysqltest.Instance, addr string, n int, to *series) error {
	text, err := inst.GTIDExecuted(ctx)
	if err != nil {
		return err
	}
	have, err := gtid.ParseSet(text)
	if err != nil {
		return err
	}
	replicas, err := b.attach(ctx, addr, have, n)
	defer replicas.end()
	if err != nil {
		return err
	}
	w, err := b.openCommitters(ctx, inst, fanOutWriters)
	if err != nil {
		return err
	}
	defer w.close()
	took, err := w.commit(ctx, b.commitSpan())
	if err != nil {
		return err
	}
	began := time.Now()
	if err := replicas.await(ctx, int64(len(took))); err != nil {
		return err
	}
	rate := float64(len(took)) / b.commitSpan().Seconds()
	to.add(rate)
	who := "kingbus"
	if addr == inst.Addr() {
		who = "the source"
	}
	b.say("  %3d replicas of %-10s  %5.0f commits/s; the last replica had all of them %v later",
		n, who, rate, time.Since(began).Round(10*time.Millisecond))
	return nil
}

// crowd is a large number of replicas that discard what they receive.
type crowd struct {
	cancel context.CancelFunc
	group  *errgroup.Group
	ended  context.Context // when one of them has failed
	got    []atomic.Int64  // transactions of each
}

// attach connects n replicas to addr. The caller must end them, even after an error.
func (b *bench) attach(ctx context.Context, addr string, have gtid.Set, n int) (*crowd, error) {
	ctx, cancel := context.WithCancel(ctx)
	c := &crowd{cancel: cancel, got: make([]atomic.Int64, n)}
	c.group, c.ended = errgroup.WithContext(ctx)
	for i := range n {
		r, err := b.openReader(ctx, addr)
		if err != nil {
			return c, err
		}
		if err := r.follow(have); err != nil {
			return c, errors.Join(err, r.client.Close())
		}
		c.group.Go(func() error {
			defer r.client.Conn().CloseOn(c.ended)()
			err := r.count(&c.got[i])
			return errors.Join(err, r.client.Close())
		})
	}
	return c, nil
}

// count reads until the connection ends, and counts the transactions.
func (r *reader) count(got *atomic.Int64) error {
	for {
		h, err := r.next()
		if err != nil {
			return err
		}
		if h.Type == binlog.TypeXID {
			got.Add(1)
		}
	}
}

// await returns once every replica has received n transactions. It gives up when nothing has
// arrived for startWait.
func (c *crowd) await(ctx context.Context, n int64) error {
	least := func() int64 {
		least := n
		for i := range c.got {
			least = min(least, c.got[i].Load())
		}
		return least
	}
	last, progress := least(), time.Now()
	for last < n {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-c.ended.Done():
			return c.group.Wait()
		case <-time.After(pollEvery):
		}
		if now := least(); now != last {
			last, progress = now, time.Now()
		}
		if time.Since(progress) > startWait {
			return fmt.Errorf("a replica has received %d of %d transactions, and nothing more comes", last, n)
		}
	}
	return nil
}

// end ends all replicas.
func (c *crowd) end() {
	c.cancel()
	_ = c.group.Wait() // their connections were closed
}

// executed returns the number of transactions that a server has.
func executed(ctx context.Context, inst *mysqltest.Instance) (uint64, error) {
	text, err := inst.GTIDExecuted(ctx)
	if err != nil {
		return 0, err
	}
	set, err := gtid.ParseSet(text)
	if err != nil {
		return 0, fmt.Errorf("gtid_executed of the source: %w", err)
	}
	return set.Count(), nil
}
