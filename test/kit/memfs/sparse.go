package memfs

import (
	"bytes"
	"slices"
)

// sparse is what a file holds, or what a write writes. It does not store the zeros at its end: the
// log writes many of them ahead.
//
// Values may share memory, so their bytes never change. Only the live state of a file may have spare
// capacity: an append to any other state makes a copy.
type sparse struct {
	data []byte
	size int64 // the bytes from len(data) on are zero
}

// newSparse returns what a write of b writes. It shares the memory of b.
func newSparse(b []byte) sparse { return sparse{trimZeros(b), int64(len(b))} }

var zeros [512]byte

// trimZeros returns b without the zeros at its end.
func trimZeros(b []byte) []byte {
	for len(b) >= len(zeros) && bytes.Equal(b[len(b)-len(zeros):], zeros[:]) {
		b = b[:len(b)-len(zeros)]
	}
	for len(b) > 0 && b[len(b)-1] == 0 {
		b = b[:len(b)-1]
	}
	return b
}

// slice returns the bytes from one offset to another, without spare capacity.
func (s sparse) slice(from, to int64) sparse {
	have := int64(len(s.data))
	return sparse{slices.Clip(s.data[min(from, have):min(to, have)]), to - from}
}

// shared returns s without its spare capacity.
func (s sparse) shared() sparse { return s.slice(0, s.size) }

// read copies the bytes at off into p. It returns how many there were.
func (s sparse) read(p []byte, off int64) int {
	p = p[:min(int64(len(p)), s.size-off)]
	n := copy(p, s.data[min(off, int64(len(s.data))):])
	clear(p[n:])
	return len(p)
}

// write returns s after a write of w at off. It copies the bytes of w.
func (s sparse) write(off int64, w sparse) sparse {
	have, end := int64(len(s.data)), off+int64(len(w.data))
	switch {
	case off < have:
		b := make([]byte, max(have, end))
		copy(b, s.data)
		copy(b[off:], w.data)
		clear(b[end:max(end, min(have, off+w.size))])
		s.data = b
	case len(w.data) > 0:
		if end > int64(cap(s.data)) && end < 2<<20 { // append alone grows by a quarter, and copies too often
			s.data = append(make([]byte, 0, 2*end), s.data...)
		}
		s.data = append(append(s.data, make([]byte, off-have)...), w.data...)
	}
	s.size = max(s.size, off+w.size)
	return s
}

// resize returns s with another size.
func (s sparse) resize(size int64) sparse {
	s = s.slice(0, min(size, s.size))
	s.size = size
	return s
}
