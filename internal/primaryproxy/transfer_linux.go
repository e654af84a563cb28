package primaryproxy

import (
	"cmp"
	"errors"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// transfer moves data until from ends, and then ends to. The data stays in the kernel: it goes from
// one socket into a pipe, and from there into the other socket. It calls admit between both steps.
func (p pipes) transfer(to, from *net.TCPConn, admit func() error) error {
	out, err := to.SyscallConn()
	if err != nil {
		return err
	}
	in, err := from.SyscallConn()
	if err != nil {
		return err
	}
	var moved error
	err = in.Read(func(socket uintptr) (ended bool) { // called whenever there may be data
		moved = p.move(out, socket, admit)
		return !errors.Is(moved, unix.EAGAIN)
	})
	_ = to.CloseWrite()
	return cmp.Or(err, moved)
}

// move moves everything that the socket from has received. It returns EAGAIN if more data may
// follow, and nil at the end.
func (p pipes) move(to syscall.RawConn, from uintptr, admit func() error) error {
	b, err := p.get()
	if err != nil {
		return err
	}
	for {
		n, err := splice(from, b.in, pipeSize)
		if err != nil || n == 0 {
			p.put(b)
			return err
		}
		if err = admit(); err == nil {
			err = b.empty(to, n)
		}
		if err != nil {
			b.close() // another connection must not get the rest of the data
			return err
		}
	}
}

const (
	// pipeSize is the capacity of a pipe. Larger pipes save little CPU time.
	pipeSize = 256 << 10
	// sparePipes is how many unused pipes are kept. A connection has a pipe only while it moves
	// data.
	sparePipes = 16
)

// pipes are the unused pipes. They are empty.
type pipes chan pipe

func newPipes() pipes { return make(pipes, sparePipes) }

// pipe has the descriptors of the end that is written, and of the end that is read.
type pipe struct{ in, out uintptr }

func (p pipes) get() (pipe, error) {
	select {
	case b := <-p:
		return b, nil
	default:
	}
	var ends [2]int
	if err := unix.Pipe2(ends[:], unix.O_CLOEXEC); err != nil {
		return pipe{}, err
	}
	// The kernel may refuse this to a user with many pipes. Smaller pipes work, too.
	_, _ = unix.FcntlInt(uintptr(ends[1]), unix.F_SETPIPE_SZ, pipeSize)
	return pipe{in: uintptr(ends[1]), out: uintptr(ends[0])}, nil
}

func (p pipes) put(b pipe) {
	select {
	case p <- b:
	default:
		b.close()
	}
}

func (p pipes) close() {
	for len(p) > 0 {
		(<-p).close()
	}
}

// empty moves the n bytes in the pipe into a socket. It waits while the socket is full.
func (b pipe) empty(to syscall.RawConn, n int) error {
	var moved error
	err := to.Write(func(socket uintptr) (done bool) { // called whenever there may be space
		for moved = nil; n > 0 && moved == nil; {
			var k int
			k, moved = splice(b.out, socket, n)
			n -= k
		}
		return !errors.Is(moved, unix.EAGAIN)
	})
	return cmp.Or(err, moved)
}

func (b pipe) close() {
	_ = unix.Close(int(b.in))
	_ = unix.Close(int(b.out))
}

// splice moves up to most bytes between a socket and a pipe, and never waits.
//
// It does not tell Go's scheduler about the system call. Otherwise, the first call after a pause
// would wake the scheduler's monitor thread. That costs more than the call, and delays every small
// packet.
func splice(from, to uintptr, most int) (int, error) {
	for {
		n, _, err := unix.RawSyscall6(unix.SYS_SPLICE, from, 0, to, 0, uintptr(most), unix.SPLICE_F_NONBLOCK)
		switch err {
		case 0:
			return int(n), nil
		case unix.EINTR:
		default:
			return 0, err
		}
	}
}
