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

// inflateValue returns the value of a compressed column (Field_longstr::uncompress in MariaDB's
// sql/field.cc). The high 4 bits of the first byte are 0 for an uncompressed value, and 8 for zlib. Bit 3
// says that zlib's header is missing. The low 3 bits are the size of the value's length, which follows.
func inflateValue(b []byte, limit uint64) ([]byte, error) {
	if len(b) == 0 {
		return b, nil
	}
	switch method := b[0] >> 4; method {
	case 0:
		return b[1:], nil
	case 8:
	default:
		return nil, fmt.Errorf("%w: the unknown compression method %d", ErrMalformed, method)
	}
	in := binlog.Reader{Rest: b[1:]}
	size := in.High(uint64(b[0] & 7))
	switch {
	case in.Bad:
		return nil, fmt.Errorf("%w: a compressed value that ends too early", ErrMalformed)
	case size > limit:
		return nil, fmt.Errorf("%w: a compressed value of %d bytes, more than %d", ErrTooLarge, size, limit)
	}
	return new(inflater).inflate(in.Rest, b[0]&8 == 0, int(size))
}
