package wire

import (
	"bytes"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// TestHalfPacket: a client may be silent for a long time between two commands, but not within a
// command.
func TestHalfPacket(t *testing.T) { synctest.Test(t, testHalfPacket) }

func testHalfPacket(t *testing.T) {
	command := frame(0, append([]byte{ComQuery}, pattern(100_000)...))
	for _, how := range []Compression{{Algorithm: Uncompressed}, {Algorithm: Zlib, Level: zlibLevel}} {
		for _, sent := range []int{2, 1000, 50_000} {
			client, nc := net.Pipe()
			s := &Session{Conn: NewConn(nc, 0, 0)}
			s.compress(how)
			s.SetTimeouts(time.Hour, 0)
			s.SetPacketTimeout(50 * time.Millisecond)
			half := command[:sent]
			if how.Algorithm != Uncompressed { // one pack that is not compressed
				n := len(command)
				half = append([]byte{byte(n), byte(n >> 8), byte(n >> 16), 0, 0, 0, 0}, half...)
			}
			go func() { _, _ = client.Write(half) }() // the read fails when the test ends
			if _, _, err := s.ReadCommand(1 << 20); !isTimeout(err) || !s.MidPacket() {
				t.Errorf("%v, %d bytes: %v, mid-packet %t", how, sent, err, s.MidPacket())
			}
			_, _ = client.Close(), s.Close()
		}
	}
}

// TestAllowance: a connection asks before it allocates memory for a long command, and gives the
// memory back.
func TestAllowance(t *testing.T) {
	const size = 3 << 20
	long, short := append([]byte{ComQuery}, pattern(size)...), []byte{ComPing}
	for _, how := range []Compression{{Algorithm: Uncompressed}, {Algorithm: Zstd, Level: 3}} {
		out := &bytesConn{}
		w := NewConn(out, 0, 0)
		w.compress(how)
		for _, p := range [][]byte{long, short} {
			w.ResetSequence()
			if err := errors.Join(w.WritePacket(p), w.Flush()); err != nil {
				t.Fatal(err)
			}
		}
		read := func(most int) (held, peak int, err error) {
			s := &Session{Conn: NewConn(&bytesConn{in: bytes.NewReader(out.out.Bytes())}, 4<<10, 0)}
			s.compress(how)
			s.SetAllowance(func(n int) error {
				if n > 0 && held+n > most {
					return io.ErrShortBuffer
				}
				held += n
				peak = max(peak, held)
				return nil
			})
			if _, p, err := s.ReadCommand(size + 1); err != nil || !bytes.Equal(p, long[1:]) {
				return held, peak, err
			}
			if held < size {
				t.Errorf("%v: the allowance counts %d bytes for a payload of %d", how, held, size)
			}
			_, _, err = s.ReadCommand(size + 1)
			return held, peak, err
		}
		held, peak, err := read(4 * size)
		if err != nil || held != 0 || peak > 3*size {
			t.Errorf("%v: the allowance counts %d bytes at the end, %d at most: %v", how, held, peak, err)
		}
		if _, _, err = read(size / 2); !errors.Is(err, io.ErrShortBuffer) {
			t.Errorf("%v: %v, want the allowance's error", how, err)
		}
	}
}
