package bench

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/mysqltest"
)

const (
	fanOutWriters  = 8
	fanOutReplicas = 400
)

// fanOut measures how many transactions a source commits per second while it has many replicas, and
// while those follow a node instead.
func (b *bench) fanOut(ctx context.Context) (err error) {
	inst, err := b.startCommitted(ctx, "--max-connections=1000")
	if err != nil {
		return err
	}
	node, err := b.newCluster(1)
	defer func() { err = errors.Join(err, node.discard(), inst.Close()) }()
	if err != nil {
		return err
	}
	err = alternate(b.cfg.Runs,
		func() error { return b.commitRate(ctx, "at the source", inst, inst.Addr()) },
		func() error { return b.commitRateThrough(ctx, inst, node) })
	b.figures.add("memory", megabytes, b.memory.take())
	return err
}

// commitRateThrough is commitRate with replicas of a node that follows the source.
func (b *bench) commitRateThrough(ctx context.Context, inst *mysqltest.Instance, node cluster) (err error) {
	if err := node.start(ctx, inst.Addr()); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.stop()) }()
	if err := node.catchUp(ctx, inst); err != nil {
		return err
	}
	return b.commitRate(ctx, "through kingbus", inst, node[0].mysql)
}

// catchUp waits until a node has all transactions of a source.
func (c cluster) catchUp(ctx context.Context, inst *mysqltest.Instance) error {
	all, err := executed(ctx, inst)
	if err != nil {
		return err
	}
	_, err = c.first(ctx, "the node to catch up", func(st api.Status) bool {
		return st.Stream.Executed.Count() >= all.Count()
	})
	return err
}

// commitRate attaches replicas to addr, and records how fast writers commit at the source. Every
// replica must receive every transaction.
func (b *bench) commitRate(ctx context.Context, name string, inst *mysqltest.Instance, addr string) error {
	n := fanOutReplicas
	if b.cfg.Quick {
		n /= 10
	}
	have, err := executed(ctx, inst)
	if err != nil {
		return err
	}
	replicas, err := b.attach(ctx, addr, withoutTLS, have, n)
	defer replicas.end()
	if err != nil {
		return err
	}
	w, err := b.openCommitters(ctx, inst, fanOutWriters)
	if err != nil {
		return err
	}
	defer w.close()
	began := time.Now()
	took, err := w.commit(ctx, b.commitSpan(), smallRow)
	if err != nil {
		return err
	}
	b.figures.add(name, perSecond, float64(len(took))/time.Since(began).Seconds())
	return replicas.await(ctx, int64(len(took)))
}

// crowd is a large number of replicas that discard what they receive.
type crowd struct {
	cancel context.CancelFunc
	group  *errgroup.Group
	ended  context.Context // when one of them has failed
	got    []atomic.Int64  // transactions of each
}

// attach connects n replicas to addr. The caller must end them, even after an error.
func (b *bench) attach(ctx context.Context, addr string, over link, have gtid.Set, n int) (*crowd, error) {
	ctx, cancel := context.WithCancel(ctx)
	c := &crowd{cancel: cancel, got: make([]atomic.Int64, n)}
	c.group, c.ended = errgroup.WithContext(ctx)
	for i := range n {
		r, err := b.openReader(ctx, addr, over)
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

// executed returns the transactions that a server has.
func executed(ctx context.Context, inst *mysqltest.Instance) (gtid.Set, error) {
	text, err := inst.GTIDExecuted(ctx)
	if err != nil {
		return gtid.Set{}, err
	}
	return gtid.ParseSet(text)
}
