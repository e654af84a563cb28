package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/zones"
)

// wideTable creates a table of wideRows rows and about wideMB. Four rows fill a page, so the server loads
// them quickly. A quarter of each page is random, so they compress about as well as those of firstTable.
const (
	wideTable = `CREATE DATABASE shop; USE shop;
CREATE TABLE t0 (id INT PRIMARY KEY, total DECIMAL(10,2), note VARBINARY(4000));
SET cte_max_recursion_depth = 1000000;
INSERT INTO t0 WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < %d)
SELECT n, RAND(1) * 1000, RPAD(HEX(RANDOM_BYTES(1000)), 3700, CONCAT(' Deliver parcel ', CRC32(n))) FROM s`
	wideRows = 12_000
	wideMB   = 50
	// cloneChanges is the number of transactions that each restore replays.
	cloneChanges = 5000
)

// cloning is a source on btrfs, with two snapshots and a backup that all have the same GTIDs.
type cloning struct {
	*backedUp
	volume string              // where the btrfs is mounted
	has    map[string][]string // the tables of each snapshot, by its name
}

// inPlace measures `kingbus restore into --in-place` with a small and a large snapshot, and a restore of the
// large data from a backup. The source grows without a binlog, so all restores replay the same transactions.
func (b *bench) inPlace(ctx context.Context) (err error) {
	size := b.backupSize(5000)
	if err := b.checkBackupSpace(size); err != nil {
		return err
	}
	disk, err := zones.NewBtrfs(b.newDir("btrfs"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, disk.Close()) }()
	c := &cloning{backedUp: &backedUp{bench: b}, volume: disk.Dir, has: map[string][]string{}}
	if c.bucket, err = b.newDirectoryStore(ctx); err != nil {
		return err
	}
	if err := c.subvolume(ctx, "create", "source"); err != nil {
		return err
	}
	c.source, err = mysqltest.Launch(ctx, mysqltest.Options{
		Name: "source", Own: true, DataDir: c.dataDir("source"),
		Args: bulkArgs(mysqltest.Durable("--plugin-load-add=mysql_clone.so")...),
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.source.Close()) }()
	if err := c.takeSnapshots(ctx, max(size/wideMB, 10)); err != nil {
		return err
	}
	return c.backUp(ctx, func(*backedUp) error { return c.measure(ctx) })
}

// subvolume runs `btrfs subvolume` in the volume.
func (c *cloning) subvolume(ctx context.Context, args ...string) error {
	cmd := exec.CommandContext(ctx, "btrfs", append([]string{"subvolume"}, args...)...)
	cmd.Dir = c.volume
	_, err := timed(cmd)
	return err
}

func (c *cloning) dataDir(subvolume string) string { return filepath.Join(c.volume, subvolume, "data") }

// takeSnapshots creates the tables. The snapshot "small" has a tenth of them, and "large" has all.
func (c *cloning) takeSnapshots(ctx context.Context, tables int) error {
	if err := c.fill(ctx, fmt.Sprintf(wideTable, wideRows), tables/10); err != nil {
		return err
	}
	if err := c.snapshot(ctx, "small"); err != nil {
		return err
	}
	if err := c.grow(ctx, tables); err != nil {
		return err
	}
	return c.snapshot(ctx, "large")
}

func (c *cloning) snapshot(ctx context.Context, name string) error {
	// Until InnoDB has written the last commit, the recovery would roll it back, and have more to replay.
	if err := c.source.Exec(ctx, "FLUSH NO_WRITE_TO_BINLOG ENGINE LOGS"); err != nil {
		return err
	}
	c.has[name] = c.tables
	c.figures.add("size, "+name, megabytes, float64(len(c.tables)*wideMB))
	return c.subvolume(ctx, "snapshot", "-r", "source", name)
}

// change commits the transactions after the snapshots, in the tables that both have.
func (c *cloning) change(ctx context.Context) error {
	tables, n := c.has["small"], cloneChanges
	if c.cfg.Quick {
		n /= 10
	}
	var sql strings.Builder
	sql.WriteString("SET GLOBAL sync_binlog = 0;\n") // only the snapshots have needed the syncs
	for i := range n {
		fmt.Fprintf(&sql, "UPDATE %s SET total = total + 1 WHERE id = %d;\n", tables[i%len(tables)], 1+i*7919%wideRows)
	}
	client := asRoot(ctx, c.source, "mysql")
	client.Stdin = strings.NewReader(sql.String())
	if _, err := timed(client); err != nil {
		return err
	}
	c.figures.add("changes", transactions, float64(n))
	_, err := c.archived(ctx)
	return err
}

// measure restores in all three ways, and compares the tables of each result with those of the source.
func (c *cloning) measure(ctx context.Context) (err error) {
	if err := c.change(ctx); err != nil {
		return err
	}
	checks := map[string]*restoring{}
	for name, tables := range c.has {
		u := *c.backedUp
		u.tables = tables
		checks[name] = &restoring{backedUp: &u}
		if checks[name].want, err = checks[name].checksums(ctx, c.source); err != nil {
			return err
		}
	}
	fromSnapshot := func(name string) func() error {
		return func() error {
			if err := c.subvolume(ctx, "snapshot", name, "clone"); err != nil {
				return err
			}
			err := checks[name].measure(ctx, name, c.restoreCold(name, c.dataDir("clone"), "--in-place"))
			return errors.Join(err, c.subvolume(ctx, "delete", "--commit-after", "clone"))
		}
	}
	if err := c.source.Stop(); err != nil {
		return err
	}
	if err := alternate(c.cfg.Runs, fromSnapshot("small"), fromSnapshot("large")); err != nil {
		return err
	}
	return checks["large"].measure(ctx, "backup", c.restoreCold("backup", filepath.Join(c.volume, "restored")))
}

// restoreCold returns a restore into dir that begins with an empty page cache. Only the command is timed.
func (c *cloning) restoreCold(name, dir string, flags ...string) restoreFunc {
	return func(ctx context.Context, inst *mysqltest.Instance) (time.Duration, error) {
		inst.Kill()
		unix.Sync() // the kernel drops only clean pages
		if err := os.WriteFile("/proc/sys/vm/drop_caches", []byte("3"), 0o200); err != nil {
			return 0, fmt.Errorf("empty the page cache: %w", err)
		}
		args := []string{"restore", "into", dir, "--to", "latest", "--accept-archive-end", "--strict"}
		took, err := c.run(ctx, name, append(args, flags...)...)
		if err == nil {
			_, err = startOn(ctx, inst, dir)
		}
		return took, err
	}
}
