package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
)

// The speed of a shared machine changes from second to second. So arrangements that are compared take
// short turns. Each has a source of its own, and keeps running while the others have their turns.
const (
	turnTime = 250 * time.Millisecond
	// afterTurn is the pause for work that the nodes put off. It counts for the cost of the turn.
	afterTurn = 60 * time.Millisecond
)

// arrangement is a source with a kind of replica.
type arrangement struct {
	name   string
	attach func(context.Context, *arrangement) error // starts the replica; nil if there is none
	waits  bool                                      // the source waits for the replica

	source *mysqltest.Instance
	// attach sets one of these.
	stock *mysqltest.Instance
	bare  []*child.Process
	nodes cluster
}

// timed has, for each run, the latencies of commits in ms, and the cost of a commit for all nodes
// together: CPU time in microseconds, and allocations.
type timed struct{ p50, p99, rate, cpu, mallocs series }

// arranged runs f while the sources and their replicas run.
func (b *bench) arranged(ctx context.Context, all []*arrangement, f func() error) (err error) {
	for _, a := range all {
		defer func() { err = errors.Join(err, a.close()) }()
		if err := b.arrange(ctx, a); err != nil {
			return fmt.Errorf("%s: %w", a.name, err)
		}
	}
	return f()
}

func (b *bench) arrange(ctx context.Context, a *arrangement) (err error) {
	a.source, err = b.startCommitted(ctx, "--plugin-load-add=semisync_source.so",
		"--rpl-semi-sync-source-timeout=60000")
	if err != nil || a.attach == nil {
		return err
	}
	if err := a.source.Exec(ctx, fmt.Sprintf("SET GLOBAL rpl_semi_sync_source_enabled = %v", a.waits)); err != nil {
		return err
	}
	if err := a.attach(ctx, a); err != nil {
		return err
	}
	return awaitReplica(ctx, a.source, a.waits)
}

// withNodes returns the attach function for a cluster of kingbus.
func (b *bench) withNodes(n int) func(context.Context, *arrangement) error {
	return func(ctx context.Context, a *arrangement) (err error) {
		if a.nodes, err = b.newCluster(n); err != nil {
			return err
		}
		return a.nodes.start(ctx, a.source.Addr())
	}
}

func (a *arrangement) close() error {
	err := a.nodes.discard()
	for _, p := range a.bare {
		p.Kill()
	}
	for _, server := range []*mysqltest.Instance{a.stock, a.source} {
		if server != nil {
			err = errors.Join(err, server.Close())
		}
	}
	return err
}

// cpuTime returns the CPU time of the nodes or of the bare processes so far.
func (a *arrangement) cpuTime() (time.Duration, error) {
	sum, err := a.nodes.cpuTime()
	for _, p := range a.bare {
		cpu, failed := cpuTime(p.Cmd.Process.Pid)
		sum, err = sum+cpu, errors.Join(err, failed)
	}
	return sum, err
}

// awaitReplica waits until the source sends its binlog to a replica. If it waits for that one, the
// replica then has everything.
func awaitReplica(ctx context.Context, source *mysqltest.Instance, waits bool) error {
	waiting, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	query := "SELECT COUNT(*) = 1 FROM performance_schema.threads WHERE processlist_command LIKE 'Binlog Dump%'"
	if waits {
		query = "SELECT COUNT(*) = 2 FROM performance_schema.global_status WHERE " +
			"variable_name = 'Rpl_semi_sync_source_clients' AND variable_value = '1' OR " +
			"variable_name = 'Rpl_semi_sync_source_status' AND variable_value = 'ON'"
	}
	_, err := source.Await(waiting, query, func(rows [][]string) bool { return len(rows) == 1 && rows[0][0] == "1" })
	if err != nil {
		return fmt.Errorf("the replica does not come: %w", err)
	}
	return source.Exec(ctx, "INSERT INTO app.t (v) VALUES ('')")
}

// takeTurns lets a number of writers commit at each source in turn. It returns the results in the
// order of the arrangements.
func (b *bench) takeTurns(ctx context.Context, all []*arrangement, count int) (times []timed, err error) {
	players := make([]*player, len(all))
	for i, a := range all {
		w, err := b.openCommitters(ctx, a.source, count)
		if err != nil {
			return nil, err
		}
		defer w.close()
		players[i] = &player{arrangement: a, writers: w}
	}
	times = make([]timed, len(all))
	for range b.cfg.Runs {
		for _, p := range players {
			p.took, p.cpu = nil, 0
			if p.mallocs, err = p.nodes.mallocs(ctx); err != nil {
				return nil, err
			}
		}
		for range b.commitSpan() / turnTime {
			for _, p := range players {
				if err := p.turn(ctx); err != nil {
					return nil, fmt.Errorf("%s: %w", p.name, err)
				}
			}
		}
		for i, p := range players {
			if err := b.endRun(ctx, p, &times[i]); err != nil {
				return nil, fmt.Errorf("%s: %w", p.name, err)
			}
		}
	}
	return times, nil
}

// player is an arrangement with its writers, and the results of its turns in this run.
type player struct {
	*arrangement
	writers committers
	took    series
	cpu     time.Duration
	mallocs float64 // before the run
}

func (p *player) turn(ctx context.Context) error {
	before, err := p.cpuTime()
	if err != nil {
		return err
	}
	took, err := p.writers.commit(ctx, turnTime)
	if err != nil {
		return err
	}
	time.Sleep(afterTurn)
	after, err := p.cpuTime()
	if err != nil {
		return err
	}
	p.took, p.cpu = append(p.took, took...), p.cpu+after-before
	if p.stock == nil {
		return nil
	}
	// A stock replica would apply the transactions in the turn of the next arrangement.
	executed, err := p.source.GTIDExecuted(ctx)
	if err != nil {
		return err
	}
	return p.stock.Exec(ctx, fmt.Sprintf("DO WAIT_FOR_EXECUTED_GTID_SET('%s', %.0f)", executed, startWait.Seconds()))
}

// endRun adds the results of a run to to.
func (b *bench) endRun(ctx context.Context, p *player, to *timed) error {
	mallocs, err := p.nodes.mallocs(ctx)
	if err != nil {
		return err
	}
	timeouts, err := p.source.QueryValue(ctx, "SELECT variable_value FROM performance_schema.global_status "+
		"WHERE variable_name = 'Rpl_semi_sync_source_no_tx'")
	if err != nil {
		return err
	}
	if timeouts != "0" {
		return fmt.Errorf("the source has confirmed %s commits without its replica", timeouts)
	}
	commits, p50, p99 := float64(len(p.took)), p.took.quantile(0.5), p.took.quantile(0.99)
	rate := commits / b.commitSpan().Seconds()
	to.p50.add(p50)
	to.p99.add(p99)
	to.rate.add(rate)
	to.cpu.add(float64(p.cpu.Microseconds()) / commits)
	to.mallocs.add((mallocs - p.mallocs) / commits)
	b.say("  %-14s p50 %.2f ms, p99 %.2f ms, %.0f commits/s", p.name, p50, p99, rate)
	return nil
}
