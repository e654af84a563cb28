package bench

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
)

// counted is a connection that counts the bytes it reads.
type counted struct {
	net.Conn
	read atomic.Int64
}

func (c *counted) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.read.Add(int64(n))
	return n, err
}

// packed is a flow over a compressed connection.
type packed struct {
	flow
	wired int64 // bytes on the wire
}

func (p packed) share() float64 { return 100 * float64(p.wired) / float64(p.bytes) }

// compression measures compressed connections: how fast kingbus serves the whole binlog, how much
// CPU time that takes, and how many bytes cross the network. The reference is the source itself.
// Both use the level that MySQL's replicas ask for by default.
func (b *bench) compression(ctx context.Context, src *origin, k *kingbus) error {
	b.memory.enter(phaseCompression + " " + src.name)
	var want received
	for _, how := range []wire.Algorithms{wire.Zlib, wire.Zstd} {
		b.say("\n%s, set %s, %s", phaseCompression, src.name, how)
		var rates, cpu, shares [2]series
		side := func(i int, who, addr string, pid int) func(int) error {
			return func(int) error {
				got, p, err := b.readPacked(ctx, addr, pid, how)
				if err != nil {
					return fmt.Errorf("%s with %s: %w", who, how, err)
				}
				if want == (received{}) {
					want = got
				} else if got != want {
					return fmt.Errorf(
						"%s served %d events of %d bytes, before it were %d of %d",
						who,
						got.events,
						got.bytes,
						want.events,
						want.bytes,
					)
				}
				b.say("  %-8s %v, %.1f%% on the wire", who, p.flow, p.share())
				rates[i].add(p.rate())
				cpu[i].add(p.cpuPerGB())
				shares[i].add(p.share())
				return nil
			}
		}
		if err := alternate(
			b.cfg.Runs,
			side(0, "kingbus", k.mysql, k.pid()),
			side(1, "source", src.addr(), src.pid),
		); err != nil {
			return err
		}
		b.report.compare(phaseCompression, src.name, how.String()+", 1 reader", "MB/s", rates[0], rates[1], atLeast)
		b.report.compare(phaseCompression, src.name, how.String()+", 1 reader, CPU", "s/GB", cpu[0], cpu[1], atMost)
		b.report.compare(
			phaseCompression,
			src.name,
			how.String()+", bytes on the wire",
			"%",
			shares[0],
			shares[1],
			noGoal,
		)
	}
	return nil
}

// readPacked reads everything over a compressed connection.
func (b *bench) readPacked(
	ctx context.Context,
	addr string,
	pid int,
	how wire.Algorithms,
) (got received, p packed, err error) {
	var nc *counted
	r, err := b.openReaderWith(ctx, addr, how, func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := (&net.Dialer{}).DialContext(ctx, network, address)
		nc = &counted{Conn: c}
		return nc, err
	})
	if err != nil {
		return got, p, err
	}
	defer func() { _ = r.client.Close() }() // everything has arrived
	stop := r.client.Conn().CloseOn(ctx)
	cpu, err := cpuTime(pid)
	if err != nil {
		return got, p, err
	}
	before, began := nc.read.Load(), time.Now()
	if err = r.request(gtid.Set{}); err == nil {
		got, err = r.drain()
	}
	p.took, p.bytes, p.wired = time.Since(began), int64(got.bytes), nc.read.Load()-before
	if !stop() {
		err = context.Cause(ctx)
	}
	if err != nil {
		return got, p, err
	}
	after, err := cpuTime(pid)
	p.cpu = after - cpu
	return got, p, err
}
