package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/ledger"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/sysbench"
)

const (
	transactions unit = "transactions"
	// appliesFirst makes a new primary apply its backlog before it commits. It is the default since MySQL 8.4.
	appliesFirst = "--loose-group-replication-consistency=BEFORE_ON_PRIMARY_FAILOVER"
	// backlogWait limits the wait for a new source.
	backlogWait = 15 * time.Minute
	// backlogRetry replaces retryPause. More logins would take a core from the appliers.
	backlogRetry = 20 * time.Millisecond
)

// backlog measures the pause of an application's commits when the source is killed after a long load.
func (b *bench) backlog(ctx context.Context) error {
	if err := sysbench.Find(); err != nil {
		return err
	}
	measure := func(name string, start setUp, rate int) error {
		err := b.withTrio(ctx, start, func(t *trio) error { return t.loseUnderLoad(ctx, name, rate) })
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		b.say("  %s: %v", name, b.figures[name+": pause"])
		return nil
	}
	if err := measure("highest", (*trio).startKingbus, 0); err != nil {
		return err
	}
	highest := b.figures["highest: rate"].Values.median()
	b.figures.add("highest rate", perSecond, highest)
	return errors.Join(
		measure("70 %", (*trio).startKingbus, max(1, int(0.7*highest))),
		measure("group, highest", startGroup(fastestDetection, appliesFirst), 0),
	)
}

// loseUnderLoad runs sysbench at a rate, which is 0 for the highest one, and then kills the source.
func (t *trio) loseUnderLoad(ctx context.Context, name string, rate int) error {
	source, length := t.servers[0], 5*time.Minute
	if t.b.cfg.Quick {
		length = 12 * time.Second // kingbus estimates every 10 s
	}
	if err := t.prepareSysbench(ctx); err != nil {
		return err
	}
	before, err := executedAt(ctx, source)
	if err != nil {
		return err
	}
	var load sync.WaitGroup
	defer load.Wait()
	loaded, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	began := time.Now()
	load.Go(func() {
		l := sysbench.Load{Workload: sysbench.WriteOnly, Threads: 16, Rate: rate}
		_, err := t.b.sysbenchAt(source.Addr()).Run(loaded, l)
		stop(err)
	})
	if sleep(loaded, length) != nil {
		return context.Cause(loaded)
	}
	var committed gtid.Set
	a := &application{b: t.b, servers: slices.Clone(t.servers), habit: movesOn, retry: backlogRetry, limit: backlogWait}
	pause, err := a.pause(ctx, func() (err error) {
		if committed, err = t.noteBacklog(ctx, name); err != nil || loaded.Err() != nil {
			return errors.Join(err, context.Cause(loaded))
		}
		reached := float64(committed.Subtract(before).Count()) / time.Since(began).Seconds()
		source.Kill()
		t.b.figures.add(name+": rate", perSecond, reached)
		return nil
	})
	if err != nil {
		return err
	}
	t.b.figures.add(name+": pause", millis, pause)
	// The application has checked its own commits. This checks those of sysbench.
	after, err := executedAt(ctx, a.receipts.Last().By.server)
	if lost := committed.Subtract(after); err == nil && !lost.IsEmpty() {
		return fmt.Errorf("%w: %s", ledger.ErrLost, lost.Line())
	}
	return err
}

// noteBacklog records the estimate of kingbus, and the smallest backlog. It returns what the source has committed.
func (t *trio) noteBacklog(ctx context.Context, name string) (committed gtid.Set, err error) {
	if t.nodes != nil {
		st, err := t.nodes[0].status(ctx)
		if e := st.Verdict.Failover.Estimate; e != nil && e.Seconds != nil {
			t.b.figures.add(name+": estimate", millis, *e.Seconds*1000)
		} else {
			t.b.say("  %s: no estimate: %+v, %v", name, e, err)
		}
	}
	if committed, err = executedAt(ctx, t.servers[0]); err != nil {
		return committed, err
	}
	backlog := committed.Count()
	for _, replica := range t.servers[1:] {
		applied, err := executedAt(ctx, replica)
		if err != nil {
			return committed, err
		}
		backlog = min(backlog, committed.Subtract(applied).Count())
	}
	t.b.figures.add(name+": backlog", transactions, float64(backlog))
	return executedAt(ctx, t.servers[0])
}

func executedAt(ctx context.Context, inst *mysqltest.Instance) (gtid.Set, error) {
	text, err := inst.GTIDExecuted(ctx)
	if err != nil {
		return gtid.Set{}, err
	}
	return gtid.ParseSet(text)
}
