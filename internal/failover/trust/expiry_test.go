package trust

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"
	"time"

	"kingbus/internal/failover/logins"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/follow"
	"kingbus/test/kit/bubble"
)

const oneDay = 24 * time.Hour

// newCA returns the file of a CA for 200 days, and a function that issues certificates with new keys for 90 days.
func newCA(t *testing.T) (file string, issue func() []*x509.Certificate) {
	public, private, _ := ed25519.GenerateKey(nil)
	ca := &x509.Certificate{
		Subject: pkix.Name{CommonName: "ca"}, IsCA: true, BasicConstraintsValid: true,
		NotAfter: time.Now().Add(200 * oneDay),
	}
	sign := func(template *x509.Certificate, key ed25519.PublicKey) *x509.Certificate {
		raw, _ := x509.CreateCertificate(rand.Reader, template, ca, key, private)
		cert, err := x509.ParseCertificate(raw)
		if err != nil {
			t.Fatal(err)
		}
		return cert
	}
	file = filepath.Join(t.TempDir(), "ca.pem")
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: sign(ca, public).Raw})
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return file, func() []*x509.Certificate {
		key, _, _ := ed25519.GenerateKey(nil)
		leaf := &x509.Certificate{Subject: pkix.Name{CommonName: "mysql"}, NotAfter: time.Now().Add(90 * oneDay)}
		return []*x509.Certificate{sign(leaf, key)}
	}
}

// TestLifeOfCertificate: the source gets a CA, and its certificates are renewed and expire.
func TestLifeOfCertificate(t *testing.T) {
	for name, tc := range map[string]struct {
		link wire.TLSMode
		pins bool
	}{
		"pinned":                         {wire.TLSPinned, true},
		"pinned, with a CA for the link": {wire.TLSVerifyCA, true},
		"verify-ca":                      {wire.TLSVerifyCA, false},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			formerCA, former := newCA(t)
			ca, issue := newCA(t)
			_, stranger := newCA(t)
			db1, trust := mysqlctl.Server{Name: "db1", Host: "db1", Port: 1}, trustFor(tc.link, formerCA)
			trust.pins = func(string) bool { return tc.pins }
			trust.servers = func() ([]mysqlctl.Server, error) { return []mysqlctl.Server{db1}, nil }
			expect := func(chain []*x509.Certificate, link, manages, warns bool) {
				t.Helper()
				for purpose, want := range []bool{dialer.Read: link, dialer.Manage: manages, dialer.Reserved: manages} {
					target := dialer.Target{Purpose: dialer.Purpose(purpose), CA: db1.CA}
					if err := shows(t, trust, "db1", target, chain); (err == nil) != want {
						t.Fatalf("purpose %d: %v", purpose, err)
					}
				}
				if end := trust.Expiring("db1:1"); end.IsZero() == warns {
					t.Fatalf("the certificate ends at %v", end)
				}
			}
			first, second, unused := former(), issue(), issue()
			expect(first, true, true, false)
			expect(second, false, false, false)
			db1.CA = ca
			expect(first, true, false, false)
			expect(second, true, true, false)
			expect(stranger(), false, false, false)
			if keys, _ := trust.follow.Keys("db1:1"); keys != (follow.Keys{Key: wire.KeyFingerprint(second[0])}) {
				t.Fatalf("an older node would refuse the new key: %+v", keys)
			}
			time.Sleep(80 * oneDay)
			expect(second, true, true, true)
			time.Sleep(20 * oneDay)
			expect(second, tc.pins, tc.pins, true)
			expect(unused, false, false, true)
			expect(issue(), true, true, false)
			time.Sleep(90 * oneDay)
			expect(issue(), true, true, true) // the CA ends first
		})
	}
}

// TestSignedNeedsIdentity: the server's CA does not replace a check of the host name.
func TestSignedNeedsIdentity(t *testing.T) {
	ca, issue := newCA(t)
	var strict, token logins.Following
	strict.Source.TLS = wire.TLSVerifyIdentity
	token.Source.TLS, token.Source.PasswordCommand = wire.TLSPinned, "token"
	for _, f := range []logins.Following{strict, token} {
		if signedByCA(&f, ca, "db1:1", issue()) || !signedByCA(&f, ca, "mysql:1", issue()) {
			t.Errorf("%v ignores the name", f.Source.TLS)
		}
	}
}

// TestExpiryAtUnmanagedSource: without a managing account, the logins of the link renew the pinned key.
func TestExpiryAtUnmanagedSource(t *testing.T) {
	for name, pins := range map[string]bool{"pinned": true, "verify-ca": false} {
		bubble.Run(t, name, func(t *testing.T) {
			ca, issue := newCA(t)
			_, stranger := newCA(t)
			trust := trustFor(wire.TLSVerifyCA, ca)
			trust.pins = func(string) bool { return pins }
			trust.servers = func() ([]mysqlctl.Server, error) { return nil, nil }
			expect := func(host string, chain []*x509.Certificate, trusted bool) {
				t.Helper()
				if err := shows(t, trust, host, dialer.Target{Purpose: dialer.Read}, chain); (err == nil) != trusted {
					t.Fatalf("got %v", err)
				}
			}
			replaced, last, other, foreign := issue(), issue(), issue(), stranger()
			expect("db1", replaced, true)
			expect("db1", last, true)
			expect("db1", foreign, false)
			expect("r1", other, true)
			time.Sleep(100 * oneDay)
			expect("db1", last, pins)
			for _, chain := range [][]*x509.Certificate{replaced, other, foreign} {
				expect("db1", chain, false)
			}
			expect("db1", issue(), true)
		})
	}
}
