package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
)

// commitTime is how long commits are timed in one run.
const commitTime = 5 * time.Second

func (b *bench) commitSpan() time.Duration {
	if b.cfg.Quick {
		return commitTime / 5
	}
	return commitTime
}

// startCommitted starts a source that syncs each commit, with a table for the writers.
func (b *bench) startCommitted(ctx context.Context, args ...string) (*mysqltest.Instance, error) {
	args = append([]string{"--sync-binlog=1", "--innodb-flush-log-at-trx-commit=1"}, args...)
	inst, err := mysqltest.Launch(ctx, mysqltest.Options{Name: "source", Args: sourceArgs(args...)})
	if err != nil {
		return nil, err
	}
	for _, user := range []mysqltest.User{
		{Name: account, Password: b.password, Grants: "REPLICATION SLAVE, REPLICATION CLIENT"},
		{Name: "writer", Password: b.password, Grants: "ALL"},
	} {
		err = errors.Join(err, inst.CreateUser(ctx, user))
	}
	if err == nil {
		err = inst.Exec(ctx, "CREATE DATABASE semi; CREATE TABLE semi.t (id BIGINT AUTO_INCREMENT PRIMARY KEY, a INT)")
	}
	if err != nil {
		return nil, errors.Join(err, inst.Close())
	}
	return inst, nil
}

// committers are connections to a source that commit one row after the other.
type committers []*wire.Client

// openCommitters connects n committers. The caller must close them.
func (b *bench) openCommitters(ctx context.Context, inst *mysqltest.Instance, n int) (w committers, err error) {
	for range n {
		c, err := wire.Dial(ctx, wire.ClientConfig{
			Address: inst.Addr(), User: "writer", Password: []byte(b.password),
			TLSMode: wire.TLSPreferred, GetServerPublicKey: true,
		})
		if err != nil {
			w.close()
			return nil, err
		}
		w = append(w, c)
	}
	return w, nil
}

func (w committers) close() {
	for _, c := range w {
		_ = c.Close() // every commit was answered, or has returned its error
	}
}

// commit lets all of them commit for a while, and returns how long each commit took, in ms.
func (w committers) commit(ctx context.Context, span time.Duration) (series, error) {
	took, end := make([]series, len(w)), time.Now().Add(span)
	g, ctx := errgroup.WithContext(ctx)
	for i, c := range w {
		g.Go(func() error {
			for began := time.Now(); len(took[i]) == 0 || began.Before(end); began = time.Now() {
				if _, err := c.Exec(ctx, "INSERT INTO semi.t (a) VALUES (1)"); err != nil {
					return fmt.Errorf("commit: %w", err)
				}
				took[i].add(float64(time.Since(began)) / 1e6)
			}
			return nil
		})
	}
	err := g.Wait()
	return slices.Concat(took...), err
}
