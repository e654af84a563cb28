package bench

import (
	"context"
	"fmt"

	"kingbus/test/kit/mysqltest"
)

// The goals for three nodes and one writer. With many writers, they are no slower than a stock replica,
// which syncs nothing.
const (
	semiSyncP50 = 1.3 // times the latency with a bare replica
	semiSyncP99 = 2
	semiSyncCPU = 400 // microseconds of all nodes for a commit
)

// The arrangements, in the order in which they are measured.
const (
	asynchronous = iota
	stockReplica
	bareReplica
	barePair
	oneNode
	threeNodes
)

// semiSync measures the latency of commits at a source that syncs each of them (AFTER_SYNC). It
// compares no semi-sync, a stock replica, a replica that only writes and syncs (bare.go), two of those
// (barepair.go), one node of kingbus, and three.
func (b *bench) semiSync(ctx context.Context) error {
	b.memory.enter(phaseSemiSync)
	all := []*arrangement{
		asynchronous: {name: "asynchronous"},
		stockReplica: {name: "stock replica", attach: b.withStock, waits: true},
		bareReplica:  {name: "bare replica", attach: b.withBare, waits: true},
		barePair:     {name: "bare pair", attach: b.withBarePair, waits: true},
		oneNode:      {name: "one node", attach: b.withNodes(1), waits: true},
		threeNodes:   {name: "three nodes", attach: b.withNodes(3), waits: true},
	}
	return b.arranged(ctx, all, func() error {
		for _, writers := range []int{1, 16} {
			b.say("\n%s, %d writers", phaseSemiSync, writers)
			times, err := b.takeTurns(ctx, all, writers)
			if err != nil {
				return err
			}
			b.reportSemiSync(writers, times)
		}
		return nil
	})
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
	compare("three nodes / bare pair", threeNodes, barePair, noGoal, noGoal)
	compare("bare replica that syncs / stock semi-sync replica", bareReplica, stockReplica, noGoal, noGoal)
	compare("stock semi-sync replica / asynchronous", stockReplica, asynchronous, noGoal, noGoal)
	one, three := times[oneNode], times[threeNodes]
	b.report.info(phaseSemiSync, set, "CPU of the bare replica for a commit", "µs", times[bareReplica].cpu)
	b.report.info(phaseSemiSync, set, "CPU of the bare pair for a commit", "µs", times[barePair].cpu)
	b.report.info(phaseSemiSync, set, "CPU of kingbus for a commit, one node", "µs", one.cpu)
	b.report.limit(phaseSemiSync, set, "CPU of kingbus for a commit, three nodes", "µs", three.cpu, nil, semiSyncCPU)
	b.report.info(phaseSemiSync, set, "allocations of kingbus for a commit, one node", "", one.mallocs)
	b.report.info(phaseSemiSync, set, "allocations of kingbus for a commit, three nodes", "", three.mallocs)
}

// withStock starts a MySQL server as the semi-sync replica of an arrangement.
func (b *bench) withStock(ctx context.Context, a *arrangement) (err error) {
	a.stock, err = mysqltest.Launch(ctx, mysqltest.Options{Name: "stock", Args: sourceArgs(
		"--server-id=2", "--plugin-load-add=semisync_replica.so", "--rpl-semi-sync-replica-enabled=1",
	)})
	if err != nil {
		return err
	}
	return a.stock.Exec(ctx, fmt.Sprintf(
		"CHANGE REPLICATION SOURCE TO SOURCE_HOST='127.0.0.1', SOURCE_PORT=%d, SOURCE_USER='%s', "+
			"SOURCE_PASSWORD='%s', GET_SOURCE_PUBLIC_KEY=1, SOURCE_AUTO_POSITION=1; START REPLICA",
		a.source.Port, account, b.password))
}
