package binlog

import (
	"strings"
	"testing"
)

// connectionOf returns the connection of a GTID event with some bytes from flags2 on.
func connectionOf(rest string) uint32 {
	ev := append(make([]byte, HeaderSize+12), rest...)
	Header{Type: TypeMariaGTID, Length: uint32(len(ev))}.Put(ev)
	return MariaConnection(ev, ChecksumNone)
}

func TestMariaConnection(t *testing.T) {
	const seven = "\x07\x00\x00\x00"
	for rest, want := range map[string]uint32{
		"\x00\x10" + seven: 7, "\x02commitid\x10" + seven: 7, "\x40form\x02\x01abc\x11e" + seven: 7,
		"\x01\x14sequence" + seven: 7, strings.Repeat("\x00", 7): 0, "\x02commitid": 0, "\x00\x10\x07": 0,
	} {
		if got := connectionOf(rest); got != want {
			t.Errorf("%q: %d, want %d", rest, got, want)
		}
	}
}

func FuzzMariaConnection(f *testing.F) {
	f.Add("\x42commitidform\x02\x01abc\x11e1234")
	f.Fuzz(func(t *testing.T, rest string) {
		if id := connectionOf(rest); id != 0 && connectionOf(rest+"more") != id {
			t.Error("later fields change the connection")
		}
	})
}
