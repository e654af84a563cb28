package binlog

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"math"
	"strings"
	"testing"

	"kingbus/internal/mysql/gtid"
)

func TestParseHeader(t *testing.T) {
	want := Header{Timestamp: 1, Type: TypeXID, ServerID: 2, Length: 31, LogPos: 4, Flags: 5}
	var b [HeaderSize]byte
	want.Put(b[:])
	if got, err := ParseHeader(b[:]); err != nil || got != want {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
	for _, length := range []uint32{0, HeaderSize - 1, MaxEventSize + 1, math.MaxUint32} {
		binary.LittleEndian.PutUint32(b[9:], length)
		if h, err := ParseHeader(b[:]); !errors.Is(err, ErrMalformed) {
			t.Errorf("length %d: %+v, %v", length, h, err)
		}
	}
	if _, err := ParseHeader(b[:HeaderSize-1]); !errors.Is(err, ErrMalformed) {
		t.Errorf("short: %v", err)
	}
}

// oldFormat is the format description of MySQL 5.5: 27 types and no checksum.
var oldFormat = FormatDescription{
	BinlogVersion: 4, ServerVersion: "5.5.62-log", Created: 7,
	HeaderLengths: []byte{56, 13, 0, 8, 0, 18, 0, 4, 4, 4, 4, 18, 0, 0, 84, 0, 4, 26, 8, 0, 0, 0, 8, 8, 8, 2, 0},
}

func TestFormatDescription(t *testing.T) {
	ev := AppendFormatDescription(nil, Header{LogPos: 107}, oldFormat)
	got, err := ParseFormatDescription(ev)
	if err != nil || len(ev) != 103 || got.HasChecksum || got.Checksum != ChecksumNone || got.Types() != 27 ||
		got.ServerVersion != "5.5.62-log" || got.Created != 7 {
		t.Errorf("5.5: %+v, %v, length %d, want 103", got, err, len(ev))
	}
	for _, tc := range []struct {
		name   string
		change func(*FormatDescription)
		ok     bool
	}{
		{"unchanged", func(f *FormatDescription) {}, true},
		{"5.6.0", func(f *FormatDescription) {
			f.ServerVersion, f.HasChecksum, f.Checksum = "5.6.0", false, ChecksumNone
		}, true},
		{"5.6.1", func(f *FormatDescription) { f.ServerVersion = "5.6.1-m1" }, true},
		{"MariaDB 5.2", func(f *FormatDescription) {
			f.ServerVersion, f.HasChecksum, f.Checksum = "5.2.14-MariaDB-log", false, ChecksumNone
		}, true},
		{"MariaDB 5.5", func(f *FormatDescription) { f.ServerVersion = "5.5.64-MariaDB" }, true},
		{"MariaDB 11", func(f *FormatDescription) { f.ServerVersion = "11.8.9-MariaDB-log" }, true},
		{"undefined", func(f *FormatDescription) { f.Checksum = ChecksumUndefined }, true},
		{"algorithm 2", func(f *FormatDescription) { f.Checksum = 2 }, false},
		{"version of letters", func(f *FormatDescription) { f.ServerVersion = "kingbus" }, false},
		{"version 9", func(f *FormatDescription) { f.ServerVersion = "9" }, false},
		{"version 9.7.", func(f *FormatDescription) { f.ServerVersion = "9.7." }, false},
		{"version 9.7.x", func(f *FormatDescription) { f.ServerVersion = "9.7.x" }, false},
		{"version of many digits", func(f *FormatDescription) { f.ServerVersion = "9.7.99999999999999999999" }, false},
		{"no version", func(f *FormatDescription) { f.ServerVersion = "" }, false},
		{"binlog version 3", func(f *FormatDescription) { f.BinlogVersion = 3 }, false},
		{"query header of 11", func(f *FormatDescription) { f.HeaderLengths[1] = 11 }, false},
		{"no rotate header", func(f *FormatDescription) { f.HeaderLengths[3] = 0 }, false},
		{"few types", func(f *FormatDescription) { f.HeaderLengths = f.HeaderLengths[:14] }, false},
		{"no types", func(f *FormatDescription) { f.HeaderLengths = nil }, false},
	} {
		f := testFormat
		f.HeaderLengths = bytes.Clone(f.HeaderLengths)
		tc.change(&f)
		got, err := ParseFormatDescription(AppendFormatDescription(nil, Header{}, f))
		same := got.ServerVersion == f.ServerVersion && got.Checksum == f.Checksum &&
			bytes.Equal(got.HeaderLengths, f.HeaderLengths)
		if (err == nil) != tc.ok || err == nil && !same {
			t.Errorf("%s: %+v, %v, want ok %v", tc.name, got, err, tc.ok)
		}
	}
	ev = AppendFormatDescription(nil, Header{}, testFormat)
	for n := range ev {
		cut := bytes.Clone(ev[:n])
		if n >= HeaderSize {
			binary.LittleEndian.PutUint32(cut[9:], uint32(n))
		}
		if f, err := ParseFormatDescription(cut); err == nil && len(f.HeaderLengths) >= len(testFormat.HeaderLengths) {
			t.Errorf("%d of %d bytes: %+v", n, len(ev), f)
		}
	}
	ev[HeaderSize+2+serverVersionSize+4] = 20
	if _, err := ParseFormatDescription(ev); !errors.Is(err, ErrMalformed) {
		t.Errorf("header length 20: %v", err)
	}
}

func TestInUseFlag(t *testing.T) {
	ev := AppendFormatDescription(nil, Header{Flags: FlagInUse}, testFormat)
	closed := AppendFormatDescription(nil, Header{}, testFormat)
	if !VerifyChecksum(ev) || !VerifyChecksum(closed) || !bytes.Equal(ev[len(ev)-4:], closed[len(closed)-4:]) {
		t.Error("the IN_USE flag must not change the checksum")
	}
	if ev[17] != FlagInUse {
		t.Error("the flag was lost")
	}
	xid := makeEvent(Header{Type: TypeXID, Flags: FlagInUse}, make([]byte, 8))
	xid[17] = 0
	if VerifyChecksum(xid) {
		t.Error("for other events the flag must change the checksum")
	}
}

func TestRotate(t *testing.T) {
	for _, c := range []Checksum{ChecksumNone, ChecksumCRC32} {
		r := Rotate{1 << 40, "binlog.000012"}
		ev := AppendRotate([]byte("x"), Header{ServerID: 3, Flags: FlagArtificial, Length: 99, Type: 99}, r, c)[1:]
		h, err := ParseHeader(ev)
		length := uint32(HeaderSize + 8 + 13 + c.Size())
		want := Header{Type: TypeRotate, ServerID: 3, Flags: FlagArtificial, Length: length}
		if err != nil || h != want {
			t.Errorf("%v: header %+v, %v, want %+v", c, h, err, want)
		}
		if got, err := ParseRotate(ev, c); err != nil || got != r {
			t.Errorf("%v: %+v, %v, want %+v", c, got, err, r)
		}
	}
	for name, ev := range map[string][]byte{
		"no name":      AppendRotate(nil, Header{}, Rotate{4, ""}, ChecksumCRC32),
		"no position":  makeEvent(Header{Type: TypeRotate}, []byte{4}),
		"another type": makeEvent(Header{Type: TypeXID}, make([]byte, 20)),
		"only a CRC":   makeEvent(Header{Type: TypeRotate}, nil),
		"no CRC":       finish(begin(nil), 0, Header{Type: TypeRotate}, ChecksumNone),
	} {
		if r, err := ParseRotate(ev, ChecksumCRC32); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: %+v, %v", name, r, err)
		}
	}
}

func TestNames(t *testing.T) {
	for _, tc := range []struct {
		name, next string // next is "" if name is not valid
		last       bool   // valid, but without a next name
	}{
		{name: "binlog.000001", next: "binlog.000002"},
		{name: "binlog.000009", next: "binlog.000010"},
		{name: "binlog.999999", next: "binlog.1000000"},
		{name: "binlog.1000000", next: "binlog.1000001"},
		{name: "my.host-bin.000041", next: "my.host-bin.000042"},
		{name: "b in log.000041", next: "b in log.000042"},
		{name: "überlog.000041", next: "überlog.000042"},
		{name: "binlog.2147483646", next: "binlog.2147483647"},
		{name: "binlog.2147483647", last: true},
		{name: "binlog.99999999999999999999999999", last: true},
		{name: strings.Repeat("a", 248) + ".000001", next: strings.Repeat("a", 248) + ".000002"},
		{name: strings.Repeat("a", 249) + ".000001"},
		{name: ""}, {name: "binlog"}, {name: "binlog."}, {name: ".000001"},
		{name: "binlog.00001"}, {name: "binlog.00000x"}, {name: "binlog.000001x"},
		{name: "binlog.-00001"}, {name: "binlog.+00001"}, {name: "binlog.٠٠٠٠٠١"},
		{name: "./binlog.000001"}, {name: "a/b.000001"}, {name: `a\b.000001`}, {name: "a..000001"},
		{name: "..a.000001"}, {name: "binlog.000001\x00"}, {name: "bin\nlog.000001"},
	} {
		valid := tc.next != "" || tc.last
		if err := ValidName(tc.name); (err == nil) != valid || err != nil && !errors.Is(err, ErrName) {
			t.Errorf("ValidName(%q) = %v, want ok %v", tc.name, err, valid)
		}
		if got, err := NextName(tc.name); got != tc.next || (err == nil) != (tc.next != "") {
			t.Errorf("NextName(%q) = %q, %v, want %q", tc.name, got, err, tc.next)
		}
	}
}

// TestHeartbeat compares the body of version 2 with the bytes of a real server.
func TestHeartbeat(t *testing.T) {
	hb := Heartbeat{"binlog.000001", 0x054f}
	v2 := AppendHeartbeatV2(nil, 9, hb, ChecksumNone)
	body, _ := hex.DecodeString("010d" + hex.EncodeToString([]byte(hb.Name)) + "0203fc4f0500")
	if !bytes.Equal(v2[HeaderSize:], body) {
		t.Errorf("V2 %x, want %x", v2[HeaderSize:], body)
	}
	for _, c := range []Checksum{ChecksumNone, ChecksumCRC32} {
		for _, pos := range []uint64{4, 250, 251, 65535, 65536, 1<<24 - 1, 1 << 24, 1<<32 - 1, 1 << 32, 1<<40 + 1} {
			hb.Position = pos
			ev := AppendHeartbeatV2(nil, 9, hb, c)
			if got, err := ParseHeartbeat(ev, c); err != nil || got != hb {
				t.Errorf("V2 %+v, %v, want %+v", got, err, hb)
			}
			h, _ := ParseHeader(ev)
			if h.Type != TypeHeartbeatV2 || h.Timestamp != 0 || h.Flags != 0 || h.ServerID != 9 || h.LogPos < 4 {
				t.Errorf("V2 header %+v", h)
			}
			ev = AppendMariaHeartbeat(nil, 9, hb, c)
			if got, err := ParseHeartbeat(ev, c); err != nil || got != hb || ev[4] != byte(TypeHeartbeat) {
				t.Errorf("MariaDB %+v, %v, want %+v", got, err, hb)
			}
			ev, ok := AppendHeartbeat([]byte{}, 9, hb, c)
			if fits := pos < 1<<32; ok != fits || !ok && len(ev) != 0 {
				t.Errorf("V1 of %d: %v, %d bytes", pos, ok, len(ev))
			}
			if !ok {
				continue
			}
			if got, err := ParseHeartbeat(ev, c); err != nil || got != hb {
				t.Errorf("V1 %+v, %v, want %+v", got, err, hb)
			}
		}
	}
	for _, text := range []string{
		"", "01", "010d", "0100", "0001", "00", "0203", "0203fdfc4f", "010161", "0101610201fd00", "fb", "01016102fe",
	} {
		body, err := hex.DecodeString(text)
		if err != nil {
			t.Fatal(err)
		}
		ev := finish(append(begin(nil), body...), 0, Header{Type: TypeHeartbeatV2}, ChecksumNone)
		if hb, err := ParseHeartbeat(ev, ChecksumNone); !errors.Is(err, ErrMalformed) {
			t.Errorf("V2 %s: %+v, %v", text, hb, err)
		}
	}
	// Unknown fields are skipped.
	body = []byte("\x01\x01a\x07\x02xx\x02\x01\x09\x00")
	ev := finish(append(begin(nil), body...), 0, Header{Type: TypeHeartbeatV2}, ChecksumNone)
	if got, err := ParseHeartbeat(ev, ChecksumNone); err != nil || got != (Heartbeat{"a", 9}) {
		t.Errorf("V2 with an unknown field: %+v, %v", got, err)
	}
}

// varlen encodes the number that reader.varlen reads.
func varlen(v uint64) []byte {
	for n := range 8 {
		if v < 1<<(7*(n+1)) {
			var b [8]byte
			binary.LittleEndian.PutUint64(b[:], v<<(n+1)|(1<<n-1))
			return b[:n+1]
		}
	}
	return binary.LittleEndian.AppendUint64([]byte{0xff}, v)
}

func TestVarlen(t *testing.T) {
	for shift := range 64 {
		for _, v := range []uint64{1<<shift - 1, 1 << shift, 1<<shift + 1, math.MaxUint64 >> shift} {
			b := varlen(v)
			r := Reader{Rest: b}
			if got := r.varlen(); got != v || r.Bad || len(r.Rest) != 0 {
				t.Errorf("%d as %x reads %d, rest %x", v, b, got, r.Rest)
			}
			r = Reader{Rest: b[:len(b)-1]}
			r.varlen()
			if !r.Bad {
				t.Errorf("%x, one byte too short, is accepted", b)
			}
		}
	}
	// From an event of a real server.
	for text, want := range map[string]uint64{"5d04": 279, "83120b": 90704, "62": 0x31, "e503": 0xf9} {
		b, _ := hex.DecodeString(text)
		r := Reader{Rest: b}
		if got := r.varlen(); got != want {
			t.Errorf("%s reads %d, want %d", text, got, want)
		}
	}
	for v, want := range map[uint64]int64{
		0: 0, 1: -1, 2: 1, 3: -2, math.MaxUint64: math.MinInt64, math.MaxUint64 - 1: math.MaxInt64,
	} {
		r := Reader{Rest: varlen(v)}
		if got := r.varlenSigned(); got != want {
			t.Errorf("signed %d reads %d, want %d", v, got, want)
		}
	}
}

// taggedBody returns the body of a GTID_TAGGED event. Each field has its number and the bytes of
// its value.
func taggedBody(mustKnow uint64, fields ...[]byte) []byte {
	rest := append(varlen(mustKnow), bytes.Join(fields, nil)...)
	return append([]byte{1 << 1, byte(len(rest)+2) << 1}, rest...)
}

func TestParseGTIDTagged(t *testing.T) {
	field := func(n byte, value ...byte) []byte { return append([]byte{n << 1}, value...) }
	uuid := field(fieldUUID, bytes.Repeat([]byte{2}, 16)...)
	gno := field(fieldGNO, 5<<2)
	tag := field(fieldTag, append([]byte{3 << 1}, "Foo"...)...)
	seq := field(fieldSequenceNumber, 9<<2)
	future := field(fieldCommitGroupTicket+1, 1, 2, 3)
	for _, tc := range []struct {
		name string
		body []byte
		want string
	}{
		{"all", taggedBody(0, uuid, gno, tag, seq), "01010101-0101-0101-0101-010101010101:foo:5"},
		{"no tag", taggedBody(0, uuid, gno), "01010101-0101-0101-0101-010101010101:5"},
		{"later field", taggedBody(0, uuid, gno, tag, future), "01010101-0101-0101-0101-010101010101:foo:5"},
		{"later field that must not be ignored", taggedBody(fieldCommitGroupTicket+1, uuid, gno, tag, future), ""},
		{"no number", taggedBody(0, uuid, tag), ""},
		{"no UUID", taggedBody(0, gno, tag), ""},
		{"out of order", taggedBody(0, uuid, tag, gno), ""},
		{"twice", taggedBody(0, uuid, gno, gno), ""},
		{"number 0", taggedBody(0, uuid, field(fieldGNO, 0)), ""},
		{"number -1", taggedBody(0, uuid, field(fieldGNO, 1<<1)), ""},
		{"bad tag", taggedBody(0, uuid, gno, field(fieldTag, 2, '9')), ""},
		{"tag beyond the end", taggedBody(0, uuid, gno, field(fieldTag, 200, 'a')), ""},
		{"UUID of 300s", taggedBody(0, field(fieldUUID, bytes.Repeat(varlen(300), 16)...), gno), ""},
		{"empty", nil, ""},
		{"version 2", append([]byte{2 << 1}, taggedBody(0, uuid, gno)[1:]...), ""},
		{"too long", append(taggedBody(0, uuid, gno), 0), ""},
	} {
		g, err := ParseGTID(makeEvent(Header{Type: TypeGTIDTagged}, tc.body), ChecksumCRC32)
		if got := g.GTID.String(); got != tc.want || (err == nil) != (tc.want != "") {
			t.Errorf("%s: %q, %v, want %q", tc.name, got, err, tc.want)
		}
	}
	whole := taggedBody(0, uuid, gno, tag, seq)
	for n := range whole {
		if g, err := ParseGTID(makeEvent(Header{Type: TypeGTIDTagged}, whole[:n]), ChecksumCRC32); err == nil {
			t.Errorf("%d of %d bytes: %+v", n, len(whole), g)
		}
	}
}

// TestParseGTIDFields parses the fields that a real MySQL 9.7 wrote. The scenario had set the
// original commit times.
func TestParseGTIDFields(t *testing.T) {
	const original = 1234567890123456
	tr, events, _ := goldenEvents(t, "97-tagged")
	c, _ := tr.Checksum()
	seen := map[EventType]int{}
	for _, ev := range events {
		if h, _ := ParseHeader(ev); !h.Type.IsGTID() {
			continue
		}
		g, err := ParseGTID(ev, c)
		if err != nil {
			t.Fatal(err)
		}
		if g.ImmediateServerVersion/10000 != 9 || g.TransactionLength == 0 || g.SequenceNumber < 1 ||
			g.LastCommitted >= g.SequenceNumber || g.ImmediateCommitTime < 1.7e15 {
			t.Errorf("%+v", g)
		}
		if g.OriginalCommitTime == original {
			seen[EventType(ev[4])]++
		} else if g.OriginalCommitTime != g.ImmediateCommitTime {
			t.Errorf("original commit time %d of %+v", g.OriginalCommitTime, g)
		}
	}
	if seen[TypeGTID] != 1 || seen[TypeGTIDTagged] != 1 {
		t.Errorf("original commit time %d was seen %v times, want once in each kind of event", original, seen)
	}
}

func TestParseGTIDUntagged(t *testing.T) {
	fixed := make([]byte, 25)
	fixed[24], fixed[17] = 0, 5
	clock := append(bytes.Clone(fixed), 2, 1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0)
	for _, tc := range []struct {
		name string
		body []byte
		want *GTIDEvent
	}{
		{"5.6", fixed, &GTIDEvent{GTID: gtid.GTID{GNO: 5}}},
		{"5.7", clock, &GTIDEvent{GTID: gtid.GTID{GNO: 5}, LastCommitted: 1, SequenceNumber: 2}},
		{"8.0.1", append(bytes.Clone(clock), 9, 0, 0, 0, 0, 0, 0), &GTIDEvent{
			GTID: gtid.GTID{GNO: 5}, LastCommitted: 1, SequenceNumber: 2, ImmediateCommitTime: 9, OriginalCommitTime: 9,
		}},
		{"short", fixed[:24], nil},
		{"half a clock", clock[:30], nil},
		{"half a time", append(bytes.Clone(clock), 9), nil},
		{"no original time", append(bytes.Clone(clock), 9, 0, 0, 0, 0, 0, 0x80), nil},
		{"half a version", append(bytes.Clone(clock), 9, 0, 0, 0, 0, 0, 0, 50, 1), nil},
		{"number 0", make([]byte, 25), nil},
		{"number -1", bytes.Repeat([]byte{255}, 25), nil},
	} {
		g, err := ParseGTID(makeEvent(Header{Type: TypeGTID}, tc.body), ChecksumCRC32)
		if (err == nil) != (tc.want != nil) || err == nil && g != *tc.want {
			t.Errorf("%s: %+v, %v, want %+v", tc.name, g, err, tc.want)
		}
	}
}

func TestSmallEvents(t *testing.T) {
	small := func(typ EventType, body string) []byte { return makeEvent(Header{Type: typ}, []byte(body)) }
	i, err := ParseIncident(small(TypeIncident, "\x01\x00\x04lost"), ChecksumCRC32)
	if err != nil || i != (Incident{1, "lost"}) {
		t.Errorf("incident %+v, %v", i, err)
	}
	p, err := ParsePayloadHeader(
		small(TypeTransactionPayload, "\x02\x01\x00\x03\x03\xfc\xb6\x01\x01\x01\x03\x00abc"), ChecksumCRC32)
	if err != nil || p != (PayloadHeader{0, 0x1b6, 3, HeaderSize + 12}) {
		t.Errorf("payload %+v, %v", p, err)
	}
	for _, tc := range []struct {
		typ  EventType
		body string
	}{
		{TypeIncident, "\x01\x00\x05lost"},
		{TypeXID, "1234567"},
		{TypeXAPrepare, ""},
		{TypeXAPrepare, "\x00\x01\x00\x00\x00\x05\x00\x00\x00\x00\x00\x00\x00"},
		{TypeXAPrepare, "\x00\x01\x00\x00\x00\xff\xff\xff\xff\xff\xff\xff\xff"},
		{TypeTransactionPayload, ""},
		{TypeTransactionPayload, "\x02"},
		{TypeTransactionPayload, "\x02\x01\x00\x01\x01\x09\x00abc"},
		{TypeTransactionPayload, "\x01\x01\x03abc"},
	} {
		ev := small(tc.typ, tc.body)
		var err error
		switch tc.typ {
		case TypeIncident:
			_, err = ParseIncident(ev, ChecksumCRC32)
		case TypeXID:
			_, err = ParseXID(ev, ChecksumCRC32)
		case TypeXAPrepare:
			_, err = ParseXAPrepare(ev, ChecksumCRC32)
		case TypeTransactionPayload:
			_, err = ParsePayloadHeader(ev, ChecksumCRC32)
		}
		if !errors.Is(err, ErrMalformed) {
			t.Errorf("%s with body %q: got %v, want %v", tc.typ, tc.body, err, ErrMalformed)
		}
	}
}

// TestLargePreviousGTIDs uses an event of one megabyte, with 60,000 intervals. Such events are
// never split.
func TestLargePreviousGTIDs(t *testing.T) {
	var set gtid.Set
	for n := int64(1); n <= 120_000; n += 2 {
		set.Add(gtid.GTID{GNO: n})
	}
	ev := AppendPreviousGTIDs(nil, Header{Flags: FlagIgnorable}, set, false, ChecksumCRC32)
	got, err := ParsePreviousGTIDs(ev, ChecksumCRC32)
	if err != nil || !got.Equal(set) {
		t.Errorf("%d intervals, %v, want %d", got.Intervals(), err, set.Intervals())
	}
	var tr Tracker
	if _, err := tr.Next(makeStep(t, "FDE")); err != nil {
		t.Fatal(err)
	}
	if e, err := tr.Next(ev); err != nil || !e.Boundary {
		t.Errorf("%+v, %v", e, err)
	}
}
