package rows

import (
	"bytes"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/flate"
	"github.com/klauspost/compress/zlib"

	"kingbus/internal/mysql/binlog"
)

const (
	// maxInflatedValue limits the size of a value of a compressed column, in bytes.
	maxInflatedValue = 64 << 20
	// maxInflatedText is the lower limit for Column.Value, whose text can be three times as long.
	maxInflatedText = 8 << 20
	// maxRatio is more than deflate can achieve.
	maxRatio = 1100
)

// inflater decompresses MariaDB's events and values. It reuses its memory.
type inflater struct {
	in  bytes.Reader
	z   io.Reader // of zlib; nil before its first use
	out []byte
}

// inflate returns the first size bytes of compressed data. After an error, it returns those that it got.
// They are valid until the next call. wrapped says that the data has the header of zlib.
func (f *inflater) inflate(b []byte, wrapped bool, size int) ([]byte, error) {
	f.in.Reset(b)
	f.out = slices.Grow(f.out[:0], min(size, maxRatio*len(b)))
	z, err := f.open(wrapped)
	if err == nil {
		var n int
		n, err = io.ReadFull(z, f.out[:min(size, cap(f.out))])
		f.out = f.out[:n]
	}
	if err == nil && len(f.out) < size {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		err = fmt.Errorf("%w: compressed data: %w", ErrMalformed, err)
	}
	return f.out, err
}

func (f *inflater) open(wrapped bool) (io.Reader, error) {
	if !wrapped {
		return flate.NewReader(&f.in), nil
	}
	if z, ok := f.z.(zlib.Resetter); ok {
		return f.z, z.Reset(&f.in, nil)
	}
	z, err := zlib.NewReader(&f.in)
	if err == nil {
		f.z = z
	}
	return z, err
}

// packedValue is the value of a compressed column.
type packedValue struct {
	data       []byte
	size       int // after decompression
	compressed bool
	wrapped    bool // data has the header of zlib
}

// parsePacked parses the value of a compressed column (Field_longstr::uncompress in MariaDB's
// sql/field.cc). The high 4 bits of the first byte are 0 for an uncompressed value, and 8 for zlib. Bit 3
// says that zlib's header is missing. The low 3 bits are the size of the value's length, which follows.
func parsePacked(b []byte, limit uint64) (v packedValue, err error) {
	if len(b) == 0 {
		return packedValue{data: b}, nil
	}
	switch method := b[0] >> 4; method {
	case 0:
		return packedValue{data: b[1:], size: len(b) - 1}, nil
	case 8:
	default:
		return v, fmt.Errorf("%w: the unknown compression method %d", ErrMalformed, method)
	}
	in := binlog.Reader{Rest: b[1:]}
	size := in.High(uint64(b[0] & 7))
	switch {
	case in.Bad:
		return v, fmt.Errorf("%w: a compressed value that ends too early", ErrMalformed)
	case size > limit:
		return v, fmt.Errorf("%w: a compressed value of %d bytes, more than %d", ErrTooLarge, size, limit)
	}
	return packedValue{data: in.Rest, size: int(size), compressed: true, wrapped: b[0]&8 == 0}, nil
}

// inflateValue returns the bytes of the value of a compressed column.
func inflateValue(b []byte, limit uint64) ([]byte, error) {
	v, err := parsePacked(b, limit)
	if err != nil || !v.compressed {
		return v.data, err
	}
	return new(inflater).inflate(v.data, v.wrapped, v.size)
}

// open returns a reader for the bytes of the value.
func (v packedValue) open() (io.Reader, error) {
	f := new(inflater)
	f.in.Reset(v.data)
	if !v.compressed {
		return &f.in, nil
	}
	return f.open(v.wrapped)
}

// equalPacked compares two values of a compressed column block by block, so that its memory does not depend
// on their size. A value that inflateValue refuses equals no other.
func equalPacked(a, b []byte) bool {
	const blockSize = 32 << 10
	x, errX := parsePacked(a, maxInflatedValue)
	y, errY := parsePacked(b, maxInflatedValue)
	if errX != nil || errY != nil || x.size != y.size {
		return false
	}
	fromX, errX := x.open()
	fromY, errY := y.open()
	blocks := make([]byte, 2*min(x.size, blockSize))
	for left := x.size; left > 0 && errX == nil && errY == nil; left -= blockSize {
		n := min(left, blockSize)
		_, errX = io.ReadFull(fromX, blocks[:n])
		_, errY = io.ReadFull(fromY, blocks[n:2*n])
		if !bytes.Equal(blocks[:n], blocks[n:2*n]) {
			return false
		}
	}
	return errX == nil && errY == nil
}
