package rows

import (
	"bytes"
	"encoding/binary"
	"math"

	"kingbus/internal/mysql/binlog"
)

// Types in binary JSON (sql-common/json_binary.cc).
const (
	jsonSmallObject = 0
	jsonLargeObject = 1
	jsonSmallArray  = 2
	jsonLargeArray  = 3
	jsonLiteral     = 4
	jsonInt16       = 5
	jsonUint16      = 6
	jsonInt32       = 7
	jsonUint32      = 8
	jsonInt64       = 9
	jsonUint64      = 10
	jsonDouble      = 11
	jsonString      = 12
	jsonOpaque      = 15
	jsonInvalid     = 255 // marks a malformed node
)

// maxDepth is the maximum depth of a document in MySQL.
const maxDepth = 100

// node is a value in a binary JSON document. data has exactly its bytes, which do not depend on its place.
type node struct {
	kind byte
	data []byte
}

// member is an element of an array, or a member of an object with its key.
type member struct {
	key []byte
	node
}

// document returns the root of a document: a byte with its type, and its bytes.
func document(b []byte) node {
	if len(b) == 0 { // an invalid default, as an ALTER TABLE leaves it; SELECT returns null
		return node{jsonLiteral, []byte{0}}
	}
	return nodeAt(b[0], b[1:])
}

// nodeAt returns the value of a type at the beginning of b.
func nodeAt(kind byte, b []byte) node {
	r := binlog.Reader{Rest: b}
	switch kind {
	case jsonSmallObject, jsonLargeObject, jsonSmallArray, jsonLargeArray:
		size := node{kind: kind}.offsetSize()
		r.Bytes(size)
		r.Bytes(r.Uint(size) - 2*size)
	case jsonLiteral:
		r.Bad = r.Uint(1) > 2 || r.Bad
	case jsonInt16, jsonUint16:
		r.Bytes(2)
	case jsonInt32, jsonUint32:
		r.Bytes(4)
	case jsonInt64, jsonUint64, jsonDouble:
		r.Bytes(8)
	case jsonString:
		r.Bytes(varint(&r))
	case jsonOpaque:
		r.Bytes(1)
		r.Bytes(varint(&r))
	default:
		r.Bad = true
	}
	if r.Bad {
		return node{kind: jsonInvalid}
	}
	return node{kind, b[:len(b)-len(r.Rest)]}
}

// varint reads a number of up to 5 bytes, of which each has 7 bits. The high bit means that more follow.
func varint(r *binlog.Reader) (v uint64) {
	for i := range 5 {
		b := r.Uint(1)
		v |= b & 0x7f << (7 * i)
		if b&0x80 == 0 {
			return v
		}
	}
	r.Bad = true
	return 0
}

func (n node) object() bool { return n.kind == jsonSmallObject || n.kind == jsonLargeObject }
func (n node) array() bool  { return n.kind == jsonSmallArray || n.kind == jsonLargeArray }

func (n node) decimal() bool { return n.kind == jsonOpaque && Type(n.data[0]) == TypeNewDecimal }

// offsetSize returns the size of the counts and offsets in an object or an array.
func (n node) offsetSize() uint64 {
	if n.kind == jsonLargeObject || n.kind == jsonLargeArray {
		return 4
	}
	return 2
}

// inline reports whether a value stands in the place of its offset, which has that size.
func (n node) inline(size uint64) bool {
	return n.kind == jsonLiteral || n.kind == jsonInt16 || n.kind == jsonUint16 ||
		size == 4 && (n.kind == jsonInt32 || n.kind == jsonUint32)
}

// text returns the bytes of a string, or of an opaque value after its type.
func (n node) text() []byte {
	r := binlog.Reader{Rest: n.data}
	if n.kind == jsonOpaque {
		r.Bytes(1)
	}
	return r.Bytes(varint(&r))
}

// cursor reads the members of an object or an array.
//
// The node has the number of members and its size in bytes, the offset and length of each key, the type and
// offset of each value, and then the keys and values. Offsets count from the beginning of the node.
type cursor struct {
	member      // the current one
	left   int  // how many members follow
	bad    bool // the node is malformed

	of           node
	keys, values binlog.Reader
	room         int // the bytes that no member has used yet
}

func (n node) cursor() cursor {
	c, size := cursor{of: n, values: binlog.Reader{Rest: n.data}}, n.offsetSize()
	count := c.values.Uint(size)
	c.values.Bytes(size)
	if n.object() {
		c.keys.Rest = c.values.Bytes(count * (size + 2))
	}
	entries := c.values.Bytes(count * (size + 1))
	if c.bad = c.values.Bad; !c.bad {
		c.left, c.room, c.values.Rest = int(count), len(c.values.Rest), entries
	}
	return c
}

// next moves to the next member. It returns false after the last one, and if the member is malformed.
func (c *cursor) next() bool {
	if c.left == 0 || c.bad {
		return false
	}
	c.left--
	data, size := c.of.data, c.of.offsetSize()
	in := binlog.Reader{Rest: data}
	if c.of.object() {
		in.Bytes(c.keys.Uint(size))
		c.key = in.Bytes(c.keys.Uint(2))
	}
	c.kind = byte(c.values.Uint(1))
	if c.inline(size) {
		c.node = nodeAt(c.kind, c.values.Bytes(size))
	} else {
		c.node = nodeAt(c.kind, data[min(c.values.Uint(size), uint64(len(data))):])
		c.room -= len(c.data)
	}
	c.room -= len(c.key)
	// Members that share their bytes could give a short document a huge text.
	c.bad = c.room < 0 || in.Bad || c.kind == jsonInvalid
	return !c.bad
}

func (n node) members() (list []member, ok bool) {
	c := n.cursor()
	list = make([]member, 0, c.left+1) // a diff may insert one
	for c.next() {
		list = append(list, c.member)
	}
	return list, !c.bad
}

// container returns an object or an array. As in MySQL, it is small if it fits into 64 KiB.
func container(object bool, members []member) node {
	n := node{kind: jsonSmallArray}
	if object {
		n.kind = jsonSmallObject
	}
	head, total := n.sizeOf(members)
	if total > math.MaxUint16 {
		n.kind++ // the large type
		head, total = n.sizeOf(members)
	}
	size := n.offsetSize()
	n.data = make([]byte, head, total)
	entries := n.data[:0]
	put := func(v, size uint64) {
		var b [8]byte
		binary.LittleEndian.PutUint64(b[:], v)
		entries = append(entries, b[:size]...)
	}
	put(uint64(len(members)), size)
	put(total, size)
	if object {
		for _, m := range members {
			put(uint64(len(n.data)), size)
			put(uint64(len(m.key)), 2)
			n.data = append(n.data, m.key...)
		}
	}
	for _, m := range members {
		put(uint64(m.kind), 1)
		switch {
		case m.kind == jsonInt16:
			put(uint64(signed(m.data)), size)
		case m.inline(size):
			put(unsigned(m.data), size)
		default:
			put(uint64(len(n.data)), size)
			n.data = append(n.data, m.data...)
		}
	}
	return n
}

// sizeOf returns the bytes that a container of n's type needs before the keys and values, and with them.
func (n node) sizeOf(members []member) (head, total uint64) {
	size := n.offsetSize()
	head = 2*size + uint64(len(members))*(1+size)
	if n.object() {
		head += uint64(len(members)) * (size + 2)
	}
	total = head
	for _, m := range members {
		total += uint64(len(m.key))
		if !m.inline(size) {
			total += uint64(len(m.data))
		}
	}
	return head, total
}

// equalJSON compares two values. It ignores the unused bytes that an update in place leaves, and the precision of
// a DECIMAL, which a server chooses.
func equalJSON(a, b node, depth int) bool {
	switch {
	case depth > maxDepth || a.kind == jsonInvalid || a.object() != b.object() || a.array() != b.array():
		return false
	case a.decimal() && b.decimal():
		x, _, okX := opaqueText(a)
		y, _, okY := opaqueText(b)
		return okX && okY && x == y
	case !a.object() && !a.array():
		return a.kind == b.kind && bytes.Equal(a.data, b.data)
	}
	x, y := a.cursor(), b.cursor()
	if x.left != y.left {
		return false
	}
	for x.next() && y.next() {
		if !bytes.Equal(x.key, y.key) || !equalJSON(x.node, y.node, depth+1) {
			return false
		}
	}
	return !x.bad && !y.bad
}
