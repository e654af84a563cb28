package vfs

import (
	"errors"
	"fmt"
	"unsafe"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

const (
	// directSize is the size from which on a write goes past the page cache. Smaller writes gain
	// little, and the next one often continues in the same blocks.
	directSize = 512 << 10
	// blockSize is a multiple of the block size of all common disks.
	blockSize = 4 << 10
	hugePage  = 2 << 20
)

// direct writes whole blocks of a file to the disk past the page cache (O_DIRECT). This halves the
// CPU time of large writes, and saves much more where the kernel has to find free memory first.
//
// The data is copied to a huge page first. The disks of some virtual machines take only one piece
// of contiguous memory per request, and pieces of 4 KiB make them half as fast.
type direct struct {
	fd      int
	buf     []byte // starts at a multiple of hugePage; nil if the file is not open
	mapped  []byte // contains buf
	turn    int    // the half of buf that is in use
	refused bool   // the filesystem cannot do it
}

// open opens a file again for direct writes, and reports whether that is possible.
func (d *direct) open(fd int) bool {
	if d.buf != nil || d.refused {
		return !d.refused
	}
	opened, err := openDirect(fd, unix.O_WRONLY)
	*d = opened
	d.refused = err != nil
	return !d.refused
}

// openDirect opens a file again for direct I/O, with a buffer of two huge pages.
func openDirect(fd, mode int) (direct, error) {
	// Unlike the name, this path also leads to a file that was renamed.
	path := fmt.Sprintf("/proc/self/fd/%d", fd)
	again, err := unix.Open(path, mode|unix.O_DIRECT|unix.O_CLOEXEC, 0)
	if err != nil {
		return direct{}, err
	}
	mapped, err := unix.Mmap(-1, 0, 3*hugePage, unix.PROT_READ|unix.PROT_WRITE,
		unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return direct{}, errors.Join(err, unix.Close(again))
	}
	skip := -uintptr(unsafe.Pointer(&mapped[0])) % hugePage
	buf := mapped[skip:][:2*hugePage]
	_ = unix.Madvise(buf, unix.MADV_HUGEPAGE) // small pages work, too
	return direct{fd: again, buf: buf, mapped: mapped}, nil
}

// nextPage returns the two huge pages in turn.
func (d *direct) nextPage() []byte {
	d.turn = 1 - d.turn
	return d.buf[d.turn*hugePage:][:hugePage:hugePage]
}

func (d *direct) close() {
	if d.buf != nil {
		_ = unix.Close(d.fd) // nothing is written on closing
		_ = unix.Munmap(d.mapped)
	}
	*d = direct{refused: true}
}

// writeDirect is WritevAt for large writes. It fills one huge page while the disk takes the other.
// The writes follow each other, and none begins after an error.
func (f *osFile) writeDirect(bufs [][]byte, off int64) (total int, err error) {
	var writing errgroup.Group
	done := 0 // bytes of bufs[0] that are copied
	for at := off; ; {
		buf := f.direct.nextPage()
		begin := int(at % blockSize)
		end := begin
		for len(bufs) > 0 && end < len(buf) {
			n := copy(buf[end:], bufs[0][done:])
			end += n
			if done += n; done == len(bufs[0]) {
				bufs, done = bufs[1:], 0
			}
		}
		at += int64(end - begin)
		if err := writing.Wait(); err != nil {
			return total, err
		}
		write := func() error {
			n, err := f.writePage(buf[:end], begin, off+int64(total))
			total += n
			return err
		}
		if len(bufs) == 0 {
			err := write()
			return total, err
		}
		writing.Go(write)
	}
}

// writePage writes page[begin:] at off. The blocks at both ends that are written only in part go
// through the page cache. The kernel keeps the two ways consistent.
func (f *osFile) writePage(page []byte, begin int, off int64) (total int, err error) {
	head := min(len(page), (begin+blockSize-1)/blockSize*blockSize)
	tail := max(head, len(page)/blockSize*blockSize)
	for _, part := range []struct {
		p     []byte
		write func([]byte, int64) (int, error)
	}{
		{page[begin:head], f.WriteAt},
		{page[head:tail], f.writeBlocks},
		{page[tail:], f.WriteAt},
	} {
		if len(part.p) == 0 {
			continue
		}
		n, err := part.write(part.p, off+int64(total))
		total += n
		if err != nil {
			return total, err
		}
	}
	return total, nil
}

// writeBlocks writes whole blocks directly. What the kernel does not take that way goes through the
// page cache, which also reports why.
func (f *osFile) writeBlocks(p []byte, off int64) (int, error) {
	n, err := unix.Pwrite(f.direct.fd, p, off)
	if n == len(p) {
		return n, nil
	}
	n = max(n, 0)
	if err != nil && !errors.Is(err, unix.EINTR) && !errors.Is(err, unix.EINVAL) {
		return n, f.wrap("pwrite", err)
	}
	m, err := f.WriteAt(p[n:], off+int64(n))
	return n + m, err
}
