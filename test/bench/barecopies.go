package bench

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
)

// A bare replica has one or two further processes that keep copies. All sync at the same time. The replica
// acknowledges after its own sync and that of one copy. A cluster of that size must do at least as much.

// firstCopyFile is the file descriptor of the first TCP connection between a replica and a copy.
const firstCopyFile = 3

// copyMessage is the most bytes that a copy expects for one sync.
const copyMessage = 1 << 20

// copies has the connections of a bare replica to its copies.
type copies struct {
	conns  []*os.File
	ready  []unix.PollFd
	owed   []int  // bytes that each has not confirmed
	events []byte // since the last sync
	stored int64  // bytes before them
}

// openCopies returns the n connections that this process has inherited.
func openCopies(n int) (*copies, error) {
	c := &copies{owed: make([]int, n)}
	for fd := firstCopyFile; fd < firstCopyFile+n; fd++ {
		if err := unix.SetNonblock(fd, false); err != nil {
			return nil, err
		}
		c.conns = append(c.conns, os.NewFile(uintptr(fd), "copy"))
		c.ready = append(c.ready, unix.PollFd{Fd: int32(fd), Events: unix.POLLIN})
	}
	return c, nil
}

func (c *copies) add(event []byte) { c.events = append(c.events, event...) }

// sync writes the events to a file, syncs it, and waits until one copy has done the same.
func (c *copies) sync(f *os.File) error {
	for i, conn := range c.conns {
		if _, err := conn.Write(c.events); err != nil {
			return err
		}
		c.owed[i] += len(c.events)
	}
	if _, err := f.WriteAt(c.events, c.stored%bareSpace); err != nil {
		return err
	}
	c.stored += int64(len(c.events))
	c.events = c.events[:0]
	if err := unix.Fdatasync(int(f.Fd())); err != nil {
		return err
	}
	for slices.Min(c.owed) > 0 {
		_, err := unix.Poll(c.ready, -1)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		for i, conn := range c.conns {
			var answer [4]byte
			if err == nil && c.ready[i].Revents != 0 {
				_, err = io.ReadFull(conn, answer[:])
				c.owed[i] -= int(binary.LittleEndian.Uint32(answer[:]))
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// RunBareCopy writes and syncs what a bare replica sends, and answers with the number of bytes.
func RunBareCopy(file string) error {
	inherited, err := openCopies(1)
	if err != nil {
		return err
	}
	conn := inherited.conns[0]
	f, err := openBare(file)
	if err != nil {
		return err
	}
	b := make([]byte, copyMessage)
	for at := int64(0); ; {
		n, err := conn.Read(b)
		if err == nil {
			_, err = f.WriteAt(b[:n], at%bareSpace)
		}
		if err == nil {
			err = unix.Fdatasync(int(f.Fd()))
		}
		if err == nil {
			_, err = conn.Write(binary.LittleEndian.AppendUint32(b[:0], uint32(n)))
		}
		if err != nil {
			return errors.Join(err, f.Close())
		}
		at += int64(n)
	}
}

// withBare returns the attach function for n bare processes.
func (b *bench) withBare(n int, over link) func(context.Context, *arrangement) error {
	return func(ctx context.Context, a *arrangement) error {
		var toCopies []*os.File
		for range n - 1 {
			first, second, err := connectedFiles(ctx)
			if err != nil {
				return err
			}
			defer func() { _, _ = first.Close(), second.Close() }() // the processes have their own
			if err := b.startBare(a, []*os.File{second}, "bare-copy"); err != nil {
				return err
			}
			toCopies = append(toCopies, first)
		}
		have, err := a.source.GTIDExecuted(ctx)
		if err != nil {
			return err
		}
		return b.startBare(a, toCopies, "bare-replica", a.source.Addr(), have, strconv.Itoa(len(toCopies)),
			"--tls="+strconv.FormatBool(over == withTLS))
	}
}

// connected returns both ends of a TCP connection on this machine.
func connected(ctx context.Context) (first, second net.Conn, err error) {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = l.Close() }()
	if first, err = new(net.Dialer).DialContext(ctx, "tcp", l.Addr().String()); err != nil {
		return nil, nil, err
	}
	if second, err = l.Accept(); err != nil {
		return nil, nil, errors.Join(err, first.Close())
	}
	return first, second, nil
}

// connectedFiles is connected for child processes.
func connectedFiles(ctx context.Context) (first, second *os.File, err error) {
	a, b, err := connected(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer func() { _, _ = a.Close(), b.Close() }() // the files are copies
	if first, err = a.(*net.TCPConn).File(); err != nil {
		return nil, nil, err
	}
	if second, err = b.(*net.TCPConn).File(); err != nil {
		return nil, nil, errors.Join(err, first.Close())
	}
	return first, second, nil
}
