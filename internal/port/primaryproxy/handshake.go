package primaryproxy

import (
	"encoding/binary"
	"time"

	"kingbus/internal/mysql/wire"
)

// The headers of MySQL packets and of TLS records, and the first bytes that tell their kinds.
const (
	packetHeader, recordHeader = 4, 5
	okPacket, errorPacket      = 0x00, 0xff
	alertRecord                = 21
	handshakeRecord            = 22
	dataRecord                 = 23
)

// With TLS, only the lengths of the records show how far a login is.
const (
	// maxFinished is the length of the longest record with which a TLS handshake ends: with TLS 1.3 and
	// SHA-384. A login is longer, because it has the names of the account and of the authentication method.
	maxFinished = 69
	// overhead13 is what TLS 1.3 adds to the content of a record. With TLS 1.2, the overhead follows from the
	// length of the record Finished, whose content has finished12 bytes. A larger one than maxOverhead varies.
	overhead13, finished12, maxOverhead = 17, 16, 24
	// moreData is the length of the packet with which caching_sha2_password asks for the password. authSwitch
	// is the length of a request for that method, or for mysql_native_password.
	moreData, authSwitch = 6, 48
	// plainOK is the length of the packet OK without a session state.
	plainOK = 11
	// A login has at most maxRequests messages of the client, and maxReplies pieces from the source.
	maxRequests, maxReplies = 4, 16
)

const (
	// repliedTime is how long an encrypted login lasts after the client has sent it, if the source has replied.
	// unrepliedTime applies without a reply: the source may delay it after wrong passwords.
	repliedTime, unrepliedTime = 100 * time.Millisecond, 2 * time.Second
	// timedOut is longer than the default connect_timeout. A connection that survives this silence has logged in.
	timedOut = 15 * time.Second
)

// frames splits one direction of a connection into MySQL packets, or into TLS records. Unlike wire.Conn, it
// keeps no payload, and never waits for the rest of one.
type frames struct {
	tls  bool
	head [packetHeader + 2]byte // the first bytes of the present frame
	have int                    // how many bytes of it have passed
}

// frame is a packet or a record.
type frame struct {
	kind    byte // the first byte of a packet's payload, or the type of a record
	size    int  // without the header
	withTLS bool // as the first packet of a client, it announces TLS
}

// next consumes b up to the end of the present frame. It returns that frame if it is complete.
func (s *frames) next(b []byte) (rest []byte, f frame, complete bool) {
	if s.have < len(s.head) {
		copy(s.head[s.have:], b)
	}
	c := wire.NewCursor(s.head[:])
	size, _ := readHeader(&c)
	header, first := packetHeader, c.U16()
	f = frame{kind: byte(first), size: size, withTLS: size >= 2 && uint32(first)&wire.ClientSSL != 0}
	if s.tls {
		header, f = recordHeader, frame{kind: s.head[0], size: int(binary.BigEndian.Uint16(s.head[3:]))}
	}
	lacks := header + f.size - s.have
	if s.have+len(b) < header || len(b) < lacks {
		s.have += len(b)
		return nil, frame{}, false
	}
	s.have = 0
	return b[lacks:], f, true
}

// readHeader reads the header of a packet.
func readHeader(c *wire.Cursor) (size int, sequence byte) { return int(c.U24()), c.U8() }

// handshake follows a login from the outside. It does no I/O, and reads no clock.
type handshake struct {
	client, server frames
	overhead       int // of a TLS record; 0 without TLS

	greeted  bool
	refusal  error // the error that the source has sent instead of a greeting
	accepted bool  // the source has sent OK. With TLS, that is never known
	likely   bool  // with TLS, it looks as if the source has sent OK
	requests int   // the client's messages, from its login on
	replies  int
	asked    bool      // the source waits for the client
	heard    time.Time // when the source last sent something
	sent     time.Time // when the client last sent a request
}

// fromClient notes data of the client.
func (h *handshake) fromClient(b []byte, now time.Time) {
	for len(b) > 0 {
		var f frame
		var complete bool
		b, f, complete = h.client.next(b)
		switch {
		case !complete:
		case !h.client.tls && h.requests == 0 && f.withTLS:
			h.client.tls, h.overhead = true, overhead13
		case !h.client.tls || f.kind == dataRecord && (h.requests > 0 || f.size > maxFinished):
			h.likely = h.likely || h.requests > 0 && !h.asked && h.client.tls // probably a statement
			h.requests++
			h.asked, h.sent = false, now
		case f.kind == handshakeRecord:
			h.asked = false
			if f.size > finished12 && f.size <= finished12+maxOverhead {
				h.overhead = f.size - finished12
			}
		}
	}
}

// fromServer notes data of the source.
func (h *handshake) fromServer(b []byte, now time.Time) {
	h.replies++
	h.heard = now
	if !h.greeted && h.server.have == 0 && len(b) >= packetHeader+3 && b[packetHeader] == errorPacket {
		h.refusal = wire.ParseError(b[packetHeader:])
	}
	for len(b) > 0 && !h.accepted {
		if h.server.have == 0 { // a packet that has begun stays a packet
			h.server.tls = h.greeted && h.client.tls
		}
		var f frame
		var complete bool
		b, f, complete = h.server.next(b)
		switch content := f.size - h.overhead; {
		case !complete:
		case h.requests == 0 || !h.greeted:
			h.greeted, h.asked = true, h.requests == 0
		case h.server.tls:
			fast := h.asked // only OK follows moreData without a word of the client
			h.asked = content == moreData || content == authSwitch && h.requests == 1
			h.likely = !h.asked && (h.likely || fast || content == plainOK)
		default:
			h.accepted = f.kind == okPacket && f.size > 0
			h.asked = !h.accepted
		}
	}
}

// over reports whether the login has certainly ended.
func (h *handshake) over() bool {
	return h.accepted || h.client.tls && h.requests > maxRequests || h.replies > maxReplies
}

// stalled reports whether the source has waited for the client for longer than limit.
func (h *handshake) stalled(now time.Time, limit time.Duration) bool {
	return h.asked && now.Sub(h.heard) > limit
}

// settled reports whether the login has probably ended, or no longer depends on the client.
func (h *handshake) settled(now time.Time) bool {
	switch {
	case h.asked:
		return now.Sub(h.heard) > timedOut
	case h.requests == 0:
		return false
	case h.heard.After(h.sent) || h.requests > 1 && h.client.tls:
		return now.Sub(h.sent) > repliedTime
	}
	return now.Sub(h.sent) > unrepliedTime
}
