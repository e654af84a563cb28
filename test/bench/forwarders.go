package bench

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"time"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

// Each run has forwardRounds rounds. In each round, every forwarder gets the same work once.
const (
	forwardRounds = 10
	roundTrips    = 500
	bulk          = 20 // answers of bulkSize
	bulkSize      = 4 << 20
)

// forwarder is a way for applications to reach the source.
type forwarder struct {
	name, address string
	pid           int // the process whose CPU time counts
	conn          *wire.Client
	// The results have one value for each round: the median time of a round trip, its CPU time, and
	// the CPU time for each MB.
	latency, tripCPU, bulkCPU series
}

// applications compares --primary-listen with HAProxy: the time that it adds to a round trip, and
// its CPU time. Both forward TCP without looking at the data, and both may use all CPUs. The CPU
// time that the node of kingbus needs anyway is measured during the direct connection.
func (b *bench) applications(ctx context.Context) (err error) {
	b.say("\n%s: %d rounds with %d round trips and %d answers of 4 MiB", phaseApplications,
		b.cfg.Runs*forwardRounds, roundTrips, bulk)
	b.memory.enter(phaseApplications)
	inst, err := mysqltest.Launch(ctx, mysqltest.Options{Name: "source", Args: sourceArgs()})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, inst.Close()) }()
	user := mysqltest.User{Name: account, Password: b.password, Grants: "REPLICATION SLAVE, REPLICATION CLIENT"}
	if err := inst.CreateUser(ctx, user); err != nil {
		return err
	}
	through, err := child.FreeAddress()
	if err != nil {
		return err
	}
	c, err := b.newCluster(1, "--primary-listen", through)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.discard()) }()
	if err := c.start(ctx, inst.Addr()); err != nil {
		return err
	}
	proxy, other, err := b.startHAProxy(ctx, inst.Addr())
	if err != nil {
		return err
	}
	defer proxy.Kill()
	ways := []*forwarder{
		{name: "direct", address: inst.Addr(), pid: c[0].pid()},
		{name: "kingbus", address: through, pid: c[0].pid()},
		{name: "HAProxy", address: other, pid: proxy.Cmd.Process.Pid},
	}
	for _, w := range ways {
		if err := b.connectForwarder(ctx, w); err != nil {
			return fmt.Errorf("%s: %w", w.name, err)
		}
		defer func() { _ = w.conn.Close() }()
	}
	for round := range b.cfg.Runs * forwardRounds {
		for i := range ways {
			w := ways[(round+i)%len(ways)]
			if err := w.measure(ctx); err != nil {
				return fmt.Errorf("%s: %w", w.name, err)
			}
		}
	}
	direct, kingbus, haproxy := ways[0], ways[1], ways[2]
	b.report.info(phaseApplications, "", "round trip without a forwarder, median", "µs", direct.latency)
	b.report.compare(phaseApplications, "", "added to a round trip / HAProxy, median", "µs",
		kingbus.latency.minus(direct.latency), haproxy.latency.minus(direct.latency), atMost)
	b.report.compare(phaseApplications, "", "CPU of a round trip / HAProxy", "µs",
		kingbus.tripCPU.minus(direct.tripCPU), haproxy.tripCPU, atMost)
	b.report.compare(phaseApplications, "", "CPU of large answers / HAProxy", "ms/MB",
		kingbus.bulkCPU.minus(direct.bulkCPU), haproxy.bulkCPU, atMost)
	return nil
}

// startHAProxy starts HAProxy as a TCP proxy, and returns its address.
func (b *bench) startHAProxy(ctx context.Context, server string) (*child.Process, string, error) {
	program, err := mysqltest.FindHAProxy(ctx, func(m string) { b.say("  %s", m) })
	if err != nil {
		return nil, "", err
	}
	address, err := child.FreeAddress()
	if err != nil {
		return nil, "", err
	}
	file := b.newDir("haproxy") + ".cfg"
	text := fmt.Sprintf("defaults\n  mode tcp\n  option splice-auto\n  timeout connect 3s\n  timeout client 1h\n"+
		"  timeout server 1h\nlisten source\n  bind %s\n  server source %s\n", address, server)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return nil, "", err
	}
	p, err := child.Start(exec.Command(program[0], append(program[1:], "-db", "-f", file)...))
	if err != nil {
		return nil, "", fmt.Errorf("start HAProxy: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	err = wait.Until(ctx, func() error {
		if p.Ended() {
			return wait.Abort(fmt.Errorf("it ended with %v", p.Cmd.ProcessState))
		}
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return wait.Abort(conn.Close())
	})
	if err != nil {
		p.Kill()
		return nil, "", fmt.Errorf("HAProxy does not answer: %w", err)
	}
	return p, address, nil
}

// connectForwarder connects with the source, and does some work that does not count.
func (b *bench) connectForwarder(ctx context.Context, w *forwarder) (err error) {
	w.conn, err = wire.Dial(ctx, wire.ClientConfig{
		Address:            w.address,
		User:               account,
		Password:           []byte(b.password),
		TLSMode:            wire.TLSDisabled,
		GetServerPublicKey: true,
	})
	if err != nil {
		return err
	}
	if err := w.measure(ctx); err != nil {
		return errors.Join(err, w.conn.Close())
	}
	w.latency, w.tripCPU, w.bulkCPU = nil, nil, nil
	return nil
}

// measure does the work of one round.
func (w *forwarder) measure(ctx context.Context) error {
	var trips series
	cpu, err := w.cpuOf(func() error {
		for range roundTrips {
			began := time.Now()
			if err := w.conn.Ping(ctx); err != nil {
				return err
			}
			trips.add(float64(time.Since(began)) / 1e3)
		}
		return nil
	})
	if err != nil {
		return err
	}
	w.latency.add(trips.median())
	w.tripCPU.add(float64(cpu) / 1e3 / roundTrips)
	cpu, err = w.cpuOf(func() error {
		for range bulk {
			if _, err := w.conn.Query(ctx, fmt.Sprintf("SELECT REPEAT('x', %d)", bulkSize)); err != nil {
				return err
			}
		}
		return nil
	})
	w.bulkCPU.add(float64(cpu) / 1e6 / (bulk * bulkSize / 1e6))
	return err
}

// cpuOf returns the CPU time that the forwarder uses during work.
func (w *forwarder) cpuOf(work func() error) (time.Duration, error) {
	before, err := cpuTime(w.pid)
	if err != nil {
		return 0, err
	}
	if err := work(); err != nil {
		return 0, err
	}
	after, err := cpuTime(w.pid)
	return after - before, err
}
