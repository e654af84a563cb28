package wire

import (
	"bytes"
	"testing"
)

// TestMaskedGreeting: the capabilities show a MariaDB, whatever its version says.
func TestMaskedGreeting(t *testing.T) {
	const ownAt = len("\x0a5.7.99\x00") + 4 + 8 + 1 + 2 + 1 + 2 + 2 + 1 + 6
	for name, tc := range map[string]struct {
		capabilities uint32
		own          byte
		maria        bool
	}{
		"MySQL":   {advertised, 0, false},
		"a proxy": {advertised &^ ClientLongPassword, 0, false},
		"MariaDB": {advertised &^ ClientLongPassword, 0x1d, true},
	} {
		sent := Greeting{Version: "5.7.99", Nonce: bytes.Repeat([]byte{1}, nonceSize), Capabilities: tc.capabilities}
		p := sent.encode()
		p[ownAt] = tc.own
		if g, err := ParseGreeting(p); err != nil || g.IsMariaDB() != tc.maria {
			t.Errorf("%s: got %+v, %v", name, g, err)
		}
	}
}
