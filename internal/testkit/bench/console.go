package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"kingbus/internal/testkit/mysqltest"
)

// What an open page of the console may cost a node.
const (
	pageCPU    = 1  // percent of a core
	pageMemory = 10 // MB
	manyPages  = 100
)

// console measures what open pages of the console cost: processor time and memory of an idle node for one
// page, and commits per second at the source with a hundred pages.
func (b *bench) console(ctx context.Context) (err error) {
	inst, err := b.startCommitted(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, inst.Close()) }()
	b.memory.enter(phaseConsole)
	node, err := b.newCluster(1)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.discard()) }()
	b.say("\n%s, %d writers", phaseConsole, fanOutWriters)
	var without, with, cpu, memory series
	for range b.cfg.Runs {
		if err := b.commitRateThrough(ctx, inst, node, 0, &without); err != nil {
			return err
		}
		if err := b.withPages(ctx, inst, node, &with, &cpu, &memory); err != nil {
			return err
		}
	}
	set := fmt.Sprintf("%d pages", manyPages)
	b.report.compare(phaseConsole, set, "commits at the source, with pages / without", "/s", with, without, noGoal)
	b.report.limit(phaseConsole, "1 page", "CPU of an idle node, in addition", "%", cpu, nil, pageCPU)
	b.report.limit(phaseConsole, "1 page", "memory of an idle node, in addition", "MB", memory, nil, pageMemory)
	return nil
}

// withPages measures an idle node without and with one page, and then commits with many pages.
func (b *bench) withPages(ctx context.Context, inst *mysqltest.Instance, node cluster, rate, cpu, memory *series) (
	err error,
) {
	if err := node.start(ctx, inst.Addr()); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.stop()) }()
	count, err := executed(ctx, inst)
	if err != nil {
		return err
	}
	if _, err := node.caughtUp(ctx, count); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var used [2]float64
	var size [2]int64
	for i := range used { // first without a page, then with one
		if i == 1 {
			if err := node[0].openPage(ctx); err != nil {
				return err
			}
		}
		if used[i], err = node.load(ctx, 10*time.Second); err != nil {
			return err
		}
		if size[i], err = proportional(node[0].pid()); err != nil {
			return err
		}
	}
	cpu.add(max(0, used[1]-used[0]))
	memory.add(max(0, float64(size[1]-size[0])/1e6))
	for range manyPages - 1 {
		if err := node[0].openPage(ctx); err != nil {
			return err
		}
	}
	return b.commitRate(ctx, inst, node[0].mysql, 0, rate)
}

// load returns the percentage of a core that the nodes need.
func (c cluster) load(ctx context.Context, long time.Duration) (float64, error) {
	before, err := c.cpuTime()
	if err != nil {
		return 0, err
	}
	began := time.Now()
	if err := sleep(ctx, long); err != nil {
		return 0, err
	}
	after, err := c.cpuTime()
	return 100 * (after - before).Seconds() / time.Since(began).Seconds(), err
}

// openPage reads what a page of the console gets, until ctx ends.
func (k *kingbus) openPage(ctx context.Context) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+k.admin+"/console/stream", nil)
	if err != nil {
		return err
	}
	k.authorize(req)
	resp, err := (&http.Client{}).Do(req) // k.client limits the time of an answer
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return errors.Join(fmt.Errorf("GET %s: %s", req.URL, resp.Status), resp.Body.Close())
	}
	go func() {
		_, _ = io.Copy(io.Discard, resp.Body) // until ctx ends
		_ = resp.Body.Close()
	}()
	return nil
}
