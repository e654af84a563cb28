package enroll

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"path/filepath"
	"syscall"
)

// FreeSpace returns how many bytes a directory can get. It need not exist yet.
func FreeSpace(dir string) (uint64, error) {
	for {
		var st syscall.Statfs_t
		err := syscall.Statfs(dir, &st)
		if err == nil {
			return st.Bavail * uint64(st.Bsize), nil
		}
		if !errors.Is(err, fs.ErrNotExist) || dir == filepath.Dir(dir) {
			return 0, fmt.Errorf("free space of %s: %w", dir, err)
		}
		dir = filepath.Dir(dir)
	}
}

// RetainSize returns the setting retain-size for a disk: half of its free bytes. The other half is for
// the current file, and for the files that replicas, slots and the archive hold back.
func RetainSize(free uint64) string {
	if half := free / 2; half >= 10<<30 {
		return fmt.Sprintf("%dGiB", half>>30)
	}
	return fmt.Sprintf("%dMiB", max(free/2>>20, 1)) // 0 would keep everything
}

// ArchiveDir returns the directory of an archive, or "" if its address names none.
func ArchiveDir(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "file" {
		return ""
	}
	return u.Path
}
