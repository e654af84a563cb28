package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"kingbus/test/kit/mysqltest"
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
	if err := node.start(ctx, inst.Addr()); err != nil {
		return err
	}
	count, err := executed(ctx, inst)
	if err != nil {
		return err
	}
	if _, err := node.caughtUp(ctx, count); err != nil {
		return err
	}
	var without, with, cpu, memory series
	if err := node.pageCost(ctx, &cpu, &memory); err != nil {
		return err
	}
	// The rate of commits varies much more than pages could change it. So both sides take many turns.
	err = alternate(3*b.cfg.Runs,
		func(int) error { return b.commitRateWithPages(ctx, inst, node[0], 0, &without) },
		func(int) error { return b.commitRateWithPages(ctx, inst, node[0], manyPages, &with) })
	if err != nil {
		return err
	}
	set := fmt.Sprintf("%d pages", manyPages)
	b.report.compare(phaseConsole, set, "commits at the source, with pages / without", "/s", with, without, noGoal)
	b.report.limit(phaseConsole, "1 page", "CPU of an idle node, in addition", "%", cpu, nil, pageCPU)
	b.report.limit(phaseConsole, "1 page", "memory of an idle node, in addition", "MB", memory, nil, pageMemory)
	return nil
}

// pageCost measures an idle node without and with one page.
func (c cluster) pageCost(ctx context.Context, cpu, memory *series) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var used [2]float64
	var size [2]int64
	for i := range used { // first without a page, then with one
		if i == 1 {
			if err := c[0].openPage(ctx); err != nil {
				return err
			}
		}
		if used[i], err = c.load(ctx, 10*time.Second); err != nil {
			return err
		}
		if size[i], err = proportional(c[0].pid()); err != nil {
			return err
		}
	}
	cpu.add(max(0, used[1]-used[0]))
	memory.add(max(0, float64(size[1]-size[0])/1e6))
	return nil
}

// commitRateWithPages is commitRate while some pages are open.
func (b *bench) commitRateWithPages(
	ctx context.Context, inst *mysqltest.Instance, k *kingbus, pages int, to *series,
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var g errgroup.Group // each page waits for the next message, up to a second
	g.SetLimit(20)
	for range pages {
		g.Go(func() error { return k.openPage(ctx) })
	}
	if err := g.Wait(); err != nil {
		return err
	}
	b.say("  with %d pages:", pages)
	return b.commitRate(ctx, inst, k.mysql, 0, to)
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
