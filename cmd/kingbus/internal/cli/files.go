package cli

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/klauspost/readahead"
	"golang.org/x/sync/errgroup"

	"kingbus/internal/raftlog/vfs"
)

// WriteNew writes a new file durably. The file appears only when it is complete. If it exists
// already, WriteNew returns an error.
func WriteNew(name string, write func(io.Writer) error) (size int64, err error) {
	if _, err := os.Lstat(name); err == nil {
		return 0, fmt.Errorf("%s exists already: remove it, or choose another name", name)
	}
	f, err := os.CreateTemp(filepath.Dir(name), "."+filepath.Base(name)+".part-*")
	if err != nil {
		return 0, err
	}
	defer func() {
		_ = f.Close()
		_ = os.Remove(f.Name()) // the file does not exist any more if it was renamed
	}()
	if err := writeBehind(f, write); err != nil {
		return 0, err
	}
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	// Use a link instead of a rename, to keep a file that was created in the meantime.
	if err := os.Link(f.Name(), name); errors.Is(err, os.ErrExist) {
		return 0, fmt.Errorf("%s exists already: remove it, or choose another name", name)
	} else if err != nil { // some file systems have no links
		if err := os.Rename(f.Name(), name); err != nil {
			return 0, err
		}
	}
	return info.Size(), (vfs.OS{}).SyncDir(filepath.Dir(name))
}

// writeBehind writes and syncs a file while write produces its next bytes, so that neither waits for the other.
func writeBehind(f *os.File, write func(io.Writer) error) error {
	const buffers, bufferSize, syncEvery = 16, 1 << 20, 16 << 20
	r, w := io.Pipe()
	ahead, err := readahead.NewReaderSize(r, buffers, bufferSize)
	if err != nil {
		return err
	}
	var disk errgroup.Group
	disk.Go(func() (err error) {
		defer func() { _, _ = r.CloseWithError(err), ahead.Close() }() // they never fail
		for more := true; more && err == nil; {
			_, err = io.CopyN(f, ahead, syncEvery)
			if more = err == nil; more || errors.Is(err, io.EOF) {
				err = f.Sync()
			}
		}
		return err
	})
	b := bufio.NewWriterSize(w, bufferSize)
	if err = write(b); err == nil {
		err = b.Flush()
	}
	_ = w.CloseWithError(err) // it never fails
	failed := disk.Wait()
	return cmp.Or(err, failed)
}
