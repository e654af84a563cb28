package binlog

import (
	"encoding/binary"
	"math/bits"
)

// Reader reads from the start of Rest. After a read beyond the end, Bad is true and all reads return
// zero.
type Reader struct {
	Rest []byte
	Bad  bool
}

// Bytes reads n bytes, without a copy.
func (r *Reader) Bytes(n uint64) []byte {
	if r.Bad || n > uint64(len(r.Rest)) {
		r.Bad, r.Rest = true, nil
		return nil
	}
	b := r.Rest[:n]
	r.Rest = r.Rest[n:]
	return b
}

// Uint reads a number of n bytes, at most 8, with the low byte first.
func (r *Reader) Uint(n uint64) (v uint64) {
	for i, b := range r.Bytes(n) {
		v |= uint64(b) << (8 * i & 63)
	}
	return v
}

// High reads a number of n bytes, at most 8, with the high byte first.
func (r *Reader) High(n uint64) (v uint64) {
	for _, b := range r.Bytes(n) {
		v = v<<8 | uint64(b)
	}
	return v
}

// Lenenc reads a length-encoded integer of MySQL: one byte up to 250, or one of 252, 253 and 254
// followed by 2, 3 or 8 bytes.
func (r *Reader) Lenenc() uint64 {
	switch first := r.Uint(1); first {
	case 251, 255:
		r.Bad = true
		return 0
	case 252:
		return r.Uint(2)
	case 253:
		return r.Uint(3)
	case 254:
		return r.Uint(8)
	default:
		return first
	}
}

func appendLenenc(dst []byte, n uint64) []byte {
	switch {
	case n < 251:
		return append(dst, byte(n))
	case n < 1<<16:
		return append(dst, 252, byte(n), byte(n>>8))
	case n < 1<<24:
		return append(dst, 253, byte(n), byte(n>>8), byte(n>>16))
	}
	return binary.LittleEndian.AppendUint64(append(dst, 254), n)
}

// varlen reads an unsigned number of MySQL's serialization library (libs/mysql/serialization). The
// lowest n bits of the first byte are 1, and the next bit is 0. n more bytes follow. All bits above
// the 0 are the number. If n is 8, the first byte has no 0, and the next eight bytes are the
// number.
func (r *Reader) varlen() uint64 {
	first := r.Uint(1)
	n := bits.TrailingZeros8(^uint8(first))
	if n == 8 {
		return r.Uint(8)
	}
	more := r.Uint(uint64(n)) // at most 7 bytes
	return first>>(n+1) | more<<(7-n)
}

// varlenSigned reads a signed number. If the lowest bit is 1, the other bits v mean -(v+1).
func (r *Reader) varlenSigned() int64 {
	v := r.varlen()
	if v&1 != 0 {
		return -int64(v>>1) - 1
	}
	return int64(v >> 1)
}
