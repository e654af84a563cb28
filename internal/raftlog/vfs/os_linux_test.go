package vfs

import (
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// TestSpaceOf: the numbers of blocks count fragments. The preferred size of a request may be
// larger. Bfree includes what only root may use.
func TestSpaceOf(t *testing.T) {
	for name, tc := range map[string]struct {
		st   unix.Statfs_t
		want Space
	}{
		"ext4": {
			unix.Statfs_t{Bsize: 4096, Frsize: 4096, Blocks: 1000, Bfree: 60, Bavail: 10},
			Space{Free: 40960, Total: 4096000},
		},
		"FUSE with large requests": {
			unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Blocks: 1000, Bfree: 60, Bavail: 10},
			Space{Free: 40960, Total: 4096000},
		},
		"no size of a fragment": {
			unix.Statfs_t{Bsize: 512, Blocks: 1000, Bfree: 60, Bavail: 10},
			Space{Free: 5120, Total: 512000},
		},
	} {
		if got := spaceOf(tc.st); got != tc.want {
			t.Errorf("%s: %+v, want %+v", name, got, tc.want)
		}
	}
}

// TestUnlockDuringFork: a new child has a copy of each file descriptor until its exec.
func TestUnlockDuringFork(t *testing.T) {
	name := filepath.Join(t.TempDir(), "lock")
	lock, err := OS{}.Lock(name)
	must(t, err)
	inherited, err := unix.Dup(int(lock.(interface{ Fd() uintptr }).Fd()))
	must(t, err, lock.Close())
	lock, err = OS{}.Lock(name)
	must(t, err, unix.Close(inherited))
	must(t, lock.Close())
}
