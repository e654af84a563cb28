package binlog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/klauspost/compress/zstd"
)

const (
	// maxPayloadWindow is the largest zstd window of a compressed payload that is accepted, in
	// bytes. The zstd format recommends that every decoder supports this size. MySQL needs 2 MiB at
	// its default level.
	maxPayloadWindow = 8 << 20
	// maxStreamWindow is the window of the highest binlog_transaction_compression_level_zstd.
	maxStreamWindow = 128 << 20
	// maxPayload limits how many bytes of a payload's events are read. MySQL allows as many in one
	// event.
	maxPayload = 1 << 30
	// payloadOverhead is the memory that a decoder needs in addition to the window. It includes the
	// first bytes of an event.
	payloadOverhead = 1 << 20
)

// PayloadReader reads the events in a TRANSACTION_PAYLOAD event, one after the other. However long
// the events are, it needs at most Memory bytes, and those that Whole returns. The caller must call Close.
type PayloadReader struct {
	start  []byte // the first bytes of a stream's event
	packed io.Reader
	limit  int64 // how many bytes of events are read at most
	memory int   // 0 if the payload is not compressed
	z      *zstd.Decoder
	from   io.Reader // reads the events; nil before the first call of Next
	head   []byte    // the first bytes of the current event
	rest   int64     // bytes of the current event that were not read
	// missing counts down from the size of the events that a stream's header announces.
	missing int64
}

// NewPayloadReader returns a reader for a whole TRANSACTION_PAYLOAD event. The event must not
// change before Close. Decompression starts with the first call of Next.
func NewPayloadReader(ev []byte, c Checksum) (*PayloadReader, error) {
	p, err := ParsePayloadHeader(ev[:min(len(ev), MaxWhole)], c)
	if err != nil {
		return nil, err
	}
	h, _ := ParseHeader(ev) // ParsePayloadHeader has checked these fields
	if uint64(len(ev)) != uint64(h.Length) {
		return nil, malformed(h.Type, "%d bytes given of an event of %d", len(ev), h.Length)
	}
	packed := ev[p.Offset : len(ev)-c.Size()]
	memory, err := payloadMemory(p, packed, maxPayloadWindow)
	if err != nil {
		return nil, err
	}
	return &PayloadReader{packed: bytes.NewReader(packed), limit: maxPayload, memory: memory}, nil
}

// Reset begins a TRANSACTION_PAYLOAD event of any size and compression level, and keeps the memory of the
// decoder. The zero PayloadReader can be reset. After an error, only Reset and Close may be called.
//
// event yields the event from its header on. The reader never reads beyond the event, but may leave
// its last bytes unread. Errors of event are wrapped. Check Memory before the first call of Next: the
// highest compression level needs 129 MiB.
func (r *PayloadReader) Reset(event io.Reader, c Checksum) error {
	r.from, r.rest = nil, 0
	r.start = slices.Grow(r.start[:0], HeaderSize)[:HeaderSize]
	if _, err := io.ReadFull(event, r.start); err != nil {
		return payloadError(err)
	}
	h, err := ParseHeader(r.start)
	if err != nil {
		return err
	}
	size := min(int(h.Length), MaxWhole)
	r.start = slices.Grow(r.start, size-HeaderSize)[:size]
	if _, err := io.ReadFull(event, r.start[HeaderSize:]); err != nil {
		return payloadError(err)
	}
	p, err := ParsePayloadHeader(r.start, c)
	if err != nil {
		return err
	}
	memory, err := payloadMemory(p, r.start[p.Offset:], maxStreamWindow)
	if err != nil {
		return err
	}
	if memory != r.memory { // a decoder is limited to the window that it was made for
		r.Close()
	}
	r.packed = io.LimitReader(io.MultiReader(bytes.NewReader(r.start[p.Offset:]), event), int64(p.Size))
	r.memory, r.limit, r.missing = memory, math.MaxInt64, int64(min(p.Uncompressed, math.MaxInt64))
	return nil
}

// payloadMemory returns the memory for the decompression of a payload that begins with packed.
func payloadMemory(p PayloadHeader, packed []byte, maxWindow uint64) (int, error) {
	if p.Compression != 0 {
		return 0, nil
	}
	var frame zstd.Header
	if err := frame.Decode(packed); err != nil {
		return 0, payloadError(err)
	}
	window := frame.WindowSize
	if frame.SingleSegment {
		window = frame.FrameContentSize
	}
	if window > maxWindow {
		return 0, malformed(TypeTransactionPayload, "a compression window of %d bytes, more than %d", window, maxWindow)
	}
	return int(window) + payloadOverhead, nil
}

// Memory returns how many bytes the reader needs.
func (r *PayloadReader) Memory() int { return r.memory }

func (r *PayloadReader) open() error {
	if r.memory == 0 {
		r.from = r.packed
		return nil
	}
	if r.z != nil {
		r.from = r.z
		return r.z.Reset(r.packed)
	}
	z, err := zstd.NewReader(
		r.packed,
		zstd.WithDecoderConcurrency(1),
		zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxWindow(uint64(max(r.memory-payloadOverhead, zstd.MinWindowSize))),
	)
	if err != nil {
		return err
	}
	r.z, r.from = z, io.LimitReader(z, r.limit)
	return nil
}

// Next returns the next event, which has no checksum. If the event is longer than MaxWhole bytes,
// Next returns only its first MaxWhole bytes. They are valid until the next call. io.EOF means that
// there are no more events.
func (r *PayloadReader) Next() ([]byte, error) {
	if r.from == nil {
		if err := r.open(); err != nil {
			return nil, payloadError(err)
		}
	}
	if _, err := io.CopyN(io.Discard, r.from, r.rest); err != nil {
		return nil, payloadError(err)
	}
	r.rest = 0
	if r.head == nil {
		r.head = make([]byte, HeaderSize, 1<<10)
	}
	r.head = r.head[:HeaderSize]
	if _, err := io.ReadFull(r.from, r.head); err == io.EOF && r.missing <= 0 {
		return nil, err
	} else if err != nil {
		return nil, payloadError(err)
	}
	h, err := ParseHeader(r.head)
	if err != nil {
		return nil, err
	}
	r.missing -= int64(h.Length)
	size := min(int(h.Length), MaxWhole)
	if cap(r.head) < size {
		r.head = append(make([]byte, 0, size), r.head...)
	}
	r.head = r.head[:size]
	if _, err := io.ReadFull(r.from, r.head[HeaderSize:]); err != nil {
		return nil, payloadError(err)
	}
	r.rest = int64(h.Length) - int64(size)
	return r.head, nil
}

// Last reports whether the event that Next has begun is the last one that the payload announces. It needs Reset.
func (r *PayloadReader) Last() bool { return r.missing == 0 }

// Whole returns the event that Next has begun, or its first limit bytes if it is longer. It never returns
// less than Next did. The bytes are valid until the next call of Next.
func (r *PayloadReader) Whole(limit int) ([]byte, error) {
	for r.rest > 0 && len(r.head) < limit {
		// The buffer grows with the bytes that arrive, not with the length that the event claims.
		have := len(r.head)
		n := int(min(r.rest, int64(limit-have), int64(have)))
		r.head = slices.Grow(r.head, n)[:have+n]
		if _, err := io.ReadFull(r.from, r.head[have:]); err != nil {
			return nil, payloadError(err)
		}
		r.rest -= int64(n)
	}
	return r.head, nil
}

// Read reads the bytes of the current event that Next and Whole have not returned. It returns io.EOF at the
// end of the event. Do not call Whole after Read.
func (r *PayloadReader) Read(p []byte) (int, error) {
	if r.rest == 0 {
		return 0, io.EOF
	}
	n, err := r.from.Read(p[:min(int64(len(p)), r.rest)])
	r.rest -= int64(n)
	if err == nil || err == io.EOF && r.rest == 0 {
		return n, nil
	}
	return n, payloadError(err)
}

func payloadError(err error) error {
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("%w: %s: %w", ErrMalformed, TypeTransactionPayload, err)
}

// Close releases the decoder's memory. It is idempotent.
func (r *PayloadReader) Close() {
	if r.z != nil {
		r.z.Close()
		r.z = nil
	}
}
