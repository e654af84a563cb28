package node

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"time"

	"kingbus/internal/admin"
	"kingbus/internal/keys"
	"kingbus/internal/mysql/wire"
)

const (
	// expiresSoon is how long before the expiry of a certificate the daily warnings begin.
	expiresSoon = 30 * 24 * time.Hour
	warnEvery   = 24 * time.Hour
)

// shown is a certificate that this node presents, and the kind of peers that see it.
type shown struct {
	to  string
	tls *tls.Config // may come from keys.ReloadTLS
}

// serverTLS returns the TLS configuration for clients, with the certificate in files. Changed files
// take effect at the next login.
func (n *Node) serverTLS(files wire.TLSFiles, to string) (*tls.Config, error) {
	cfg, err := n.reloadTLS(files, to, func() (*tls.Config, error) { return wire.LoadServerTLS(files) })
	if err != nil {
		return nil, fmt.Errorf("TLS towards %s: %w", to, err)
	}
	return cfg, nil
}

// reloadTLS returns the configuration that load reads from files. Changed files take effect at the
// next handshake.
func (n *Node) reloadTLS(files wire.TLSFiles, to string, load func() (*tls.Config, error)) (*tls.Config, error) {
	return keys.ReloadTLS(files.Paths(), load, func(leaf *x509.Certificate, err error) {
		if err != nil {
			n.log.Error("cannot use the new certificate; keeping the old one", "to", to, "error", err)
			return
		}
		n.log.Info("using a new certificate", "to", to, "not_after", leaf.NotAfter)
		n.warnOfExpiry(admin.Certificate{To: to, NotAfter: leaf.NotAfter})
	})
}

// certificates returns the certificates that the node currently presents.
func (n *Node) certificates() []admin.Certificate {
	var out []admin.Certificate
	for _, s := range n.shown {
		if leaf := keys.PresentTLS(s.tls).Certificates[0].Leaf; leaf != nil {
			out = append(out, admin.Certificate{To: s.to, NotAfter: leaf.NotAfter})
		}
	}
	return out
}

func (n *Node) warnOfExpiry(c admin.Certificate) {
	if time.Until(c.NotAfter) < expiresSoon {
		n.log.Warn("a certificate expires soon, or has expired", "to", c.To, "not_after", c.NotAfter,
			"next_step", "replace the files; the node reads them without a restart")
	}
}

// watchCertificates logs warnings about certificates that expire soon, now and once a day.
func (n *Node) watchCertificates() error {
	n.repeat("certificates", warnEvery, func(context.Context) {
		for _, c := range n.certificates() {
			n.warnOfExpiry(c)
		}
	})
	return nil
}
