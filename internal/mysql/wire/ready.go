package wire

import (
	"errors"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// readAhead buffers reads below TLS, and below the packs of a compressed connection. Both layers
// above make small reads. The buffer saves system calls, and lets Ready see that more data is
// waiting.
//
// Only reads are buffered, and only the layer above reads, so no lock is needed.
type readAhead struct {
	net.Conn
	buf      []byte
	pos, end int
	size     int
}

func newReadAhead(nc net.Conn, size int) readAhead { return readAhead{Conn: nc, size: size} }

func (b *readAhead) Read(p []byte) (int, error) {
	if b.pos == b.end {
		if len(p) >= b.size {
			return b.Conn.Read(p)
		}
		if b.buf == nil {
			b.buf = make([]byte, b.size)
		}
		n, err := b.Conn.Read(b.buf)
		b.pos, b.end = 0, n
		if n == 0 {
			return 0, err
		}
	}
	n := copy(p, b.buf[b.pos:b.end])
	b.pos += n
	return n, nil
}

// Held reports whether bytes have arrived that Buffered does not count, because TLS or a compressed
// packet still holds them.
func (c *Conn) Held() bool {
	if z := c.z; z != nil && (z.pos < len(z.out) || z.src.pos < z.src.end) {
		return true
	}
	if t, ok := c.nc.(interface{ NetConn() net.Conn }); ok {
		if b, ok := t.NetConn().(*readAhead); ok && b.pos < b.end {
			return true
		}
	}
	return false
}

// Ready reports, without blocking, whether a read would return something at once. It looks at the
// buffers and at the socket; a closed socket counts, too. If the buffers are empty, Ready costs a
// system call. With TLS, false is not certain: one record may be overlooked.
func (c *Conn) Ready() bool {
	if c.Buffered() > 0 {
		return true
	}
	if c.Held() {
		return true
	}
	return c.poll(unix.POLLIN)
}

// Gone reports, without blocking, whether the peer has closed the connection, or its sending side.
// Unlike Ready, Gone ignores data that has arrived: some clients send the next command before they
// have the answer.
func (c *Conn) Gone() bool { return c.poll(hangup) }

// Writable reports, without blocking, whether the socket takes a short packet at once.
func (c *Conn) Writable() bool { return c.poll(unix.POLLOUT) }

// poll reports whether the socket has one of the events, or an error.
func (c *Conn) poll(events int16) bool {
	sc, ok := c.raw.(syscall.Conn)
	if !ok {
		return false
	}
	rc, err := sc.SyscallConn()
	if err != nil {
		return true // the socket is closed, so a read returns at once
	}
	found := true
	_ = rc.Control(func(fd uintptr) {
		fds := [1]unix.PollFd{{Fd: int32(fd), Events: events}}
		n, err := unix.Poll(fds[:], 0)
		for errors.Is(err, unix.EINTR) { // Go's scheduler sends signals
			n, err = unix.Poll(fds[:], 0)
		}
		found = err != nil || n > 0
	})
	return found
}
