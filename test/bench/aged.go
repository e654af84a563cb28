package bench

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"golang.org/x/sync/errgroup"

	"kingbus/internal/admin/api"
)

// aged measures the pauses of a switchover and a failover between two servers with full binlog files and an old
// errant FLUSH, beside two new servers.
func (b *bench) aged(ctx context.Context) error {
	size := 1_000_000_000
	if b.cfg.Quick {
		size /= 10
	}
	side := func(name string, size int) func() error {
		return func() error {
			return b.withTrio(ctx, (*trio).startAgeable, func(t *trio) error { return t.pausesAt(ctx, name, size) })
		}
	}
	return alternate(b.rounds(3), side("new", 0), side("aged", size))
}

// startAgeable makes the production set-up with two servers. They log an event for each row, as with small
// transactions, and have binlog files of MySQL's default size.
func (t *trio) startAgeable(ctx context.Context) error {
	t.size = 2
	var servers errgroup.Group
	servers.Go(func() error {
		return t.launchReplicated(ctx, "--binlog-row-event-max-size=256", "--max-binlog-size=1G",
			"--max-relay-log-size=8M")
	})
	return t.protect(ctx, &servers)
}

// pausesAt records the pause of a switchover, and then that of a failover, each after size bytes of binlog.
func (t *trio) pausesAt(ctx context.Context, name string, size int) error {
	if err := errors.Join(t.age(ctx, size), sleep(ctx, rest)); err != nil {
		return err
	}
	pause, err := t.pause(ctx, movesOn, func() error { return t.switchOver(ctx) })
	if err != nil {
		return err
	}
	t.b.figures.add("switchover, "+name, millis, pause)
	if err := errors.Join(t.settle(ctx), t.age(ctx, size)); err != nil {
		return err
	}
	if pause, err = t.lose(ctx, loss{}); err != nil {
		return err
	}
	t.b.figures.add("failover, "+name, millis, pause)
	return nil
}

// age gives the replica an errant FLUSH, and fills a new binlog file of each server up to size.
func (t *trio) age(ctx context.Context, size int) error {
	if size == 0 {
		return nil
	}
	source, replica := t.servers[0], t.servers[1]
	err := errors.Join(
		replica.Exec(ctx, "FLUSH LOCAL BINARY LOGS; FLUSH PRIVILEGES"),
		source.Exec(ctx, "FLUSH LOCAL BINARY LOGS; CREATE DATABASE aged; USE aged; "+
			"CREATE TABLE t (id INT PRIMARY KEY, n INT, b VARBINARY(2000)); INSERT INTO t "+
			"WITH RECURSIVE s (id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM s WHERE id < 1000) "+
			"SELECT id, 0, REPEAT('x', 2000) FROM s"))
	if err != nil {
		return err
	}
	for end := 0; end < size; {
		rows, err := source.Query(ctx, "UPDATE aged.t SET n = n + 1; SHOW BINARY LOG STATUS")
		if err != nil {
			return err
		}
		if end, err = strconv.Atoi(rows[0][1]); err != nil {
			return err
		}
	}
	if err := errors.Join(source.Exec(ctx, "DROP DATABASE aged"), t.settle(ctx)); err != nil {
		return err
	}
	// At a real site, the FLUSH is old, and the archive has kept up.
	if err := catchUp(ctx, source, replica); err != nil {
		return fmt.Errorf("wait for the empty transaction: %w", err)
	}
	_, err = t.nodes[0].awaitStatus(ctx, "the archive", pollEvery, func(st api.Status) bool {
		return st.Archive != nil && st.Archive.BehindBytes == 0
	})
	return errors.Join(err, t.b.folder.settle())
}
