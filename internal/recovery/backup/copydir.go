package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/version"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/stream"
)

// handed is what the files of a user's copy show before its first start.
type handed struct {
	version string
	uuid    string // "" if it is unknown
	options map[string]string
	// binlog is the base name of its binlog, and files are those in the directory. It may have none.
	binlog string
	files  []string
	// open means that no server has closed the last of these files.
	open bool
	// logs are patterns for its binlog files and relay logs.
	logs []string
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
	// doubt is that of an earlier recovery, or one that the files show. The recovery destroys the evidence.
	doubt string
}

// PreviewDirectory judges the files of cfg.FromDir, and changes nothing. It returns the names of the logs and the
// settings that Create would remove there.
func PreviewDirectory(ctx context.Context, cfg CreateConfig) (removed []string, _ error) {
	program, err := scratch.Find(ctx, cfg.Mysqld)
	if err != nil {
		return nil, err
	}
	dir, h, err := cfg.judgeDirectory(ctx, program)
	if err != nil {
		return nil, err
	}
	if err := program.Opens(h.version); err != nil {
		return nil, err
	}
	return scratch.MatchingFiles(dir, slices.Concat(h.logs, machineFiles)...)
}

// judgeDirectory returns the real path of a user's copy, and what its files show. It changes nothing.
func (c CreateConfig) judgeDirectory(ctx context.Context, program scratch.Program) (dir string, h handed, err error) {
	if dir, err = filepath.EvalSymlinks(c.FromDir); err == nil {
		dir, err = filepath.Abs(dir)
	}
	if err != nil {
		return "", h, fmt.Errorf("--from-dir: %w", err)
	}
	if findFuture(ctx, Into{Dir: dir}, program, stream.Status{}).configured() {
		return "", h, fmt.Errorf("%s is the data directory of this machine's server, and would lose its binlog and "+
			"its channels. Name a copy at another path, or use --from", c.FromDir)
	}
	if h, err = readHanded(dir); err != nil {
		return "", h, err
	}
	if err := checkConfined(c.RunAs, h.version); err != nil {
		return "", h, err
	}
	return dir, h, c.refuse(h.doubt)
}

// checkConfined refuses a copy whose server could change the files of the original.
func checkConfined(runAs, release string) error {
	if why := scratch.Unconfined(); why != "" && runAs == "" && !version.IsMariaDB(release) {
		return fmt.Errorf("%s. The copy may name tablespaces of the original. With --run-as, name a user who "+
			"cannot write to the files of any server on this machine", why)
	}
	return nil
}

// takeDirectory judges a user's copy. Only then does it change the copy, so that it starts without a binlog.
func (c *creation) takeDirectory(ctx context.Context) error {
	dir, h, err := c.judgeDirectory(ctx, c.server.Program)
	if err != nil {
		return err
	}
	if err := checkWritable(dir); err != nil {
		return err
	}
	if scratch.Keyring(dir) != "" && !c.to.Encrypted() {
		return errPlainKeys
	}
	if err := c.begin(h.version, dir); err != nil {
		return err
	}
	if err := c.Room.need(dir, 256<<20); err != nil { // for a new redo log
		return err
	}
	if err := c.judgeHanded(ctx, &h); err != nil {
		return err
	}
	if err := c.refuse(cmp.Or(h.doubt, c.settings.doubt(time.Time{}))); err != nil {
		return err
	}
	if err := c.awaitLast(ctx); err != nil {
		return err
	}
	if text := h.condition(); text != "" {
		c.Progress(text, "", 0, 0)
	}
	return c.recoverHanded(ctx, dir, h, "")
}

// judgeHanded returns what the archive has against a user's copy. It also shows a wrong key, and changes no file.
// It completes the settings and the doubt of h.
func (c *creation) judgeHanded(ctx context.Context, h *handed) error {
	c.uuid, c.last = h.uuid, c.lastLogged(ctx, *h)
	c.manifest.Server.UUID = c.identify(ctx, *h)
	if err := c.awaitArchive(ctx, func(a *Archive) error { return a.checkWhole(ctx, c.uuid) }); err != nil {
		return err
	}
	c.settings = h.takeSettings(c.Options, c.archive.settingsOf(ctx, c.manifest.Server.UUID))
	return h.findDoubt(ctx, c.FromDir, c.Progress)
}

// recoverHanded changes a user's copy in dir, so that c.server starts on it without a binlog. It moves the logs
// unchanged into the directory aside, or removes them if that is "".
func (c *creation) recoverHanded(ctx context.Context, dir string, h handed, aside string) error {
	c.server.DataDir, c.server.Options, c.told = dir, h.options, h.position
	c.manifest.Method, c.manifest.Server.Name = backups.Handed, filepath.Base(dir)
	c.server.RollBack = h.binlog == "" && version.IsMariaDB(h.version)
	c.unlogged = h.binlog == "" && hasFile(dir, "ibtmp1")
	c.snapshot = h.snapshot
	logs, err := scratch.MatchingFiles(dir, h.logs...)
	if hasFile(dir, doubtFile) {
		c.manifest.Doubt = h.doubt
	} else if err == nil {
		err = c.doubt(h.doubt)
	}
	if err != nil {
		return err
	}
	switch {
	case h.binlog == "":
	case h.snapshot && !version.IsMariaDB(h.version):
		err = c.recoverMySQL(ctx, h)
	default:
		err = c.recoverWithBinlog(ctx, h, aside)
	}
	if err != nil {
		return err
	}
	for _, name := range logs {
		if aside != "" && !hasFile(aside, name) && hasFile(dir, name) {
			if err := os.Rename(filepath.Join(dir, name), filepath.Join(aside, name)); err != nil {
				return err
			}
		}
	}
	return scratch.RemoveFiles(dir, h.logs...)
}

// copyInto copies files from one directory into another, and syncs them.
func copyInto(to, from string, names ...string) error {
	for _, name := range names {
		in, err := os.Open(filepath.Join(from, name))
		if err != nil {
			return err
		}
		out, err := os.OpenFile(filepath.Join(to, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err == nil {
			_, err = io.Copy(out, in)
			err = errors.Join(err, out.Sync(), out.Close())
		}
		if err = errors.Join(err, in.Close()); err != nil {
			return err
		}
	}
	return nil
}

// recoverWithBinlog starts a copy once with its binlog. Crash recovery decides by that which prepared
// transactions count, and finds the last GTIDs there. The files that this changes are first copied into aside, unless
// that is "".
func (c *creation) recoverWithBinlog(ctx context.Context, h handed, aside string) error {
	cfg, last := c.server, h.files[len(h.files)-1]
	cfg.Binlog = h.binlog
	if aside != "" {
		if err := copyInto(aside, cfg.DataDir, h.binlog+".index", last); err != nil {
			return err
		}
	}
	index := filepath.Join(cfg.DataDir, h.binlog+".index") // it may have the paths of the original
	if err := os.Remove(index); err != nil {
		return err
	}
	if err := cfg.Owner.WriteFile(index, "./"+strings.Join(h.files, "\n./")+"\n"); err != nil {
		return err
	}
	if h.snapshot && !hasFile(cfg.DataDir, recoveryFile) {
		if err := cfg.Owner.WriteFile(filepath.Join(cfg.DataDir, recoveryFile), last); err != nil {
			return err
		}
	}
	return c.recoverOnce(ctx, cfg, func(r recovered, conn mysqlctl.Conn) error {
		if err := h.checkOwnBinlog(r.position); err != nil {
			return err
		}
		if h.snapshot {
			if err := c.judgeMariaDB(ctx, r, conn, h); err != nil {
				return err
			}
		}
		return scratch.RemoveFiles(cfg.DataDir, recoveryFile)
	})
}

// recoverOnce starts a copy, notes its GTIDs, calls f, and shuts the copy down. No table may be opened, because a
// MEMORY table would get a transaction.
func (c *creation) recoverOnce(
	ctx context.Context, cfg scratch.Config, f func(recovered, mysqlctl.Conn) error,
) (err error) {
	c.Progress("recovering the copy", "", 0, 0)
	cfg.Args = append(slices.Clip(cfg.Args), bufferPool(sizeOfFiles(cfg.DataDir, "")+c.toReplay))
	s, err := scratch.Start(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	r := recoveredIn(s.Logged, cfg.DataDir)
	if cfg.Program.MariaDB() {
		if r.position, err = lastPosition(ctx, s); err != nil {
			return err
		}
	}
	err = s.On(ctx, func(conn mysqlctl.Conn) error {
		st, err := instance.Need(ctx, conn, instance.GTIDs)
		if err != nil {
			return err
		}
		c.before, c.told = st.Executed, st.Executed
		return f(r, conn)
	})
	if err != nil {
		return err
	}
	return s.Stop(ctx)
}

// readHanded judges the files of a copy, and changes nothing.
func readHanded(dir string) (h handed, err error) {
	if hasFile(dir, cloneDir) || filepath.Base(filepath.Dir(dir)) == cloneDir {
		return h, fmt.Errorf("a restore in place has changed %s, so its rows may not match its GTIDs: make a new "+
			"clone of the snapshot", dir)
	}
	if !hasFile(dir, "mysql.ibd") && !hasFile(dir, "mysql/global_priv.frm") {
		if _, err := os.ReadDir(dir); err != nil {
			return h, err
		}
		return h, fmt.Errorf("%s is no data directory of MySQL 8 or MariaDB. If it is the root of a volume, name "+
			"the data directory in it. If a backup tool has made it, unpack and prepare it first", dir)
	}
	if err := scratch.Inspect(dir); err != nil {
		return h, err
	}
	tool, err := readPairs(dir, "xtrabackup_info", "xtrabackup_checkpoints", "mariadb_backup_info",
		"mariadb_backup_checkpoints", "backup-my.cnf")
	switch kind := tool["backup_type"]; {
	case err != nil:
		return h, err
	case kind != "" && kind != "full-prepared" && kind != "log-applied":
		return h, fmt.Errorf("%s is not prepared. Run its tool with --prepare first", dir)
	case tool["partial"] == "Y":
		return h, fmt.Errorf("%s has only some tables. Make a copy of the whole server", dir)
	}
	identity, _ := readPairs(dir, "auto.cnf") // not each copy has one
	h.options, h.uuid = inheritedOf(tool), identity["server-uuid"]
	delete(h.options, logChecksums) // a tool notes the value for its own log
	if err := h.readLogs(dir); err != nil {
		return h, err
	}
	h.doubt, h.snapshot = h.earlierDoubt(dir), h.isSnapshot(dir, tool)
	if h.snapshot {
		if err := h.readSnapshot(dir); err != nil {
			return h, err
		}
	}
	if hasFile(dir, "mysql.ibd") {
		h.addPersisted(dir)
		if lacksLogChecksums(dir) {
			h.options[logChecksums] = "OFF"
		}
		if err := checkInnoDBLogs(dir, h.snapshot); err != nil {
			return h, err
		}
		page, err := fileHead(filepath.Join(dir, "mysql.ibd"), 12)
		n := binary.BigEndian.Uint32(page[8:]) // FIL_PAGE_SRV_VERSION
		h.version = cmp.Or(h.version, fmt.Sprintf("%d.%d.%d", n/10000, n/100%100, n%100))
		return h, err
	}
	if h.binlog != "" {
		return h, nil
	}
	// Each start creates ddl_recovery.log. The position of the tool may be outdated then.
	if h.version = tool["server_version"]; h.version == "" || hasFile(dir, "ddl_recovery.log") {
		return h, fmt.Errorf("the position of %s is unknown. Give a copy of mariadb-backup that was never started, or "+
			"a snapshot with the binlog files and their index in it", dir)
	}
	h.position, err = toolPosition(dir)
	return h, err
}

const copyAll = "Make a new copy that has these files in their default places, from the same moment as the others"

// checkInnoDBLogs refuses a MySQL directory without its undo or redo logs, which a server may keep elsewhere. MySQL
// would create empty ones. Uncommitted rows would then look committed, or committed rows would be lost. A MariaDB
// does not start without them.
func checkInnoDBLogs(dir string, snapshot bool) error {
	if !hasFile(dir, "undo_001") || !hasFile(dir, "undo_002") {
		return fmt.Errorf("%s lacks the undo tablespaces undo_001 and undo_002. %s", dir, copyAll)
	}
	redo, err := fs.Glob(os.DirFS(dir), "#innodb_redo/#ib_redo*[0-9]")
	if err == nil && snapshot && len(redo) == 0 && !hasFile(dir, "ib_logfile0") {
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
		head, _ := fileHead(filepath.Join(dir, name), firstBlockEnd)
		return bytes.HasSuffix(head, []byte(noChecksum))
	})
}

// judgeUndo refuses a started copy of a MySQL that lacks an added undo tablespace, or names that of its original.
// A restored server would use that file. The server shows no type for a file that it cannot open.
func judgeUndo(ctx context.Context, conn mysqlctl.Conn, dir string) error {
	if conn.MariaDB() {
		return nil
	}
	files, err := instance.Rows(ctx, conn, "SELECT file_name AS name, file_type AS type FROM information_schema.files "+
		"WHERE file_name LIKE '%.ibu'")
	for _, f := range files {
		if f["type"] == "" || !filepath.IsLocal(f["name"]) && !strings.HasPrefix(f["name"], dir) {
			return fmt.Errorf("it lacks the undo tablespace %s. %s", f["name"], copyAll)
		}
	}
	return err
}

// nextIndex ends the name of a MySQL's new index during a rotation. The server removes the old index before it renames
// the new one, and a start takes the new one if it finds no other.
const nextIndex = ".index_crash_safe"

// findIndexes returns the names of the indexes that a server would use in a directory.
func findIndexes(dir string) ([]string, error) {
	names, err := scratch.MatchingFiles(dir, "*.index", "*"+nextIndex)
	return slices.DeleteFunc(names, func(name string) bool {
		base, next := strings.CutSuffix(name, nextIndex)
		return next && hasFile(dir, base+".index")
	}), err
}

// readLogs finds the binlog and the relay logs by their indexes.
func (h *handed) readLogs(dir string) error {
	// These are offsets in a file, whose first event is the format description.
	const flags, serverVersion, end, relayFlag = 21, 25, 75, 0x40
	indexes, err := findIndexes(dir)
	for _, index := range indexes {
		base := strings.TrimSuffix(index, filepath.Ext(index))
		h.logs = append(h.logs, base+".index", base+nextIndex, base+".~rec~", base+".state",
			base+".[0-9][0-9][0-9][0-9][0-9][0-9]*")
		text, err := os.ReadFile(filepath.Join(dir, index))
		if err != nil {
			return err
		}
		var files, dirs []string
		for line := range strings.Lines(string(text)) {
			files, dirs = append(files, filepath.Base(strings.TrimSpace(line))), append(dirs, filepath.Dir(line))
		}
		if len(files) == 0 || strings.Contains(base, "relay") || base == ownBinlog {
			continue
		}
		head, err := fileHead(filepath.Join(dir, files[len(files)-1]), end)
		switch {
		case err != nil:
			return fmt.Errorf("the last file of %s: %w. Make a copy that has it", index, err)
		case !bytes.HasPrefix(head, []byte("\xfebin")):
			return fmt.Errorf("the last file of %s is encrypted or corrupt. Copy a running server instead, with "+
				"`kingbus backup create --from`", index)
		case head[flags]&relayFlag != 0:
			continue
		case h.binlog != "":
			return fmt.Errorf("%s has both %s.index and %s. Remove the one that its server no longer used", dir,
				h.binlog, index)
		}
		h.binlog, h.version = base, string(bytes.TrimRight(head[serverVersion:], "\x00"))
		h.open, h.logDirs = head[flags]&binlog.FlagInUse != 0, dirs
		h.files = slices.DeleteFunc(files, func(name string) bool { return !hasFile(dir, name) })
	}
	return err
}

// toolPosition returns the position that mariadb-backup has noted.
func toolPosition(dir string) (gtid.Set, error) {
	name := "mariadb_backup_binlog_info"
	if !hasFile(dir, name) {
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

func hasFile(dir, name string) bool {
	_, err := os.Lstat(filepath.Join(dir, name))
	return err == nil
}

// fileHead returns n bytes, also with an error.
func fileHead(path string, n int) ([]byte, error) {
	head := make([]byte, n)
	f, err := os.Open(path)
	if err != nil {
		return head, err
	}
	if _, err = io.ReadFull(f, head); err != nil {
		err = fmt.Errorf("read %s: %w", path, err)
	}
	return head, errors.Join(err, f.Close())
}
