package node

import (
	"context"
	"crypto/x509"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"kingbus/internal/base/keys"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/node/certificates"
	"kingbus/internal/settings/config"
	"kingbus/test/kit/bubble"
)

// TestRenewal: a node renews an expired certificate at its start, and later ones before they end. It
// presents them without a restart.
func TestRenewal(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		dir, installed := t.TempDir(), time.Now().Add(-400*day)
		write := func(name string, text []byte) string {
			path := filepath.Join(dir, name)
			if err := os.WriteFile(path, text, 0o600); err != nil {
				t.Fatal(err)
			}
			return path
		}
		caCert, caKey, err := keys.NewAuthority(installed)
		if err != nil {
			t.Fatal(err)
		}
		cfg := &config.Config{CA: config.CA{Cert: write("ca.pem", caCert), Key: write("ca-key.pem", caKey)}}
		n := &Process{cfg: cfg, log: slog.New(slog.DiscardHandler)}
		n.certificates = &certificates.Set{Settings: cfg, Log: n.log}
		ca, err := n.certificates.Authority()
		if err != nil {
			t.Fatal(err)
		}
		cert, key, err := ca.Issue([]string{"k1"}, installed)
		if err != nil {
			t.Fatal(err)
		}
		cfg.TLS = wire.TLSFiles{Cert: write("node.pem", cert), Key: write("node-key.pem", key)}
		n.renewCertificates()
		defer func() { _ = n.stops[0].stop(context.Background()) }()           // it returns no error
		if err := os.Chtimes(cfg.TLS.Cert, installed, installed); err != nil { // the times of files are not virtual
			t.Fatal(err)
		}
		presented, err := n.certificates.ServerTLS(cfg.TLS, "replicas")
		if err != nil {
			t.Fatal(err)
		}
		roots := x509.NewCertPool()
		roots.AddCert(ca.Cert)
		for _, pause := range []time.Duration{0, 246 * day} {
			time.Sleep(pause)
			leaf := keys.PresentTLS(presented).Certificates[0].Leaf
			_, err := leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: "k1"})
			if err != nil || time.Until(leaf.NotAfter) < 360*day {
				t.Errorf("at %s, the certificate ends at %s: %v", time.Now(), leaf.NotAfter, err)
			}
		}
	})
}
