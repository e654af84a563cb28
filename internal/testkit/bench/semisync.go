package bench

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/testkit/mysqltest"
)

// The goals for three nodes and one writer. With many writers, they are no slower than a stock replica,
// which syncs nothing.
const (
	semiSyncP50 = 1.3 // times the latency with a bare replica
	semiSyncP99 = 2
	semiSyncCPU = 400 // microseconds of all nodes for a commit
)

// arrangement is a kind of semi-sync replica.
type arrangement struct {
	name  string
	start func(context.Context) error // until it is connected
	stop  func() error
	cost  func(context.Context) (cpu time.Duration, mallocs float64, err error) // since its start
}

// timed has, for each run, the latencies of commits in ms, and the cost of a commit for all nodes
// together: CPU time in microseconds, and allocations.
type timed struct{ p50, p99, rate, cpu, mallocs series }

// The arrangements, in the order in which they are measured.
const (
	asynchronous = iota
	stockReplica
	bareReplica
	oneNode
	threeNodes
)

// semiSync measures the latency of commits at a source that syncs each of them (AFTER_SYNC). It
// compares no semi-sync, a stock replica, a replica that only writes and syncs (bare.go), one node
// of kingbus, and three. They take turns, so that other load on the machine affects all of them.
func (b *bench) semiSync(ctx context.Context) (err error) {
	inst, err := b.startCommitted(
		ctx, "--plugin-load-add=semisync_source.so", "--rpl-semi-sync-source-timeout=60000",
	)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, inst.Close()) }()
	stock, err := b.newStockReplica(ctx, inst)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stock.Close()) }()
	b.memory.enter(phaseSemiSync)
	one, three := cluster(nil), cluster(nil)
	defer func() { err = errors.Join(err, one.discard(), three.discard()) }()
	if one, err = b.newCluster(1); err != nil {
		return err
	}
	if three, err = b.newCluster(3); err != nil {
		return err
	}
	floor := &bare{b: b, inst: inst}
	all := []arrangement{
		asynchronous: {"asynchronous", func(context.Context) error { return nil }, func() error { return nil }, free},
		stockReplica: {
			"stock replica",
			func(ctx context.Context) error { return stock.Exec(ctx, "START REPLICA") },
			func() error { return stock.Exec(context.WithoutCancel(ctx), "STOP REPLICA") },
			free,
		},
		bareReplica: {"bare replica", floor.start, floor.stop, floor.cost},
		oneNode: {"one node", func(ctx context.Context) error { return one.start(ctx, inst.Addr()) }, one.stop,
			one.cost},
		threeNodes: {
			"three nodes",
			func(ctx context.Context) error { return three.start(ctx, inst.Addr()) },
			three.stop,
			three.cost,
		},
	}
	for _, writers := range []int{1, 16} {
		b.say("\n%s, %d writers", phaseSemiSync, writers)
		times := make([]timed, len(all))
		for range b.cfg.Runs {
			for i, a := range all {
				if err := b.timeCommits(ctx, inst, a, i != asynchronous, writers, &times[i]); err != nil {
					return fmt.Errorf("%s: %w", a.name, err)
				}
			}
		}
		b.reportSemiSync(writers, times)
	}
	return nil
}

func (b *bench) reportSemiSync(writers int, times []timed) {
	set := fmt.Sprintf("%d writers", writers)
	compare := func(what string, ours, theirs int, p50, p99 goal) {
		b.report.compare(phaseSemiSync, set, "commit, "+what+", p50", "ms", times[ours].p50, times[theirs].p50, p50)
		b.report.compare(phaseSemiSync, set, "commit, "+what+", p99", "ms", times[ours].p99, times[theirs].p99, p99)
	}
	stock, bareP50, bareP99 := atMost, noGoal, noGoal
	if writers == 1 {
		stock, bareP50, bareP99 = noGoal, atMost.times(semiSyncP50), atMost.times(semiSyncP99)
	}
	compare("one node / stock semi-sync replica", oneNode, stockReplica, atMost, atMost)
	compare("one node / bare replica that syncs", oneNode, bareReplica, noGoal, noGoal)
	compare("three nodes / stock semi-sync replica", threeNodes, stockReplica, stock, stock)
	compare("three nodes / bare replica that syncs", threeNodes, bareReplica, bareP50, bareP99)
	compare("bare replica that syncs / stock semi-sync replica", bareReplica, stockReplica, noGoal, noGoal)
	compare("stock semi-sync replica / asynchronous", stockReplica, asynchronous, noGoal, noGoal)
	one, three := times[oneNode], times[threeNodes]
	b.report.info(phaseSemiSync, set, "CPU of the bare replica for a commit", "µs", times[bareReplica].cpu)
	b.report.info(phaseSemiSync, set, "CPU of kingbus for a commit, one node", "µs", one.cpu)
	b.report.limit(phaseSemiSync, set, "CPU of kingbus for a commit, three nodes", "µs", three.cpu, nil, semiSyncCPU)
	b.report.info(phaseSemiSync, set, "allocations of kingbus for a commit, one node", "", one.mallocs)
	b.report.info(phaseSemiSync, set, "allocations of kingbus for a commit, three nodes", "", three.mallocs)
}

// newStockReplica starts a MySQL server as a semi-sync replica. It does not replicate yet.
func (b *bench) newStockReplica(ctx context.Context, src *mysqltest.Instance) (*mysqltest.Instance, error) {
	stock, err := mysqltest.Launch(ctx, mysqltest.Options{Name: "stock", Args: sourceArgs(
		"--server-id=2",
		"--plugin-load-add=semisync_replica.so",
		"--rpl-semi-sync-replica-enabled=1",
		"--skip-replica-start",
	)})
	if err != nil {
		return nil, err
	}
	err = stock.Exec(ctx, fmt.Sprintf(
		"CHANGE REPLICATION SOURCE TO SOURCE_HOST='127.0.0.1', SOURCE_PORT=%d, SOURCE_USER='%s', "+
			"SOURCE_PASSWORD='%s', "+
			"GET_SOURCE_PUBLIC_KEY=1, SOURCE_AUTO_POSITION=1", src.Port, account, b.password))
	if err != nil {
		return nil, errors.Join(err, stock.Close())
	}
	return stock, nil
}

// timeCommits lets writers commit for a while, and adds the results to to.
func (b *bench) timeCommits(
	ctx context.Context, inst *mysqltest.Instance, a arrangement, waits bool, writers int, to *timed,
) (err error) {
	if err := inst.Exec(ctx, fmt.Sprintf("SET GLOBAL rpl_semi_sync_source_enabled = %v", waits)); err != nil {
		return err
	}
	if err := a.start(ctx); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, a.stop()) }()
	if waits {
		if err := caughtUpSemiSync(ctx, inst); err != nil {
			return err
		}
	}
	before, err := semiSyncCount(ctx, inst, "no_tx")
	if err != nil {
		return err
	}
	cpu, mallocs, err := a.cost(ctx)
	if err != nil {
		return err
	}
	all, err := b.commitFor(ctx, inst, writers)
	if err != nil {
		return err
	}
	if after, err := semiSyncCount(ctx, inst, "no_tx"); err != nil || waits && after != before {
		return errors.Join(err, fmt.Errorf("the source has fallen back: no_tx was %s, is %s", before, after))
	}
	cpuAfter, mallocsAfter, err := a.cost(ctx)
	if err != nil {
		return err
	}
	rate := float64(len(all)) / b.commitSpan().Seconds()
	to.p50.add(all.quantile(0.5))
	to.p99.add(all.quantile(0.99))
	to.rate.add(rate)
	to.cpu.add(float64((cpuAfter - cpu).Microseconds()) / float64(len(all)))
	to.mallocs.add((mallocsAfter - mallocs) / float64(len(all)))
	b.say("  %-14s p50 %.2f ms, p99 %.2f ms, %.0f commits/s", a.name, all.quantile(0.5), all.quantile(0.99), rate)
	return nil
}

// caughtUpSemiSync waits until semi-sync is on with one replica, and that replica has everything.
func caughtUpSemiSync(ctx context.Context, inst *mysqltest.Instance) error {
	waiting, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	const ready = "SELECT COUNT(*) FROM performance_schema.global_status WHERE " +
		"variable_name = 'Rpl_semi_sync_source_clients' AND variable_value = '1' OR variable_name = " +
		"'Rpl_semi_sync_source_status' AND variable_value = 'ON'"
	if _, err := inst.Await(
		waiting,
		ready,
		func(rows [][]string) bool { return len(rows) == 1 && rows[0][0] == "2" },
	); err != nil {
		return fmt.Errorf("the semi-sync replica does not come: %w", err)
	}
	// The replica first fetches what it missed. This commit returns after that.
	return inst.Exec(ctx, "INSERT INTO semi.t (a) VALUES (0)")
}

func semiSyncCount(ctx context.Context, inst *mysqltest.Instance, name string) (string, error) {
	return inst.QueryValue(
		ctx,
		"SELECT variable_value FROM performance_schema.global_status WHERE variable_name = "+
			"'Rpl_semi_sync_source_"+name+"'",
	)
}

// free is the cost of what is not measured.
func free(context.Context) (time.Duration, float64, error) { return 0, 0, nil }

// cost returns the CPU time and the number of allocations of the nodes since their start.
func (c cluster) cost(ctx context.Context) (cpu time.Duration, mallocs float64, err error) {
	if cpu, err = c.cpuTime(); err != nil {
		return 0, 0, err
	}
	for _, k := range c {
		body, _, err := k.get(ctx, "/metrics")
		if err != nil {
			return 0, 0, err
		}
		_, after, found := strings.Cut(string(body), "\ngo_memstats_mallocs_total ")
		line, _, _ := strings.Cut(after, "\n")
		n, err := strconv.ParseFloat(line, 64)
		if !found || err != nil {
			return 0, 0, fmt.Errorf("/metrics of %s: no go_memstats_mallocs_total", k.name)
		}
		mallocs += n
	}
	return cpu, mallocs, nil
}
