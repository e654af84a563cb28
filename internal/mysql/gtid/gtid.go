// Package gtid implements global transaction identifiers (GTIDs) and sets of them: their text, MySQL's
// two binary encodings, and set arithmetic.
//
// A GTID is MySQL's or MariaDB's. Sets can hold either kind. Functions that parse what MySQL defines
// refuse MariaDB's GTIDs. See maria.go for how they are held.
//
// The package has no goroutines, clock, I/O or state. Its input may come from a hostile peer. It
// refuses what MySQL refuses, and never allocates more than a small multiple of its input.
//
// The formats are described in the MySQL manual, "GTID Format and Storage", and in MySQL's
// sql/rpl_gtid_set.cc and libs/mysql/gtid (tags, MySQL 8.3 and later).
package gtid

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// ErrMalformed is wrapped by every error of this package's parsers and decoders.
var ErrMalformed = errors.New("malformed GTID")

// Limits of a GTID. MaxGNO is 2^63-2, because MySQL stores half-open intervals of signed 64-bit
// numbers.
const (
	MinGNO = 1         // lowest transaction number
	MaxGNO = 1<<63 - 2 // highest transaction number
	MaxTag = 32        // length of a tag in bytes
)

const uuidTextSize = 36

// UUID identifies the server that a transaction was first committed on.
// Its bytes are in the order of the text, so both sort the same way.
type UUID [16]byte

// ParseUUID parses text like 3e11fa47-71ca-11e1-9e33-c80aa9429562, in upper or lower case.
func ParseUUID(text string) (UUID, error) {
	var u UUID
	if len(text) != uuidTextSize || !u.parse(text) {
		return UUID{}, fmt.Errorf("%w: %q is not a UUID", ErrMalformed, clip(text))
	}
	return u, nil
}

// parse reads the first uuidTextSize bytes of text, and reports whether they are a UUID.
func (u *UUID) parse(text string) bool {
	if len(text) < uuidTextSize {
		return false
	}
	n := 0
	for i := 0; i < uuidTextSize; {
		if i == 8 || i == 13 || i == 18 || i == 23 {
			if text[i] != '-' {
				return false
			}
			i++
			continue
		}
		hi, ok1 := unhex(text[i])
		lo, ok2 := unhex(text[i+1])
		if !ok1 || !ok2 {
			return false
		}
		u[n] = hi<<4 | lo
		n++
		i += 2
	}
	return true
}

// parseHex reads the first 32 bytes of text as digits without dashes.
func (u *UUID) parseHex(text string) bool {
	_, err := hex.Decode(u[:], []byte(text[:2*len(u)]))
	return err == nil
}

func unhex(c byte) (byte, bool) {
	switch {
	case c >= '0' && c <= '9':
		return c - '0', true
	case c >= 'a' && c <= 'f':
		return c - 'a' + 10, true
	case c >= 'A' && c <= 'F':
		return c - 'A' + 10, true
	}
	return 0, false
}

// String returns the text in lower case.
func (u UUID) String() string {
	return string(u.appendText(make([]byte, 0, uuidTextSize)))
}

func (u UUID) appendText(dst []byte) []byte {
	dst = hex.AppendEncode(dst, u[0:4])
	dst = append(dst, '-')
	dst = hex.AppendEncode(dst, u[4:6])
	dst = append(dst, '-')
	dst = hex.AppendEncode(dst, u[6:8])
	dst = append(dst, '-')
	dst = hex.AppendEncode(dst, u[8:10])
	dst = append(dst, '-')
	return hex.AppendEncode(dst, u[10:16])
}

// IsZero reports whether u is the nil UUID, which no server has.
func (u UUID) IsZero() bool { return u == UUID{} }

// SID identifies a sequence of transaction numbers: a server, and in MySQL 8.3 and later optionally
// a tag. Tag is empty or matches [a-z_][a-z0-9_]{0,31}. Use ParseTag for text from elsewhere. For
// MariaDB, a SID is a domain and a server: see MariaSID.
type SID struct {
	UUID UUID
	Tag  string
}

// ParseTag checks a tag and returns it in lower case. The empty tag is valid.
func ParseTag(text string) (string, error) {
	if len(text) > MaxTag {
		return "", fmt.Errorf("%w: tag %q is longer than %d characters", ErrMalformed, clip(text), MaxTag)
	}
	for i := 0; i < len(text); i++ {
		if !isTagByte(text[i]) || i == 0 && isDigit(text[i]) {
			return "", fmt.Errorf("%w: %q is not a tag (letters, digits and _, not starting with a digit)",
				ErrMalformed, clip(text))
		}
	}
	return strings.ToLower(text), nil // does not allocate if text is lower case
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

func isTagByte(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c == '_' || isDigit(c)
}

// String returns "uuid", "uuid:tag" or, for MariaDB, "domain-server".
func (s SID) String() string { return string(s.appendText(nil)) }

func (s SID) appendText(dst []byte) []byte {
	if domain, server, ok := s.Maria(); ok {
		dst = strconv.AppendUint(dst, uint64(domain), 10)
		return strconv.AppendUint(append(dst, '-'), uint64(server), 10)
	}
	dst = s.UUID.appendText(dst)
	if s.Tag != "" {
		dst = append(append(dst, ':'), s.Tag...)
	}
	return dst
}

// Compare orders SIDs by UUID, then by tag, with the untagged SID first. MySQL prints sets in this
// order.
func (s SID) Compare(o SID) int {
	for i := range s.UUID {
		if s.UUID[i] != o.UUID[i] {
			return int(s.UUID[i]) - int(o.UUID[i])
		}
	}
	return cmp.Compare(s.Tag, o.Tag)
}

// GTID identifies one transaction. The zero value stands for no GTID, as an anonymous transaction
// has.
type GTID struct {
	SID SID
	GNO int64 // MinGNO to MaxGNO
}

// ParseGTID parses "uuid:number" or "uuid:tag:number". Like MySQL, it allows white space around
// each part.
func ParseGTID(text string) (GTID, error) {
	p := parser{text: text}
	g, err := p.gtid()
	if err != nil {
		return GTID{}, err
	}
	return g, nil
}

// String returns "uuid:number", "uuid:tag:number" or, for MariaDB, "domain-server-sequence". For the
// zero value it returns "".
func (g GTID) String() string {
	if g.IsZero() {
		return ""
	}
	separator := byte(':')
	if g.SID.Tag == mariaTag {
		separator = '-'
	}
	return string(strconv.AppendInt(append(g.SID.appendText(nil), separator), g.GNO, 10))
}

// IsZero reports whether g is the zero value.
func (g GTID) IsZero() bool { return g.GNO == 0 && g.SID.Tag == "" && g.SID.UUID.IsZero() }

// Valid reports whether the number is from MinGNO to MaxGNO.
func (g GTID) Valid() bool { return g.GNO >= MinGNO && g.GNO <= MaxGNO }

// clip shortens input for error messages.
func clip(s string) string {
	const limit = 60
	if len(s) > limit {
		return s[:limit] + "..."
	}
	return s
}
