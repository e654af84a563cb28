package primaryproxy

import (
	"cmp"
	"errors"
	"net"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// transfer moves data until from ends. It leaves both connections open.
func (s spares) transfer(to, from *net.TCPConn, f flow) error {
	out, err := to.SyscallConn()
	if err != nil {
		return err
	}
	in, err := from.SyscallConn()
	if err != nil {
		return err
	}
	d := &direction{spares: s, to: out, flow: f}
	d.writable = d.write
	var moved error
	err = in.Read(func(socket uintptr) (ended bool) { // called whenever there may be data
		moved = d.move(socket)
		for errors.Is(moved, errSkip) || errors.Is(moved, errShort) { // splice has ended early
			moved = d.move(socket)
		}
		return !errors.Is(moved, unix.EAGAIN)
	})
	return cmp.Or(err, moved)
}

// errShort ends a splice before a short piece.
var errShort = errors.New("the next piece must be copied")

// direction is one direction of a connection. While a buffer is spare, moving data allocates nothing, because each
// garbage collection scans the stacks of all connections.
type direction struct {
	spares   spares
	to       syscall.RawConn
	flow     flow
	writable func(socket uintptr) (done bool) // write, as a value

	// The piece on its way is in data. If data is nil, it is in pipe.
	data   []byte
	pipe   pipe
	unsent int
	err    error
}

// move moves everything that the socket from has received. It returns EAGAIN if more data may follow, and
// nil at the end. Little data is cheaper to copy, and much data is cheaper to splice. A short piece is always copied,
// because the dialogue must see each COMMIT, and its response.
func (d *direction) move(from uintptr) error {
	select {
	case b := <-d.spares.buffers:
		full, err := d.copy(from, b)
		d.spares.buffers <- b
		if !full {
			return err
		}
	default:
		size := shortPiece
		if d.flow.watched() {
			size = bufferSize
		}
		if full, err := d.copy(from, make([]byte, size)); !full {
			return err
		}
	}
	return d.splice(from)
}

// copy is move through a buffer. It returns early after a piece that has filled the buffer.
func (d *direction) copy(from uintptr, b []byte) (full bool, err error) {
	for {
		n, err := socketCall(unix.SYS_RECVFROM, from, b, 0)
		if err != nil || n == 0 {
			return false, err
		}
		d.data, d.unsent = b[:n], n
		if err := d.send(); errors.Is(err, errSkip) {
			continue
		} else if err != nil {
			return false, err
		}
		if n == len(b) {
			return true, nil
		}
	}
}

// splice is move through a pipe. The data stays in the kernel.
func (d *direction) splice(from uintptr) error {
	p, err := d.spares.getPipe()
	if err != nil {
		return err
	}
	for {
		if unread(from) < shortPiece {
			d.spares.putPipe(p)
			return errShort
		}
		n, err := spliceCall(from, p.in, pipeSize)
		if err != nil || n == 0 {
			d.spares.putPipe(p)
			return err
		}
		d.data, d.pipe, d.unsent = nil, p, n
		if err := d.send(); err != nil {
			p.close() // another connection must not get the rest of the data
			return err
		}
	}
}

// send sends the piece once it is admitted. It waits while the socket is full.
func (d *direction) send() error {
	defer d.flow.sent()
	if err := d.flow.admit(d.data); err != nil {
		return err
	}
	if err := d.to.Write(d.writable); err != nil {
		return err
	}
	return d.err
}

// write is called whenever the socket may have space.
func (d *direction) write(socket uintptr) (done bool) {
	for d.err = nil; d.unsent > 0 && d.err == nil; {
		var n int
		if d.data != nil {
			n, d.err = socketCall(unix.SYS_SENDTO, socket, d.data[len(d.data)-d.unsent:], unix.MSG_NOSIGNAL)
		} else {
			n, d.err = spliceCall(d.pipe.out, socket, d.unsent)
		}
		d.unsent -= n
	}
	return !errors.Is(d.err, unix.EAGAIN)
}

// The following system calls never wait, and Go's scheduler is not told about them. Otherwise, the first call
// after a pause would wake the scheduler's monitor thread. That costs more than the call, and delays every
// small packet.

// socketCall calls recvfrom or sendto. b must not be empty.
func socketCall(call, socket uintptr, b []byte, flags uintptr) (int, error) {
	for {
		n, _, err := unix.RawSyscall6(call, socket, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)), flags, 0, 0)
		if err != unix.EINTR {
			return result(n, err)
		}
	}
}

// spliceCall moves up to most bytes between a socket and a pipe.
func spliceCall(from, to uintptr, most int) (int, error) {
	for {
		n, _, err := unix.RawSyscall6(unix.SYS_SPLICE, from, 0, to, 0, uintptr(most), unix.SPLICE_F_NONBLOCK)
		if err != unix.EINTR {
			return result(n, err)
		}
	}
}

// unread returns how many bytes wait in a socket. After an error, it returns 0, and the next read reports the error.
func unread(socket uintptr) int {
	var n int32
	_, _, _ = unix.RawSyscall(unix.SYS_IOCTL, socket, unix.SIOCINQ, uintptr(unsafe.Pointer(&n)))
	return int(n)
}

func result(n uintptr, err unix.Errno) (int, error) {
	if err != 0 {
		return 0, err
	}
	return int(n), nil
}

// sharePort lets a later socket name the local port of this one: see dialer.
func sharePort(_, _ string, c syscall.RawConn) error {
	return c.Control(func(socket uintptr) {
		_ = unix.SetsockoptInt(int(socket), unix.SOL_SOCKET, unix.SO_REUSEADDR, 1) // otherwise, it takes another one
	})
}
