package wire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"kingbus/test/kit/bubble"
	"kingbus/test/kit/need"
)

var packings = []Compression{{Zlib, zlibLevel}, {Zstd, 3}, {Zstd, 6}, {Zstd, 9}, {Zstd, 22}}

// packedConn returns a Conn over nc that compresses.
func packedConn(nc net.Conn, how Compression) *Conn {
	c := NewConn(nc, 0, 0)
	c.compress(how)
	return c
}

// pack builds one pack. size is the decompressed size in its header, which may be wrong.
func pack(seq byte, size int, body []byte) []byte {
	n := len(body)
	return append(
		[]byte{byte(n), byte(n >> 8), byte(n >> 16), seq, byte(size), byte(size >> 8), byte(size >> 16)},
		body...)
}

// TestPacks sends payloads of all sizes through compression in both directions. It reads and writes
// them whole and in pieces.
func TestPacks(t *testing.T) {
	need.NoRace(t)
	noise := make([]byte, 100<<10) // too short to be compressed
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	for _, how := range packings {
		payloads := [][]byte{noise, {}}
		for _, size := range framingSizes {
			if size < 1<<20 || how.Level == 3 && size == MaxPacketPayload+1 { // long payloads take long
				payloads = append(payloads, pattern(size))
			}
		}
		bc := &bytesConn{}
		c := packedConn(bc, how)
		sent := 0
		for i, p := range payloads {
			sent += len(p)
			err := c.WritePacket(p)
			if i%2 == 0 {
				err = errors.Join(err, c.Flush())
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if err := c.Flush(); err != nil {
			t.Fatal(err)
		}
		if bc.out.Len() > sent/2+len(noise) {
			t.Errorf("%+v: %d bytes for %d", how, bc.out.Len(), sent)
		}
		whole := packedConn(&bytesConn{in: bytes.NewReader(bc.out.Bytes())}, how)
		parts := packedConn(&bytesConn{in: bytes.NewReader(bc.out.Bytes())}, how)
		for _, want := range payloads {
			if got, err := whole.ReadPacket(len(want)); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("%+v: ReadPacket of %d bytes: %d, %v", how, len(want), len(got), err)
			}
			if err := parts.NextPayload(); err != nil {
				t.Fatal(err)
			}
			if head, err := parts.Peek(10); err != nil && !errors.Is(err, io.EOF) || !bytes.HasPrefix(want, head) {
				t.Fatalf("%+v: Peek: %x, %v", how, head, err)
			}
			if got, err := io.ReadAll(parts); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("%+v: Read of %d bytes: %d, %v", how, len(want), len(got), err)
			}
		}
		if _, err := whole.ReadPacket(1); !errors.Is(err, io.EOF) {
			t.Errorf("%+v: at the end: %v", how, err)
		}
	}
}

// TestPackFormat checks the bytes of small packs, which are not compressed, and the sequence
// numbers of both layers. After a flush, packets continue from the number of the pack, as in MySQL.
func TestPackFormat(t *testing.T) {
	bc := &bytesConn{}
	c := packedConn(bc, Compression{Zstd, 3})
	for _, p := range []string{"a", "bc"} {
		if err := c.WritePacket([]byte(p)); err != nil {
			t.Fatal(err)
		}
	}
	err := c.Flush()
	err = errors.Join(err, c.WritePacket([]byte("d")), c.RestartWrites(), c.WritePacket([]byte("e")), c.Flush())
	c.z.behind = 1
	err = errors.Join(err, c.RestartWrites(), c.WritePacket([]byte("f")), c.Flush())
	want := bytes.Join([][]byte{
		pack(0, 0, []byte("\x01\x00\x00\x00a\x02\x00\x00\x01bc")),
		pack(1, 0, []byte("\x01\x00\x00\x01d")),
		pack(0, 0, []byte("\x01\x00\x00\x01e")),
		pack(1, 0, []byte("\x01\x00\x00\x01f")),
	}, nil)
	if err != nil || !bytes.Equal(bc.out.Bytes(), want) {
		t.Errorf("%v\ngot  %x\nwant %x", err, bc.out.Bytes(), want)
	}
}

// TestHostilePacks: the reader does not trust the sizes in a pack's header.
func TestHostilePacks(t *testing.T) {
	text := pattern(1000)
	packet := frame(0, text)
	for _, how := range []Compression{{Zlib, zlibLevel}, {Zstd, 3}} {
		good := appendCompressed(nil, packet, how)
		bomb := appendCompressed(nil, make([]byte, 1<<20), how)
		tests := []struct {
			name   string
			stream []byte
			want   func(error) bool
		}{
			{"right", pack(0, len(packet), good), func(err error) bool { return err == nil }},
			{
				"right, in two packs and an empty one",
				append(append(pack(0, 0, packet[:3]), pack(1, 0, nil)...), pack(2, 0, packet[3:])...),
				func(err error) bool { return err == nil },
			},
			{"wrong number", pack(1, len(packet), good), isA[*SequenceError]},
			{
				"second has the first's number",
				append(pack(0, 0, packet[:100]), pack(0, 0, packet[100:])...),
				isA[*SequenceError],
			},
			{"header gives a smaller size", pack(0, len(packet)-1, good), is(ErrMalformed)},
			{"header gives a larger size", pack(0, len(packet)+1, good), is(ErrMalformed)},
			{"claims 16 MiB", pack(0, MaxPacketPayload, good), isA[*TooLargeError]},
			{"bomb with a small size in its header", pack(0, 2000, bomb), is(ErrMalformed)},
			{"bomb", pack(0, 1<<20, bomb), isA[*TooLargeError]},
			{"16 MiB without compression", pack(0, 0, make([]byte, MaxPacketPayload)), isA[*TooLargeError]},
			{"no body", pack(0, 10, nil), is(ErrMalformed)},
			{"no data", pack(0, len(packet), text), is(ErrMalformed)},
			{"cut data", pack(0, len(packet), good[:len(good)/2]), is(ErrMalformed)},
			{"ends in the header", pack(0, len(packet), good)[:5], is(io.ErrUnexpectedEOF)},
			{"ends in the body", pack(0, len(packet), good)[:50], is(io.ErrUnexpectedEOF)},
			{"ends in an uncompressed body", pack(0, 0, packet)[:50], is(io.ErrUnexpectedEOF)},
			{"nothing", nil, is(io.EOF)},
		}
		for _, tt := range tests {
			s := &Session{Conn: packedConn(&bytesConn{in: bytes.NewReader(tt.stream)}, how)}
			_, _, err := s.ReadCommand(len(text))
			if !tt.want(err) {
				t.Errorf("%s, %s: %v", how.Algorithm, tt.name, err)
			}
			if n := cap(s.z.out) + cap(s.z.body); n > 2*(minUnpacked+2*len(packet)) {
				t.Errorf("%s, %s: the allowance still counts %d bytes", how.Algorithm, tt.name, n)
			}
			if _, _, again := s.ReadCommand(len(text)); again == nil {
				t.Errorf("%s, %s: could read on after the bad pack", how.Algorithm, tt.name)
			}
		}
	}
}

func is(target error) func(error) bool { return func(err error) bool { return errors.Is(err, target) } }

func isA[E error](err error) bool {
	var e E
	return errors.As(err, &e)
}

// TestPackTimeout: a read that timed out anywhere within a pack may be repeated. In real time, a slow machine would
// pass each deadline before the read begins.
func TestPackTimeout(t *testing.T) { bubble.Test(t, testPackTimeout) }

func testPackTimeout(t *testing.T) {
	for _, how := range []Compression{{Zlib, zlibLevel}, {Zstd, 3}} {
		want := pattern(300)
		packet := frame(0, want)
		stream := append(pack(0, len(packet), appendCompressed(nil, packet, how)), pack(1, 0, frame(1, want))...)
		in, out := net.Pipe()
		var wg sync.WaitGroup
		wg.Go(func() {
			defer out.Close()
			for _, b := range stream {
				time.Sleep(10 * time.Microsecond)
				if _, err := out.Write([]byte{b}); err != nil {
					return
				}
			}
		})
		c := packedConn(in, how)
		c.SetTimeouts(7*time.Microsecond, 0)
		timeouts := 0
		for got := 0; got < 2; {
			p, err := c.ReadPacket(1000)
			if errors.Is(err, os.ErrDeadlineExceeded) {
				timeouts++
				continue
			}
			if err != nil || !bytes.Equal(p, want) {
				t.Fatalf("%s: packet %d after %d timeouts: %x, %v", how.Algorithm, got, timeouts, p, err)
			}
			got++
		}
		if timeouts == 0 {
			t.Errorf("%s: no read timed out", how.Algorithm)
		}
		_ = c.Close()
		wg.Wait()
	}
}

// TestReadsBehindAnAcknowledgement: depending on its version, a source gives the next pack number 0
// or 1.
func TestReadsBehindAnAcknowledgement(t *testing.T) {
	for number := range byte(3) {
		stream := append(pack(0, 0, frame(0, []byte("a"))), pack(number, 0, frame(1, []byte("b")))...)
		stream = append(stream, pack(number+1, 0, frame(2, []byte("c")))...)
		c := packedConn(&bytesConn{in: bytes.NewReader(stream)}, Compression{Zlib, zlibLevel})
		if _, err := c.ReadPacket(1); err != nil {
			t.Fatal(err)
		}
		c.RestartReads()
		_, err := c.ReadPacket(1)
		if (err == nil) != (number < 2) {
			t.Errorf("number %d: %v", number, err)
		}
		if p, err := c.ReadPacket(1); err == nil != (number < 2) || err == nil && string(p) != "c" {
			t.Errorf("after number %d: %q, %v", number, p, err)
		}
	}
}

// FuzzPacks: any input is either read or refused, within the limits on memory. Both ways of reading
// give the same result.
func FuzzPacks(f *testing.F) {
	packet := frame(0, pattern(1000))
	for _, how := range []Compression{{Zlib, zlibLevel}, {Zstd, 3}} {
		f.Add(pack(0, len(packet), appendCompressed(nil, packet, how)), how.Algorithm == Zstd)
		f.Add(append(pack(0, 0, packet[:500]), pack(1, 0, packet[500:])...), how.Algorithm == Zstd)
	}
	for _, name := range goldenPacks {
		f.Add(loadPacks(f, name), name[len(name)-4:] == "zstd")
	}
	f.Fuzz(func(t *testing.T, stream []byte, isZstd bool) {
		how := Compression{Zlib, zlibLevel}
		if isZstd {
			how = Compression{Zstd, 3}
		}
		const most = 4 << 10
		whole := packedConn(&bytesConn{in: bytes.NewReader(stream)}, how)
		parts := packedConn(&bytesConn{in: bytes.NewReader(stream)}, how)
		whole.limitPacks(most)
		parts.limitPacks(most)
		for {
			want, err := whole.ReadPacket(most)
			if n := cap(whole.z.out) + cap(whole.z.body); n > 8*(most+minUnpacked) {
				t.Fatalf("the allowance still counts %d bytes", n)
			}
			if err != nil {
				return
			}
			if err := parts.NextPayload(); err != nil {
				t.Fatal(err)
			}
			if got, err := io.ReadAll(parts); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("ReadPacket: %x\nRead: %x, %v", want, got, err)
			}
		}
	})
}

func TestAlgorithmNames(t *testing.T) {
	for in, want := range map[string]string{
		"zstd": "zstd", "uncompressed,zstd, ZLIB": "zlib,zstd,uncompressed", "uncompressed": "uncompressed",
		"": "error", "zstd,": "error", "lz4": "error",
	} {
		a, err := ParseAlgorithms(in)
		got := a.String()
		if err != nil {
			got = "error"
		}
		if got != want {
			t.Errorf("%q: %q, %v; want %q", in, got, err, want)
		}
	}
}

// BenchmarkPacks writes events that resemble a binlog of short rows.
func BenchmarkPacks(b *testing.B) {
	rows := make([]byte, 0, 256<<10)
	for i := uint32(0); len(rows) < cap(rows)-100; i++ {
		rows = binary.LittleEndian.AppendUint32(rows, i*2654435761)
		rows = append(rows, "\x00\x01\x1e\x01\x00\x00\x00customer 4711 has paid"...)
		rows = binary.LittleEndian.AppendUint64(rows, uint64(i))
	}
	for _, how := range append(packings, Compression{Algorithm: Uncompressed}) {
		b.Run(how.Algorithm.String()+string(rune('0'+how.Level%10)), func(b *testing.B) {
			bc := &bytesConn{}
			c := packedConn(bc, how)
			b.SetBytes(int64(len(rows)))
			b.ReportAllocs()
			for b.Loop() {
				bc.out.Reset()
				if err := errors.Join(c.WritePacket(rows), c.Flush()); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(len(rows))/float64(bc.out.Len()), "ratio")
		})
	}
}
