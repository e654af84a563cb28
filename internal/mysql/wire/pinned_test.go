package wire

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"strings"
	"testing"
)

// TestPinned: a server whose key is refused does not get the password.
func TestPinned(t *testing.T) {
	serverTLS, _ := testTLS()
	cert, err := x509.ParseCertificate(serverTLS.Certificates[0].Certificate[0])
	if err != nil {
		t.Fatal(err)
	}
	known := KeyFingerprint(cert)
	srv := startServer(t, AcceptorConfig{
		Accounts: accounts{"u": {Verifier: verifier(t, secret, VerifierForms{})}}, TLS: serverTLS,
	})
	other := errors.New("another key")
	cfg := clientConfig(srv.addr, "u")
	cfg.TLSMode = TLSPinned
	if _, err := Dial(testContext(t), cfg); err == nil {
		t.Error("no CheckKey, but a trusted certificate")
	}
	if err := <-srv.failures; IsCode(err, ErAccessDenied) {
		t.Errorf("the server got as far as the login: %v", err)
	}
	cfg.CheckKey = func(_ context.Context, chain []*x509.Certificate) error {
		fingerprint := KeyFingerprint(chain[0])
		if fingerprint != known {
			return other
		}
		return nil
	}
	c, err := Dial(testContext(t), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	<-srv.sessions
	known = "sha256:00"
	if _, err := Dial(testContext(t), cfg); !errors.Is(err, other) {
		t.Errorf("another key: %v", err)
	}
	if err := <-srv.failures; !strings.Contains(err.Error(), "'untrusted-key'@'127.0.0.1' (using password: NO)") {
		t.Errorf("want a complete login without the account and its password: %v", err)
	}
	bare := startServer(t, AcceptorConfig{Accounts: accounts{}})
	cfg.Address = bare.addr
	if _, err := Dial(testContext(t), cfg); !errors.Is(err, ErrTLSRequired) {
		t.Errorf("without TLS: %v", err)
	}
	if cfg, err := clientTLS(&tls.Config{}, TLSPinned, "h"); err != nil ||
		cfg.VerifyConnection(tls.ConnectionState{PeerCertificates: []*x509.Certificate{{}}}) != nil {
		t.Errorf("%v", err)
	}
}
