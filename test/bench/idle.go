package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"kingbus/internal/admin"
	"kingbus/test/kit/mysqltest"
)

// The goals for the idle nodes of one machine: one node for each source.
const (
	idleNodes  = 20
	idleMemory = 1000 // MB
	idleCPU    = 5    // percent of a core
)

// idle measures what many nodes on one machine need while their sources write nothing, and no clients
// are connected. In clusters, a third of the nodes lead.
func (b *bench) idle(ctx context.Context) (err error) {
	settle, long := 30*time.Second, 30*time.Second
	if b.cfg.Quick {
		settle, long = 5*time.Second, 10*time.Second
	}
	b.say("\n%s: %d nodes for %v", phaseIdle, idleNodes, long)
	b.memory.enter(phaseIdle)
	inst, err := mysqltest.Launch(ctx, mysqltest.Options{Name: "source", Args: sourceArgs()})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, inst.Close()) }()
	user := mysqltest.User{Name: account, Password: b.password, Grants: "REPLICATION SLAVE, REPLICATION CLIENT"}
	if err := inst.CreateUser(ctx, user); err != nil {
		return err
	}
	for _, set := range []struct {
		name string
		size int
	}{{"single nodes", 1}, {"clusters of three", 3}} {
		var memory, cpu series
		for range b.cfg.Runs {
			m, c, err := b.idleRun(ctx, inst.Addr(), set.size, settle, long)
			if err != nil {
				return err
			}
			memory.add(m)
			cpu.add(c)
		}
		b.report.limit(phaseIdle, set.name, fmt.Sprintf("memory of %d nodes", idleNodes), "MB", memory, nil, idleMemory)
		b.report.limit(phaseIdle, set.name, fmt.Sprintf("CPU of %d nodes", idleNodes), "%", cpu, nil, idleCPU)
	}
	return nil
}

// idleRun returns the memory in MB and the percentage of a core that idleNodes nodes need, in clusters
// of a size.
func (b *bench) idleRun(
	ctx context.Context, source string, size int, settle, long time.Duration,
) (memory, cpu float64, err error) {
	var all cluster
	defer func() { err = errors.Join(err, all.discard()) }()
	for len(all) < idleNodes {
		c, err := b.newCluster(size)
		if err != nil {
			return 0, 0, err
		}
		all = append(all, c...)
		if err := c.start(ctx, source); err != nil {
			return 0, 0, err
		}
		if _, err := c.first(ctx, "the source", func(st admin.Status) bool { return st.Source.Connected }); err != nil {
			return 0, 0, err
		}
	}
	if err := sleep(ctx, settle); err != nil {
		return 0, 0, err
	}
	if cpu, err = all.load(ctx, long); err != nil {
		return 0, 0, err
	}
	for _, k := range all {
		size, err := proportional(k.pid())
		if err != nil {
			return 0, 0, err
		}
		memory += float64(size) / 1e6
	}
	share := idleNodes / float64(len(all))
	return memory * share, cpu * share, nil
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

// proportional returns the memory of a process in bytes. Of pages that it shares with others, such as
// the program, it has its share.
func proportional(pid int) (int64, error) {
	text, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/smaps_rollup")
	if err != nil {
		return 0, err
	}
	for line := range bytes.Lines(text) {
		if rest, ok := bytes.CutPrefix(line, []byte("Pss:")); ok {
			kib, err := strconv.ParseInt(string(bytes.Fields(rest)[0]), 10, 64)
			return kib << 10, err
		}
	}
	return 0, fmt.Errorf("/proc/%d/smaps_rollup has no Pss", pid)
}
