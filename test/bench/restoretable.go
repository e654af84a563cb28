package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"kingbus/internal/recovery/backup/restorer"
	"kingbus/test/kit/mysqltest"
)

// tableChanges is the number of transactions after the backup. One in a hundred changes the restored table.
const tableChanges = 200_000

// restoreTable compares the two replays of `kingbus restore table`, and its copy with mysqldump and mysql.
func (b *bench) restoreTable(ctx context.Context) error {
	directory, err := b.newDirectoryStore(ctx)
	if err != nil {
		return err
	}
	if err := b.restoreDocuments(ctx); err != nil {
		return err
	}
	// The replay does not depend on the size of the backup. It only needs another table beside the restored one.
	size := max(b.backupSize(5*tableMB), 2*tableMB)
	return b.withBackupIn(ctx, directory, size, func(u *backedUp) error {
		if err := u.changeTables(ctx); err != nil {
			return err
		}
		// Each restore writes to the binlog, so all end at the same transaction.
		end, err := u.source.QueryValue(ctx,
			"SELECT CONCAT(@@server_uuid, ':', SUBSTRING_INDEX(@@gtid_executed, '-', -1))")
		if err != nil {
			return err
		}
		return alternate(b.cfg.Runs,
			func() error { return u.copyTable(ctx, "rows", "--before-gtid", end) },
			func() error { return u.copyTable(ctx, "full", "--before-gtid", end, "--full-replay") })
	})
}

// restoreDocuments measures the restore of a table whose JSON has prices.
func (b *bench) restoreDocuments(ctx context.Context) (err error) {
	u := &backedUp{bench: b}
	if u.bucket, err = b.newDirectoryStore(ctx); err != nil {
		return err
	}
	options := mysqltest.Options{Name: "source", Args: bulkArgs("--plugin-load-add=mysql_clone.so")}
	if u.source, err = mysqltest.Launch(ctx, options); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, u.source.Close()) }()
	if err := u.fill(ctx, fmt.Sprintf(wideOrders, "t0", b.wideRows()), 1); err != nil {
		return err
	}
	return u.backUp(ctx, func(u *backedUp) error {
		return alternate(b.cfg.Runs,
			func() error { return u.copyDocuments(ctx) }, func() error { return u.dumpDocuments(ctx) })
	})
}

// firstSight notes when a text is first written.
type firstSight struct {
	text string
	at   time.Time
}

func (f *firstSight) Write(b []byte) (int, error) {
	if f.at.IsZero() && bytes.Contains(b, []byte(f.text)) {
		f.at = time.Now()
	}
	return len(b), nil
}

// copyDocuments restores the table beside its original. mysqldump needs a running server with the table, so the
// comparable figure begins when the scratch server runs.
func (u *backedUp) copyDocuments(ctx context.Context) error {
	running := &firstSight{text: "counting the rows"}
	u.progress = running
	took, err := u.run(ctx, "json", "restore", "table", "shop.t0", "--as", "restored",
		"--to", "backup", "--server", u.source.Addr(), "--user", account, "--password-file", u.passwordFile,
		"--work-dir", u.folder.Path, "--yes")
	if err != nil {
		return err
	}
	if running.at.IsZero() {
		return fmt.Errorf("the restore has not printed %q", running.text)
	}
	u.figures.add("copy, json", millis, milliseconds(time.Since(running.at)))
	u.figures.add("whole, json", millis, milliseconds(took))
	return u.checkCopy(ctx, "json", "shop.restored")
}

// dumpDocuments copies the table with mysqldump | mysql.
func (u *backedUp) dumpDocuments(ctx context.Context) error {
	if err := errors.Join(u.source.Exec(ctx, "CREATE DATABASE IF NOT EXISTS peer"), u.folder.settle()); err != nil {
		return err
	}
	dump := asRoot(ctx, u.source, "mysqldump", "--single-transaction", "--set-gtid-purged=OFF", "shop", "t0")
	load := asRoot(ctx, u.source, "mysql", "peer")
	pipe, err := dump.StdoutPipe()
	if err != nil {
		return err
	}
	if err := dump.Start(); err != nil {
		return err
	}
	load.Stdin = pipe
	took, err := timed(load)
	if err = errors.Join(err, pipe.Close(), dump.Wait()); err != nil {
		return err
	}
	u.figures.add("copy, mysqldump", millis, milliseconds(took))
	return u.checkCopy(ctx, "mysqldump", "peer.t0")
}

// checkCopy compares a copy with the first table, and drops it.
func (u *backedUp) checkCopy(ctx context.Context, way, copied string) error {
	sums, err := u.source.Query(ctx, "CHECKSUM TABLE "+copied+", "+u.tables[0])
	if err == nil && sums[0][1] != sums[1][1] {
		err = fmt.Errorf("%s: the copy differs from the original: %v", way, sums)
	}
	return errors.Join(err, u.source.Exec(ctx, "DROP TABLE "+copied))
}

// changeTables commits the transactions, and waits until the archive has them. The last one is for another table.
func (u *backedUp) changeTables(ctx context.Context) error {
	others, n := u.tables[1:], tableChanges
	if u.cfg.Quick {
		n /= 10
	}
	var sql strings.Builder
	for i := range n {
		table := others[i%len(others)]
		if i%100 == 0 {
			table = u.tables[0]
		}
		fmt.Fprintf(&sql, "UPDATE %s SET total = total + 1 WHERE id = %d;\n", table, 1+i*7919%(tableRows-1))
	}
	client := asRoot(ctx, u.source, "mysql")
	client.Stdin = strings.NewReader(sql.String())
	if _, err := timed(client); err != nil {
		return err
	}
	u.figures.add("size", megabytes, float64(len(u.tables)*tableMB))
	u.figures.add("changes", transactions, float64(n))
	_, err := u.archived(ctx)
	return err
}

// copyTable restores the first table beside its original, and compares the two.
func (u *backedUp) copyTable(ctx context.Context, way string, flags ...string) error {
	var out bytes.Buffer
	took, err := u.runTo(ctx, &out, way, append([]string{
		"restore", "table", u.tables[0], "--as", "restored", "--server", u.source.Addr(),
		"--user", account, "--password-file", u.passwordFile, "--work-dir", u.folder.Path, "--yes", "--json",
	}, flags...)...)
	if err != nil {
		return err
	}
	var result struct {
		Plan struct {
			Replay restorer.Way `json:"replay"`
		} `json:"plan"`
	}
	if err := json.Unmarshal(out.Bytes(), &result); err != nil {
		return err
	}
	replay := result.Plan.Replay
	if replay.Full != (way == "full") {
		return fmt.Errorf("%s: the command has taken the other way: %+v", way, replay)
	}
	u.figures.add("replay, "+way, millis, replay.Seconds*1000)
	u.figures.add("whole, "+way, millis, milliseconds(took))
	return u.checkCopy(ctx, way, "shop.restored")
}
