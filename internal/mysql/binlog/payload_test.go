package binlog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"testing"

	"github.com/klauspost/compress/zstd"

	"kingbus/test/kit/need"
)

// checkPayload compares the events in a payload with the rows that a server's SHOW BINLOG EVENTS
// printed for them. It returns the number of events.
func checkPayload(t *testing.T, ev []byte, c Checksum, end uint64, rows [][]string) (n int) {
	t.Helper()
	p, err := NewPayloadReader(ev, c)
	if err != nil {
		t.Fatalf("payload that ends at %d: %v", end, err)
	}
	defer p.Close()
	for ; ; n++ {
		in, err := p.Next()
		if errors.Is(err, io.EOF) && n > 0 {
			return n
		}
		if err != nil || n == len(rows) {
			t.Fatalf("payload that ends at %d, event %d of at most %d: %v", end, n, len(rows), err)
		}
		h, _ := ParseHeader(in)
		at := fmt.Sprint(end)
		got := []string{at, h.Type.String(), fmt.Sprint(h.ServerID), at, Info(in, ChecksumNone)}
		if !slices.Equal(got, rows[n]) {
			t.Errorf("in the payload that ends at %d: %q, the server says %q", end, got, rows[n])
		}
	}
}

// payloadEvent returns a TRANSACTION_PAYLOAD event with these events, compressed.
func payloadEvent(packed []byte, uncompressed int) []byte {
	le := func(kind, n uint64) []byte { // type, length and value of a field
		return append([]byte{byte(kind), 9, 0xfe}, byte(n), byte(n>>8), byte(n>>16), byte(n>>24), 0, 0, 0, 0)
	}
	body := slices.Concat(le(1, uint64(len(packed))), le(2, 0), le(3, uint64(uncompressed)), []byte{0}, packed)
	ev := append(make([]byte, HeaderSize), body...)
	Header{Type: TypeTransactionPayload, ServerID: 1, Length: uint32(len(ev))}.Put(ev)
	return ev
}

// TestLargePayload: a small payload with long events needs no more memory than Memory returns.
func TestLargePayload(t *testing.T) {
	need.NoRace(t)
	const size, events = 60 << 20, 3
	var packed bytes.Buffer
	z, err := zstd.NewWriter(&packed, zstd.WithWindowSize(2<<20))
	if err != nil {
		t.Fatal(err)
	}
	for i := range events {
		head := make([]byte, HeaderSize)
		Header{Type: TypeWriteRows, ServerID: uint32(i), Length: size}.Put(head)
		_, _ = z.Write(head) // writing to a buffer cannot fail
		for range (size - HeaderSize) / (1 << 10) {
			_, _ = z.Write(make([]byte, 1<<10))
		}
		_, _ = z.Write(make([]byte, (size-HeaderSize)%(1<<10)))
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	ev := payloadEvent(packed.Bytes(), events*size)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	p, err := NewPayloadReader(ev, ChecksumNone)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	for i := range events {
		in, err := p.Next()
		h, _ := ParseHeader(in)
		if err != nil || len(in) != MaxWhole || h.Length != size || h.ServerID != uint32(i) {
			t.Fatalf("event %d: %d bytes, %+v, %v", i, len(in), h, err)
		}
	}
	if _, err := p.Next(); !errors.Is(err, io.EOF) {
		t.Errorf("after the last event: %v", err)
	}
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; used > uint64(p.Memory()) {
		t.Errorf("%d bytes were allocated, but Memory returned %d", used, p.Memory())
	}
}

// TestPayloadWindow: a short event must not cause a large allocation, so a large window is refused.
func TestPayloadWindow(t *testing.T) {
	need.NoRace(t)
	var packed bytes.Buffer
	z, err := zstd.NewWriter(&packed, zstd.WithWindowSize(64<<20))
	if err != nil {
		t.Fatal(err)
	}
	_, _ = z.Write(make([]byte, 65<<20))
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := NewPayloadReader(payloadEvent(packed.Bytes(), 65<<20), ChecksumNone); !errors.Is(err, ErrMalformed) {
		t.Errorf("a window of 64 MiB: %v", err)
	}
}

// FuzzPayloadStream checks that the stream yields the events that the reader of whole payloads yields.
func FuzzPayloadStream(f *testing.F) {
	seedEvents(f, TypeTransactionPayload)
	f.Fuzz(func(t *testing.T, ev []byte, crc bool) {
		var stream PayloadReader
		defer stream.Close()
		streamErr := stream.Reset(bytes.NewReader(ev), algorithm(crc))
		whole, err := NewPayloadReader(ev, algorithm(crc))
		if err != nil {
			return
		}
		defer whole.Close()
		if streamErr != nil {
			t.Fatal(streamErr)
		}
		for range 1000 {
			want, err := whole.Next()
			if err != nil {
				return
			}
			if got, err := stream.Next(); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("got %.40x, %v; want %.40x", got, err, want)
			}
			if got, err := stream.Whole(
				2 * MaxWhole,
			); err == nil && !bytes.HasPrefix(got, want) ||
				len(got) > 2*MaxWhole {
				t.Fatalf("Whole returns %d bytes, %.40x", len(got), got)
			}
		}
	})
}
