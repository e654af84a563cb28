package bench

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
)

// firstTable creates a table of tableRows rows and about tableMB. The other tables are its copies. They
// are too far apart for zstd to notice that.
const (
	firstTable = `CREATE DATABASE shop; USE shop;
CREATE TABLE t0 (id INT PRIMARY KEY, customer INT, placed DATETIME(6), total DECIMAL(10,2), token CHAR(64),
  note VARCHAR(200));
SET cte_max_recursion_depth = 1000000;
INSERT INTO t0 WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < %d)
SELECT n, CRC32(n) >> 12, NOW(6) - INTERVAL n MINUTE, RAND(1) * 1000, SHA2(n, 256),
  CONCAT('Deliver parcel ', CRC32(-n), ' to entrance ', n MOD 97, ' between 8 and 18, and call ', CRC32(n / 2),
  ' if nobody opens. Reference: ', MID(SHA2(-n, 256), 1, 16)) FROM s`
	tableRows = 200_000
	tableMB   = 59
)

// bulkArgs are the options of the servers that load much data.
func bulkArgs(more ...string) []string {
	return append([]string{
		"--innodb-buffer-pool-size=2G", "--innodb-redo-log-capacity=1G", "--innodb-log-buffer-size=64M",
		"--innodb-flush-log-at-trx-commit=0", "--innodb-doublewrite=OFF",
	}, more...)
}

// backedUp is a source with a node, and a backup in an encrypted archive.
type backedUp struct {
	*bench
	source *mysqltest.Instance
	tables []string
	node   *kingbus
	bucket store
	mysqld string
	// progress also gets the standard error of commands. It may be nil.
	progress io.Writer
}

// withBackup makes the data and a backup in S3, and runs a measurement.
func (b *bench) withBackup(ctx context.Context, measure func(*backedUp) error) error {
	server, bucket, err := b.newBucket(ctx)
	if err != nil {
		return err
	}
	defer server.Process.Kill()
	return b.withBackupIn(ctx, bucket, b.backupSize(5000), measure)
}

// backupSize returns the size of the tables in MB, for a phase with a default.
func (b *bench) backupSize(usual int) int {
	size := cmp.Or(b.cfg.BackupMB, usual)
	if b.cfg.Quick {
		return size / 10
	}
	return size
}

// withBackupIn is withBackup for any store, and for tables of size MB.
func (b *bench) withBackupIn(ctx context.Context, bucket store, size int, measure func(*backedUp) error) (err error) {
	if err := b.checkBackupSpace(size); err != nil {
		return err
	}
	u := &backedUp{bench: b, bucket: bucket}
	options := mysqltest.Options{Name: "source", Args: bulkArgs("--plugin-load-add=mysql_clone.so")}
	if u.source, err = mysqltest.Launch(ctx, options); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, u.source.Close()) }()
	if err := u.fill(ctx, fmt.Sprintf(firstTable, tableRows), (size+tableMB-1)/tableMB); err != nil {
		return err
	}
	return u.backUp(ctx, measure)
}

// checkBackupSpace returns an error if the disk is too small for the copies of tables of size MB.
func (b *bench) checkBackupSpace(size int) error {
	const copies = 5
	if free, err := freeSpace(b.cfg.Dir); err == nil && free < copies*float64(size)*1e6 {
		return fmt.Errorf("%s needs %d MB: name another directory with --dir, or lower --backup-mb",
			b.cfg.Dir, copies*size)
	}
	return nil
}

// backUp starts a node for the filled source, makes a backup, and runs a measurement.
func (u *backedUp) backUp(ctx context.Context, measure func(*backedUp) error) error {
	return u.withNode(ctx, func() error {
		if err := u.create(ctx); err != nil {
			return err
		}
		return measure(u)
	})
}

// withNode starts a node for the filled source, and calls f when a backup can begin.
func (u *backedUp) withNode(ctx context.Context, f func() error) (err error) {
	if u.node, err = u.newKingbus(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, u.node.discard()) }()
	u.node.env = u.bucket.env
	u.node.args = []string{"--archive", u.bucket.url("backup"), "--archive-identity-file", u.bucket.key}
	if err := u.node.start(u.source.Addr()); err != nil {
		return err
	}
	if err := os.Chmod(u.folder.Path, 0o711); err != nil { // the scratch servers of root run as another user
		return err
	}
	if u.mysqld, err = u.source.Server.Install(u.folder.Path); err != nil {
		return err
	}
	if _, err := u.archived(ctx); err != nil {
		return err
	}
	return f()
}

// fill creates the account, and a number of tables without a binlog. first creates shop.t0.
func (u *backedUp) fill(ctx context.Context, first string, tables int) error {
	u.tables = []string{"shop.t0"}
	if err := u.grow(ctx, tables, first); err != nil {
		return err
	}
	if err := u.source.CreateUser(ctx, mysqltest.User{Name: account, Password: u.password, Grants: "ALL"}); err != nil {
		return err
	}
	return u.source.Exec(ctx, "UPDATE shop.t0 SET total = 0 WHERE id = 1")
}

// grow runs some statements, and then copies shop.t0 until there is a number of tables. It writes no binlog.
func (u *backedUp) grow(ctx context.Context, tables int, before ...string) error {
	u.say("  creating tables until there are %d", tables)
	steps := append([]string{"ALTER INSTANCE DISABLE INNODB REDO_LOG"}, before...)
	for i := len(u.tables); i < tables; i++ {
		name := fmt.Sprint("shop.t", i)
		u.tables = append(u.tables, name)
		steps = append(steps, "CREATE TABLE "+name+" LIKE shop.t0; INSERT INTO "+name+" TABLE shop.t0")
	}
	for _, sql := range append(steps, "ALTER INSTANCE ENABLE INNODB REDO_LOG") {
		if err := u.source.Exec(ctx, "SET sql_log_bin = 0; "+sql+"; SET sql_log_bin = 1"); err != nil {
			return err
		}
	}
	return nil
}

// archived ends the current binlog file, waits until the archive has it, and returns the ended files.
func (u *backedUp) archived(ctx context.Context) ([]mysqltest.BinlogFile, error) {
	files, err := u.source.BinlogFiles(ctx)
	if err = errors.Join(err, u.source.Exec(ctx, "FLUSH BINARY LOGS")); err != nil {
		return nil, err
	}
	_, err = u.node.awaitStatus(ctx, "everything in the archive", pollEvery, func(st api.Status) bool {
		return st.Archive != nil && st.Archive.Files >= len(files) && behindArchive(st) == 0
	})
	return files, err
}

func (u *backedUp) create(ctx context.Context) error {
	took, err := u.run(ctx, "create", "backup", "create", "--from", u.source.Addr(), "--user", account,
		"--password-file", u.passwordFile, "--work-dir", u.folder.Path)
	u.figures.add("create", millis, milliseconds(took))
	return err
}

// restoreInto restores the newest moment into a new directory.
func (u *backedUp) restoreInto(ctx context.Context) (dir string, took time.Duration, err error) {
	dir = u.newDir("restored")
	took, err = u.run(ctx, "restore", "restore", "--to", "latest", "--accept-archive-end", "--into", dir)
	return dir, took, err
}

// run runs a command of kingbus with the archive, and records its peak memory.
func (u *backedUp) run(ctx context.Context, name string, args ...string) (time.Duration, error) {
	return u.runTo(ctx, io.Discard, name, args...)
}

// runTo is run for a command whose standard output is needed.
func (u *backedUp) runTo(ctx context.Context, stdout io.Writer, name string, args ...string) (time.Duration, error) {
	if err := u.folder.settle(); err != nil {
		return 0, err
	}
	var out bytes.Buffer
	cmd := exec.CommandContext(ctx, u.cfg.Kingbus, slices.Concat(args, u.node.args, []string{"--mysqld", u.mysqld})...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(kv string) bool { return strings.HasPrefix(kv, "KINGBUS_") })
	cmd.Env, cmd.Stdout, cmd.Stderr = append(cmd.Env, u.bucket.env...), stdout, &out
	if u.progress != nil {
		cmd.Stderr = io.MultiWriter(&out, u.progress)
	}
	began := time.Now()
	p, err := child.Start(cmd)
	if err != nil {
		return 0, err
	}
	var memory peak
	memory.watch(p)
	if p.Err != nil {
		return 0, fmt.Errorf("%s: %w: %s", cmd, p.Err, out.String())
	}
	u.figures.add("memory, "+name, megabytes, memory.take())
	return time.Since(began), nil
}
