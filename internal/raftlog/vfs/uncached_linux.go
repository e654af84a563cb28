package vfs

import (
	"errors"
	"io"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Bypass implements [Bypasser]. It reads into huge pages, for the same reason as direct writes.
func (f *osFile) Bypass(probe int64) Uncached {
	if f.cached(probe) {
		return nil
	}
	d, err := openDirect(f.fd, unix.O_RDONLY)
	if err != nil {
		return nil
	}
	return &uncached{file: f, direct: d}
}

// cached reports whether the page cache has the byte at off. If that is unknown, it reports true.
func (f *osFile) cached(off int64) bool {
	size := os.Getpagesize()
	page, err := unix.Mmap(f.fd, off-off%int64(size), size, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return true
	}
	defer func() { _ = unix.Munmap(page) }() // fails only for a wrong address
	var state byte
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&page[0])), uintptr(size),
		uintptr(unsafe.Pointer(&state)))
	return errno != 0 || state&1 != 0
}

// uncached reads a file with direct I/O, into two huge pages in turn.
type uncached struct {
	file   *osFile
	direct direct
}

func (u *uncached) View(off int64, n int) ([]byte, error) {
	if u.direct.buf == nil {
		return nil, os.ErrClosed
	}
	skip := int(off % blockSize)
	buf := u.direct.nextPage()[:(skip+n+blockSize-1)/blockSize*blockSize]
	for {
		got, err := unix.Pread(u.direct.fd, buf, off-int64(skip))
		switch {
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return nil, u.file.wrap("pread", err)
		case got < skip+n:
			return nil, u.file.wrap("pread", io.ErrUnexpectedEOF)
		default:
			return buf[skip : skip+n : skip+n], nil
		}
	}
}

func (u *uncached) Close() { u.direct.close() }
