package instance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/version"
	"kingbus/internal/mysql/wire"
)

// ShowBinlog returns the statement that shows the end of the binlog. It can wait for a commit.
func ShowBinlog(server string) string {
	if version.Of(server).MySQLAtLeast(8, 2, 0) {
		return "SHOW BINARY LOG STATUS"
	}
	return "SHOW MASTER STATUS"
}

// BinlogEnd returns the end of a server's binlog, or zero if it has none.
func BinlogEnd(ctx context.Context, c Querier, server string) (binlog.Position, error) {
	res, err := c.Query(ctx, ShowBinlog(server))
	if err != nil || len(res.Rows) == 0 || len(res.Rows[0]) < 2 {
		return binlog.Position{}, err
	}
	pos, err := strconv.ParseUint(string(res.Rows[0][1]), 10, 64)
	return binlog.Position{File: string(res.Rows[0][0]), Pos: pos}, err
}

// Filter is the binlog filter of a server, such as "binlog_do_db = a,b", or "". Equal filters have equal texts.
type Filter string

// Logs reports whether the server logs the rows of a schema. Whether it logs DDL depends on the session instead.
func (f Filter) Logs(schema string) bool {
	name, list, _ := strings.Cut(string(f), " = ")
	if name == "binlog_do_db" {
		return slices.Contains(strings.Split(list, ","), schema)
	}
	return !slices.ContainsFunc(strings.Split(list, ","), func(s string) bool { return strings.EqualFold(s, schema) })
}

// ReadFilter returns the Filter of a server with this version.
func ReadFilter(ctx context.Context, c Conn, server string) (Filter, error) {
	var s State
	s.Version = server
	err := s.readFilter(ctx, c)
	return s.Filter, err
}

func (s *State) readFilter(ctx context.Context, c Conn) error {
	name, do, ignore := "binlog_do_db", s.Variables["binlog_do_db"], s.Variables["binlog_ignore_db"]
	if !s.Has(name) { // only MariaDB 11.2 and later have the variables
		v, err := Row(ctx, c, ShowBinlog(s.Version))
		if err != nil {
			return err
		}
		do, ignore = v["Binlog_Do_DB"], v["Binlog_Ignore_DB"]
	}
	if do == "" { // otherwise, the server does not use the second list
		name, do = "binlog_ignore_db", ignore
	}
	if do != "" {
		s.Filter = Filter(name + " = " + strings.Join(slices.Compact(slices.Sorted(strings.SplitSeq(do, ","))), ","))
	}
	return nil
}

// SetFilter gives a state a Filter that is known without a query.
func (s *State) SetFilter(f Filter) {
	s.Known, s.Filter = s.Known|BinlogFilter, f
	delete(s.hidden, BinlogFilter)
}

// LastFilter remembers the last query for the Filter of one server. The zero value knows nothing.
type LastFilter struct {
	At     time.Time
	known  bool
	filter Filter
	grant  string
	pause  time.Duration
}

// Note records the result of a query.
func (l *LastFilter) Note(s State, now time.Time) {
	l.At, l.known, l.filter = now, s.Knows(BinlogFilter), s.Filter
	l.grant, _ = s.Hidden(BinlogFilter)
	l.pause = min(2*l.pause+time.Second, 10*time.Minute)
}

// Due reports whether a query may follow a failed one. The pause grows, because a query that waits for a commit
// keeps its session at the server.
func (l LastFilter) Due(now time.Time) bool { return now.Sub(l.At) >= l.pause }

// Restore puts the result into a state, and reports whether the filter is known.
func (l LastFilter) Restore(s *State) bool {
	s.Known, s.Filter = s.Known|BinlogFilter, l.filter
	if !l.known {
		s.Hide(BinlogFilter, l.grant)
	}
	return l.known
}

// The values of State.BinlogError.
var (
	ErrBinlogStopped = errors.New("it has stopped writing its binlog after an error: check its error log, " +
		"and restart it")
	ErrOldestFile = errors.New("it cannot read its oldest binlog file: run PURGE BINARY LOGS TO its first " +
		"intact file there")
	ErrCurrentFile = errors.New("it cannot read its current binlog file")
)

// CurrentFileError adds the name and the advice. Without the empty file, MySQL would use its number again.
func CurrentFileError(file string) error {
	return fmt.Errorf("%w %q: if that file is missing, create an empty one. Then run FLUSH LOCAL BINARY LOGS "+
		"there, and PURGE BINARY LOGS TO the new file. %s", ErrCurrentFile, file, ReleaseFirst)
}

// readBinlog finds a server that runs on without a binlog, for example after a failed rotation. log_bin is
// still ON then, and commits do not wait for semi-sync.
func (s *State) readBinlog(ctx context.Context, c Conn) (err error) {
	switch {
	case !s.On("log_bin"):
	case c.MariaDB():
		err = readMariaFiles(ctx, c)
	case s.Variables["binlog_error_action"] == "IGNORE_ERROR":
		_, err = c.Query(ctx, "SHOW BINARY LOGS")
	}
	switch {
	case wire.IsCode(err, wire.ErNoBinaryLogging):
		s.BinlogError, err = ErrBinlogStopped, nil
	case errors.Is(err, ErrCurrentFile), errors.Is(err, ErrOldestFile):
		s.BinlogError, err = err, nil
	}
	return err
}

// readMariaFiles finds a MariaDB that cannot read its current file, or the oldest one, whose GTID_LIST a
// link needs. SHOW MASTER STATUS would wait for commits.
func readMariaFiles(ctx context.Context, c Conn) error {
	const current = "SHOW GLOBAL STATUS LIKE 'Binlog_snapshot_file'"
	before, err := Row(ctx, c, current)
	if err == nil {
		err = readMariaFile(ctx, c, before["Value"], CurrentFileError(before["Value"]))
	}
	if errors.Is(err, ErrCurrentFile) {
		after, asked := Row(ctx, c, current)
		if after["Value"] != before["Value"] { // the server has just begun another file
			err = asked
		}
	}
	if err != nil {
		return err
	}
	return readMariaFile(ctx, c, "", ErrOldestFile)
}

// readMariaFile returns unreadable unless the server can read a file, or its oldest one for "". It asks
// several times, because a purge can remove the oldest file between its lookup and its opening.
func readMariaFile(ctx context.Context, c Conn, file string, unreadable error) error {
	for range 5 {
		v, err := Row(ctx, c, "SELECT BINLOG_GTID_POS("+Literal(file)+", 4) IS NULL AS unreadable")
		if !wire.IsCode(err, wire.ErFileNotFound) && v["unreadable"] != "1" {
			return err
		}
	}
	return unreadable
}
