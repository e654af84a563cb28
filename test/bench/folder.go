package bench

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"kingbus/test/kit/child"
)

// folder is the temporary folder.
type folder struct{ *child.Folder }

// keepLogs copies the logs of kingbus to a new folder in dir, which stays. It returns an error that
// names the folder, to be joined with the one that made the logs interesting, or nil if there are
// no logs.
func (f folder) keepLogs(dir string) error {
	logs, err := filepath.Glob(f.File("*.log"))
	if err != nil || len(logs) == 0 {
		return err
	}
	kept, err := os.MkdirTemp(dir, "kingbus-bench-logs-")
	if err != nil {
		return fmt.Errorf("keep the logs: %w", err)
	}
	for _, path := range logs {
		text, err := os.ReadFile(path)
		if err == nil {
			err = os.WriteFile(filepath.Join(kept, filepath.Base(path)), text, 0o600)
		}
		if err != nil {
			return fmt.Errorf("keep the logs: %w", err)
		}
	}
	return fmt.Errorf("the logs of kingbus are kept in %s", kept)
}

// settle syncs the file system, so that a measurement does not pay for the writes of the previous
// one.
func (f folder) settle() error {
	d, err := os.Open(f.Path)
	if err != nil {
		return err
	}
	defer func() { _ = d.Close() }()
	return unix.Syncfs(int(d.Fd()))
}

// freeSpace returns the bytes that may still be written to the file system of dir.
func freeSpace(dir string) (float64, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, fmt.Errorf("look at the free space of %s: %w", dir, err)
	}
	return float64(st.Bavail) * float64(st.Bsize), nil
}
