package peer

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode"
)

// Kind is the purpose of a connection. Each kind has its own connections, so that urgent messages
// never wait behind large ones.
type Kind uint8

// The kinds of connections.
const (
	KindControl Kind = iota + 1 // votes, heartbeats and reports, which are small
	KindData                    // replicated entries with their payloads
	KindFetch                   // many entries, for a node that catches up
	KindCall                    // requests and their answers
)

func (k Kind) String() string {
	switch k {
	case KindControl:
		return "control"
	case KindData:
		return "data"
	case KindFetch:
		return "fetch"
	case KindCall:
		return "call"
	}
	return fmt.Sprintf("Kind(%d)", uint8(k))
}

// Hello is the first message of each end, about itself.
type Hello struct {
	Kind      Kind   `json:"kind"`
	Cluster   uint64 `json:"cluster,string"` // 0 if the sender belongs to no cluster
	From      uint64 `json:"from,string"`    // Raft id of the sender
	To        uint64 `json:"to,string"`      // Raft id of the intended receiver; 0 means any node
	Name      string `json:"name"`           // name of the sender; at most 255 bytes
	Address   string `json:"address"`        // address to which peers can connect; at most 255 bytes
	MinFormat uint16 `json:"min_format"`     // formats of log and folder that the sender supports
	MaxFormat uint16 `json:"max_format"`
	Last      uint64 `json:"last,string"` // last index of the sender's log
	Member    bool   `json:"member"`      // the sender already belongs to a group
	// Zstd asks for a compressed connection, or agrees to one. Dial and Server set it.
	Zstd bool `json:"zstd,omitempty"`
}

// Refusal is the answer to a Hello that is not accepted. On the wire, Code is cut to 64 bytes and
// Text to 1024.
type Refusal struct {
	Code string `json:"code"` // for programs
	Text string `json:"text"` // for operators
}

func (r *Refusal) Error() string { return fmt.Sprintf("%s (%s)", r.Text, r.Code) }

// codeError is the code of refusals that are not the Handler's own.
const codeError = "error"

const (
	maxHello  = 64 << 10 // bytes of a frame of the handshake
	maxString = 255      // bytes of a name or address
	maxCode   = 64
	maxText   = 1024

	answerHello   = 0 // a Hello follows
	answerRefusal = 1 // a Refusal follows
)

const (
	magic        = "KBPEER"
	version      = 1
	preambleSize = len(magic) + 2
)

// The messages of the handshake, little-endian. The client sends its message first, the server
// answers.
//
//	off size field
//	  0    6 magic "KBPEER"
//	  6    2 version         (checked before anything below)
//	  8      a frame of at most 64 KiB:
//	         of the client:  Hello, JSON
//	         of the server:  1 byte; 0: Hello follows, JSON; 1: Refusal follows, JSON
//
// Unknown fields of the JSON are ignored, because nodes of two releases must understand each other
// during an upgrade. A field that must not be ignored needs a new version.
//
// appendPreamble appends the first 8 bytes.
func appendPreamble(b []byte) []byte { return le.AppendUint16(append(b, magic...), version) }

// handshakeMessage returns a whole message with this body.
func handshakeMessage(body []byte) []byte {
	b := append(appendPreamble(nil), make([]byte, frameHeader)...)
	putFrameHeader(b[preambleSize:], body)
	return append(b, body...)
}

// checkPreamble checks the first bytes of a peer. b is shorter than preambleSize if no more came.
func checkPreamble(b []byte) error {
	// A TLS record begins with its type, 20 to 23, and the major version, 3.
	if len(b) >= 2 && b[0] >= 20 && b[0] <= 23 && b[1] == 3 {
		return ErrPeerTLS
	}
	if n := min(len(b), len(magic)); string(b[:n]) != magic[:n] {
		return fmt.Errorf("%w: its first bytes are %q: check the address", ErrNotPeer, b)
	}
	if len(b) < preambleSize {
		return nil
	}
	if v := le.Uint16(b[len(magic):]); v != version {
		return fmt.Errorf(
			"%w: the peer speaks version %d, this node version %d: upgrade the older one",
			ErrVersion,
			v,
			version,
		)
	}
	return nil
}

func encodeHello(h Hello) ([]byte, error) {
	if err := h.check(); err != nil {
		return nil, err
	}
	return json.Marshal(h)
}

func parseHello(b []byte) (Hello, error) {
	var h Hello
	if err := json.Unmarshal(b, &h); err != nil {
		return Hello{}, fmt.Errorf("malformed hello: %w", err)
	}
	if err := h.check(); err != nil {
		return Hello{}, fmt.Errorf("malformed hello: %w", err)
	}
	return h, nil
}

func (h *Hello) check() error {
	if len(h.Name) > maxString || len(h.Address) > maxString {
		return fmt.Errorf(
			"a name of %d and an address of %d bytes: at most %d each",
			len(h.Name),
			len(h.Address),
			maxString,
		)
	}
	return nil
}

func encodeAnswer(h Hello) ([]byte, error) {
	text, err := encodeHello(h)
	return append([]byte{answerHello}, text...), err
}

func encodeRefusal(r *Refusal) ([]byte, error) {
	text, err := json.Marshal(r.bounded())
	return append([]byte{answerRefusal}, text...), err
}

// parseAnswer parses the body of the server's message. A refusal is returned as a *Refusal error.
func parseAnswer(b []byte) (Hello, error) {
	switch {
	case len(b) == 0:
		return Hello{}, errors.New("malformed answer: it is empty")
	case b[0] == answerHello:
		return parseHello(b[1:])
	case b[0] != answerRefusal:
		return Hello{}, fmt.Errorf("malformed answer: unknown type %d", b[0])
	}
	var r Refusal
	if err := json.Unmarshal(b[1:], &r); err != nil {
		return Hello{}, fmt.Errorf("malformed refusal: %w", err)
	}
	r = r.bounded()
	return Hello{}, &r
}

// bounded returns the refusal with short, printable texts. A refusal from the network can contain
// anything, and operators read it on a terminal.
func (r *Refusal) bounded() Refusal {
	clean := func(s string, most int) string {
		s = strings.ToValidUTF8(s[:min(len(s), most)], "")
		return strings.Map(func(c rune) rune {
			if !unicode.IsPrint(c) {
				return ' '
			}
			return c
		}, s)
	}
	return Refusal{Code: clean(r.Code, maxCode), Text: clean(r.Text, maxText)}
}
