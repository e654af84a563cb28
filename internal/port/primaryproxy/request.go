package primaryproxy

import (
	"encoding/binary"

	"kingbus/internal/mysql/wire"
)

// kind is what the length of a request suggests. With TLS, the port sees nothing else.
type kind uint8

const (
	none      kind = iota // no request, or COM_STMT_CLOSE, which gets no response
	ordinary              // a long request
	bare                  // a command without arguments: a ping, or the reset of the session
	short                 // it could restore a setting of the session
	begins                // BEGIN, START TRANSACTION
	ends                  // COMMIT, ROLLBACK
	toggles               // SET autocommit=0, SET AUTOCOMMIT = 1
	semicolon             // a short request with the length of "COMMIT;": see framing.semicolons
)

// judge returns the kind of a request by the length of its payload.
func (f *framing) judge(payload int) kind {
	const command, emptyAttributes, closeStatement, longestShort = 1, 2, 5, 64
	text := payload - command
	if f.attributes {
		text -= emptyAttributes
	}
	switch {
	case text == len("SET autocommit=0"), text == len("SET AUTOCOMMIT = 0"):
		return toggles
	case !f.semicolons && (text == len("BEGIN") || text == len("START TRANSACTION")):
		return begins
	case !f.semicolons && (text == len("COMMIT") || text == len("ROLLBACK")):
		return ends
	case text == len("COMMIT;"):
		return semicolon
	case payload == command:
		return bare
	case payload == closeStatement, payload < 0: // a TLS alert is shorter than the header of a packet
		return none
	case payload > command && payload <= longestShort:
		return short
	}
	return ordinary
}

const (
	// compressedHeader is all that compression changes about a short packet.
	compressedHeader = 7
	// javaPadding is what Java adds to each record of TLS 1.3.
	javaPadding = 16
	// queryAttributes is CLIENT_QUERY_ATTRIBUTES. MySQL's client sets it even if the server has not offered it.
	queryAttributes = 1 << 27
)

// framing is what a connection puts around its packets.
type framing struct {
	known      bool // the client's first packet has passed, which is never encrypted
	compressed bool
	progress   bool // the client has asked MariaDB for progress reports
	overhead   int  // of a TLS record; 0 without TLS
	unpadded   bool // a record of the client was too short to have javaPadding
	// attributes means that each query begins with a list of attributes. Until known, it is the source's offer.
	attributes bool
	// semicolons means that the client seems to end its statements with one, as Knex does. Its "BEGIN;" has the
	// length of COMMIT, so its transactions count as unrecognized.
	semicolons bool
}

// noteGreeting learns from the first piece of the source.
func (f *framing) noteGreeting(piece []byte) {
	if g, err := wire.ParseGreeting(piece[min(len(piece), packetHeader):]); err == nil {
		f.attributes = g.Capabilities&queryAttributes != 0
	}
}

// opaque reports whether the port can see only lengths.
func (f *framing) opaque() bool { return f.overhead > 0 || f.compressed }

// noteLogin learns from a piece of the client's login. overhead is that of the handshake, which has seen the piece.
func (f *framing) noteLogin(piece []byte, overhead int) {
	const mariaCapabilities, mariaProgress = packetHeader + 28, 1
	if !f.known && len(piece) > mariaCapabilities {
		capabilities := binary.LittleEndian.Uint32(piece[packetHeader:])
		f.compressed = capabilities&(wire.ClientCompress|wire.ClientZstdCompression) != 0
		f.attributes = f.attributes && capabilities&queryAttributes != 0
		f.progress = piece[mariaCapabilities]&mariaProgress != 0
	}
	f.known, f.overhead = true, overhead
	f.kindOf(piece) // most clients send an empty certificate, which shows that they do not pad
}

// kindOf returns the kind of the last request in a piece that gets a response.
func (f *framing) kindOf(piece []byte) kind {
	for last := none; ; {
		size, rest, whole := f.next(piece)
		if !whole {
			return ordinary
		}
		if f.overhead == overhead13 && piece[0] == dataRecord {
			f.unpadded = f.unpadded || size <= javaPadding
			if !f.unpadded {
				size -= javaPadding
			}
		}
		if k := f.judge(size - f.headers()); k != none {
			last = k
		}
		if piece = rest; len(piece) == 0 {
			return last
		}
	}
}

// changesNothing reports whether a piece has only requests without an effect on data, such as COM_QUIT.
func (f *framing) changesNothing(piece []byte) bool {
	for {
		_, rest, whole := f.next(piece)
		k := f.kindOf(piece[:len(piece)-len(rest)])
		if !whole || k != bare && k != none {
			return false
		}
		if piece = rest; len(piece) == 0 {
			return true
		}
	}
}

// headers returns how many bytes come before the payload of a short packet.
func (f *framing) headers() int {
	if f.compressed {
		return compressedHeader + packetHeader
	}
	return packetHeader
}

// next returns the length of the first packet of a piece, with its headers, or of the content of its first record.
func (f *framing) next(piece []byte) (size int, rest []byte, whole bool) {
	if len(piece) < recordHeader {
		return 0, nil, false
	}
	header, body := packetHeader, int(binary.LittleEndian.Uint32(piece)&0xffffff)
	if f.compressed {
		header = compressedHeader
	}
	size = header + body
	if f.overhead > 0 {
		header, body = recordHeader, int(binary.BigEndian.Uint16(piece[3:]))
		size = body - f.overhead
	}
	return size, piece[min(header+body, len(piece)):], header+body <= len(piece)
}
