package bench

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

// compareLogins records the rates of new connections, without and with TLS. It first waits for the end of the
// earlier sessions, which would slow down the first turns.
func (b *bench) compareLogins(ctx context.Context, source *mysqltest.Instance, all []*proxy) error {
	limited, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	err := wait.Until(limited, func() error {
		n, err := source.QueryValue(limited,
			"SELECT COUNT(*) FROM information_schema.processlist WHERE user = '"+writerAccount+"'")
		return errors.Join(err, wait.That(n == "0", "%s sessions have not ended", n))
	})
	if err != nil {
		return err
	}
	return alternate(b.cfg.Runs,
		func() error { return b.connectInTurns(ctx, "new connections", wire.TLSDisabled, all) },
		func() error { return b.connectInTurns(ctx, "new connections with TLS", wire.TLSRequired, all) })
}

// connectInTurns records one run of each proxy.
func (b *bench) connectInTurns(ctx context.Context, load string, mode wire.TLSMode, all []*proxy) error {
	made, took := make([]float64, len(all)), make([]time.Duration, len(all))
	var turns []func() error
	for i, p := range all {
		cfg := b.writerConfig(p.address)
		cfg.TLSMode, p.cpu = mode, 0
		turns = append(turns, func() error {
			cpu, err := cpuDuring([]int{p.pid}, func() error {
				began := time.Now()
				n, err := p.connectTurn(ctx, cfg)
				made[i] += float64(n)
				took[i] += time.Since(began)
				return err
			})
			p.cpu += cpu
			return err
		})
	}
	if err := alternate(int(b.commitSpan()/turnTime), turns...); err != nil {
		return fmt.Errorf("%s: %w", load, err)
	}
	for i, p := range all {
		b.figures.add(load+", "+p.name, perSecond, made[i]/took[i].Seconds())
		b.figures.add(load+", CPU, "+p.name, micros, 1000*milliseconds(p.cpu)/made[i])
	}
	return nil
}

// connectTurn lets portClients log in, read one row and disconnect, as PHP does for each request. It returns
// the number of connections.
func (p *proxy) connectTurn(ctx context.Context, cfg wire.ClientConfig) (int64, error) {
	var made atomic.Int64
	var g errgroup.Group
	end := time.Now().Add(turnTime)
	for range portClients {
		g.Go(func() error {
			for time.Now().Before(end) {
				c, err := wire.Dial(ctx, cfg)
				if err != nil {
					return fmt.Errorf("connect through %s: %w", p.name, err)
				}
				_, err = c.Query(ctx, pointRead)
				if err := errors.Join(err, c.Quit()); err != nil {
					return fmt.Errorf("query through %s: %w", p.name, err)
				}
				made.Add(1)
			}
			return nil
		})
	}
	err := g.Wait()
	return made.Load(), err
}
