package primaryproxy

import (
	"slices"

	"kingbus/internal/mysql/wire"
)

// The source's farewell is its complaint about the end of its input. A client would take that for the response to its
// next statement, and fail instead of reconnecting. So the port withholds what looks like one, and passes it on only
// if more follows.

// holdFarewell keeps the farewell with which a piece ends. If the piece cannot pass as it is, it returns what the
// client gets instead, or before it. whole means that the piece itself passes after that.
func (c *connection) holdFarewell(piece []byte) (instead []byte, whole bool) {
	instead, c.farewell = c.farewell, nil // more has followed, so it was a part of the response
	at := c.findFarewell(piece)
	if at < 0 {
		return instead, true
	}
	c.farewell = slices.Clone(piece[at:])
	return append(instead, piece[:at]...), false
}

// findFarewell returns where the farewell begins with which a piece of a sealed connection ends, or -1. It arrives
// together with the end of a response that was still running at the seal, such as that of a CALL.
func (c *connection) findFarewell(piece []byte) int {
	if !c.sealed.Load() {
		return -1
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	const longest = 256 // with a message in any language
	for at := max(0, len(piece)-longest); at < len(piece); at++ {
		if c.dialogue.isFarewell(piece[at:], at == 0 && (c.dialogue.waiting() || c.dialogue.reporting)) {
			return at
		}
	}
	return -1
}

// isFarewell reports whether a piece looks like error 1158, or like the TLS alert that OpenSSL 3 sends instead. owed
// means that the client still waits for a response, which can have the length of that error.
func (f *framing) isFarewell(piece []byte, owed bool) bool {
	const alertSize, erNetReadError = 2, 1158
	const errorSize = len("\xff\x86\x04#08S01Got an error reading communication packets")
	size, rest, whole := f.next(piece)
	switch {
	case !whole || len(rest) > 0:
		return false
	case f.overhead > 0: // the version tells a record's header from encrypted data
		return piece[1] == 3 && piece[2] <= 3 && (piece[0] == alertRecord ||
			piece[0] == dataRecord && (size == alertSize || !owed && size == f.headers()+errorSize))
	}
	payload := piece[min(f.headers(), len(piece)):]
	return len(payload) > 0 && payload[0] == errorPacket && wire.IsCode(wire.ParseError(payload), erNetReadError)
}
