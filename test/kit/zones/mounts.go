package zones

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// mountsVariable has the mount namespace that OwnMounts has created.
const mountsVariable = "KINGBUS_TEST_MOUNTS"

// OwnMounts runs this program again, with the same process ID, in a new mount namespace. The machine does not see
// the mounts there, and they disappear with their last process. Call it first in TestMain. It returns nil in the
// new namespace.
func OwnMounts() (err error) {
	if hasOwnMounts() {
		return nil
	}
	onThread(func() { err = execWithOwnMounts() })
	return fmt.Errorf("create a mount namespace: %w", err)
}

func hasOwnMounts() bool {
	space, err := os.Readlink("/proc/self/ns/mnt")
	return err == nil && space == os.Getenv(mountsVariable)
}

func execWithOwnMounts() error {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return err
	}
	// Mounts must not reach the machine. An unmount must reach the copies that `ip netns exec` makes.
	for _, propagation := range []uintptr{unix.MS_SLAVE, unix.MS_SHARED} {
		if err := unix.Mount("", "/", "", unix.MS_REC|propagation, ""); err != nil {
			return err
		}
	}
	// Outside, the names of network namespaces would be empty files.
	const names = "/run/netns"
	if err := errors.Join(os.MkdirAll(names, 0o755), unix.Mount("netns", names, "tmpfs", 0, "")); err != nil {
		return err
	}
	space, err := os.Readlink("/proc/thread-self/ns/mnt")
	if err != nil {
		return err
	}
	self, err := os.Executable()
	if err := errors.Join(err, os.Setenv(mountsVariable, space)); err != nil {
		return err
	}
	return unix.Exec(self, os.Args, os.Environ())
}
