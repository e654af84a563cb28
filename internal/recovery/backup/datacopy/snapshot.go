package datacopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/version"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/series"
	"kingbus/internal/storage/stream"
)

// A snapshot of a running server is like that server after a power loss. With relaxed syncs, its binlog can be ahead
// of its rows or behind them. On MySQL, only the last file can differ, because a rotation syncs both logs. The files
// do not show each such difference, so the recorded syncs of the server count, too: see settings.go.

// The recovery of a snapshot destroys the evidence. So doubtFile keeps a doubt with the data, and recoveryFile has the
// name of a MariaDB's last binlog file until the snapshot is judged.
const (
	doubtFile    = "kingbus-doubt.txt"
	recoveryFile = "kingbus-recovery.txt"
)

const (
	binlogAhead = "the snapshot's binlog has transactions whose rows InnoDB has lost, as without " +
		"innodb_flush_log_at_trx_commit = 1"
	rowsAhead = "the snapshot's rows are ahead of its binlog, as without sync_binlog = 1"
	unplaced  = "the recovery has not reported InnoDB's last position in the binlog, so it is unknown whether the " +
		"snapshot's rows match its binlog"
)

var (
	// Only its log tells what InnoDB has found, before the server commits or rolls back.
	preparedLine = regexp.MustCompile(`(\d+) transactions in prepared state after recovery`)
	positionLine = regexp.MustCompile(`Last binlog file '(.*)', position (\d+)`)
	// From 8.0.30 on, MySQL also tells how many it has committed. "internal" leaves XA transactions out.
	committedLine = regexp.MustCompile(`recovery finished in InnoDB engine\. ` +
		`(?:Successfully committed (\d+)[^.]* internal )?`)
)

// isSnapshot reports whether a copy is of a running server. tool has the notes of a backup tool, which stay when a
// server starts on its copy. A server removes ibtmp1 when it stops, but also when its start fails.
func (f Files) isSnapshot(dir string, tool map[string]string) bool {
	// The tools copy neither of these files, and a start begins another binlog file.
	started := scratch.HasFile(dir, "ddl_recovery.log") ||
		scratch.HasFile(dir, "auto.cnf") && f.Binlog != "" && !strings.Contains(tool["binlog_pos"], f.LastFiles(1)[0])
	if cmp.Or(tool["backup_type"], tool["tool_name"]) != "" && !started {
		return false
	}
	return f.open || scratch.HasFile(dir, "ibtmp1")
}

// earlierDoubt returns the doubt that an earlier recovery of a copy has left, or "".
func (f Files) earlierDoubt(dir string) string {
	if text, _ := os.ReadFile(filepath.Join(dir, doubtFile)); len(text) > 0 {
		return fmt.Sprintf("%s in the copy says: %.400s", doubtFile, text)
	}
	last, err := os.ReadFile(filepath.Join(dir, recoveryFile))
	if err == nil && !slices.Contains(f.LastFiles(1), string(last)) {
		return "an earlier command has recovered the snapshot, and has ended before it had compared the rows with " +
			"the binlog"
	}
	return ""
}

// readSnapshot completes f for the snapshot of a running server.
func (f *Files) readSnapshot(dir string) error {
	if version.IsMariaDB(f.Version) && f.Binlog != "" && !f.open {
		return errOldBinlog("the server was running, and the last file of its binlog is closed")
	}
	// Each table of another engine has such a file. A server with MyRocks needs its binlog even without such tables.
	tables, err := fs.Glob(os.DirFS(dir), "*/*.sdi")
	if err != nil {
		return err
	}
	others := slices.ContainsFunc(tables, func(name string) bool {
		return !strings.HasPrefix(name, "performance_schema/") && !strings.HasPrefix(name, "mysql/general_log_") &&
			!strings.HasPrefix(name, "mysql/slow_log_")
	})
	f.innoDB = !version.IsMariaDB(f.Version) && !others && !hasRocksDB(dir)
	return f.findTables(dir)
}

func hasRocksDB(dir string) bool {
	return scratch.HasFile(dir, ".rocksdb") || scratch.HasFile(dir, "#rocksdb")
}

// Condition returns what the files cannot show, so that the user has to know it. It may be "".
func (f Files) Condition() string {
	switch {
	case !f.snapshot:
		return ""
	case f.innoDB:
		return "the snapshot must be atomic, and of a server with binlog_order_commits = ON, which is the default"
	case len(f.closed) > 0:
		return "the snapshot must be atomic, and of a frozen file system, because some tables do not use InnoDB"
	}
	return "the snapshot must be atomic"
}

func errOldBinlog(why string) error {
	return fmt.Errorf("the binlog files in the copy are old ones that its server no longer used: %s. A replay from "+
		"their end would apply transactions twice. Use another snapshot, with the server's present binlog files and "+
		"their index in the data directory", why)
}

// checkOwnBinlog refuses a MariaDB whose InnoDB has logged its last commit outside of the directories of the binlog.
// position is the match of positionLine, or nil. A later file proves nothing, because InnoDB keeps the position from
// before a reset or a copy for about a hundred commits.
func (f Files) checkOwnBinlog(position []string) error {
	if position == nil || slices.Contains(f.logDirs, filepath.Dir(position[1])) {
		return nil
	}
	return errOldBinlog("InnoDB's last commit is in " + position[1])
}

// recoverMySQL recovers the snapshot of a MySQL, and sets its GTIDs. InnoDB commits a GTID together with its changes,
// so the server must not see the GTIDs in the binlog. With only InnoDB, it gets no binlog, and rolls back all that was
// still committing. Otherwise, the binlog decides, and InnoDB's GTIDs are only evidence.
func (c *Copy) recoverMySQL(ctx context.Context, f Files) (err error) {
	cfg := c.Server
	cfg.Args = append(slices.Clip(cfg.Args), "--log-error-verbosity=3")
	log, err := OpenLogs(ctx, cfg.DataDir, f.LastFiles(1), c.Progress)
	if err != nil {
		return err
	}
	if !f.innoDB {
		cfg.Binlog = scratch.OwnBinlog
		remove := func() error { return scratch.RemoveFiles(cfg.DataDir, scratch.OwnBinlog+".*") }
		defer func() { err = errors.Join(err, remove()) }()
		if err := remove(); err != nil {
			return err
		}
		if err := stripLog(ctx, log, cfg); err != nil {
			return err
		}
	}
	return c.recoverOnce(ctx, cfg, func(r recoveryLog, conn mysqlctl.Conn) error {
		v := comparison{has: c.FoundGTIDs}
		if err := eachLogged(ctx, log, v.add); err != nil {
			return err
		}
		st := f.withEarlier(ctx, cfg.DataDir, log.Brief(), c.FoundGTIDs)
		ran, short, doubt := v.result(st, f, r)
		c.innoDB, c.short, c.logged = f.innoDB, short, log.Brief().Executed
		if err := c.doubt(doubt); err != nil {
			return err
		}
		return addGTIDs(ctx, conn, ran.Subtract(c.FoundGTIDs))
	})
}

// comparison compares the last binlog file of a MySQL with the GTIDs that InnoDB has.
type comparison struct {
	has gtid.Set
	// lacking counts the transactions with rows that InnoDB has not committed, and lackingXA those of XA among them.
	lacking, lackingXA int
	// A statement that changes nothing in InnoDB leaves no GTID there. It has run if InnoDB has a later transaction of
	// the binlog, and its replay could then undo later work. tail has those after which InnoDB has none.
	ran, tail gtid.Set
	// plain is the beginning of tail that had nothing to commit, so that it was complete before it was logged.
	plain gtid.Set
}

func (v *comparison) add(t loggedTransaction) {
	switch {
	case v.has.Contains(t.GTID):
		v.ran.AddSet(v.tail)
		v.tail, v.plain = gtid.Set{}, gtid.Set{}
	case t.rows && t.twoPhase:
		v.lacking++
		if t.xa {
			v.lackingXA++
		}
	default:
		if !t.twoPhase && v.plain.Equal(v.tail) {
			v.plain.Add(t.GTID)
		}
		v.tail.Add(t.GTID)
	}
}

// result returns further GTIDs that the data have, and whether the binlog has lost its end. With both syncs, each
// transaction in the binlog is committed, or among the prepared ones.
func (v *comparison) result(log stream.Status, f Files, r recoveryLog) (ran gtid.Set, short bool, doubt string) {
	short = isAhead(v.has, log.Executed)
	switch {
	case short:
		doubt = rowsAhead
		v.ran.AddSet(v.tail)
	case v.lacking > r.prepared, !f.innoDB && v.lacking-v.lackingXA > r.committed:
		doubt = binlogAhead
	case f.relaxed == "":
		v.ran.AddSet(v.plain)
	}
	if !f.innoDB {
		return log.Executed, false, doubt
	}
	v.ran.AddSet(log.Purged) // those of earlier files
	return v.ran, short, ""
}

// recoveryLog limits how many transactions of the binlog a recovery can have committed without InnoDB's record.
type recoveryLog struct {
	// prepared also counts XA transactions, and those that are rolled back because the binlog lacks them. They could
	// hide a lost one, so committed leaves them out if the server's log allows that.
	prepared, committed int
	// position is the match of positionLine for a MariaDB, or nil.
	position []string
}

// readRecoveryLog reads the log of a server that has recovered a directory.
func readRecoveryLog(logged func(*regexp.Regexp) []string, dir string) (r recoveryLog) {
	if hasRocksDB(dir) { // it commits without InnoDB
		return recoveryLog{prepared: math.MaxInt, committed: math.MaxInt}
	}
	if m := logged(preparedLine); m != nil {
		r.prepared, _ = strconv.Atoi(m[1])
	}
	r.committed = r.prepared
	if m := logged(committedLine); m != nil {
		r.committed, _ = strconv.Atoi(m[1]) // the server does not print a zero
	}
	return r
}

// lastPosition returns the match of positionLine in the log of a MariaDB, or nil. The server prints that line only if
// it has redo log to apply. So the copy of an idle server gets a change without a position, and another crash.
func lastPosition(ctx context.Context, s *scratch.Server) ([]string, error) {
	if position := s.Logged(positionLine); position != nil {
		return position, nil
	}
	err := s.On(ctx, func(conn mysqlctl.Conn) error {
		return conn.ExecAll(ctx, "SET sql_log_bin = 0",
			"CREATE OR REPLACE TABLE mysql.kingbus_scratch (id INT PRIMARY KEY) ENGINE = InnoDB",
			"DROP TABLE mysql.kingbus_scratch", "FLUSH LOCAL ENGINE LOGS")
	})
	if err == nil {
		err = s.Restart(ctx)
	}
	return s.Logged(positionLine), err
}

// judgeMariaDB compares the binlog of a recovered snapshot with the position of InnoDB's last commit, and with its XA
// transactions. MariaDB logs each step of those before InnoDB takes it, and its recovery does not reconcile the two.
func (c *Copy) judgeMariaDB(ctx context.Context, r recoveryLog, conn mysqlctl.Conn, f Files) error {
	own, err := instance.Column(ctx, conn,
		"SELECT 1 FROM DUAL WHERE @@gtid_binlog_pos LIKE CONCAT('%-', @@server_id, '-%')")
	if len(own) > 0 {
		err = errors.New("the snapshot was taken inside of a DDL statement. MariaDB has completed it under a new " +
			"GTID, so the replay would run it again. Use another snapshot")
	}
	if err != nil {
		return err
	}
	found, err := instance.Rows(ctx, conn, "XA RECOVER")
	if err != nil {
		return err
	}
	prepared := map[string]bool{}
	for _, x := range found {
		n, _ := strconv.Atoi(x["gtrid_length"])
		prepared[strings.ToUpper(fmt.Sprintf("X'%x',X'%x',%s", x["data"][:n], x["data"][n:], x["formatID"]))] = true
	}
	files, position := f.LastFiles(1), r.position
	if position == nil {
		return c.doubt(unplaced)
	}
	if len(found) > 0 || filepath.Base(position[1]) != files[0] {
		files = f.LastFiles(2) // MariaDB's rotation does not wait for InnoDB, and an XA PREPARE may be older
	}
	log, err := OpenLogs(ctx, c.Server.DataDir, files, c.Progress)
	if errors.Is(err, series.ErrEncrypted) { // only the recorded syncs remain
		return nil
	} else if err != nil {
		return err
	}
	end := log.Brief().End
	committed := end // InnoDB may have a position from before a reset
	if !(binlog.Position{File: position[1]}).After(end) {
		committed.File = filepath.Base(position[1])
		committed.Pos, _ = strconv.ParseUint(position[2], 10, 64)
	}
	lacking, steps := 0, map[string]scan.Outcome{}
	err = eachLogged(ctx, log, func(t loggedTransaction) {
		switch xid := strings.ToUpper(t.XID); {
		case t.Outcome == scan.Prepared || prepared[xid]:
			steps[xid] = t.Outcome
		case xid != "":
			delete(steps, xid)
		case t.rows && t.twoPhase && t.End.After(committed):
			lacking++
		}
	})
	switch {
	case err != nil:
		return err
	case committed.After(end):
		return c.doubt(rowsAhead)
	case lacking > max(0, r.prepared-len(found)):
		return c.doubt(binlogAhead)
	case !maps.EqualFunc(steps, prepared, func(scan.Outcome, bool) bool { return true }):
		return c.doubt("the snapshot's binlog and InnoDB differ in an XA transaction, because MariaDB does not " +
			"recover one that is just being prepared")
	}
	for xid, step := range steps {
		switch step {
		case scan.XACommit:
			err = conn.ExecAll(ctx, "SET sql_log_bin = 0", "XA COMMIT "+xid)
		case scan.XARollback:
			err = conn.ExecAll(ctx, "SET sql_log_bin = 0", "XA ROLLBACK "+xid)
		default:
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// passStatements adds the statements in the gaps to the GTIDs of a snapshot whose binlog has lost its end. A source
// commits in order, so it has run them. A replica may have been busy with one.
func (c *Copy) passStatements(ctx context.Context, s *scratch.Server, goal restore.Goal, has *gtid.Set) error {
	for {
		statement, err := goal.FirstStatement(ctx, *has)
		if err != nil || statement.IsZero() {
			return err
		}
		var one gtid.Set
		one.Add(statement)
		has.Add(statement)
		if !history.Wrote(c.UUID, one) {
			err := c.doubt(fmt.Sprintf("%s. So it is unknown whether the replica had run the statement %s, which is "+
				"not replayed", rowsAhead, statement))
			if err != nil {
				return err
			}
		}
		if err := s.On(ctx, func(conn mysqlctl.Conn) error { return addGTIDs(ctx, conn, one) }); err != nil {
			return err
		}
	}
}

func addGTIDs(ctx context.Context, conn mysqlctl.Conn, set gtid.Set) error {
	if set.IsEmpty() {
		return nil
	}
	return conn.ExecAll(ctx, "SET GLOBAL gtid_purged = "+instance.Literal("+"+set.Line()))
}

// findDoubt sets f.Doubt if the files of a snapshot show one before its recovery.
func (f *Files) findDoubt(ctx context.Context, dir string, show scratch.Progress) (err error) {
	if f.Doubt != "" || !f.snapshot {
		return nil
	}
	f.Doubt, err = f.tablesDoubt(ctx, dir, show)
	if err == nil && f.Doubt == "" && version.IsMariaDB(f.Version) && f.Binlog != "" {
		f.Doubt, err = ariaDoubt(ctx, dir, f.LastFiles(1)[0], show)
	}
	if errors.Is(err, series.ErrEncrypted) {
		if len(f.closed) > 0 {
			f.Doubt = "its binlog is encrypted, so it is unknown whether these tables, which do not use InnoDB, have " +
				"their last changes: " +
				strings.ReplaceAll(input.Some(slices.Sorted(maps.Keys(f.closed)), 5), "/", ".")
		}
		return nil
	}
	return err
}
