package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/internal/admin/api"
)

// flow is an amount of binlog, with the time and the CPU time that the measured processes needed.
type flow struct {
	bytes int64
	took  time.Duration
	cpu   time.Duration
}

// recordFlow records the rate of a flow, and its CPU time for each MB.
func (b *bench) recordFlow(name string, f flow) {
	mb := float64(f.bytes) / 1e6
	b.figures.add(name, mbPerSec, mb/f.took.Seconds())
	b.figures.add(name+", CPU", msPerMB, milliseconds(f.cpu)/mb)
}

// ingest measures how fast small and large transactions are stored and served.
func (b *bench) ingest(ctx context.Context) error {
	return errors.Join(b.storeAndServe(ctx, smallSet), b.storeAndServe(ctx, batchSet))
}

// huge measures the same for one transaction of 2 GB.
func (b *bench) huge(ctx context.Context) error { return b.storeAndServe(ctx, hugeSet) }

// storeAndServe measures kingbus and its references with one set.
func (b *bench) storeAndServe(ctx context.Context, set string) error {
	return b.withSource(ctx, set, func(src *origin) error {
		all := []func() error{
			func() error { return b.oneNode(ctx, src, set) },
			func() error { return b.serve(ctx, set+", served by the source", src.addr(), src.pid, src) },
			func() error { return b.mysqlbinlog(ctx, src) },
		}
		if set != smallSet {
			all = append(all, func() error { return b.plainFile(ctx, set+", file", src.bytes) })
		}
		if set != hugeSet {
			all = append(all, func() error { return b.threeNodes(ctx, src) })
		}
		return alternate(b.cfg.Runs, all...)
	})
}

// oneNode lets an empty node store a set, and serve it at once. name begins the names of the figures.
func (b *bench) oneNode(ctx context.Context, src *origin, name string, args ...string) (err error) {
	k, err := b.newKingbus()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, k.discard()) }()
	k.args = args
	b.memory.take()
	f, err := b.ingestInto(ctx, k, src)
	if err != nil {
		return err
	}
	b.recordFlow(name+", one node", f)
	if err := b.serve(ctx, name+", served by kingbus", k.mysql, k.pid(), src); err != nil {
		return err
	}
	b.figures.add(name+", memory of kingbus", megabytes, b.memory.take())
	return nil
}

func (b *bench) threeNodes(ctx context.Context, src *origin) error {
	b.memory.take()
	f, err := b.ingestCluster(ctx, src, nil)
	if err != nil {
		return err
	}
	b.recordFlow(src.name+", three nodes", f)
	b.figures.add(src.name+", memory in a cluster", megabytes, b.memory.take())
	return nil
}

// arrivalEvery is the interval at which nodes are asked whether they have everything.
const arrivalEvery = 10 * time.Millisecond

// awaitAll waits until a node has the whole binlog of a source on its disk, and returns its size.
func (k *kingbus) awaitAll(ctx context.Context, src *origin) (int64, error) {
	st, err := k.awaitStatus(ctx, "everything from the source", arrivalEvery, func(st api.Status) bool {
		return st.Stream.End.File == src.last && st.Stream.End.Pos == src.end
	})
	return int64(st.Stream.Bytes), err
}

// ingestInto lets a new node replicate everything, and leaves it running. Time and CPU time count from
// the start of the process, as for mysqlbinlog. Its directory already has keys and an empty log then.
func (b *bench) ingestInto(ctx context.Context, k *kingbus, src *origin) (f flow, err error) {
	if err = k.start(""); err == nil {
		err = k.awaitReady(ctx)
	}
	if err = errors.Join(err, k.stop(true), b.folder.settle()); err != nil {
		return f, err
	}
	if err := k.start(src.addr()); err != nil {
		return f, err
	}
	stop, err := b.profile(ctx, "ingest-"+src.name, k.pid())
	if err != nil {
		return f, err
	}
	f.bytes, err = k.awaitAll(ctx, src)
	f.took = time.Since(k.spawned)
	if err = errors.Join(err, stop()); err != nil {
		return f, err
	}
	f.cpu, err = cpuTime(k.pid())
	return f, err
}

// ingestCluster measures how fast three nodes store a binlog. via may be nil. The time begins when the
// leader asks for the binlog, so an election does not count. It ends when the last node has
// everything.
func (b *bench) ingestCluster(ctx context.Context, src *origin, via *relays) (f flow, err error) {
	c, err := b.newClusterVia(via, 3)
	if err != nil {
		return f, err
	}
	defer func() { err = errors.Join(err, c.discard()) }()
	source, err := via.to(src.addr())
	if err != nil {
		return f, err
	}
	// The first start makes keys, which must not count.
	if err := c.start(ctx, ""); err != nil {
		return f, fmt.Errorf("bootstrap a cluster: %w", err)
	}
	if err := errors.Join(c.stop(), b.folder.settle()); err != nil {
		return f, err
	}
	if err := c.start(ctx, source); err != nil {
		return f, err
	}
	link, err := c.first(ctx, "a link to the source", func(st api.Status) bool { return st.Source.Connected })
	if err != nil {
		return f, err
	}
	stop, err := b.profile(ctx, "cluster-"+src.name, link.node.pid())
	if err != nil {
		return f, err
	}
	defer func() { err = errors.Join(err, stop()) }()
	f.cpu, err = cpuDuring(c.pids(), func() (err error) {
		for _, k := range c {
			if f.bytes, err = k.awaitAll(ctx, src); err != nil {
				return err
			}
		}
		return nil
	})
	f.took = time.Since(link.status.Source.Since)
	return f, err
}

// serve records how fast a server sends the binlog of src to a reader. pid is its process.
func (b *bench) serve(ctx context.Context, name, addr string, pid int, src *origin) error {
	stop, err := b.profile(ctx, "serve-"+src.name, pid)
	if err != nil {
		return err
	}
	var f flow
	var got received
	f.cpu, err = cpuDuring([]int{pid}, func() (err error) {
		got, f.took, err = b.readAll(ctx, addr)
		return err
	})
	if err = errors.Join(err, stop()); err != nil {
		return err
	}
	if got != src.content {
		return fmt.Errorf("%s: got %+v, and the source has %+v", name, got, src.content)
	}
	f.bytes = int64(got.bytes)
	b.recordFlow(name, f)
	return nil
}
