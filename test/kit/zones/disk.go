package zones

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Disk is an ext4 file system on a device that can hang, be slow, and lose power.
//
// The device is a file in a second file system, the medium. While the medium is frozen, writes still reach the
// page cache, and syncs wait. This process must not use the files of a disk during a fault.
type Disk struct {
	Dir string

	medium string
	guard  *exec.Cmd // thaws and removes the disk when alive is closed, also if this process is killed
	alive  io.Closer
}

// Requests of ioctl, from linux/fs.h and linux/ext4.h.
const (
	freeze     = 0xc0045877
	thaw       = 0xc0045878
	shutDown   = 0x8004587d
	noLogFlush = 2 // the argument of shutDown
	loopMajor  = 7
)

// In these scripts, $0 is the directory and $1 the medium. The images are sparse. Without barriers, no sync
// reaches the real disk.
const (
	mountOptions = "loop,noatime,nobarrier,noinit_itable,errors=remount-ro"
	mountDisk    = `mount -t ext4 -o ` + mountOptions + ` "$1/image" "$0"`
	createDisk   = `format="mkfs.ext4 -q -m 0 -N 20000 -O sparse_super2,^resize_inode -E lazy_itable_init,nodiscard"
truncate -s 17G "$1.image"; $format -O ^has_journal "$1.image"
mount -t ext4 -o ` + mountOptions + ` "$1.image" "$1"; rm "$1.image"
truncate -s 16G "$1/image"; $format -J size=8 "$1/image"
` + mountDisk
	guardDisk = `cat >/dev/null
for d in "$1" "$0"; do mountpoint -q "$d" && fsfreeze --unfreeze "$d"; done
umount --lazy "$0" "$1"; rm -f "$1.image"; rmdir "$0" "$1"`
)

// NewDisk mounts an empty disk at a new directory. It needs OwnMounts. The caller must close the disk.
func NewDisk(dir string) (_ *Disk, err error) {
	if !hasOwnMounts() {
		return nil, errors.New("a disk needs root and a mount namespace: call zones.OwnMounts in TestMain")
	}
	d := &Disk{Dir: dir, medium: dir + ".medium"}
	if err := errors.Join(os.Mkdir(d.Dir, 0o700), os.Mkdir(d.medium, 0o700)); err != nil {
		return nil, err
	}
	d.guard = exec.Command("sh", "-c", guardDisk, d.Dir, d.medium)
	d.guard.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // Ctrl-C must not end it
	if d.alive, err = d.guard.StdinPipe(); err != nil {
		return nil, err
	}
	if err := d.guard.Start(); err != nil {
		return nil, err
	}
	if err := d.run(createDisk); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// Close thaws the disk, and removes it with its files. It is idempotent.
func (d *Disk) Close() error {
	if d.guard.ProcessState != nil {
		return nil
	}
	return errors.Join(d.alive.Close(), d.guard.Wait())
}

func (d *Disk) run(script string) error {
	if out, err := exec.Command("sh", "-ec", script, d.Dir, d.medium).CombinedOutput(); err != nil {
		return fmt.Errorf("the disk at %s: %w: %s", d.Dir, err, out)
	}
	return nil
}

// mounted returns an error unless a loop device is mounted at dir. Otherwise, a fault would hit the real disk.
func mounted(dir string) error {
	var own, parent unix.Stat_t
	if err := errors.Join(unix.Stat(dir, &own), unix.Stat(filepath.Dir(dir), &parent)); err != nil {
		return err
	}
	if own.Dev == parent.Dev || unix.Major(own.Dev) != loopMajor {
		return fmt.Errorf("no disk is mounted at %s", dir)
	}
	return nil
}

// control sends a request to the file system that is mounted at dir.
func control(dir string, request uint, argument int) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // nothing was written
	if err := mounted(dir); err != nil {
		return err
	}
	return os.NewSyscallError("ioctl at "+dir, unix.IoctlSetPointerInt(int(f.Fd()), request, argument))
}

func hold(dir string) (release func() error, err error) {
	return func() error { return control(dir, thaw, 0) }, control(dir, freeze, 0)
}

// Hang makes all syncs wait until the repair. A process that waits cannot be killed.
func (d *Disk) Hang() (repair func() error, err error) { return hold(d.medium) }

// Freeze is Hang for all writes, also those without a sync.
func (d *Disk) Freeze() (repair func() error, err error) { return hold(d.Dir) }

// Slow lets the device work only for a moment in each period, until ctx ends. A sync takes about one period.
func (d *Disk) Slow(ctx context.Context, period time.Duration) error {
	for ctx.Err() == nil {
		release, err := d.Hang()
		if err != nil {
			return err
		}
		time.Sleep(period)
		if err := release(); err != nil {
			return err
		}
		time.Sleep(200 * time.Microsecond) // enough for the requests that wait, and too short for the next sync
	}
	return nil
}

// Fill takes all free space until the repair.
func (d *Disk) Fill() (repair func() error, err error) {
	if err := mounted(d.Dir); err != nil {
		return nil, err
	}
	f, err := os.CreateTemp(d.Dir, "ballast")
	if err != nil {
		return nil, err
	}
	for end, step := int64(0), int64(1<<30); step >= 4096 && err == nil; {
		if err = unix.Fallocate(int(f.Fd()), 0, end, step); err == nil {
			end += step
		} else if errors.Is(err, unix.ENOSPC) {
			step, err = step/2, nil
		}
	}
	return func() error { return os.Remove(f.Name()) }, errors.Join(err, f.Close())
}

// Abort makes all writes fail until Remount, as ext4 does after an I/O error.
func (d *Disk) Abort() error {
	if err := mounted(d.Dir); err != nil {
		return err
	}
	return unix.Mount("", d.Dir, "", unix.MS_REMOUNT, "abort")
}

// PowerOff drops all that has not reached the device. Each access fails until Remount.
func (d *Disk) PowerOff() error { return control(d.Dir, shutDown, noLogFlush) }

// Remount recovers the file system, as a boot does. No process may have a file open.
func (d *Disk) Remount() error { return d.run(`umount "$0"; ` + mountDisk) }

// Sync writes the page cache to the device.
func (d *Disk) Sync() error { return d.run(`sync --file-system "$0"`) }
