package zones

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
)

// Btrfs is a btrfs on a loop device, whose image is a sparse file beside Dir. It needs root.
type Btrfs struct {
	Dir string

	guard *exec.Cmd // removes it when alive is closed, also if this process is killed
	alive io.Closer
}

// NewBtrfs mounts an empty btrfs of 32 GiB at a new directory. The caller must close it.
func NewBtrfs(dir string) (*Btrfs, error) {
	return mountBtrfs(dir, `truncate -s 32G "$0.image"; mkfs.btrfs -q -K -m single "$0.image"`)
}

// Copy mounts an atomic copy of the device at a new directory. As after a power loss, it lacks what was not synced.
// Both images must be in another Btrfs, and the kernel must be Linux 6.7 or later.
func (b *Btrfs) Copy(dir string) (*Btrfs, error) {
	return mountBtrfs(dir, `cp --reflink=always "$1.image" "$0.image"`, b.Dir)
}

// mountBtrfs runs a script that creates the image, and mounts that. Without barriers, no sync reaches the real disk.
func mountBtrfs(dir, create string, args ...string) (b *Btrfs, err error) {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return nil, err
	}
	const guard = `cat >/dev/null; umount "$0" || umount --lazy "$0"; rm -f "$0.image"; rmdir "$0"`
	b = &Btrfs{Dir: dir, guard: exec.Command("sh", "-c", guard, dir)}
	b.guard.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // Ctrl-C must not end it
	if b.alive, err = b.guard.StdinPipe(); err != nil {
		return nil, err
	}
	if err := b.guard.Start(); err != nil {
		return nil, err
	}
	script := create + `; mount -t btrfs -o loop,noatime,nobarrier "$0.image" "$0"`
	if out, err := exec.Command("sh", append([]string{"-ec", script, dir}, args...)...).CombinedOutput(); err != nil {
		return nil, errors.Join(fmt.Errorf("the btrfs at %s: %w: %s", dir, err, out), b.Close())
	}
	return b, nil
}

// Close removes the file system with its files. It is idempotent.
func (b *Btrfs) Close() error {
	if b.guard.ProcessState != nil {
		return nil
	}
	return errors.Join(b.alive.Close(), b.guard.Wait())
}
