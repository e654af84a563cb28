package primaryproxy

import (
	"bytes"
	"slices"
	"testing"
	"time"
)

// packet returns a MySQL packet of n bytes that begins with kind.
func packet(kind byte, n int) []byte {
	b := append([]byte{byte(n), byte(n >> 8), byte(n >> 16), 1}, make([]byte, n)...)
	b[packetHeader] = kind
	return b
}

func sslRequest() []byte {
	b := packet(0, 32)
	b[packetHeader+1] = 1 << 3
	return b
}

func record(kind byte, n int) []byte {
	return append([]byte{kind, 3, 3, byte(n >> 8), byte(n)}, make([]byte, n)...)
}

// TestHandshake has the turns of logins: the source begins. Each one arrives whole, and byte by byte.
func TestHandshake(t *testing.T) {
	greeting, login := packet(10, 74), packet(1, 180)
	data := func(content int) []byte { return record(dataRecord, content+overhead13) }
	hello := [][]byte{greeting, append(sslRequest(), record(handshakeRecord, 500)...), record(handshakeRecord, 90)}
	tls13 := func(turns ...[]byte) [][]byte { return slices.Concat(hello, turns) }
	finished := append(record(20, 1), record(dataRecord, maxFinished)...)
	login13 := append(bytes.Clone(finished), data(200)...)
	login12 := slices.Concat(record(20, 1), record(handshakeRecord, 40), record(dataRecord, 200))
	for name, c := range map[string]struct {
		turns [][]byte
		want  string
	}{
		"no greeting":            {nil, "waits"},
		"silent client":          {[][]byte{greeting}, "stalled"},
		"half a login":           {[][]byte{greeting, login[:100]}, "stalled"},
		"slow source":            {[][]byte{greeting, login}, "waits"},
		"other method":           {[][]byte{greeting, login, packet(0xfe, 44)}, "stalled"},
		"no public key":          {[][]byte{greeting, login, packet(1, 2)}, "stalled"},
		"login":                  {[][]byte{greeting, login, append(packet(1, 2), packet(okPacket, 7)...)}, "over"},
		"request for TLS":        {[][]byte{greeting, sslRequest()}, "stalled"},
		"slow source with TLS":   {hello[:2], "waits"},
		"half of TLS":            {hello, "stalled"},
		"no login after TLS":     {tls13(finished, data(57)), "stalled"},
		"other method with TLS":  {tls13(login13, append(data(57), data(authSwitch)...)), "stalled"},
		"no password with TLS":   {tls13(login13, data(moreData)), "stalled"},
		"login with TLS":         {tls13(login13, append(data(moreData), data(30)...)), "likely"},
		"session state with TLS": {tls13(login13, data(30)), "settled"},
		"result of that length":  {tls13(login13, data(30), data(20), data(authSwitch)), "likely"},
		"TLS 1.2, other method":  {tls13(login12, record(dataRecord, authSwitch+24)), "stalled"},
		"TLS 1.2, login":         {tls13(login12, record(dataRecord, plainOK+24)), "likely"},
	} {
		for _, size := range []int{1, 1 << 20} {
			var h handshake
			now := time.Now()
			for i, turn := range c.turns {
				now = now.Add(time.Millisecond)
				for piece := range slices.Chunk(turn, size) {
					[]func([]byte, time.Time){h.fromServer, h.fromClient}[i%2](piece, now)
				}
			}
			h.replies, now = 0, now.Add(time.Second)
			got := "waits"
			switch {
			case h.over():
				got = "over"
			case h.stalled(now, minStallTime):
				got = "stalled"
			case h.likely:
				got = "likely"
			case h.settled(now):
				got = "settled"
			}
			if got != c.want {
				t.Errorf("%s, in pieces of %d: %s, want %s", name, size, got, c.want)
			}
		}
	}
}

func FuzzHandshake(f *testing.F) {
	f.Add(packet(10, 74), sslRequest(), record(dataRecord, 23))
	f.Add(packet(errorPacket, 20), packet(1, 100), packet(okPacket, 7))
	f.Fuzz(func(t *testing.T, greeting, request, reply []byte) {
		var h handshake
		h.fromServer(greeting, time.Time{})
		h.fromClient(request, time.Time{})
		h.fromServer(reply, time.Time{})
		if h.accepted && h.requests == 0 {
			t.Error("a login is accepted that the client has not sent")
		}
		statusOf(reply)
		new(framing).replyOf(reply, false)
	})
}
