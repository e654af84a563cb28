package wire

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync"

	"github.com/klauspost/compress/zlib"
	"github.com/klauspost/compress/zstd"
)

// All connections share encoders and decoders, because their tables take hundreds of KiB and are
// needed only while a packet is compressed.

// zstdWindow bounds how far back an encoder looks, and so its memory. No pack is longer (maxPack).
const zstdWindow = 256 << 10

// zstdEncoders has one pool for each speed of the library.
var zstdEncoders sync.Map // of zstd.EncoderLevel: func() *zstd.Encoder

// zstdSpeed returns which of the library's four speeds to use for a level. MySQL's default level
// gets the fastest speed. Its output is still smaller than MySQL's, because our packs are longer,
// and it takes less than half the time of the next speed.
func zstdSpeed(level int) zstd.EncoderLevel {
	switch {
	case level <= DefaultZstdLevel:
		return zstd.SpeedFastest
	case level <= 6:
		return zstd.SpeedDefault
	case level <= 11:
		return zstd.SpeedBetterCompression
	}
	return zstd.SpeedBestCompression
}

func zstdEncoder(level int) *zstd.Encoder {
	speed := zstdSpeed(level)
	f, ok := zstdEncoders.Load(speed)
	if !ok {
		f, _ = zstdEncoders.LoadOrStore(speed, sync.OnceValue(func() *zstd.Encoder {
			e, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(speed), zstd.WithWindowSize(zstdWindow),
				zstd.WithLowerEncoderMem(true), zstd.WithEncoderCRC(false))
			if err != nil {
				panic(err) // fails only for invalid options
			}
			return e
		}))
	}
	return f.(func() *zstd.Encoder)()
}

var zstdDecoder = sync.OnceValue(func() *zstd.Decoder {
	d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecodeAllCapLimit(true))
	if err != nil {
		panic(err) // fails only for invalid options
	}
	return d
})

type zlibEncoder struct {
	out bytes.Buffer
	w   *zlib.Writer
}

var zlibEncoders = sync.Pool{New: func() any {
	e := &zlibEncoder{}
	w, err := zlib.NewWriterLevel(&e.out, zlibLevel)
	if err != nil {
		panic(err) // fails only for invalid levels
	}
	e.w = w
	return e
}}

type zlibDecoder struct {
	in bytes.Reader
	r  io.ReadCloser // nil before its first use
}

var zlibDecoders = sync.Pool{New: func() any { return new(zlibDecoder) }}

// compressing has a token for each long pack that is being compressed. One processor stays free. While
// all of them compute, Go looks at the sockets only every 10 ms, and each commit would wait for that.
var compressing = make(chan struct{}, max(1, runtime.GOMAXPROCS(0)-1))

// longPack is the length in bytes from which a pack needs a token. So replicas that have caught up do
// not wait for those that are behind.
const longPack = 16 << 10

// appendCompressed compresses p and appends it to b.
func appendCompressed(b, p []byte, how Compression) []byte {
	if len(p) >= longPack {
		compressing <- struct{}{}
		defer func() { <-compressing }()
	}
	if how.Algorithm == Zstd {
		return zstdEncoder(how.Level).EncodeAll(p, b)
	}
	e := zlibEncoders.Get().(*zlibEncoder)
	defer zlibEncoders.Put(e)
	e.out.Reset()
	e.w.Reset(&e.out)
	_, _ = e.w.Write(p) // writing to a buffer cannot fail
	_ = e.w.Close()
	return append(b, e.out.Bytes()...)
}

// errInflated means that the decompressed length differs from the length in the packet's header.
var errInflated = errors.New("its length differs from the one in its header")

// inflate decompresses p to exactly n bytes. It uses the memory of b if it is large enough.
// Otherwise it allocates no more than needed.
func inflate(b, p []byte, n int, a Algorithms) ([]byte, error) {
	var err error
	if a == Zstd {
		const spare = 16 // the library copies faster if there is a little more room than needed
		if cap(b) < n+spare {
			b = make([]byte, 0, n+spare)
		}
		if b, err = zstdDecoder().DecodeAll(p, b[:0:n+spare]); err == nil && len(b) != n {
			err = errInflated
		}
	} else {
		b, err = inflateZlib(b, p, n)
	}
	if err != nil {
		return nil, fmt.Errorf("wire: decompress a packet of %d bytes with %s: %w: %w", len(p), a, ErrMalformed, err)
	}
	return b, nil
}

func inflateZlib(b, p []byte, n int) ([]byte, error) {
	d := zlibDecoders.Get().(*zlibDecoder)
	defer func() {
		d.in.Reset(nil) // p belongs to the caller, so the decoder must not keep it
		zlibDecoders.Put(d)
	}()
	d.in.Reset(p)
	var err error
	if d.r == nil {
		if d.r, err = zlib.NewReader(&d.in); err != nil {
			d.r = nil
			return nil, err
		}
	} else if err = d.r.(zlib.Resetter).Reset(&d.in, nil); err != nil {
		return nil, err
	}
	if cap(b) < n {
		b = make([]byte, 0, n)
	}
	b = b[:n]
	if _, err := io.ReadFull(d.r, b); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, errInflated
	} else if err != nil {
		return nil, err
	}
	var more [1]byte
	switch k, err := d.r.Read(more[:]); { // reads to the end, which also verifies the checksum
	case k > 0:
		return nil, errInflated
	case !errors.Is(err, io.EOF):
		return nil, err
	}
	return b, nil
}
