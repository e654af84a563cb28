package wire

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"testing"
)

// TestClearPassword: a token goes in clear text only to a server that has proven who it is.
func TestClearPassword(t *testing.T) {
	serverTLS, authorities := testTLS()
	token := bytes.Repeat([]byte("t"), 60<<10)
	for mode, want := range map[TLSMode]error{
		TLSPinned: nil, TLSRequired: ErrClearPassword, TLSPreferred: ErrClearPassword, TLSVerifyCA: ErrClearPassword,
		TLSVerifyIdentity: nil,
	} {
		got := make(chan []byte, 1)
		addr := scriptedServer(t, func(c *Conn) {
			defer close(got)
			c.r.exact = true
			say(c, greeting(offered|ClientSSL))
			if _, err := c.ReadPacket(maxLogin); err != nil { // the request for TLS
				return
			}
			if c.startTLS(context.Background(), serverTLS, true) != nil {
				return
			}
			if _, err := c.ReadPacket(maxLogin); err != nil {
				return
			}
			say(c, []byte("\xfe"+pluginClear+"\x00"))
			p, err := c.ReadPacket(1 << 20)
			if err != nil {
				return
			}
			got <- bytes.Clone(p)
			say(c, []byte{0, 0, 0, 2, 0, 0, 0})
		})
		cfg := clientConfig(addr, "u")
		cfg.TLSMode, cfg.ClearPassword, cfg.Password = mode, true, token
		cfg.CheckKey = func(context.Context, []*x509.Certificate) error { return nil }
		cfg.TLS = &tls.Config{RootCAs: authorities}
		c, err := Dial(testContext(t), cfg)
		if !errors.Is(err, want) {
			t.Errorf("%s: %v", mode, err)
		}
		if c != nil {
			_ = c.Close()
		}
		if p := <-got; (want == nil) != bytes.Equal(p, append(bytes.Clone(token), 0)) || want != nil && p != nil {
			t.Errorf("%s: the server got %d bytes", mode, len(p))
		}
	}
}
