package pages

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
)

// Each page begins like this. All numbers are big-endian.
//
//	offset  bytes
//	0       4      checksum; not with full_crc32, which has it in the last 4 bytes
//	4       4      number of the page
//	16      8      LSN
//	24      2      type
//	26      4      MariaDB: version of the encryption key
//	30      4      MariaDB without full_crc32: checksum of the encrypted page
//	34      4      id of the tablespace; may be encrypted with full_crc32
//
// Page 0 continues with the header of the tablespace. In a tablespace with pages of N bytes, each Nth page
// describes the extents that follow, and has a bit for each free page.
const (
	numberAt, lsnAt, typeAt, keyAt, encryptedSumAt, spaceAt, bodyAt = 4, 16, 24, 26, 30, 34, 38

	freeLimitAt, flagsAt, headerSize = 50, 54, 58

	extentsAt, extentStateAt, extentBitsAt = 150, 20, 24
)

// opaqueTypes are the types of pages that a server has compressed or encrypted after it computed their checksum.
// The first four are those of MySQL.
var opaqueTypes = []uint16{14, 15, 16, 17, 34354, 37401}

// space is a tablespace that is being read.
type space struct {
	id uint32
	// size is that of a page in the file, and extent the number of pages in an extent.
	size, extent int
	// full is MariaDB's format full_crc32, and zip is ROW_FORMAT=COMPRESSED.
	full, zip bool
	// freeLimit is the first page that no extent has.
	freeLimit uint32
	// extents is the last page with extent descriptors. It is empty if that page is opaque.
	extents []byte
	next    uint32
}

func word(b []byte, at int) uint32 { return binary.BigEndian.Uint32(b[at:]) }

// open takes the beginning of page 0. It returns what is wrong with it, or "".
func (s *space) open(head []byte) string {
	if len(head) < headerSize {
		return "the file ends before it"
	}
	flags := word(head, flagsAt)
	shift, zipShift := flags>>6&15, flags>>1&15
	if s.full = flags&16 != 0; s.full {
		shift, zipShift = flags&15, 0
	} else if shift == 0 {
		shift = 5
	}
	if shift < 3 || shift > 7 || zipShift > shift {
		return "it has no valid page size"
	}
	s.id, s.freeLimit, s.size = word(head, bodyAt), word(head, freeLimitAt), 512<<shift
	s.extent = max(1<<20/s.size, 64)
	if s.zip = zipShift > 0; s.zip {
		s.size = 512 << zipShift
	}
	return ""
}

// describes reports whether a page has extent descriptors.
func (s *space) describes(n uint32) bool { return n%uint32(s.size) == 0 }

// used reports whether the server would read a page. known is false if the descriptor is opaque.
func (s *space) used(n uint32) (used, known bool) {
	i := int(n % uint32(s.size))
	switch doublewrite := s.id == 0 && int(n) >= s.extent && int(n) < 3*s.extent; {
	case n == 0:
		return true, true
	case n >= s.freeLimit || doublewrite:
		return false, true
	case i == 0:
		return true, true
	case len(s.extents) == 0:
		return true, false
	}
	extent := s.extents[extentsAt+i/s.extent*(extentBitsAt+s.extent/4):]
	bit := i % s.extent * 2
	return word(extent, extentStateAt) != 0 && extent[extentBitsAt+bit/8]>>(bit%8)&1 == 0, true
}

// lacksPages reports whether a page after the last one is known to be in use.
func (s *space) lacksPages() bool {
	for n := s.next; n < s.freeLimit; n++ {
		if used, known := s.used(n); used && known {
			return true
		}
	}
	return false
}

// check takes the next page. It returns whether its checksum was verified, and what is wrong with it.
func (s *space) check(page []byte) (verified bool, why string) {
	used, known := s.used(s.next)
	if !used {
		return false, ""
	}
	kind := binary.BigEndian.Uint16(page[typeAt:])
	opaque := !s.full && s.next > 0 && slices.Contains(opaqueTypes, kind)
	if s.describes(s.next) {
		s.extents = s.extents[:0]
		if !opaque {
			s.extents = append(s.extents, page...)
		}
	}
	switch {
	case !slices.ContainsFunc(page, func(b byte) bool { return b != 0 }):
		// Older servers have reserved pages of the system tablespace without writing them.
		if known && (s.id != 0 || s.next == 0) {
			return false, "it is in use, and has only zeros"
		}
		return false, ""
	case !opaque && !s.intact(page):
		return false, "its checksum is wrong"
	case word(page, numberAt) != s.next, !s.full && s.id != 0 && word(page, spaceAt) != s.id:
		return false, "it belongs to another position"
	}
	return !opaque, ""
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// intact reports whether a page has the checksum of any innodb_checksum_algorithm.
func (s *space) intact(page []byte) bool {
	const noChecksum, compressed = 0xdeadbeef, 1 << 15
	end := len(page)
	if s.full {
		if kind := int(binary.BigEndian.Uint16(page[typeAt:])); kind&compressed != 0 {
			end = (kind &^ compressed) << 8
		}
		return end > 0 && end <= len(page) && word(page, end-4) == crc32.Checksum(page[:end-4], castagnoli)
	}
	parts, legacy := [][]byte{page[numberAt:keyAt], page[bodyAt : end-8]}, fold
	if s.zip {
		parts, legacy = [][]byte{page[numberAt:lsnAt], page[typeAt:keyAt], page[spaceAt:]}, adler
	}
	var crc uint32
	for _, part := range parts {
		crc ^= crc32.Checksum(part, castagnoli)
	}
	matches := func(sum uint32) bool { return sum == crc || sum == noChecksum || sum == legacy(parts) }
	if word(page, keyAt) != 0 && s.next > 0 && matches(word(page, encryptedSumAt)) {
		return true
	}
	sum := word(page, 0)
	if !s.zip && (word(page, end-4) != word(page, lsnAt+4) || sum == crc && word(page, end-8) != sum) {
		return false // the end of the page repeats a part of the LSN, and a crc32
	}
	return matches(sum)
}

// fold is the algorithm innodb, which was the default before MySQL 5.7.
func fold(parts [][]byte) (sum uint32) {
	for _, part := range parts {
		var h uint32
		for _, b := range part {
			h = (((h^uint32(b)^1653893711)<<8 + h) ^ 1463735687) + uint32(b)
		}
		sum += h
	}
	return sum
}

// adler is the algorithm innodb for ROW_FORMAT=COMPRESSED. It is an Adler-32 that begins with 0.
func adler(parts [][]byte) uint32 {
	const prime = 65521
	var low, high uint32
	for _, part := range parts {
		for _, b := range part {
			low = (low + uint32(b)) % prime
			high = (high + low) % prime
		}
	}
	return high<<16 | low
}
