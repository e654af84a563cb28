package primaryproxy

import (
	"bytes"

	"kingbus/internal/mysql/wire"
)

// reply is what a piece of a response shows.
type reply struct {
	// ok means that the piece is a bare OK. If the connection is opaque, it is only as short as one.
	ok bool
	// unfinished means that a statement still runs: the piece ends with a progress report of MariaDB, or with a
	// result that others follow. mayBeReport means that it only has the length of such a report.
	unfinished, mayBeReport bool
	// inside and outside mean that the piece shows whether a transaction is open.
	inside, outside bool
	// autocommit means that the piece shows that autocommit is on.
	autocommit bool
}

// longestOK is the longest payload of an OK that reports a changed setting. The result of SELECT 1 is longer.
const longestOK = 40

// progressReport is how the payload of a progress report begins: as an error with the code 65535.
var progressReport = []byte{errorPacket, 0xff, 0xff}

// mayBeReport judges a payload by its length. An ALTER TABLE begins its reports with one of two stages, depending on
// the size of the table. Its response is longer than any report.
func mayBeReport(payload int, followsReport bool) bool {
	const head = 10
	stage := payload - head
	return stage == len("copy to tmp table") || stage == len("Enabling keys") ||
		followsReport && stage >= 0 && payload <= longestOK
}

// replyOf judges a piece of a response. reporting means that the piece before it may have been a progress report.
func (f *framing) replyOf(piece []byte, reporting bool) (r reply) {
	last, size, whole := piece, 0, false
	for rest := piece; len(rest) > 0 || size == 0; {
		last = rest
		if size, rest, whole = f.next(last); !whole {
			return r
		}
		reporting = f.progress && mayBeReport(size-f.headers(), reporting)
	}
	alone := len(last) == len(piece)
	if f.opaque() {
		return reply{ok: alone && size-f.headers() <= longestOK, mayBeReport: reporting}
	}
	status, ok := statusOf(last)
	if ok && !alone { // a row can look like an OK
		return r
	}
	r.ok, r.autocommit = ok, status&wire.StatusAutocommit != 0
	r.unfinished = status&wire.StatusMoreResults != 0 || bytes.HasPrefix(last[packetHeader:], progressReport)
	if !r.unfinished { // the first of several results does not show how the request ends
		r.inside = status&wire.StatusInTransaction != 0 // without autocommit, a read begins a transaction, too
		r.outside = r.ok && !r.inside
	}
	return r
}

// statusOf returns the status flags of a packet that ends a result, or of the OK that is the first packet of a
// response. Otherwise it returns 0. Unlike wire.ParseOK, it allocates nothing.
func statusOf(packet []byte) (status uint16, isOK bool) {
	const endPacket, shortestRow = 0xfe, 9 // a row can begin with the same byte
	c := wire.NewCursor(packet)
	size, sequence := readHeader(&c)
	switch first := c.U8(); {
	case first == endPacket && size < shortestRow:
		c.U16() // the warnings of EOF, or the two zeros of OK
		return c.U16(), false
	case first == okPacket && sequence == 1:
		c.LenEnc() // the affected rows
		c.LenEnc() // the last insert ID
		status = c.U16()
		c.U16() // the warnings
		if c.Err() == nil {
			return status, true
		}
	}
	return 0, false
}
