package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"kingbus/internal/recovery/backup/restorer"
)

// tableChanges is the number of transactions after the backup. One in a hundred changes the restored table.
const tableChanges = 200_000

// restoreTable compares the two replays of `kingbus restore table`.
func (b *bench) restoreTable(ctx context.Context) error {
	directory, err := b.newDirectoryStore(ctx)
	if err != nil {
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
	sums, err := u.source.Query(ctx, "CHECKSUM TABLE shop.restored, "+u.tables[0])
	if err == nil && sums[0][1] != sums[1][1] {
		err = fmt.Errorf("%s: the copy differs from the original: %v", way, sums)
	}
	return errors.Join(err, u.source.Exec(ctx, "DROP TABLE shop.restored"))
}
