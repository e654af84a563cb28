package enroll

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"kingbus/internal/base/machine"
	"kingbus/internal/storage/archive/store"
)

// RetainSize returns the setting retain-size for a disk: half of its free bytes. The other half is for
// the current file, and for the files that replicas, slots and the archive hold back.
func RetainSize(free uint64) string {
	if half := free / 2; half >= 10<<30 {
		return fmt.Sprintf("%dGiB", half>>30)
	}
	return fmt.Sprintf("%dMiB", max(free/2>>20, 1)) // 0 would keep everything
}

// ArchiveWarnings warns if the modes of an archive's directories do not let the service write. Only the
// leader writes there, so a node that joins would notice that only after the loss of another one.
func (m Machine) ArchiveWarnings(address string) []string {
	top := store.Dir(address)
	if top == "" || m.Service == nil {
		return nil
	}
	dirs := []string{top}
	found, _ := os.ReadDir(top) // there may be no directory, or only the service may read it
	for _, f := range found {
		if f.IsDir() && f.Name() != "lost+found" && f.Name()[0] != '.' {
			dirs = append(dirs, filepath.Join(top, f.Name()))
		}
	}
	for _, dir := range dirs {
		if info, err := os.Stat(dir); err == nil && !mayWrite(*m.Service, info) {
			return []string{fmt.Sprintf("the owner and the mode of %s do not let the user kingbus (id %d) write, so "+
				"the archive fails while this node leads. On all nodes, add that user to a group with the same id. "+
				"Give %s and all its files to that group, with the mode 2770 for directories, and restart the nodes "+
				"one at a time", dir, m.Service.UID, top)}
		}
	}
	return nil
}

// mayWrite reports whether the mode of a directory lets a user list and create files.
func mayWrite(a machine.Owner, dir fs.FileInfo) bool {
	owner, ok := dir.Sys().(*syscall.Stat_t)
	mode := dir.Mode().Perm()
	switch {
	case !ok:
		return true
	case int(owner.Uid) == a.UID:
		mode >>= 6
	case int(owner.Gid) == a.GID || slices.Contains(a.Groups, int(owner.Gid)):
		mode >>= 3
	}
	return mode&0o7 == 0o7
}
