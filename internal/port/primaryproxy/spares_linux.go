package primaryproxy

import "golang.org/x/sys/unix"

const (
	// bufferSize is MySQL's default net_buffer_length, so a short response is one piece.
	bufferSize = 16 << 10
	// buffers is the number of all buffers. Held responses and slow clients can occupy all of them. The other
	// connections then use pipes, and allocate shortPiece.
	buffers = 64
	// shortPiece is more than a COMMIT, a clean-up or their responses need.
	shortPiece = 512
	// pipeSize is the capacity of a pipe. Larger pipes save little CPU time.
	pipeSize = 256 << 10
	// sparePipes is how many unused pipes are kept.
	sparePipes = 16
)

// spares are the unused buffers and pipes. A connection has one only while it moves data.
type spares struct {
	buffers chan []byte
	pipes   chan pipe // empty ones
}

func newSpares() spares {
	s := spares{make(chan []byte, buffers), make(chan pipe, sparePipes)}
	for range buffers {
		s.buffers <- make([]byte, bufferSize)
	}
	return s
}

func (s spares) getPipe() (pipe, error) {
	select {
	case p := <-s.pipes:
		return p, nil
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

func (s spares) putPipe(p pipe) {
	select {
	case s.pipes <- p:
	default:
		p.close()
	}
}

func (s spares) close() {
	for len(s.pipes) > 0 {
		(<-s.pipes).close()
	}
}

// pipe has the descriptors of the end that is written, and of the end that is read.
type pipe struct{ in, out uintptr }

func (p pipe) close() {
	_ = unix.Close(int(p.in))
	_ = unix.Close(int(p.out))
}
