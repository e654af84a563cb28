package restorer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
	"unicode"

	"kingbus/internal/raftlog/vfs"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/datacopy"
	"kingbus/internal/recovery/backup/pages"
	"kingbus/internal/recovery/backup/scratch"
)

// During a restore in place, the target has the guards and cloneDir.
const (
	cloneDir  = datacopy.CloneDir
	cloneData = "data" // the files of the clone
	cloneOld  = "old"  // its logs and datacopy.MachineFiles
)

func errEncryptedClone(what string) error {
	return fmt.Errorf("the clone has encrypted data (%s), whose keys a restore in place cannot get. Restore a "+
		"backup instead: see docs/security.md#backups-of-encrypted-tablespaces", what)
}

// inspectClone refuses files that cannot be changed or moved, and encrypted ones.
func inspectClone(dir string) error {
	const readAndWrite = 6
	mounted := map[string]bool{} // a bind mount can have the device of its parent
	mounts, _ := os.ReadFile("/proc/self/mountinfo")
	for line := range strings.Lines(string(mounts)) {
		if f := strings.Fields(line); len(f) > 4 {
			mounted[strings.ReplaceAll(f[4], `\040`, " ")] = true
		}
	}
	var top, st syscall.Stat_t
	if err := syscall.Stat(dir, &top); err != nil {
		return err
	}
	names := map[string]bool{}
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if e != nil && e.IsDir() && e.Name() == "lost+found" {
			return fs.SkipDir
		}
		if err = cmp.Or(err, syscall.Lstat(path, &st)); err != nil || path == dir {
			return err
		}
		switch self := os.Geteuid(); {
		case e.IsDir() && st.Dev != top.Dev, mounted[path]:
			return fmt.Errorf("%s is a mount point or a subvolume, so it may not belong to the snapshot. Use a "+
				"snapshot of one volume with the whole data directory", path)
		case self != 0 && int(st.Uid) != self && (e.IsDir() || syscall.Access(path, readAndWrite) != nil):
			return fmt.Errorf("%s belongs to another user: run the command as its owner or as root", path)
		case !e.Type().IsRegular():
			return nil
		}
		names[e.Name()] = true
		encrypted, err := pages.Encrypted(path)
		if encrypted {
			return errEncryptedClone(path)
		}
		return err
	})
	if err != nil || !names["mysql.ibd"] {
		return err
	}
	return checkDictionary(dir, names)
}

// checkDictionary refuses a MySQL whose data dictionary names a tablespace that exists on this machine, and not among
// the names in the clone. Its pages keep the paths of dropped tables, so only a start shows other missing ones.
func checkDictionary(dir string, names map[string]bool) error {
	f, err := os.Open(filepath.Join(dir, "mysql.ibd"))
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // only read
	const suffix, largestPage = ".ibd", 64 << 10
	for page := make([]byte, largestPage); err == nil; {
		var n int
		n, err = io.ReadFull(f, page)
		parts := strings.Split(string(page[:n]), suffix)
		for _, part := range parts[:len(parts)-1] {
			text := part[strings.LastIndexFunc(part, unicode.IsControl)+1:] + suffix // the path is an end of it
			for i := range len(text) {
				if path := text[i:]; path[0] == '/' && !names[filepath.Base(path)] && scratch.HasFile("/", path) {
					return fmt.Errorf("the clone names the tablespace %s, which is outside of it. Create that table "+
						"again without DATA DIRECTORY, and take a new snapshot", path)
				}
			}
		}
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	}
	return err
}

// try returns an error unless the scratch server can open files in a clone. The clone is then as it was.
func (t *target) try(ctx context.Context, p scratch.Program, o scratch.Owner) error {
	info, err := t.lock.Stat()
	if err != nil {
		return err
	}
	own := func(uid, gid int) error {
		if os.Geteuid() != 0 {
			return nil
		}
		return t.lock.Chown(uid, gid)
	}
	if err = own(o.UID, o.GID); err == nil {
		err = p.Reaches(ctx, o, t.path)
	}
	was := info.Sys().(*syscall.Stat_t)
	_ = os.Chtimes(t.path, time.Time{}, info.ModTime()) // only the owner may
	return errors.Join(err, own(int(was.Uid), int(was.Gid)))
}

// enclose moves the files of a clone into cloneDir. The guards take their places first, so that no server starts on
// a part of the files.
func (t *target) enclose(o scratch.Owner) error {
	entries, err := os.ReadDir(t.path)
	if err != nil {
		return err
	}
	data := t.file(cloneDir, cloneData)
	if err := os.MkdirAll(data, 0o700); err != nil {
		return err
	}
	if err := os.Mkdir(t.file(cloneDir, cloneOld), 0o700); err != nil {
		return err
	}
	if err := o.Take(t.file(cloneDir)); err != nil {
		return err
	}
	if os.Geteuid() == 0 {
		if err := t.lock.Chown(o.UID, o.GID); err != nil {
			return err
		}
	}
	for _, guard := range []string{startGuard, initGuard} {
		if err := os.Rename(t.file(guard), filepath.Join(data, guard)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := os.Mkdir(t.file(guard), 0o700); err != nil {
			return err
		}
		if err := t.lock.Sync(); err != nil {
			return err
		}
	}
	for _, e := range entries {
		if name := e.Name(); name != startGuard && name != initGuard && name != "lost+found" {
			if err := os.Rename(t.file(name), filepath.Join(data, name)); err != nil {
				return err
			}
		}
	}
	return t.lock.Sync()
}

// moveFiles puts a prefix, which has a directory, before the names of the matching files.
func moveFiles(dir, prefix string, patterns ...string) error {
	names, err := scratch.MatchingFiles(dir, patterns...)
	for _, name := range names {
		err = errors.Join(err, os.Rename(filepath.Join(dir, name), prefix+name))
	}
	return err
}

// leave removes cloneDir from a filled target, and returns the pattern of the old files. They get no directory,
// because MariaDB would take that for a database. Their indexes would mislead the reader of a later snapshot.
func (t *target) leave() (pattern string, _ error) {
	old, prefix := t.file(cloneDir, cloneOld), t.file("kingbus-old-"+time.Now().UTC().Format("20060102T150405Z")+"-")
	return prefix + "*", errors.Join(scratch.RemoveFiles(old, "*.index*"), moveFiles(old, prefix, "*"), os.Remove(old),
		os.Remove(t.file(cloneDir, cloneData)), os.Remove(t.file(cloneDir)))
}

// failed adds the state of the clone to an error, if the restore has changed it.
func (p *inPlace) failed(ctx context.Context, err error) error {
	if !p.changed {
		return err
	}
	if ctx.Err() != nil {
		err = errors.New("interrupted")
	}
	return fmt.Errorf("%s. The restore has changed %s%s", archived.Explain(err).Error(), p.usedUp(),
		fullVolume(p.path, 256<<20))
}

// fullVolume returns a sentence if a directory has less room than enough. A MySQL crashes then, without saying why.
func fullVolume(dir string, enough uint64) string {
	free, err := vfs.FreeSpace(dir)
	if err != nil || free >= enough {
		return ""
	}
	return fmt.Sprintf(". The volume is nearly full, with %d MiB free, so give the new clone more room", free>>20)
}

func (t *target) usedUp() string {
	return fmt.Sprintf("%s, and no server can start on it: make a new clone of the snapshot. The files of this one, "+
		"with its binlog, are in %s", t.path, t.file(cloneDir))
}
