package source

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
)

// While one group of commits waits for semi-sync, MariaDB's next group holds LOCK_log
// (trx_group_commit_leader in sql/log.cc). SHOW BINARY LOGS and SHOW BINLOG EVENTS need that lock. So a busy
// source answers neither until the new link acknowledges. Dump requests and SHOW STATUS do not need the
// lock, and tell a link all that it checks.

const (
	// unknownSize is the size of a file that passes each comparison with a position.
	unknownSize = math.MaxUint64
	// mostUnread is the highest number of unread files that peekFiles names.
	mostUnread = 10000
)

// list sets the files of the source. For a link to a MariaDB with semi-sync, these are only the oldest file,
// and those that the link is to read.
func (t *talk) list(f *facts) (err error) {
	_, kingbus := f.variables[kingbusVariable]
	if t.resumes != nil && f.maria && !kingbus && f.variables["rpl_semi_sync_master_enabled"] == "ON" &&
		t.resumes.knowsDomains() && t.resumes.begins.Start == "" && t.resumes.at.Pos <= t.cfg.maxAsk {
		if err = t.peekFiles(f, *t.resumes); err == nil {
			return nil
		}
		t.cfg.Log.Warn("cannot find the source's binlog files without SHOW BINARY LOGS, so commits may pause",
			"error", err)
	}
	f.files, err = t.binlogs()
	return err
}

// peekFiles is list without a statement that waits for commits. It needs two more connections for a moment.
func (t *talk) peekFiles(f *facts, s standing) error {
	ctx, cancel := context.WithTimeout(t.ctx, t.patience)
	defer cancel()
	var (
		g              errgroup.Group
		oldest, newest string
		state          gtid.Set
		there          = s.at.File != ""
	)
	g.Go(func() (err error) { oldest, state, err = oldestFile(ctx, t.cfg); return err })
	g.Go(func() (err error) { newest, err = t.newestFile(); return err })
	if there {
		g.Go(func() (err error) { there, err = hasPosition(ctx, t.cfg, f, s); return err })
	}
	if err := g.Wait(); err != nil {
		return err
	}
	names := []string{oldest}
	if there { // entries of the last link can still move the stream to a later file
		names = append(names, filesFrom(s.at.File, newest)...)
	}
	for _, name := range slices.Compact(append(names, newest)) {
		file := logFile{name, unknownSize}
		if name == s.at.File && !there {
			file.size = 0
		}
		f.files = append(f.files, file)
	}
	f.begins = func(file string) (gtid.Set, error) {
		if file == oldest {
			return state.Clone(), nil
		}
		return t.begins(file)
	}
	return nil
}

// filesFrom returns first, and the names that follow it before last.
func filesFrom(first, last string) []string {
	names := []string{first}
	for base, n := numberOf(first); len(names) < mostUnread; {
		n++
		next := fmt.Sprintf("%s%06d", base, n)
		if !precedes(next, last) {
			break
		}
		names = append(names, next)
	}
	return names
}

// newestFile returns the file that a MariaDB writes.
func (t *talk) newestFile() (string, error) {
	const show = "SHOW GLOBAL STATUS LIKE 'Binlog_snapshot_file'"
	rows, err := query(t.ctx, t.c, show)
	if err != nil {
		return "", fmt.Errorf("%s: %w", show, err)
	}
	name := byName(rows)["binlog_snapshot_file"]
	return name, binlog.ValidName(name)
}

// oldestFile returns the oldest file of a MariaDB, and the binlog state in its GTID_LIST.
func oldestFile(ctx context.Context, cfg *Config) (name string, state gtid.Set, err error) {
	var sum binlog.Checksum
	found := false
	err = readServer(ctx, cfg, func(t *talk) (_ []byte, err error) {
		sum, err = t.present(true)
		return dumpPosition(0, "", binlog.MagicSize), err
	}, func(h binlog.Header, head []byte) (bool, error) {
		switch h.Type {
		case binlog.TypeRotate:
			to, err := binlog.ParseRotate(head, sum)
			second := name != ""
			name = to.Name
			return second, err
		case binlog.TypeFormatDescription:
			format, err := binlog.ParseFormatDescription(head)
			sum = format.Checksum
			return false, err
		case binlog.TypeMariaGTIDList:
			list, err := binlog.ParseGTIDList(head, sum)
			state, found = gtid.FromBinlogState(list), true
			return true, err
		}
		return h.Type != binlog.TypeMariaStartEncryption, nil
	})
	if err == nil && !found {
		err = errors.New("it has no GTID list")
	}
	if err != nil {
		return "", state, fmt.Errorf("read the beginning of the oldest file: %w", err)
	}
	return name, state, binlog.ValidName(name)
}

// hasPosition reports whether a MariaDB has a file that reaches the stream's position. Another server would
// read garbage there. So only the beginning of its file is compared, and facts.continues checks the rest.
func hasPosition(ctx context.Context, cfg *Config, f *facts, s standing) (there bool, err error) {
	if s.other(f) {
		there, err = mayBeCurrent(ctx, cfg, f)
	} else {
		_, err = serverFormat(ctx, cfg, f, s.at.File, uint32(s.at.Pos))
		there = true
	}
	missing := wire.IsCode(err, wire.ErSourceFatalReadingBinlog) && slices.ContainsFunc(
		[]string{"Could not find first log file name", "impossible position", "position > file size"},
		func(cause string) bool { return strings.Contains(err.Error(), cause) })
	if missing {
		return false, nil
	}
	return there, err
}

// mayBeCurrent returns false if the server has another file under the name of the one that the stream reads.
func mayBeCurrent(ctx context.Context, cfg *Config, f *facts) (bool, error) {
	st := cfg.Stream.Status()
	theirs, err := serverFormat(ctx, cfg, f, st.SourceEnd.File, binlog.MagicSize)
	if err != nil || cfg.Stored == nil {
		return true, err
	}
	r, err := cfg.Stored.SeekPosition(st.End.File, binlog.MagicSize)
	if err != nil {
		return true, err
	}
	defer func() { _ = r.Close() }() // always nil
	ours, _, err := r.Head()
	if err != nil || ours == nil {
		return true, err
	}
	return sameFormat(ours, theirs)
}
