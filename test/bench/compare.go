package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/sysbench"
)

// comparedRows is the size of the large table. The small one has a tenth of it.
const comparedRows = 2_000_000

// tinyTables is the number of tables with 20 rows.
const tinyTables = 300

// comparedTable creates a table with the columns of sysbench, and with the same rows on each server.
const comparedTable = `CREATE TABLE %s (id INT PRIMARY KEY, k INT, c CHAR(120), pad CHAR(60))
SELECT seq AS id, CRC32(seq) >> 12 AS k, LEFT(SHA2(seq, 512), 119) AS c, LEFT(SHA2(seq, 256), 59) AS pad
FROM big.seq_1_to_%d;`

// compare measures `kingbus server compare` at a MariaDB and its replica: its duration beside pt-table-checksum for
// a large table and for many tiny ones, its memory, and what it costs an application. It always has its defaults.
func (b *bench) compare(ctx context.Context) error {
	toolkit, err := mysqltest.FindToolkit(ctx, func(m string) { b.say("  %s", m) })
	if err = errors.Join(err, sysbench.Find()); err != nil {
		return err
	}
	return b.withTrio(ctx, (*trio).startCompared, func(t *trio) error {
		ours := func(name, tables string) func() error {
			return func() error { return b.timeCommand(name, t.compareCommand(ctx, "--table="+tables)) }
		}
		peer := func(name, selection string) func() error {
			return func() error {
				// With a table of DSNs, the tool waits for the replica, and so knows the result when it ends.
				return b.timeCommand(name, toolkit.Command(ctx, "pt-table-checksum", selection, "--no-version-check",
					"--no-check-binlog-format", "--recursion-method=dsn=D=percona,t=dsns",
					"u=root,S="+t.servers[0].Socket))
			}
		}
		err := alternate(b.cfg.Runs,
			ours("large", "big.large"), ours("small", "big.small"), peer("pt-table-checksum", "--tables=big.large"),
			ours("many tables", "tiny.*"), peer("many tables, pt-table-checksum", "--databases=tiny"))
		if err != nil {
			return err
		}
		if err := t.prepareSysbench(ctx); err != nil {
			return err
		}
		return alternate(b.cfg.Runs,
			func() error { return t.applicationRate(ctx, "rate, alone") },
			func() error { return t.rateBesideComparison(ctx) })
	})
}

// startCompared starts two MariaDB servers whose tables fit into the buffer pool, and a cluster.
func (t *trio) startCompared(ctx context.Context) error {
	rows, tables := comparedRows, tinyTables
	if t.b.cfg.Quick {
		rows, tables = rows/10, tables/10
	}
	t.size = 2
	var launched, filled errgroup.Group
	launched.Go(func() error { return t.launchMariaDB(ctx, "--innodb-buffer-pool-size=1G") })
	if err := t.protect(ctx, &launched); err != nil {
		return err
	}
	var tiny strings.Builder
	for i := range tables {
		fmt.Fprintf(&tiny, comparedTable, fmt.Sprint("tiny.t", i), 20)
	}
	fill := "SET sql_log_bin = 0; CREATE DATABASE big; CREATE DATABASE tiny; " + tiny.String() +
		fmt.Sprintf(comparedTable, "big.large", rows) + fmt.Sprintf(comparedTable, "big.small", rows/10) +
		"ANALYZE TABLE big.large, big.small; " +
		"FLUSH LOCAL TABLES big.large, big.small FOR EXPORT; UNLOCK TABLES" // so that no page is written later
	for _, inst := range t.servers {
		filled.Go(func() error { return inst.Exec(ctx, fill) })
	}
	if err := filled.Wait(); err != nil {
		return err
	}
	t.b.figures.add("rows", count, float64(rows))
	t.b.figures.add("tables", count, float64(tables))
	err := t.servers[0].Exec(ctx, "CREATE DATABASE percona; CREATE TABLE percona.dsns (id INT PRIMARY KEY, "+
		"parent_id INT, dsn TEXT); INSERT INTO percona.dsns VALUES (1, NULL, 'u=root,S="+t.servers[1].Socket+"')")
	return errors.Join(err, t.catchUp(ctx))
}

func (t *trio) compareCommand(ctx context.Context, flags ...string) *exec.Cmd {
	args := []string{"server", "compare", t.servers[1].Name, "--user=dba", "--password-file=" + t.b.passwordFile}
	return t.nodes[0].command(ctx, append(args, flags...)...)
}

// timeCommand records the duration and the peak memory of a command. It must exit with 0, which means equal rows.
func (b *bench) timeCommand(name string, cmd *exec.Cmd) error {
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	began := time.Now()
	p, err := child.Start(cmd)
	if err != nil {
		return err
	}
	var memory peak
	memory.watch(p)
	if p.Err != nil {
		return fmt.Errorf("%s: %w: %s", name, p.Err, &out)
	}
	b.figures.add("time, "+name, millis, milliseconds(time.Since(began)))
	b.figures.add("memory, "+name, megabytes, memory.take())
	return nil
}

// applicationRate records the rate of sysbench, and waits until the replica has caught up.
func (t *trio) applicationRate(ctx context.Context, name string) error {
	l := sysbench.Load{Workload: sysbench.ReadWrite, Threads: 8, Time: min(t.b.sysbenchTime(), 15*time.Second)}
	result, err := t.b.sysbenchAt(t.servers[0].Addr()).Run(ctx, l)
	if err != nil {
		return err
	}
	t.b.figures.add(name, perSecond, result.TPS)
	return t.catchUp(ctx)
}

// rateBesideComparison compares the large table again and again. Nobody writes to that table, so
// the comparison does not idle while the replica lags.
func (t *trio) rateBesideComparison(ctx context.Context) error {
	comparing, stop := context.WithCancel(ctx)
	var g errgroup.Group
	g.Go(func() error {
		for {
			out, err := t.compareCommand(comparing, "--table=big.large").CombinedOutput()
			switch {
			case comparing.Err() != nil:
				return nil
			case err != nil:
				return fmt.Errorf("kingbus server compare: %w: %s", err, out)
			}
		}
	})
	err := t.applicationRate(ctx, "rate, compared")
	stop()
	return errors.Join(err, g.Wait())
}
