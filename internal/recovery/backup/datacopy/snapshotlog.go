package datacopy

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/series"
	"kingbus/internal/storage/stream"
)

// LastFiles returns the names of the last n binlog files.
func (f Files) LastFiles(n int) []string { return f.binlogFiles[max(0, len(f.binlogFiles)-n):] }

// OpenLogs opens some binlog files of a snapshot. The last one may end inside a transaction.
func OpenLogs(ctx context.Context, dir string, names []string, show scratch.Progress) (*series.Series, error) {
	disk := &series.Disk{}
	for _, name := range names {
		disk.Paths = append(disk.Paths, filepath.Join(dir, name))
	}
	log, err := series.Open(ctx, series.Config{
		Origin: disk, Now: time.Now,
		Warn: func(string) {}, Progress: func(file string, done, all uint64) { show("reading "+file, "", done, all) },
	})
	if err != nil {
		return nil, fmt.Errorf("read the snapshot's binlog: %w. Use another snapshot", err)
	}
	return log, nil
}

// isAhead reports whether InnoDB has later transactions of a server than the binlog.
func isAhead(has, log gtid.Set) bool {
	return slices.ContainsFunc(log.SIDs(), func(sid gtid.SID) bool { return has.Last(sid).GNO > log.Last(sid).GNO })
}

// withEarlier completes the GTIDs of the last file if it seems to have lost its end. MySQL can leave an XA COMMIT that
// races with a rotation out of the next PREVIOUS_GTIDS. If InnoDB does not have that one, the replay must bring it.
func (f Files) withEarlier(ctx context.Context, dir string, log stream.Status, has gtid.Set) stream.Status {
	if len(f.binlogFiles) > 1 && isAhead(has, log.Executed) {
		// Without that file, the binlog counts as short.
		if earlier, err := OpenLogs(ctx, dir, f.LastFiles(2)[:1], func(_, _ string, _, _ uint64) {}); err == nil {
			log.Executed.AddSet(earlier.Brief().Executed.Intersect(has))
		}
	}
	return log
}

// loggedTransaction is a transaction in such files.
type loggedTransaction struct {
	scan.Transaction
	body uint64 // the position after its GTID event
	// twoPhase means that the server has prepared it in InnoDB, unless it changed nothing there.
	rows, twoPhase bool
	xa             bool // the changes of an XA transaction, also if it commits in one phase and so has no XID
	aria           bool // see changesAria
	imprint        imprint
}

// eachLogged calls f for each whole transaction of a result of OpenLogs.
func eachLogged(ctx context.Context, log *series.Series, f func(loggedTransaction)) error {
	in, err := scan.Open(ctx, log, binlog.Position{File: log.Status().Files[0].Name, Pos: binlog.MagicSize})
	if err != nil {
		return err
	}
	defer in.Close()
	for {
		t, err := nextLogged(in)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		f(t)
	}
}

// nextLogged reads the next transaction. It returns io.EOF if there is none.
func nextLogged(in *scan.Reader) (t loggedTransaction, _ error) {
	in.MaxEvent, in.NoTables = binlog.MaxWhole, true
	tx, err := in.Next()
	if err != nil {
		return t, err
	}
	for {
		e, err := in.Event()
		if errors.Is(err, io.EOF) {
			t.Transaction, t.twoPhase = *tx, t.twoPhase || tx.XID != ""
			return t, nil
		} else if err != nil {
			return t, err
		}
		if t.body == 0 {
			t.body = e.Position.Pos + uint64(e.Header.Length)
		}
		if e.Statement != nil && e.Header.Type == binlog.TypeQuery {
			q, _ := binlog.ParseQuery(e.Data, e.Checksum) // the reader has parsed it
			t.twoPhase = q.HasXID()
			t.aria = t.aria || changesAria(e.Statement)
		}
		t.rows = t.rows || e.Change != ""
		t.xa = t.xa || e.Header.Type == binlog.TypeXAPrepare
		t.twoPhase = t.twoPhase || e.Header.Type == binlog.TypeXID || t.xa
		t.imprint.add(e)
	}
}

// stripLog gives a MySQL a copy of the last binlog file, without the GTID events.
func stripLog(ctx context.Context, log *series.Series, cfg scratch.Config) error {
	end, base := log.Brief().End, filepath.Join(cfg.DataDir, cfg.Binlog)
	in, err := os.Open(filepath.Join(cfg.DataDir, end.File))
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }() // nothing was written
	f, err := os.OpenFile(base+".000001", os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	out, from := bufio.NewWriter(struct{ io.Writer }{f}), uint64(0) // the file's ReadFrom would bypass the buffer
	keep := func(until, next uint64) {
		if err == nil {
			_, err = io.Copy(out, io.NewSectionReader(in, int64(from), int64(until-from)))
		}
		from = next
	}
	read := eachLogged(ctx, log, func(t loggedTransaction) { keep(t.Position.Pos, t.body) })
	keep(end.Pos, 0)
	return errors.Join(read, err, out.Flush(), f.Close(), cfg.Owner.WriteFile(base+".index", cfg.Binlog+".000001\n"))
}
