package bench

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"kingbus/internal/mysql/wire"
)

// connectInTurns records the rate of new connections of each proxy, for one run.
func (b *bench) connectInTurns(ctx context.Context, all []*proxy) error {
	made, took := make([]int64, len(all)), make([]time.Duration, len(all))
	var turns []func() error
	for i, p := range all {
		turns = append(turns, func() error {
			began := time.Now()
			n, err := b.connectTurn(ctx, p)
			made[i] += n
			took[i] += time.Since(began)
			return err
		})
	}
	if err := alternate(int(b.commitSpan()/turnTime), turns...); err != nil {
		return err
	}
	for i, p := range all {
		b.figures.add("new connections, "+p.name, perSecond, float64(made[i])/took[i].Seconds())
	}
	return nil
}

// connectTurn lets portClients log in, read one row and disconnect, as PHP does for each request. It returns
// the number of connections.
func (b *bench) connectTurn(ctx context.Context, p *proxy) (int64, error) {
	var made atomic.Int64
	var g errgroup.Group
	end := time.Now().Add(turnTime)
	for range portClients {
		g.Go(func() error {
			for time.Now().Before(end) {
				c, err := wire.Dial(ctx, b.writerConfig(p.address))
				if err != nil {
					return fmt.Errorf("connect through %s: %w", p.name, err)
				}
				_, err = c.Query(ctx, pointRead)
				if err := errors.Join(err, c.Close()); err != nil {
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
