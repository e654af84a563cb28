package scratch

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
)

// HasFile reports whether a directory has an entry of any type with that name.
func HasFile(dir, name string) bool {
	_, err := os.Lstat(filepath.Join(dir, name))
	return err == nil
}

// FileHead returns n bytes, also with an error.
func FileHead(path string, n int) ([]byte, error) {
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

// SizeOfFiles adds up the files with one of some suffixes. It leaves out those that it cannot see.
func SizeOfFiles(dir string, suffixes ...string) (size uint64) {
	_ = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		for _, suffix := range suffixes {
			if err != nil || !strings.HasSuffix(path, suffix) {
				continue
			}
			if info, err := e.Info(); err == nil {
				size += uint64(info.Size())
			}
		}
		return nil
	})
	return size
}

// CheckWritable refuses a directory that this process cannot change.
func CheckWritable(dir string) error {
	const writeAndEnter = 3
	if err := syscall.Access(dir, writeAndEnter); errors.Is(err, syscall.EROFS) {
		return fmt.Errorf("cannot write into %s: %w. If it is a snapshot, make a writable clone", dir, err)
	} else if err != nil {
		return fmt.Errorf("cannot write into %s: %w; run the command as its owner or as root", dir, err)
	}
	return nil
}

// SyncTree syncs all files and directories. A server does not sync those of MyISAM.
func SyncTree(dir string) error { return syncTree(dir, new(atomic.Bool)) }

// SyncAhead syncs a directory in the background, so that a later SyncTree has little to do. A server may use the
// directory meanwhile. end waits for the present file. Its error counts, because Linux reports a failed write only
// once.
func SyncAhead(dir string) (end func() error) {
	var ended atomic.Bool
	result := make(chan error, 1)
	go func() { result <- syncTree(dir, &ended) }()
	return func() error {
		ended.Store(true)
		if err := <-result; !errors.Is(err, fs.ErrNotExist) { // a server removes files
			return err
		}
		return nil
	}
}

func syncTree(dir string, ended *atomic.Bool) error {
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil || !e.IsDir() && !e.Type().IsRegular():
			return err
		case ended.Load():
			return fs.SkipAll
		case e.IsDir() && e.Name() == "lost+found": // only root can open it
			return fs.SkipDir
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		return errors.Join(f.Sync(), f.Close())
	})
}

// NamesDir reports whether the path in an option of a server is that of its data directory.
func NamesDir(path, dataDir string) bool {
	path = Resolve(path, dataDir)
	a, _ := os.Stat(path)
	b, _ := os.Stat(dataDir)
	return path == dataDir || os.SameFile(a, b)
}

// Resolve returns the absolute form of the path in an option of a server.
func Resolve(path, dataDir string) string {
	if filepath.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join(dataDir, path)
}
