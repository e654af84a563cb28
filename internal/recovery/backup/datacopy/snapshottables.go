package datacopy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/storage/scan"
)

// No recovery makes a table of another engine than InnoDB match the binlog. Such a table is right only if the server
// had closed it after its last change, and if the snapshot has these writes, which the server does not sync.

// openFlags has the range of bytes that are not zero while a server is changing a table, by the extension of the file.
// These are the open count of MyISAM and Aria, and the marks of CSV and ARCHIVE.
var openFlags = map[string][2]int{".MYI": {24, 26}, ".MAI": {24, 26}, ".CSM": {34, 35}, ".ARZ": {77, 78}}

var (
	// inTableFile matches a character that a server has encoded in the name of a file.
	inTableFile = regexp.MustCompile(`@([0-9a-f]{4}|..)`)
	// ofSystem matches the files of the system schemas, and those of unfinished DDL.
	ofSystem = regexp.MustCompile(`^(mysql|sys|performance_schema)/|/#sql`)
)

const (
	// writeBack is twice the time for which Linux keeps written pages only in memory by default.
	writeBack = time.Minute
	// flushTime is how much later than the tables of FLUSH TABLES a server may write its binlog.
	flushTime = 250 * time.Millisecond
)

// findTables sets f.unclosed and f.closed.
func (f *Files) findTables(dir string) error {
	files, err := fs.Glob(os.DirFS(dir), "*/*.[MCA][YASR][IMZ]")
	f.closed = map[string]time.Time{}
	for _, file := range files {
		flag, known := openFlags[path.Ext(file)]
		if !known || ofSystem.MatchString(file) {
			continue
		}
		name, _, _ := strings.Cut(strings.TrimSuffix(file, path.Ext(file)), "#") // the rest names a partition
		head, unread := scratch.FileHead(filepath.Join(dir, file), flag[1])
		if unread != nil || strings.Trim(string(head[flag[0]:]), "\x00") != "" {
			f.unclosed = append(f.unclosed, name)
		} else if at := modified(dir, file); at.After(f.closed[name]) {
			f.closed[name] = at
		}
	}
	return err
}

// modified returns the time of the last write to a file, or zero.
func modified(dir, name string) time.Time {
	info, err := os.Stat(filepath.Join(dir, name))
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

// tablesDoubt returns a doubt that names the tables which were open in a snapshot, or "". A table that looks closed
// also counts if the binlog has a recent change that is newer than its file. Aria marks a table only when it writes a
// page, and the snapshot of a device lacks the page cache.
func (f Files) tablesDoubt(ctx context.Context, dir string, show scratch.Progress) (string, error) {
	open, end := slices.Clone(f.unclosed), time.Time{}
	for _, file := range slices.Backward(f.binlogFiles) {
		written := modified(dir, file)
		if end = cmp.Or(end, written); len(f.closed) == 0 || end.Sub(written) > writeBack {
			break
		}
		changes, err := lastChanges(ctx, dir, file, show)
		if err != nil {
			return "", err
		}
		for name, closed := range f.closed {
			for table, age := range changes {
				at := written.Add(-age)
				if at.Sub(closed) > flushTime && end.Sub(at) <= writeBack && isFileOf(name, table) {
					open = append(open, name)
				}
			}
		}
	}
	if len(open) == 0 {
		return "", nil
	}
	slices.Sort(open)
	return "these tables do not use InnoDB, and were open for changes in the snapshot: " +
		strings.ReplaceAll(input.Some(slices.Compact(open), 5), "/", ".") + ". Convert them to InnoDB, or " +
		"hold FLUSH TABLES WITH READ LOCK and freeze the file system while you take a snapshot", nil
}

// isFileOf reports whether the name of a file, with its directory and without its extension, may be that of a table.
func isFileOf(name string, table lexer.TableName) bool {
	pattern := strings.ToLower(inTableFile.ReplaceAllString(name, "?"))
	plain := strings.NewReplacer("/", "_")
	is, _ := path.Match(pattern, strings.ToLower(plain.Replace(table.Schema)+"/"+plain.Replace(table.Table)))
	return is
}

// lastChanges returns the least time by which the last change of each table precedes the end of a binlog file. It
// returns no times of day, because those of a MariaDB replica are the source's.
func lastChanges(
	ctx context.Context, dir, file string, show scratch.Progress,
) (map[lexer.TableName]time.Duration, error) {
	log, err := OpenLogs(ctx, dir, []string{file}, show)
	if err != nil {
		return nil, err
	}
	in, err := scan.Open(ctx, log, binlog.Position{File: file, Pos: binlog.MagicSize})
	if err != nil {
		return nil, err
	}
	defer in.Close()
	in.MaxEvent = binlog.MaxWhole
	changed, last := map[lexer.TableName]time.Time{}, time.Time{}
	for err == nil {
		var tx *scan.Transaction
		var tables []lexer.TableName
		if tx, err = in.Next(); err == nil {
			tables, err = changedTables(in)
			last = tx.Time
		}
		for _, table := range tables {
			changed[table] = last
		}
	}
	if !errors.Is(err, io.EOF) {
		return nil, err
	}
	if last.Nanosecond() == 0 { // MariaDB logs whole seconds
		last = last.Add(-time.Second)
	}
	ages := map[lexer.TableName]time.Duration{}
	for table, at := range changed {
		ages[table] = max(0, last.Sub(at))
	}
	return ages, nil
}

// changedTables reads the rest of a transaction, and returns the tables whose rows it changes.
func changedTables(in *scan.Reader) (tables []lexer.TableName, _ error) {
	for {
		switch e, err := in.Event(); {
		case errors.Is(err, io.EOF):
			return tables, nil
		case err != nil:
			return nil, err
		case e.Header.Type == binlog.TypeTableMap && e.Table != nil:
			tables = append(tables, lexer.TableName{Schema: e.Table.Schema, Table: e.Table.Name})
		case e.Statement != nil && !e.Statement.Comment:
			if effect := e.Statement.Effect(); effect.Kind.ChangesRows() || effect.Kind == scan.Truncate {
				tables = append(tables, effect.Tables...)
			}
		}
	}
}
