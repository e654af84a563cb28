package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/child"
	"kingbus/test/kit/haproxy"
)

const (
	// portClients is the number of clients that query at the same time.
	portClients = 16
	// openConnections is the number of connections through each of the three proxies.
	openConnections = 5000

	pointTable = "CREATE TABLE app.point (id INT PRIMARY KEY, v CHAR(120)); " +
		"INSERT INTO app.point VALUES (1, REPEAT('x', 120)); GRANT SELECT ON app.point TO " + writerAccount
	pointRead = "SELECT v FROM app.point WHERE id = 1"
)

// proxy is a process that forwards connections to the source.
type proxy struct {
	name, address string
	pid           int
	conns         committers

	// These belong to one run.
	took series // µs
	cpu  time.Duration
}

// port compares queries and new connections through primary-listen, HAProxy and the bare proxy.
func (b *bench) port(ctx context.Context) error {
	return b.withTrio(ctx, (*trio).startForPort, func(t *trio) error {
		leader, err := t.nodes.leader(ctx)
		if err != nil {
			return err
		}
		h, reference, err := b.startHAProxy(ctx, t.servers[0].Addr())
		if err != nil {
			return err
		}
		defer h.Kill()
		bare, address, err := startBareProxy(t.servers[0].Addr(), "")
		if err != nil {
			return err
		}
		defer bare.Kill()
		follower := t.nodes.after(leader)
		stop, err := b.profile(ctx, "port", follower.pid())
		if err != nil {
			return err
		}
		all := []*proxy{
			{name: "kingbus", address: follower.primary, pid: follower.pid()},
			{name: "HAProxy", address: reference, pid: h.PID()},
			{name: "bare", address: address, pid: bare.Cmd.Process.Pid},
		}
		err = b.compareProxies(ctx, all)
		if err == nil { // last, so that the figures of memory exclude it
			err = b.compareLogins(ctx, t.servers[0], all[:2])
		}
		return errors.Join(err, stop())
	})
}

// startHAProxy returns once HAProxy accepts connections for a server. The caller must kill the process.
func (b *bench) startHAProxy(ctx context.Context, server string) (h *haproxy.Proxy, address string, err error) {
	binary, err := haproxy.Find(ctx, func(m string) { b.say("  %s", m) })
	if err != nil {
		return nil, "", err
	}
	if address, err = child.FreeAddress(); err != nil {
		return nil, "", err
	}
	h, err = binary.Start(haproxy.Options{
		Dir: b.folder.File(""), Config: haproxy.Forward(address, server), Connections: openConnections + 1000,
	})
	if err != nil {
		return nil, "", err
	}
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	if err := h.Await(ctx, address); err != nil {
		h.Kill()
		return nil, "", err
	}
	return h, address, nil
}

// startForPort starts the production set-up with two servers, and creates the table for pointRead.
func (t *trio) startForPort(ctx context.Context) error {
	t.size = 2
	var servers errgroup.Group
	servers.Go(func() error {
		return t.launchReplicated(ctx, fmt.Sprint("--max-connections=", 3*openConnections+500))
	})
	if err := t.protect(ctx, &servers); err != nil {
		return err
	}
	return t.servers[0].Exec(ctx, pointTable)
}

func (b *bench) compareProxies(ctx context.Context, all []*proxy) error {
	for _, p := range all {
		defer func() { p.conns.close() }()
	}
	most := openConnections
	if b.cfg.Quick {
		most /= 10
	}
	before := map[*proxy]float64{}
	for _, l := range []struct {
		name  string
		conns int
	}{{"1 client", 1}, {"16 clients", portClients}, {"5000 open", most}} {
		for _, p := range all {
			var err error
			if before[p], err = anonymous(p.pid); err != nil {
				return err
			}
			more, err := b.connect(ctx, p.address, l.conns-len(p.conns))
			if err != nil {
				return fmt.Errorf("%s, %s (`ulimit -Hn` must be at least 16384): %w", l.name, p.name, err)
			}
			p.conns = append(p.conns, more...)
		}
		for range b.cfg.Runs {
			if err := b.queryInTurns(ctx, l.name, pointRead, all); err != nil {
				return fmt.Errorf("%s: %w", l.name, err)
			}
		}
	}
	for _, p := range all {
		after, err := anonymous(p.pid)
		open, listing := os.ReadDir(fmt.Sprintf("/proc/%d/fd", p.pid))
		if err := errors.Join(err, listing); err != nil {
			return err
		}
		b.figures.add("memory, "+p.name, megabytes, after-before[p])
		b.figures.add("descriptors, "+p.name, count, float64(len(open)))
	}
	return nil
}

// queryInTurns records one run of each proxy.
func (b *bench) queryInTurns(ctx context.Context, load, query string, all []*proxy) error {
	var turns []func() error
	for _, p := range all {
		p.took, p.cpu = nil, 0
		turns = append(turns, func() error {
			cpu, err := cpuDuring([]int{p.pid}, func() error { return p.turn(ctx, query) })
			p.cpu += cpu
			return err
		})
	}
	if err := alternate(int(b.commitSpan()/turnTime), turns...); err != nil {
		return err
	}
	for _, p := range all {
		b.figures.add(load+", p50, "+p.name, micros, p.took.median())
		b.figures.add(load+", p99, "+p.name, micros, p.took.quantile(0.99))
		b.figures.add(load+", CPU, "+p.name, micros, 1000*milliseconds(p.cpu)/float64(len(p.took)))
	}
	return nil
}

// turn lets at most portClients query without a pause. Each takes the connection that has been idle longest.
func (p *proxy) turn(ctx context.Context, query string) error {
	idle := make(chan *wire.Client, len(p.conns))
	for _, c := range p.conns {
		idle <- c
	}
	took, end := make([]series, min(len(p.conns), portClients)), time.Now().Add(turnTime)
	var g errgroup.Group
	for i := range took {
		g.Go(func() error {
			for len(took[i]) == 0 || time.Now().Before(end) {
				c := <-idle
				began := time.Now()
				_, err := c.Query(ctx, query)
				took[i].add(1000 * milliseconds(time.Since(began)))
				idle <- c
				if err != nil {
					return fmt.Errorf("query through %s: %w", p.name, err)
				}
			}
			return nil
		})
	}
	err := g.Wait()
	for i := range p.conns { // the next turn continues in this order
		p.conns[i] = <-idle
	}
	p.took = append(p.took, slices.Concat(took...)...)
	return err
}
