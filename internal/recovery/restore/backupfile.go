package restore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"kingbus/internal/base/textfile"
	"kingbus/internal/mysql/gtid"
)

// ReadBackup reads maxHead bytes at the beginning of a file, and maxTail bytes at its end. A dump
// has its GTIDs before its data, or after them.
const (
	maxHead = 16 << 20
	maxTail = 1 << 20
)

var (
	// binlogInfo is the file of xtrabackup and mariadb-backup.
	binlogInfo = regexp.MustCompile(`\A\S+\t\d+\t([^\t]*)\z`)

	shellGTIDs        = regexp.MustCompile(`(?s)\A\s*\{.*"gtidExecuted"\s*:\s*"([^"]*)"`)
	shellInconsistent = regexp.MustCompile(`(?s)\A\s*\{.*"gtidExecutedInconsistent"\s*:\s*true`)

	mydumperBegins = regexp.MustCompile(`\A(?:# )?Started dump at:`)
	mydumperEnds   = regexp.MustCompile(`(?m)^(?:# )?Finished dump at:`)
	// mydumperGTIDs matches the first set after the heading for the dumped server itself. A set
	// continues on the next line after a comma.
	mydumperGTIDs = regexp.MustCompile(`(?mi)^(?:SHOW MASTER STATUS:|\[master\]|\[source\])\n(?:[^\[\n].*\n)*?` +
		`[\t #]*(?:GTID:|executed_gtid_set *=) *"?((?:[\w:-]+,\s*)*[\w:-]*)`)

	dumpGTIDs = regexp.MustCompile(`(?m)^(?:(?:/\* )?SET @@GLOBAL.GTID_PURGED=(?:/\*.*?\*/ )?'\+?|` +
		`(?:-- )?SET GLOBAL gtid_slave_pos=')([^']*)'`)
	// dumpPosition shows that the dump has read its GTIDs and begun its snapshot under one lock.
	dumpPosition = regexp.MustCompile(`(?m)^(?:-- )?CHANGE (?:MASTER|REPLICATION SOURCE) TO .*_(?:LOG_FILE|USE_GTID)=`)
	dumpProgram  = regexp.MustCompile(`\A(?:.*\n){0,5}?-- MySQL dump \S+ +Distrib (\S+)`)
	// dumpEnds matches the last line of a dump, also with --skip-comments.
	dumpEnds = regexp.MustCompile(`(?m)(?:^-- Dump completed.*|=@OLD_(?:SQL_NOTES|NOTE_VERBOSITY) \*/;)\s*\z`)

	errNoGTIDs = errors.New("it has no GTIDs: give xtrabackup_binlog_info, mariadb_backup_binlog_info, @.json of " +
		"MySQL Shell, metadata of mydumper, or an uncompressed file of mysqldump --set-gtid-purged=ON or " +
		"mariadb-dump --gtid")
	errCutOff = errors.New("the dump is incomplete, because its last line is missing: use another backup")
)

// ReadBackup returns the GTIDs in a file that describes a backup: see errNoGTIDs for the kinds. It
// refuses a dump that is incomplete, or whose GTIDs may not describe its data.
func ReadBackup(file io.Reader) (set gtid.Set, warnings []string, err error) {
	raw, err := io.ReadAll(io.LimitReader(file, maxHead))
	if err != nil {
		return set, nil, err
	}
	head := []byte(textfile.Unix(textfile.Decode(raw)))
	set, err = readGTIDs(head, func() ([]byte, error) {
		tail, err := readTail(file, raw)
		// The first two bytes of the file say whether its tail is UTF-16. Only the last lines count.
		return []byte(textfile.Decode(slices.Concat(raw[:min(2, len(raw))], tail))), err
	})
	if err == nil && locksForGTIDs(head) && !dumpPosition.Match(head) {
		warnings = []string{"the dump has no binlog position. Its GTIDs describe its data only if it was made with " +
			"--single-transaction, which cannot be verified. Add --source-data=2 to future dumps"}
	}
	return set, warnings, err
}

// readGTIDs is ReadBackup for a file whose head was read.
func readGTIDs(head []byte, readTail func() ([]byte, error)) (gtid.Set, error) {
	// In SQL, an indented statement may belong to a stored program. So only the other kinds are trimmed.
	trimmed := bytes.TrimSpace([]byte(textfile.Trim(string(head))))
	switch {
	case shellInconsistent.Match(trimmed):
		return gtid.Set{}, errors.New("the dump is not consistent (gtidExecutedInconsistent), so no GTID set " +
			"describes its data: use another backup")
	case shellGTIDs.Match(trimmed):
		return gtidsIn(shellGTIDs, trimmed)
	case binlogInfo.Match(trimmed):
		return gtidsIn(binlogInfo, trimmed)
	case !mydumperBegins.Match(trimmed) && !dumpPosition.Match(head) && !dumpGTIDs.Match(head):
		if dumpGTIDs.Match(trimmed) {
			return gtid.Set{}, errors.New("the statement with its GTIDs is indented: give the dump as it was written")
		}
		return gtid.Set{}, errNoGTIDs
	}
	tail, err := readTail()
	switch {
	case err != nil:
		return gtid.Set{}, err
	case !mydumperBegins.Match(trimmed):
		return readDump(head, []byte(textfile.Unix(string(tail))))
	case !mydumperEnds.MatchString(textfile.Trim(string(tail))):
		return gtid.Set{}, errCutOff
	}
	return gtidsIn(mydumperGTIDs, trimmed)
}

// readDump returns the GTIDs of mysqldump or mariadb-dump.
func readDump(head, tail []byte) (gtid.Set, error) {
	set, err := gtidsIn(dumpGTIDs, head)
	if errors.Is(err, errNoGTIDs) {
		set, err = gtidsIn(dumpGTIDs, tail)
	}
	switch complete := dumpEnds.Match(bytes.TrimSpace(tail)); {
	case !complete && err == nil:
		return gtid.Set{}, fmt.Errorf("%w. A dump with --compact has no such line. If you know that it is complete, "+
			"give --backup-gtids '%s'", errCutOff, set.Line())
	case !complete:
		return gtid.Set{}, errCutOff
	case err == nil && !dumpPosition.Match(head) && !locksForGTIDs(head):
		return gtid.Set{}, fmt.Errorf("the dump has no binlog position, so its GTIDs may not describe its data: dump "+
			"with --single-transaction --source-data=2. If nothing was written during this dump, or mysqldump 8.0.32 "+
			"or later has made it with --single-transaction, give --backup-gtids '%s'", set.Line())
	}
	return set, err
}

// locksForGTIDs reports whether mysqldump 8.0.32 or later has made a dump. With --single-transaction, it
// reads the GTIDs and begins its snapshot under one lock.
func locksForGTIDs(head []byte) bool {
	found := dumpProgram.FindSubmatch(head)
	if found == nil {
		return false
	}
	var v [3]int
	_, err := fmt.Sscanf(string(found[1]), "%d.%d.%d", &v[0], &v[1], &v[2])
	return err == nil && !bytes.Contains(found[1], []byte("MariaDB")) && slices.Compare(v[:], []int{8, 0, 32}) >= 0
}

// gtidsIn parses the first group of a pattern.
func gtidsIn(pattern *regexp.Regexp, text []byte) (gtid.Set, error) {
	found := pattern.FindSubmatch(text)
	if found == nil {
		return gtid.Set{}, errNoGTIDs
	}
	set, err := gtid.ParseAnySet(strings.TrimSpace(strings.ReplaceAll(textfile.Trim(string(found[1])), `\n`, "")))
	if err == nil && set.IsEmpty() {
		err = errNoGTIDs
	}
	return set, err
}

// readTail returns the last maxTail bytes of a file whose head was read. It reads all of a pipe.
func readTail(file io.Reader, head []byte) ([]byte, error) {
	last := func(b []byte) []byte { return b[max(0, len(b)-maxTail):] }
	if len(head) < maxHead {
		return last(head), nil
	}
	tail := bytes.Clone(last(head))
	if seeker, ok := file.(io.Seeker); ok {
		if _, err := seeker.Seek(-maxTail, io.SeekEnd); err == nil {
			tail = nil
		}
	}
	for piece := make([]byte, maxTail); ; {
		n, err := io.ReadFull(file, piece)
		tail = last(slices.Concat(tail, piece[:n]))
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return tail, nil
		}
		if err != nil {
			return nil, err
		}
	}
}
