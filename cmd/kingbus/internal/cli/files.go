package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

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
	b := bufio.NewWriterSize(f, 1<<20)
	if err := write(b); err != nil {
		return 0, err
	}
	if err := errors.Join(b.Flush(), f.Sync()); err != nil {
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
