package scratch

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"

	"kingbus/internal/base/tempdir"
	"kingbus/internal/raftlog/vfs"
)

// DefaultParent is where a copy of the data is made by default. /tmp is often in memory.
const DefaultParent = "/var/tmp"

// DirPrefix begins the name of each Dir.
const DirPrefix = "kingbus-scratch-"

var dirName = regexp.MustCompile(`^` + DirPrefix + `\d+$`)

// Dir is a temporary directory, which also goes if its process is killed.
type Dir = tempdir.Dir

// NewDir creates a directory for the owner in parent, or in DefaultParent for "". It calls Sweep first.
func NewDir(parent string, o Owner) (*Dir, error) {
	parent, err := filepath.Abs(cmp.Or(parent, DefaultParent))
	if err != nil {
		return nil, err
	}
	if err := Sweep(parent); err != nil {
		return nil, err
	}
	d, err := tempdir.New(parent, DirPrefix)
	if err != nil {
		return nil, fmt.Errorf("create a directory for the scratch server: %w", err)
	}
	if err = d.Watch(); err == nil {
		err = o.Take(d.Path)
	}
	if err == nil {
		err = o.Enters(d.Path)
	}
	if err != nil {
		return nil, errors.Join(err, d.Remove())
	}
	return d, nil
}

// Enters returns an error if the owner cannot reach a directory. It tries that, because ACLs count too.
func (o Owner) Enters(dir string) error {
	cmd := exec.Command("/bin/sh", "-c", ":")
	cmd.Dir, cmd.Env, cmd.SysProcAttr = dir, environment(), &syscall.SysProcAttr{Credential: o.credential()}
	err := cmd.Run()
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("the scratch server runs as the user %s, who may not enter %s or a directory above it. "+
			"Choose another directory, or another user with --run-as", o.Name, dir)
	}
	return err
}

// Sweep removes the directories that killed processes have left in parent.
func Sweep(parent string) error { return tempdir.Sweep(parent, DirPrefix) }

// NeedSpace returns an error if a directory cannot get that many bytes. It need not exist yet.
func NeedSpace(dir string, bytes uint64) error {
	free, err := vfs.FreeSpace(dir)
	if err != nil || free >= bytes {
		return err
	}
	return fmt.Errorf("%s has %d MiB free, and about %d MiB are needed. %s", dir, free>>20, bytes>>20+1, freeSpace)
}

// Inspect returns an error if a server runs on a data directory, or if its files lead out of it. It changes
// nothing. It cannot see the outside tablespaces of a MySQL, which only the data dictionary names.
func Inspect(dir string) error {
	return filepath.WalkDir(dir+"/", func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case e.IsDir() && e.Name() == "lost+found":
			return fs.SkipDir
		case e.Type() == fs.ModeSymlink:
			return fmt.Errorf("%s is a symbolic link, so a server would change files outside of the copy. "+
				"Replace it with a copy of its target", path)
		case !e.Type().IsRegular():
			return nil
		case filepath.Ext(path) == ".isl":
			return fmt.Errorf("%s names a tablespace outside of the data directory. Create that table again "+
				"without DATA DIRECTORY, and make a new copy", path)
		}
		return inspectFile(path)
	})
}

func inspectFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	lock := syscall.Flock_t{Type: syscall.F_WRLCK} // InnoDB and Aria lock their files
	if err := syscall.FcntlFlock(f.Fd(), syscall.F_GETLK, &lock); err != nil {
		return fmt.Errorf("find out whether a server uses %s: %w", path, err)
	}
	if lock.Type != syscall.F_UNLCK {
		return fmt.Errorf("a running server (process %d) uses %s. Name a copy of its data directory", lock.Pid, path)
	}
	var st syscall.Stat_t
	if err = syscall.Fstat(int(f.Fd()), &st); err == nil && st.Nlink > 1 {
		return fmt.Errorf("%s is a hard link, so a server would change the original too. Make a real copy", path)
	}
	return err
}

// RemoveFiles removes the files at the top of a directory whose names match a pattern. Directories stay,
// because a database can have any name.
func RemoveFiles(dir string, patterns ...string) error {
	names, err := MatchingFiles(dir, patterns...)
	for _, name := range names {
		err = errors.Join(err, os.Remove(filepath.Join(dir, name)))
	}
	return err
}

// MatchingFiles returns the names of the files that RemoveFiles would remove.
func MatchingFiles(dir string, patterns ...string) (names []string, _ error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		for _, pattern := range patterns {
			if matches, _ := filepath.Match(pattern, e.Name()); matches && !e.IsDir() {
				names = append(names, e.Name())
				break
			}
		}
	}
	return names, err
}
