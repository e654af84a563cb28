package binlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strings"
)

const rotateHeader = 8

// MaxName is the maximum length of a binlog file name in bytes.
const MaxName = 255

// ErrName is wrapped by all errors about invalid file names.
var ErrName = errors.New("bad binlog file name")

// ValidName checks the name of a binlog file from a peer. It must be a plain file name like those
// of MySQL: a base, a dot, and a number of at least six digits.
func ValidName(name string) error {
	_, _, err := splitName(name)
	return err
}

func splitName(name string) (base, digits string, err error) {
	bad := func(why string) (string, string, error) {
		return "", "", fmt.Errorf("%w %q: %s", ErrName, name[:min(len(name), MaxName)], why)
	}
	if len(name) > MaxName {
		return bad(fmt.Sprintf("longer than %d bytes", MaxName))
	}
	for i := 0; i < len(name); i++ {
		if c := name[i]; c < ' ' || c == 0x7f || c == '/' || c == '\\' {
			return bad("it has a character that cannot be in a file name")
		}
	}
	if strings.Contains(name, "..") {
		return bad(`it contains ".."`)
	}
	dot := strings.LastIndexByte(name, '.')
	if dot < 1 {
		return bad("expected a name like binlog.000001")
	}
	base, digits = name[:dot], name[dot+1:]
	if len(digits) < 6 || strings.Trim(digits, "0123456789") != "" {
		return bad("it does not end in a dot and at least six digits")
	}
	return base, digits, nil
}

// NextName returns the name of the file after name. Like MySQL, it uses at least six digits, and
// more after 999999.
func NextName(name string) (string, error) {
	base, digits, err := splitName(name)
	if err != nil {
		return "", err
	}
	// MySQL's numbers end at 2^31-1 (MAX_LOG_UNIQUE_FN_EXT).
	n := uint64(0)
	for _, d := range digits {
		if n = n*10 + uint64(d-'0'); n >= math.MaxInt32 {
			return "", fmt.Errorf("%w %q: it has the highest possible number", ErrName, name)
		}
	}
	return fmt.Sprintf("%s.%06d", base, n+1), nil
}

// Rotate is a ROTATE event: the stream continues in the file Name at Position. The body is the
// position (u64) and the name, up to the end.
type Rotate struct {
	Position uint64
	Name     string // not checked; see ValidName
}

// ParseRotate parses a whole ROTATE event. A source also sends fake ROTATE events, at the start of
// a dump and when the file changes. For those, c is the algorithm that applied before.
func ParseRotate(ev []byte, c Checksum) (Rotate, error) {
	_, body, err := event(ev, c, TypeRotate)
	if err != nil {
		return Rotate{}, err
	}
	if len(body) <= rotateHeader {
		return Rotate{}, malformed(TypeRotate, "no file name")
	}
	return Rotate{binary.LittleEndian.Uint64(body), string(body[rotateHeader:])}, nil
}

// AppendRotate appends the event. It sets the Type and Length of h itself. The fake ROTATE events
// of a source have Timestamp 0, LogPos 0 and FlagArtificial.
func AppendRotate(dst []byte, h Header, r Rotate, c Checksum) []byte {
	at := len(dst)
	h.Type = TypeRotate
	dst = begin(dst)
	dst = binary.LittleEndian.AppendUint64(dst, r.Position)
	dst = append(dst, r.Name...)
	return finish(dst, at, h, c)
}

// Heartbeat tells a replica the position of the source while there is nothing to send.
//
//   - Version 1 (type 27): LogPos is the position, and the body is the file name. From 4 GiB on,
//     LogPos is 0 with MariaDB, and the position (u64) comes before the name.
//   - Version 2 (type 41, MySQL 8.0.28 and later): the body is a list of fields. Each has its type
//     in one byte, its length as a length-encoded integer, and its value. Type 1 is the name, and
//     type 2 the position as a length-encoded integer. Type 0, without a length, ends the list.
type Heartbeat struct {
	Name     string // not checked; see ValidName
	Position uint64
}

const (
	heartbeatEnd      = 0
	heartbeatName     = 1
	heartbeatPosition = 2
)

// AppendHeartbeat appends a heartbeat of version 1, which has 32 bits for the position. If the
// position does not fit, it appends nothing and returns false. A truncated position could be before
// the replica's own position, and then the replica would stop. Without the heartbeat, nothing
// happens.
func AppendHeartbeat(dst []byte, serverID uint32, hb Heartbeat, c Checksum) (_ []byte, ok bool) {
	if hb.Position > math.MaxUint32 {
		return dst, false
	}
	at := len(dst)
	dst = append(begin(dst), hb.Name...)
	return finish(dst, at, Header{Type: TypeHeartbeat, ServerID: serverID, LogPos: uint32(hb.Position)}, c), true
}

// AppendMariaHeartbeat appends a heartbeat for a replica of MariaDB, with any position.
func AppendMariaHeartbeat(dst []byte, serverID uint32, hb Heartbeat, c Checksum) []byte {
	if dst, ok := AppendHeartbeat(dst, serverID, hb, c); ok {
		return dst
	}
	at := len(dst)
	dst = binary.LittleEndian.AppendUint64(begin(dst), hb.Position)
	dst = append(dst, hb.Name...)
	return finish(dst, at, Header{Type: TypeHeartbeat, ServerID: serverID}, c)
}

// AppendHeartbeatV2 appends a heartbeat of version 2. Send it only to replicas that have asked for
// it and know type 41. The name must have at most MaxName bytes.
func AppendHeartbeatV2(dst []byte, serverID uint32, hb Heartbeat, c Checksum) []byte {
	at := len(dst)
	dst = begin(dst)
	dst = append(dst, heartbeatName)
	dst = appendLenenc(dst, uint64(len(hb.Name)))
	dst = append(dst, hb.Name...)
	dst = append(dst, heartbeatPosition)
	dst = append(dst, byte(len(appendLenenc(nil, hb.Position))))
	dst = appendLenenc(dst, hb.Position)
	dst = append(dst, heartbeatEnd)
	// Replicas take the position from the body, but stop if LogPos is below 4. Without max, LogPos
	// would be that low right after each multiple of 4 GiB.
	logPos := max(uint32(hb.Position), MagicSize)
	return finish(dst, at, Header{Type: TypeHeartbeatV2, ServerID: serverID, LogPos: logPos}, c)
}

// ParseHeartbeat parses a whole heartbeat of either version.
func ParseHeartbeat(ev []byte, c Checksum) (Heartbeat, error) {
	h, body, err := event(ev, c, TypeHeartbeat, TypeHeartbeatV2)
	if err != nil {
		return Heartbeat{}, err
	}
	if h.Type == TypeHeartbeat {
		if len(body) == 0 {
			return Heartbeat{}, malformed(h.Type, "no file name")
		}
		if h.LogPos == 0 && len(body) > 8 {
			return Heartbeat{string(body[8:]), binary.LittleEndian.Uint64(body)}, nil
		}
		return Heartbeat{string(body), uint64(h.LogPos)}, nil
	}
	var hb Heartbeat
	r := Reader{Rest: body}
	for {
		kind := r.Lenenc()
		if r.Bad || kind == heartbeatEnd {
			break
		}
		value := Reader{Rest: r.Bytes(r.Lenenc())}
		switch kind {
		case heartbeatName:
			hb.Name = string(value.Rest)
		case heartbeatPosition:
			hb.Position = value.Lenenc()
			r.Bad = r.Bad || value.Bad
		}
	}
	if r.Bad || hb.Name == "" {
		return Heartbeat{}, malformed(h.Type, "%x", body)
	}
	return hb, nil
}
