package datacopy

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/recovery/backup/scratch"
)

// Files is what the files of a user's copy show before its first start.
type Files struct {
	Version string
	UUID    string // "" if it is unknown
	Options map[string]string
	// Binlog is the base name of its binlog, and binlogFiles are those in the directory. It may have none.
	Binlog      string
	binlogFiles []string
	// open means that no server has closed the last of these files.
	open bool
	// LogPatterns match its binlog files and relay logs.
	LogPatterns []string
	// position is that of a MariaDB without a binlog.
	position gtid.Set
	// snapshot means that it is of a running server, and that no backup tool has made it. innoDB means that this is
	// a MySQL without tables of other engines. relaxed describes a relaxed sync of its server.
	snapshot, innoDB bool
	relaxed          string
	// unclosed are the tables of other engines that are marked as open in a snapshot. closed has the others, with the
	// time of their last write. Each name is a path without an extension.
	unclosed []string
	closed   map[string]time.Time
	// logDirs are the directories that the index of the binlog names.
	logDirs []string
	// Doubt is that of an earlier recovery, or one that the files show. The recovery destroys the evidence.
	Doubt string
}

// ReadFiles judges the files of a copy, and changes nothing.
func ReadFiles(dir string) (f Files, err error) {
	if scratch.HasFile(dir, CloneDir) || filepath.Base(filepath.Dir(dir)) == CloneDir {
		return f, fmt.Errorf("a restore in place has changed %s, so its rows may not match its GTIDs: make a new "+
			"clone of the snapshot", dir)
	}
	if !scratch.HasFile(dir, "mysql.ibd") && !scratch.HasFile(dir, "mysql/global_priv.frm") {
		if _, err := os.ReadDir(dir); err != nil {
			return f, err
		}
		return f, fmt.Errorf("%s is no data directory of MySQL 8 or MariaDB. If it is the root of a volume, name "+
			"the data directory in it. If a backup tool has made it, unpack and prepare it first", dir)
	}
	if err := scratch.Inspect(dir); err != nil {
		return f, err
	}
	tool, err := readPairs(dir, "xtrabackup_info", "xtrabackup_checkpoints", "mariadb_backup_info",
		"mariadb_backup_checkpoints", "backup-my.cnf")
	switch kind := tool["backup_type"]; {
	case err != nil:
		return f, err
	case kind != "" && kind != "full-prepared" && kind != "log-applied":
		return f, fmt.Errorf("%s is not prepared. Run its tool with --prepare first", dir)
	case tool["partial"] == "Y":
		return f, fmt.Errorf("%s has only some tables. Make a copy of the whole server", dir)
	}
	identity, _ := readPairs(dir, "auto.cnf") // not each copy has one
	f.Options, f.UUID = scratch.InheritedOf(tool), identity["server-uuid"]
	delete(f.Options, logChecksums) // a tool notes the value for its own log
	if err := f.readLogs(dir); err != nil {
		return f, err
	}
	f.Doubt, f.snapshot = f.earlierDoubt(dir), f.isSnapshot(dir, tool)
	if f.snapshot {
		if err := f.readSnapshot(dir); err != nil {
			return f, err
		}
	}
	if scratch.HasFile(dir, "mysql.ibd") {
		f.addPersisted(dir)
		if lacksLogChecksums(dir) {
			f.Options[logChecksums] = "OFF"
		}
		if err := checkInnoDBLogs(dir, f.snapshot); err != nil {
			return f, err
		}
		page, err := scratch.FileHead(filepath.Join(dir, "mysql.ibd"), 12)
		n := binary.BigEndian.Uint32(page[8:]) // FIL_PAGE_SRV_VERSION
		f.Version = cmp.Or(f.Version, fmt.Sprintf("%d.%d.%d", n/10000, n/100%100, n%100))
		return f, err
	}
	if f.Binlog != "" {
		return f, nil
	}
	// Each start creates ddl_recovery.log. The position of the tool may be outdated then.
	if f.Version = tool["server_version"]; f.Version == "" || scratch.HasFile(dir, "ddl_recovery.log") {
		return f, fmt.Errorf("the position of %s is unknown. Give a copy of mariadb-backup that was never started, or "+
			"a snapshot with the binlog files and their index in it", dir)
	}
	f.position, err = ToolPosition(dir)
	return f, err
}

const copyAll = "Make a new copy that has these files in their default places, from the same moment as the others"

// checkInnoDBLogs refuses a MySQL directory without its undo or redo logs, which a server may keep elsewhere. MySQL
// would create empty ones. Uncommitted rows would then look committed, or committed rows would be lost. A MariaDB
// does not start without them.
func checkInnoDBLogs(dir string, snapshot bool) error {
	if !scratch.HasFile(dir, "undo_001") || !scratch.HasFile(dir, "undo_002") {
		return fmt.Errorf("%s lacks the undo tablespaces undo_001 and undo_002. %s", dir, copyAll)
	}
	redo, err := fs.Glob(os.DirFS(dir), "#innodb_redo/#ib_redo*[0-9]")
	if err == nil && snapshot && len(redo) == 0 && !scratch.HasFile(dir, "ib_logfile0") {
		return fmt.Errorf("%s is of a running server, and lacks its redo log. %s", dir, copyAll)
	}
	return err
}

const logChecksums = "innodb_log_checksums"

// lacksLogChecksums reports whether a MySQL has begun a file of its redo log with innodb_log_checksums = OFF. A
// recovery with checksums would take such a block for the end of the log.
func lacksLogChecksums(dir string) bool {
	const firstBlockEnd, noChecksum = 2048 + 512, "\xde\xad\xbe\xef"
	files, _ := fs.Glob(os.DirFS(dir), "#innodb_redo/#ib_redo*[0-9]") // only a wrong pattern is an error
	return slices.ContainsFunc(append(files, "ib_logfile0"), func(name string) bool {
		head, _ := scratch.FileHead(filepath.Join(dir, name), firstBlockEnd)
		return bytes.HasSuffix(head, []byte(noChecksum))
	})
}

// nextIndex ends the name of a MySQL's new index during a rotation. The server removes the old index before it renames
// the new one, and a start takes the new one if it finds no other.
const nextIndex = ".index_crash_safe"

// findIndexes returns the names of the indexes that a server would use in a directory.
func findIndexes(dir string) ([]string, error) {
	names, err := scratch.MatchingFiles(dir, "*.index", "*"+nextIndex)
	return slices.DeleteFunc(names, func(name string) bool {
		base, next := strings.CutSuffix(name, nextIndex)
		return next && scratch.HasFile(dir, base+".index")
	}), err
}

// readLogs finds the binlog and the relay logs by their indexes.
func (f *Files) readLogs(dir string) error {
	// These are offsets in a file, whose first event is the format description.
	const flags, serverVersion, end, relayFlag = 21, 25, 75, 0x40
	indexes, err := findIndexes(dir)
	for _, index := range indexes {
		base := strings.TrimSuffix(index, filepath.Ext(index))
		f.LogPatterns = append(f.LogPatterns, base+".index", base+nextIndex, base+".~rec~", base+".state",
			base+".[0-9][0-9][0-9][0-9][0-9][0-9]*")
		text, err := os.ReadFile(filepath.Join(dir, index))
		if err != nil {
			return err
		}
		var files, dirs []string
		for line := range strings.Lines(string(text)) {
			files, dirs = append(files, filepath.Base(strings.TrimSpace(line))), append(dirs, filepath.Dir(line))
		}
		if len(files) == 0 || strings.Contains(base, "relay") || base == scratch.OwnBinlog {
			continue
		}
		head, err := scratch.FileHead(filepath.Join(dir, files[len(files)-1]), end)
		switch {
		case err != nil:
			return fmt.Errorf("the last file of %s: %w. Make a copy that has it", index, err)
		case !bytes.HasPrefix(head, []byte("\xfebin")):
			return fmt.Errorf("the last file of %s is encrypted or corrupt. Copy a running server instead, with "+
				"`kingbus backup create --from`", index)
		case head[flags]&relayFlag != 0:
			continue
		case f.Binlog != "":
			return fmt.Errorf("%s has both %s.index and %s. Remove the one that its server no longer used", dir,
				f.Binlog, index)
		}
		f.Binlog, f.Version = base, string(bytes.TrimRight(head[serverVersion:], "\x00"))
		f.open, f.logDirs = head[flags]&binlog.FlagInUse != 0, dirs
		f.binlogFiles = slices.DeleteFunc(files, func(name string) bool { return !scratch.HasFile(dir, name) })
	}
	return err
}

// ToolPosition returns the position that mariadb-backup has noted.
func ToolPosition(dir string) (gtid.Set, error) {
	name := "mariadb_backup_binlog_info"
	if !scratch.HasFile(dir, name) {
		name = "xtrabackup_binlog_info"
	}
	text, err := os.ReadFile(filepath.Join(dir, name))
	fields := strings.Fields(string(text))
	if err != nil || len(fields) != 3 {
		return gtid.Set{}, errors.Join(err, errors.New("mariadb-backup has noted no GTIDs: it needs a binlog"))
	}
	return gtid.ParseAnySet(fields[2])
}

// readPairs returns the lines NAME = VALUE of those files that exist.
func readPairs(dir string, names ...string) (map[string]string, error) {
	pairs := map[string]string{}
	for _, name := range names {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for line := range strings.Lines(string(text)) {
			key, value, _ := strings.Cut(line, "=")
			pairs[strings.TrimSpace(key)] = strings.TrimSpace(value)
		}
	}
	return pairs, nil
}
