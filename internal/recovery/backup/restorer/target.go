package restorer

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"kingbus/internal/base/input"
	"kingbus/internal/recovery/backup/scratch"
)

// The target of a restore may be a mount point. So the data are restored in a subdirectory, and moved up at the
// end. Until then, the target has two guards, which also stay after a failure:
//
//	ibdata1/   a directory in the place of InnoDB's system tablespace, so no server starts or initializes here
//	mysql/     start scripts initialize a data directory that lacks it
//
// A note in the first guard lists the names that the restore has created. The next restore removes only those,
// and the files of a server that has failed at the guard.
const (
	startGuard = "ibdata1"
	initGuard  = "mysql"
	guardNote  = "UNFINISHED-KINGBUS-RESTORE"
)

// target is the directory into which a server is restored.
type target struct {
	path string
	lock *os.File // nil until the directory exists
}

func (t *target) file(names ...string) string { return filepath.Join(t.path, filepath.Join(names...)) }

// existing returns a path, or its nearest parent that exists.
func existing(path string) string {
	for {
		if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) || path == filepath.Dir(path) {
			return path
		}
		path = filepath.Dir(path)
	}
}

// check locks the target if it exists. It refuses one with anything but the remains of an unfinished restore.
func (t *target) check() (remains []string, err error) {
	entries, err := t.read()
	if err != nil {
		return nil, err
	}
	note, _ := os.ReadFile(t.file(startGuard, guardNote)) // without it, nothing is from a restore
	noted := strings.Split(string(note), "\n")
	var others []string
	for _, e := range entries {
		switch name := e.Name(); {
		case name == "lost+found", name == startGuard && e.IsDir():
		case slices.Contains(noted, name), len(note) > 0 && strings.HasPrefix(name, scratch.DirPrefix),
			len(note) > 0 && fromFailedStart(e):
			remains = append(remains, name)
		default:
			others = append(others, name)
		}
	}
	if len(others) > 0 {
		return nil, fmt.Errorf("%s is not empty: it has %s. A restore replaces nothing: stop the server that uses "+
			"the directory, and move its contents away. For the clone of a snapshot, add --in-place", t.path,
			input.Some(others, 5))
	}
	return remains, nil
}

// startFiles are what a server creates before InnoDB opens the system tablespace. They have no data.
var startFiles = []string{
	"aria_log_control", "aria_log.00000001", "ddl_recovery*.log", "auto.cnf", "*.index", "*.err", "*-slow.log",
	"*.pid", "*.sock", "*.sock.lock",
}

func fromFailedStart(e fs.DirEntry) bool {
	return !e.IsDir() && slices.ContainsFunc(startFiles, func(pattern string) bool {
		matches, _ := filepath.Match(pattern, e.Name())
		return matches
	})
}

func (t *target) read() (_ []fs.DirEntry, err error) {
	nearest := existing(t.path)
	if info, err := os.Stat(nearest); err == nil && !info.IsDir() {
		return nil, fmt.Errorf("%s is not a directory", nearest)
	}
	if err := scratch.CheckWritable(nearest); err != nil {
		return nil, err
	}
	if nearest != t.path {
		return nil, nil
	}
	if t.lock == nil {
		if t.lock, err = os.Open(t.path); err != nil {
			return nil, err
		}
	}
	// Other errors mean that the filesystem cannot lock a directory.
	if err := syscall.Flock(int(t.lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); errors.Is(err, syscall.EWOULDBLOCK) {
		return nil, fmt.Errorf("another restore into %s is running: wait for it, or end it", t.path)
	}
	if scratch.HasFile(t.path, cloneDir) {
		return nil, errors.New("an earlier restore in place has changed " + t.usedUp())
	}
	return os.ReadDir(t.path)
}

// guard creates the target for its owner. It then has only the guards.
func (t *target) guard(o scratch.Owner) error {
	if err := os.MkdirAll(t.path, 0o751); err != nil { // some distributions have the server's socket there
		return err
	}
	remains, err := t.check()
	for _, name := range remains {
		err = errors.Join(err, os.RemoveAll(t.file(name)))
	}
	if err == nil {
		err = os.MkdirAll(t.file(startGuard), 0o700)
	}
	if err == nil {
		err = t.note([]string{initGuard})
	}
	if err == nil && os.Geteuid() == 0 {
		err = t.lock.Chown(o.UID, o.GID)
	}
	if err != nil {
		return err
	}
	return errors.Join(os.Mkdir(t.file(initGuard), 0o700), t.lock.Sync())
}

func (t *target) note(names []string) error {
	flags := os.O_WRONLY | os.O_CREATE | os.O_APPEND | os.O_SYNC | syscall.O_NOFOLLOW
	f, err := os.OpenFile(t.file(startGuard, guardNote), flags, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(strings.Join(names, "\n") + "\n")
	return errors.Join(err, f.Close())
}

// fill moves the files of a stopped server up. The system tablespace comes last, in the place of its guard.
func (t *target) fill(data string) error {
	entries, err := os.ReadDir(data)
	if err != nil {
		return err
	}
	var names []string
	for _, e := range entries {
		if e.Name() != startGuard {
			names = append(names, e.Name())
		}
	}
	// A server may have been started meanwhile. Its Aria log does not belong to the restored one.
	err = errors.Join(scratch.RemoveFiles(t.path, "aria_log.00000001"), scratch.SyncTree(data), t.note(names))
	if err != nil {
		return err
	}
	move := func(name string) error { // unlike os.Rename, this replaces an empty directory
		if err := syscall.Rename(filepath.Join(data, name), t.file(name)); err != nil {
			return fmt.Errorf("move %s into %s: %w", name, t.path, err)
		}
		return nil
	}
	for _, name := range names {
		if err := move(name); err != nil {
			return err
		}
	}
	if err := t.lock.Sync(); err != nil {
		return err
	}
	if err = os.RemoveAll(t.file(startGuard)); err == nil && len(names) < len(entries) {
		err = move(startGuard)
	}
	return errors.Join(err, t.lock.Sync())
}

func (t *target) close() {
	if t.lock != nil {
		// Close alone does not unlock while a new child has a copy of the file descriptor.
		_ = syscall.Flock(int(t.lock.Fd()), syscall.LOCK_UN)
		_ = t.lock.Close() // nothing was written through it
	}
}
