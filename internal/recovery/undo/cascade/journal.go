package cascade

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/series"
)

// journal is the only session of the scratch server that writes a binlog, and that binlog.
type journal struct {
	conn  mysqlctl.Conn
	files *series.Series
}

func (f *finder) openJournal(ctx context.Context) (_ *journal, err error) {
	j := &journal{}
	// Literals are in UTC. Like a cascade, the statements must accept each row that the table has.
	j.conn, err = f.connect(ctx, "SET sql_log_bin = 1, binlog_format = ROW, binlog_row_image = FULL, autocommit = 1, "+
		"foreign_key_checks = 0, time_zone = '+00:00', sql_mode = 'ALLOW_INVALID_DATES', sql_safe_updates = 0")
	if err == nil && j.conn.MariaDB() {
		_, err = j.conn.Exec(ctx, "SET check_constraint_checks = 0")
	}
	if err != nil {
		return nil, err
	}
	j.files, err = series.Open(ctx, series.Config{
		Origin: &series.Disk{Paths: []string{f.server.BinlogFiles()}}, Now: time.Now,
		Warn: func(string) {}, Progress: func(string, uint64, uint64) {},
	})
	return j, err
}

// exec runs a statement, and returns where the binlog has its rows, and their number.
func (j *journal) exec(ctx context.Context, sql string) (logged scan.Range, count uint64, _ error) {
	ok, err := j.conn.Exec(ctx, sql)
	if err != nil || ok.Affected == 0 {
		return logged, 0, err
	}
	logged.From = j.files.Brief().End
	if err := j.files.Refresh(); err != nil {
		return logged, 0, err
	}
	logged.To = j.files.Brief().End
	if !logged.To.After(logged.From) {
		return logged, 0, errors.New("the scratch server has changed rows, but has not logged them")
	}
	return logged, ok.Affected, nil
}

// read calls each with the rows events of a statement. They lack the flag that turns foreign keys off, because an
// undo would not check their parents otherwise. Their checksums are those of the events with that flag.
func (j *journal) read(ctx context.Context, logged scan.Range, each func(*scan.Event) error) error {
	in, err := scan.Open(ctx, j.files, logged.From)
	if err != nil {
		return err
	}
	defer in.Close()
	in.Until, in.MaxEvent = logged.To, binlog.MaxEventSize
	_, err = in.Next()
	for err == nil {
		var e *scan.Event
		switch e, err = in.Event(); {
		case errors.Is(err, io.EOF):
			_, err = in.Next()
		case err == nil && e.Change != "":
			plain := *e
			plain.Data = slices.Clone(e.Data)
			plain.Data[rows.FlagsAt] &^= rows.FlagNoForeignKeyChecks
			if err := each(&plain); err != nil {
				return err
			}
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
