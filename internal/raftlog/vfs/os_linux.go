package vfs

import (
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// maxVecs is IOV_MAX, the largest number of buffers for one pwritev.
const maxVecs = 1024

func (f *osFile) WritevAt(bufs [][]byte, off int64) (total int, err error) {
	size := 0
	for _, b := range bufs {
		size += len(b)
	}
	if size >= directSize && f.direct.open(f.fd) {
		return f.writeDirect(bufs, off)
	}
	return f.writev(bufs, off)
}

func (f *osFile) writev(bufs [][]byte, off int64) (total int, err error) {
	if len(bufs) == 1 {
		return f.WriteAt(bufs[0], off)
	}
	for len(bufs) > 0 {
		n, err := unix.Pwritev(f.fd, bufs[:min(len(bufs), maxVecs)], off+int64(total))
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return total, f.wrap("pwritev", err)
		}
		total += n
		skipped := 0
		for len(bufs) > 0 && n >= len(bufs[0]) {
			n -= len(bufs[0])
			bufs = bufs[1:]
			skipped++
		}
		if n == 0 && skipped == 0 {
			return total, f.wrap("pwritev", io.ErrShortWrite)
		}
		if n > 0 { // the kernel wrote a part of a buffer (limit of 2 GiB, full disk): write the rest
			m, err := f.WriteAt(bufs[0][n:], off+int64(total))
			total += m
			if err != nil {
				return total, err
			}
			bufs = bufs[1:]
		}
	}
	return total, nil
}

func (f *osFile) SyncData() error {
	for {
		err := unix.Fdatasync(f.fd)
		if !errors.Is(err, unix.EINTR) {
			return f.wrap("fdatasync", err)
		}
	}
}

func (f *osFile) DropCache() error {
	return f.wrap("fadvise", unix.Fadvise(f.fd, 0, 0, unix.FADV_DONTNEED))
}

// Allocate implements [Allocator]. Some filesystems, such as NFS, do not support it.
func (OS) Allocate(dir string, size int64) (io.Closer, error) {
	f, err := os.OpenFile(dir, os.O_RDWR|unix.O_TMPFILE, 0o600)
	if err != nil {
		return nil, err
	}
	for err = unix.EINTR; errors.Is(err, unix.EINTR); {
		err = unix.Fallocate(int(f.Fd()), 0, 0, size)
	}
	if err != nil {
		return nil, errors.Join(&os.PathError{Op: "fallocate", Path: dir, Err: err}, f.Close())
	}
	return f, nil
}

func space(dir string) (Space, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return Space{}, &os.PathError{Op: "statfs", Path: dir, Err: err}
	}
	return spaceOf(st), nil
}

// spaceOf counts blocks in units of f_frsize. f_bsize is only the preferred size of a request, and
// some FUSE filesystems report another value there.
func spaceOf(st unix.Statfs_t) Space {
	unit := uint64(st.Frsize)
	if unit == 0 { // as the C library does
		unit = uint64(st.Bsize)
	}
	return Space{Free: st.Bavail * unit, Total: st.Blocks * unit}
}
