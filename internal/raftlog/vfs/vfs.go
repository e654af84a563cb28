// Package vfs is the interface between kingbus and the filesystem. Everything that kingbus keeps on
// disk goes through [FS] and [File].
//
// [OS] is the real filesystem. Tests use one in memory, of package memfs, which can lose power, tear
// writes, fail syncs and run out of space.
//
// The contract is what POSIX promises, not what a certain filesystem does:
//
//   - Written bytes survive a power loss only after Sync or SyncData of the file has returned nil.
//     Before that, any part of them may be on disk, in any order. A byte that no write touched
//     keeps its value.
//   - A created, renamed or removed name survives a power loss only after SyncDir of its folder.
//     Syncing the file is not enough.
//   - After a failed sync, written bytes may be lost although reading still returns them, and the
//     next sync may report success. Only reading after DropCache shows what is on disk.
package vfs

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"path/filepath"
	"syscall"
)

// ErrLocked is returned by [FS.Lock] if another process holds the lock. In tests, the holder may
// be in the same process.
var ErrLocked = errors.New("locked by another process")

// FS is a filesystem. Its methods may be called concurrently. Names are paths of the operating
// system. Errors match io/fs.ErrNotExist, io/fs.ErrExist and syscall.ENOSPC with errors.Is.
type FS interface {
	// Create creates an empty file and opens it for reading and writing. It fails if the file
	// exists.
	Create(name string) (File, error)
	// Open opens an existing file for reading.
	Open(name string) (File, error)
	// OpenWrite opens an existing file for reading and writing. It keeps the content.
	OpenWrite(name string) (File, error)
	// Remove removes a file. Open handles of the file can still read it.
	Remove(name string) error
	// Rename renames a file atomically. It replaces a file that has the new name.
	Rename(from, to string) error
	// ReadDir returns the sorted names in a folder.
	ReadDir(dir string) ([]string, error)
	// MkdirAll creates a folder and its missing parents, durably. An existing folder is no error.
	MkdirAll(dir string) error
	// SyncDir makes creations, renames and removals in a folder durable.
	SyncDir(dir string) error
	// Lock takes an exclusive lock on the file name, which it creates if necessary, or fails with
	// ErrLocked. Closing the result releases the lock, and so does the end of the process.
	Lock(name string) (io.Closer, error)
	// Space returns the size and the free space of the filesystem that holds dir.
	Space(dir string) (Space, error)
}

// Allocator is an FS that can set disk space aside.
type Allocator interface {
	// Allocate takes size bytes of the filesystem that holds dir, without a visible file. Closing
	// the result frees them, and so does the end of the process.
	Allocate(dir string, size int64) (io.Closer, error)
}

// IsFull reports whether an operation has failed because the disk, or the quota, is full.
func IsFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// Space is the size of a filesystem in bytes. Free is what this process may still use.
type Space struct{ Free, Total uint64 }

// File is an open file. Reads may run concurrently with all other calls but Close. Only one
// goroutine at a time may make the other calls.
type File interface {
	io.ReaderAt
	io.WriterAt
	// WritevAt writes bufs one after another from off on, with as few system calls as possible. It
	// returns the number of bytes written. If that is less than the length of bufs, err is not nil.
	WritevAt(bufs [][]byte, off int64) (int, error)
	// SyncData makes the written bytes durable, and the metadata needed to read them (fdatasync).
	SyncData() error
	// Sync also makes all other metadata durable (fsync). Call it after Truncate.
	Sync() error
	// Truncate shortens the file to size, or extends it with zero bytes.
	Truncate(size int64) error
	// Size returns the length of the file in bytes.
	Size() (int64, error)
	// DropCache drops cached pages that are not dirty, so that the next reads return what is on
	// disk. The operating system may ignore it.
	DropCache() error
	// Close closes the file. It does not sync.
	Close() error
}

// Bypasser is a File that can be read past the page cache.
type Bypasser interface {
	// Bypass opens the file for such reads. It returns nil if the page cache has the byte at probe, or
	// if such reads are not possible.
	Bypass(probe int64) Uncached
}

// MaxView is the largest number of bytes that [Uncached] reads at once: a huge page without a block.
const MaxView = 2<<20 - 4<<10

// Uncached reads a file past the page cache. It holds 4 MiB of memory until Close. Only one goroutine
// at a time may use it.
type Uncached interface {
	// View returns n bytes at off, without copying them. n must not exceed MaxView. The last two views
	// are valid, until the next call begins. To touch one after Close crashes the process.
	View(off int64, n int) ([]byte, error)
	Close()
}

// WriteFile writes data to the file name, durably. After a crash, the file has either its old or
// its new content. WriteFile writes and syncs name+".tmp", renames it, and syncs the folder.
func WriteFile(fs FS, name string, data []byte) error {
	tmp := name + ".tmp"
	f, err := fs.Create(tmp)
	if errors.Is(err, iofs.ErrExist) { // left by a crash
		if err := fs.Remove(tmp); err != nil {
			return err
		}
		f, err = fs.Create(tmp)
	}
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, 0)
	if err == nil {
		err = f.Sync()
	}
	cerr := f.Close()
	if err == nil {
		err = cerr
	}
	if err != nil {
		_ = fs.Remove(tmp) // the next call replaces a leftover
		return err
	}
	if err := fs.Rename(tmp, name); err != nil {
		return err
	}
	return fs.SyncDir(filepath.Dir(name))
}

// ReadFile returns the content of a file. It fails if the file has more than limit bytes.
func ReadFile(fs FS, name string, limit int64) (data []byte, err error) {
	f, err := fs.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	if size > limit {
		return nil, fmt.Errorf("read %s: the file has %d bytes, and at most %d are allowed", name, size, limit)
	}
	data = make([]byte, size)
	n, err := f.ReadAt(data, 0)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return data[:n], err
}
