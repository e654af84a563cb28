package gtid

import (
	"encoding/binary"
	"fmt"
)

// AppendRanges appends the number of ranges of consecutive GTIDs in list, and the ranges. Each has the
// UUID, the tag with its length, the first number, and how many numbers follow.
func AppendRanges(b []byte, list []GTID) []byte {
	ranges := 0
	eachRange(list, func(GTID, int) { ranges++ })
	b = binary.AppendUvarint(b, uint64(ranges))
	eachRange(list, func(first GTID, n int) {
		b = append(b, first.SID.UUID[:]...)
		b = append(b, byte(len(first.SID.Tag)))
		b = append(b, first.SID.Tag...)
		b = binary.AppendUvarint(b, uint64(first.GNO))
		b = binary.AppendUvarint(b, uint64(n))
	})
	return b
}

func eachRange(list []GTID, f func(first GTID, n int)) {
	for len(list) > 0 {
		n := 1
		for n < len(list) && list[n].GNO == list[0].GNO+int64(n) && list[n].SID == list[0].SID {
			n++
		}
		f(list[0], n)
		list = list[n:]
	}
}

// DecodeRanges appends the GTIDs at the beginning of b to list, and returns the rest of b. More GTIDs
// than most are an error.
func DecodeRanges(list []GTID, b []byte, most uint64) (_ []GTID, rest []byte, err error) {
	r := rangeReader{rest: b}
	for ranges := r.uvarint(); ranges > 0 && !r.bad; ranges-- {
		var g GTID
		copy(g.SID.UUID[:], r.bytes(len(g.SID.UUID)))
		sid, err := ParseSID(g.SID.UUID, string(r.bytes(int(r.bytes(1)[0]))))
		first, n := r.uvarint(), r.uvarint()
		if r.bad || err != nil || n == 0 || first < MinGNO || first > MaxGNO || n > most || n-1 > MaxGNO-first {
			r.bad = true
			break
		}
		most -= n
		g.SID = sid
		for i := range n {
			g.GNO = int64(first + i)
			list = append(list, g)
		}
	}
	if r.bad {
		return list, nil, fmt.Errorf("%w ranges", ErrMalformed)
	}
	return list, r.rest, nil
}

type rangeReader struct {
	rest []byte
	bad  bool
}

func (r *rangeReader) uvarint() uint64 {
	v, n := binary.Uvarint(r.rest)
	if n <= 0 {
		r.bad, r.rest = true, nil
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

func (r *rangeReader) bytes(n int) []byte {
	if len(r.rest) < n {
		r.bad, r.rest = true, nil
		return make([]byte, n)
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}
