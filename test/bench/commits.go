package bench

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// load is what writers commit.
type load struct {
	name             string
	writers, rowSize int
}

var (
	manyWriters = load{"16 writers", 16, smallRow}
	loads       = []load{{"1 writer", 1, smallRow}, manyWriters, {"100 kB", 4, 100_000}}
)

// rivals are trios with kingbus, with Group Replication, and with three bare processes.
type rivals struct{ ours, group, bare *trio }

// withRivals runs f with new rivals.
func (b *bench) withRivals(ctx context.Context, f func(rivals) error) error {
	return b.withTrio(ctx, (*trio).startKingbus, func(ours *trio) error {
		return b.withTrio(ctx, startGroup(), func(group *trio) error {
			return b.withTrio(ctx, (*trio).startBare, func(bare *trio) error { return f(rivals{ours, group, bare}) })
		})
	})
}

// commits compares the commits of single rows per second.
func (b *bench) commits(ctx context.Context) error {
	return b.withRivals(ctx, func(r rivals) error {
		for _, l := range loads {
			err := alternate(2*b.cfg.Runs,
				func() error { return r.ours.turn(ctx, l.name+", kingbus", l) },
				func() error { return r.group.turn(ctx, l.name+", group", l) },
				func() error { return r.bare.turn(ctx, l.name+", bare", l) })
			if err != nil {
				return fmt.Errorf("%s: %w", l.name, err)
			}
		}
		return errors.Join(r.ours.recordMemory("memory, kingbus"), r.group.recordMemory("memory, group"))
	})
}

// turn measures one run of a load.
func (t *trio) turn(ctx context.Context, name string, l load) error {
	w, err := t.b.openCommitters(ctx, t.servers[0], l.writers)
	if err != nil {
		return err
	}
	defer w.close()
	return t.measureRate(ctx, name, w, l.rowSize)
}

// measureRate is turn with clients that are connected.
func (t *trio) measureRate(ctx context.Context, name string, w committers, rowSize int) error {
	return t.measure(ctx, name, func() (int, error) {
		took, err := w.commit(ctx, t.b.commitSpan(), rowSize)
		return len(took), err
	})
}

// measure records the rate of the commits that clients return. It also records the rate and the CPU time until
// the replicas have applied them: the source is faster while replicas on the same CPUs fall behind.
func (t *trio) measure(ctx context.Context, name string, clients func() (int, error)) error {
	return t.measureCPU(name, func() (int, error) {
		began := time.Now()
		n, err := clients()
		if err != nil {
			return 0, err
		}
		t.b.figures.add(name, perSecond, float64(n)/time.Since(began).Seconds())
		if err := t.catchUp(ctx); err != nil {
			return 0, err
		}
		t.b.figures.add(name+", applied", perSecond, float64(n)/time.Since(began).Seconds())
		return n, nil
	})
}

// measureCPU records the CPU time of each role for one of the commits that work returns.
func (t *trio) measureCPU(name string, work func() (int, error)) error {
	roles, err := t.roles()
	if err != nil {
		return err
	}
	before := map[string]time.Duration{}
	for role, pids := range roles {
		if before[role], err = cpuTime(pids...); err != nil {
			return err
		}
	}
	commits, err := work()
	if err != nil {
		return err
	}
	for role, pids := range roles {
		after, err := cpuTime(pids...)
		if err != nil {
			return err
		}
		t.b.figures.add(name+", CPU of the "+role, millis, milliseconds(after-before[role])/float64(commits))
	}
	return nil
}

// roles returns the ids of all processes, by their role.
func (t *trio) roles() (map[string][]int, error) {
	roles := map[string][]int{}
	for i, role := range []string{"source", "replicas", "replicas"} {
		pid, err := serverPID(t.servers[i])
		if err != nil {
			return nil, err
		}
		roles[role] = append(roles[role], pid)
	}
	if t.nodes != nil {
		roles["nodes"] = t.nodes.pids()
	}
	if t.proxy != nil {
		roles["proxy"] = []int{t.proxy.PID()}
	}
	return roles, nil
}

// recordMemory records the anonymous memory of all processes together.
func (t *trio) recordMemory(name string) error {
	roles, err := t.roles()
	if err != nil {
		return err
	}
	var sum float64
	for _, pids := range roles {
		for _, pid := range pids {
			size, err := anonymous(pid)
			if err != nil {
				return err
			}
			sum += size
		}
	}
	t.b.figures.add(name, megabytes, sum)
	return nil
}
