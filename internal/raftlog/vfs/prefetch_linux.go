package vfs

import (
	"errors"
	"io"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// prefetchBuffers is the number of huge pages of a prefetcher: the disk fills one while the caller
// reads the other.
const prefetchBuffers = 2

// Prefetch implements [Prefetcher]. It reads into huge pages, for the same reason as direct writes.
func (f *osFile) Prefetch(from, to int64) io.ReadCloser {
	// The middle stands for the range, because the kernel may have read its beginning ahead.
	if from >= to || f.cached((from+to)/2) {
		return nil
	}
	d, err := openDirect(f.fd, unix.O_RDONLY, prefetchBuffers)
	if err != nil {
		return nil
	}
	p := &prefetcher{direct: d, filled: make(chan []byte), stop: make(chan struct{})}
	go func() {
		defer close(p.filled)
		p.err = f.wrap("pread", p.fill(from, to))
	}()
	return p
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

// prefetcher reads a range of a file with direct I/O, one buffer ahead of its caller.
type prefetcher struct {
	direct direct
	// filled is unbuffered. So when the caller receives a buffer, it has finished with the other one.
	filled chan []byte
	err    error // why filled was closed; nil at the end of the range
	stop   chan struct{}
	rest   []byte // what the caller has not read of its buffer
	closed bool
}

// fill sends the bytes of the range to filled, until Close.
func (p *prefetcher) fill(from, to int64) error {
	for i := 0; from < to; i = (i + 1) % prefetchBuffers {
		start := from - from%blockSize
		size := min(hugePage, to-start)
		buf := p.direct.buf[i*hugePage:][:(size+blockSize-1)/blockSize*blockSize]
		n, err := unix.Pread(p.direct.fd, buf, start)
		for errors.Is(err, unix.EINTR) {
			n, err = unix.Pread(p.direct.fd, buf, start)
		}
		if err != nil {
			return err
		}
		if int64(n) < size {
			return io.ErrUnexpectedEOF
		}
		select {
		case p.filled <- buf[from-start : size]:
		case <-p.stop:
			return nil
		}
		from = start + size
	}
	return nil
}

func (p *prefetcher) Read(b []byte) (int, error) {
	if p.closed {
		return 0, os.ErrClosed
	}
	if len(p.rest) == 0 {
		p.rest = <-p.filled
	}
	if len(p.rest) == 0 {
		if p.err != nil {
			return 0, p.err
		}
		return 0, io.EOF
	}
	n := copy(b, p.rest)
	p.rest = p.rest[n:]
	return n, nil
}

// Close waits for a read of the disk that has begun, and frees the buffers.
func (p *prefetcher) Close() error {
	if p.closed {
		return nil
	}
	p.closed = true
	close(p.stop)
	for range p.filled {
		continue
	}
	p.direct.close()
	return nil
}
