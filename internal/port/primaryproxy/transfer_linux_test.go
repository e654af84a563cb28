package primaryproxy

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
)

// transferring runs a transfer. The test writes into one connection, and reads from the other.
func transferring(t *testing.T, s spares, admit admitter) (in, out net.Conn, ended <-chan error) {
	t.Helper()
	l, open := listen(t), opened(t)
	in, from := open(net.Dial("tcp", l.Addr().String())), open(l.Accept()).(*net.TCPConn)
	out, to := open(net.Dial("tcp", l.Addr().String())), open(l.Accept()).(*net.TCPConn)
	_ = to.SetWriteBuffer(1) // so that a piece needs several writes
	done := make(chan error, 1)
	go func() {
		defer s.close()
		err := s.transfer(to, from, admit)
		_ = to.CloseWrite()
		done <- err
	}()
	return in, out, done
}

// TestPieces: with and without a free buffer, admitted data arrives whole, and refused data not at all.
func TestPieces(t *testing.T) {
	for _, free := range []int{0, 1} {
		for _, size := range []int{1, bufferSize - 1, bufferSize, bufferSize + 1, 5 * bufferSize} {
			for _, refusal := range []error{nil, errUnproven} {
				s := newSpares()
				for len(s.buffers) > free {
					<-s.buffers
				}
				in, out, ended := transferring(t, s, func([]byte) error { return refusal })
				data := make([]byte, size)
				_, _ = rand.Read(data)
				go func() {
					_, _ = in.Write(data)
					_ = in.Close()
				}()
				want := data
				if refusal != nil {
					want = nil
				}
				got, err := io.ReadAll(out)
				if err != nil || !bytes.Equal(got, want) {
					t.Errorf("%d buffers, %d bytes, refusal %v: got %d bytes, %v", free, size, refusal, len(got), err)
				}
				if err := <-ended; !errors.Is(err, refusal) || len(s.buffers) != free {
					t.Errorf("%d bytes: got %v, %d buffers, want %v, %d", size, err, len(s.buffers), refusal, free)
				}
			}
		}
	}
}

// TestShortPieces: the flow sees a COMMIT without a free buffer, and if it arrives during the splice of a statement.
func TestShortPieces(t *testing.T) {
	const commit = "COMMIT"
	for _, free := range []int{0, 1} {
		s := newSpares()
		for len(s.buffers) > free {
			<-s.buffers
		}
		pieces := make(chan string)
		in, out, _ := transferring(t, s, func(piece []byte) error {
			pieces <- string(piece)
			<-pieces
			return nil
		})
		go func() { _, _ = io.Copy(io.Discard, out) }()
		// next returns the next piece, and writes more data while the piece waits.
		next := func(more string) string {
			piece := <-pieces
			_, _ = io.WriteString(in, more)
			pieces <- ""
			return piece
		}
		_, _ = io.WriteString(in, commit)
		if got := next(strings.Repeat("x", bufferSize+2*shortPiece)); got != commit {
			t.Fatalf("%d buffers: the flow sees %q", free, got)
		}
		next("")
		if got := next(commit); got != "" {
			t.Fatalf("%d buffers: the rest of a long statement is copied", free)
		}
		if got := next(""); got != commit {
			t.Errorf("%d buffers: after a long statement, the flow sees %q", free, got)
		}
	}
}

func TestTransferAllocatesNothing(t *testing.T) {
	in, out, _ := transferring(t, newSpares(), func([]byte) error { return nil })
	packet := make([]byte, 100)
	got := testing.AllocsPerRun(100, func() {
		_, _ = in.Write(packet)
		if _, err := io.ReadFull(out, packet); err != nil {
			t.Fatal(err)
		}
	})
	if got != 0 {
		t.Errorf("got %v allocations for each packet", got)
	}
}

// admitter is a flow that needs no data.
type admitter func(piece []byte) error

func (a admitter) admit(piece []byte) error { return a(piece) }
func (admitter) watched() bool              { return false }
func (admitter) sent()                      {}
