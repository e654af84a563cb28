package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"kingbus/test/kit/mysqltest"
)

// mariaTable creates one table with the columns of firstTable, and a secondary index.
const mariaTable = `SET sql_log_bin = 0; CREATE DATABASE shop;
CREATE TABLE shop.t0 (id INT PRIMARY KEY, customer INT, placed DATETIME(6), total DECIMAL(10,2), token CHAR(64),
  note VARCHAR(200))
SELECT seq AS id, CRC32(seq) >> 12 AS customer, NOW(6) - INTERVAL seq MINUTE AS placed, RAND(1) * 1000 AS total,
  SHA2(seq, 256) AS token, CONCAT('Deliver parcel ', CRC32(-seq), ' to entrance ', seq MOD 97,
  ' between 8 and 18, and call ', CRC32(seq / 2), ' if nobody opens. Reference: ', MID(SHA2(-seq, 256), 1, 16)) AS note
FROM shop.seq_1_to_%d;
ALTER TABLE shop.t0 ADD KEY (customer); SET GLOBAL innodb_log_checkpoint_now = ON; SET sql_log_bin = 1;
UPDATE shop.t0 SET total = 0 WHERE id = 1`

// backupCreate compares `kingbus backup create` at a MariaDB with mariadb-backup and zstd, which check and encrypt
// nothing.
func (b *bench) backupCreate(ctx context.Context) (err error) {
	if _, err := exec.LookPath("zstd"); err != nil {
		return fmt.Errorf("install the reference: %w", err)
	}
	u, size := &backedUp{bench: b}, b.backupSize(800)
	if err := b.checkBackupSpace(size); err != nil {
		return err
	}
	if u.bucket, err = b.newDirectoryStore(ctx); err != nil {
		return err
	}
	u.source, err = mysqltest.Launch(ctx, mysqltest.Options{
		Name: "source", Flavour: mysqltest.MariaDB118,
		Args: []string{"--innodb-buffer-pool-size=1G", "--innodb-log-file-size=256M"},
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, u.source.Close()) }()
	if err := u.source.Exec(ctx, fmt.Sprintf(mariaTable, size*tableRows/tableMB)); err != nil {
		return err
	}
	err = u.source.CreateUser(ctx, mysqltest.User{Name: account, Password: u.password, Grants: "ALL"})
	if err = errors.Join(err, u.source.MakeReadable()); err != nil {
		return err
	}
	table, err := os.Stat(filepath.Join(u.source.DataDir, "shop", "t0.ibd"))
	if err != nil {
		return err
	}
	b.figures.add("size", megabytes, float64(table.Size())/1e6)
	return u.withNode(ctx, func() error {
		return alternate(b.cfg.Runs, func() error { return u.create(ctx) }, func() error { return u.streamOut(ctx) })
	})
}

// streamOut writes a compressed stream of mariadb-backup, and syncs it.
func (u *backedUp) streamOut(ctx context.Context) error {
	const script = `"$1" --no-defaults --backup --stream=xbstream --parallel=4 --user=root --socket="$2" \
		--target-dir="$3" | zstd -q -1 -T0 >"$3/backup.zst" && sync "$3/backup.zst"`
	dir, tool := u.newDir("stream"), filepath.Join(filepath.Dir(u.mysqld), "mariadb-backup")
	if err := errors.Join(os.Mkdir(dir, 0o700), u.folder.settle()); err != nil {
		return err
	}
	took, err := timed(exec.CommandContext(ctx, "bash", "-o", "pipefail", "-c", script, "bash", tool, u.source.Socket,
		dir))
	u.figures.add("mariadb-backup", millis, milliseconds(took))
	return errors.Join(err, os.RemoveAll(dir))
}
