// Package certtest is the certificate authority of a site, for tests.
package certtest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"slices"
	"testing"
	"time"

	"kingbus/internal/mysql/wire"
)

// Lifetime is how long the certificate of a server is valid. That of a CA lasts ten times as long.
const Lifetime = 90 * 24 * time.Hour

// Identity is a key with its certificate. The zero value issues self-signed certificates.
type Identity struct {
	// Chain begins with the certificate, and ends with its root.
	Chain []*x509.Certificate
	key   *ecdsa.PrivateKey
}

// CA issues the certificate of another CA.
func (i Identity) CA(t testing.TB, name string) Identity {
	return i.sign(t, &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(10 * Lifetime),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	})
}

// Server issues a certificate for some host names and IP addresses.
func (i Identity) Server(t testing.TB, names ...string) Identity {
	c := &x509.Certificate{Subject: pkix.Name{CommonName: "server"}, NotAfter: time.Now().Add(Lifetime)}
	for _, name := range names {
		if ip := net.ParseIP(name); ip != nil {
			c.IPAddresses = append(c.IPAddresses, ip)
		} else {
			c.DNSNames = append(c.DNSNames, name)
		}
	}
	return i.sign(t, c)
}

func (i Identity) sign(t testing.TB, c *x509.Certificate) Identity {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	parent, signer := c, key
	if i.key != nil {
		parent, signer = i.Chain[0], i.key
	}
	c.NotBefore = time.Now().Add(-time.Hour)
	raw, err := x509.CreateCertificate(rand.Reader, c, parent, key.Public(), signer)
	if err == nil {
		c, err = x509.ParseCertificate(raw)
	}
	if err != nil {
		t.Fatal(err)
	}
	return Identity{slices.Concat([]*x509.Certificate{c}, i.Chain), key}
}

// Key returns the fingerprint of the key.
func (i Identity) Key() string { return wire.KeyFingerprint(i.Chain[0]) }

// PEM returns the certificate and its private key, without the CAs.
func (i Identity) PEM() string {
	private, _ := x509.MarshalPKCS8PrivateKey(i.key) // it knows this curve
	key := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})
	return wire.EncodeCertificates(i.Chain[:1]) + string(key)
}
