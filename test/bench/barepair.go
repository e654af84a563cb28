package bench

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// The bare pair is a bare replica with a second process that keeps a copy. Both sync at the same time, and
// the first one acknowledges after both. Two of three nodes must do at least that for each commit.

// pairFile is the file descriptor of the TCP connection between the two.
const pairFile = 3

// pairMessage is the most bytes that the copy expects for one sync.
const pairMessage = 1 << 20

// partner is the connection of a bare replica to its copy.
type partner struct {
	conn   net.Conn
	events []byte // since the last sync
}

func openPartner() (net.Conn, error) { return net.FileConn(os.NewFile(pairFile, "partner")) }

func (p *partner) add(event []byte) { p.events = append(p.events, event...) }

// syncBoth syncs a file, while the copy does the same.
func (p *partner) syncBoth(f *os.File) error {
	if _, err := p.conn.Write(p.events); err != nil {
		return err
	}
	if err := unix.Fdatasync(int(f.Fd())); err != nil {
		return err
	}
	var answer [4]byte
	for left := len(p.events); left > 0; left -= int(binary.LittleEndian.Uint32(answer[:])) {
		if _, err := io.ReadFull(p.conn, answer[:]); err != nil {
			return err
		}
	}
	p.events = p.events[:0]
	return nil
}

// RunBareCopy writes and syncs what a bare replica sends, and answers with the number of bytes.
func RunBareCopy(file string) error {
	conn, err := openPartner()
	if err != nil {
		return err
	}
	f, err := openBare(file)
	if err != nil {
		return err
	}
	b := make([]byte, pairMessage)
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

// withBarePair starts a bare pair as the replica of an arrangement.
func (b *bench) withBarePair(ctx context.Context, a *arrangement) error {
	first, second, err := connectedFiles(ctx)
	if err != nil {
		return err
	}
	defer func() { _, _ = first.Close(), second.Close() }() // the processes have their own
	if err := b.startBare(a, second, "bare-copy"); err != nil {
		return err
	}
	have, err := a.source.GTIDExecuted(ctx)
	if err != nil {
		return err
	}
	return b.startBare(a, first, "bare-replica", a.source.Addr(), have)
}

// connectedFiles returns both ends of a TCP connection on this machine.
func connectedFiles(ctx context.Context) (first, second *os.File, err error) {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = l.Close() }()
	file := func(c net.Conn, err error) (*os.File, error) {
		if err != nil {
			return nil, err
		}
		defer func() { _ = c.Close() }() // the file is a copy
		return c.(*net.TCPConn).File()
	}
	if first, err = file(new(net.Dialer).DialContext(ctx, "tcp", l.Addr().String())); err != nil {
		return nil, nil, err
	}
	if second, err = file(l.Accept()); err != nil {
		return nil, nil, errors.Join(err, first.Close())
	}
	return first, second, nil
}
