package integrity

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/recovery/backup/pages"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/storage/archive/backups"
)

// The package pages verifies the files of InnoDB. The server checks the tables whose pages only it can read.

// NewVerifier returns the verifier for the pages of a backup.
func NewVerifier(m backups.Manifest) *pages.Verifier {
	return pages.New(m.Options["innodb_data_file_path"])
}

// VerifyPages verifies the pages of a backup's directory, and returns their number.
func VerifyPages(ctx context.Context, dir string, m backups.Manifest, show scratch.Progress) (uint64, error) {
	v := NewVerifier(m)
	err := v.Directory(ctx, dir, func(done, all uint64) { show("verifying pages", "", done, all) })
	return v.Pages, err
}

// checkedTables selects the tables of other engines, and those with encrypted or compressed pages. Older
// backups have logTables that were not repaired.
const checkedTables = "SELECT table_schema AS db, table_name AS name FROM information_schema.tables " +
	"WHERE table_type IN ('BASE TABLE', 'SYSTEM VERSIONED') " +
	"AND table_schema NOT IN ('information_schema', 'performance_schema') " +
	"AND NOT (" + logTables + ") AND (engine IN ('MyISAM', 'Aria', 'ARCHIVE') " +
	"OR engine = 'InnoDB' AND UPPER(create_options) RLIKE 'ENCRYPTION=.Y|COMPRESSION|PAGE_COMPRESSED')"

// logTables matches the tables whose writes no backup lock stops. A copy can have half of a row.
const logTables = "table_schema = 'mysql' AND table_name IN ('general_log', 'slow_log')"

// RepairLogTables repairs the logTables of a copy, or else empties them. The server repairs CSV tables by itself.
func RepairLogTables(ctx context.Context, c mysqlctl.Conn) error {
	tables, err := listTables(ctx, c, "SELECT table_schema AS db, table_name AS name FROM information_schema.tables "+
		"WHERE "+logTables+" AND NOT engine <=> 'CSV'")
	for _, t := range tables {
		rows, err := instance.Rows(ctx, c, "REPAIR LOCAL TABLE "+t.Quoted())
		if len(rows) == 0 || rows[len(rows)-1]["Msg_text"] != "OK" {
			_, err = c.Exec(ctx, "TRUNCATE TABLE "+t.Quoted())
		}
		if err != nil {
			return fmt.Errorf("repair %s in the copy: %w", t.Quoted(), err)
		}
	}
	return err
}

// errCorruptTable means that a server has found a table corrupt.
var errCorruptTable = errors.New("CHECK TABLE has failed")

// IsCorruptData reports whether an error is about a corrupt page or table of a data directory.
func IsCorruptData(err error) bool { return pages.IsCorrupt(err) || errors.Is(err, errCorruptTable) }

// checkTables runs CHECK TABLE on the checkedTables.
func checkTables(ctx context.Context, c mysqlctl.Conn, show scratch.Progress) error {
	tables, err := listTables(ctx, c, checkedTables)
	if err != nil {
		return err
	}
	for i, t := range tables {
		show("checking tables", "tables", uint64(i), uint64(len(tables)))
		rows, err := instance.Rows(ctx, c, "CHECK TABLE "+t.Quoted())
		if err != nil {
			return fmt.Errorf("check the table %s: %w", t.Quoted(), err)
		}
		for _, row := range rows {
			if strings.EqualFold(row["Msg_type"], "error") {
				return fmt.Errorf("%w for %s: %s", errCorruptTable, t.Quoted(), row["Msg_text"])
			}
		}
	}
	return nil
}
