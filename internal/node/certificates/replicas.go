package certificates

import (
	"crypto/x509"
	"encoding/pem"
	"slices"

	"kingbus/internal/base/keys"
	"kingbus/internal/base/textfile"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/mysql/wire"
)

// ToReplicas names those who see the certificate of the MySQL port.
const ToReplicas = "replicas"

// CA returns the certificate of the cluster's CA, or nil if the node has none.
func (c *Set) CA() (*x509.Certificate, error) {
	if c.Settings.CA.Cert == "" {
		return nil, nil //nolint:nilnil // a node without `kingbus init` has none
	}
	text, err := textfile.ReadPEM(c.Settings.CA.Cert)
	if err != nil {
		return nil, err
	}
	var der []byte
	if block, _ := pem.Decode(text); block != nil {
		der = block.Bytes
	}
	return x509.ParseCertificate(der)
}

// ForReplicas returns whether the cluster's CA verifies this node for a replica that connects to a host. It returns
// nil if that is unknown.
func (c *Set) ForReplicas(host string) *fleet.NodeCA {
	ca, err := c.CA() // Renew logs the error
	i := slices.IndexFunc(c.shown, func(s shown) bool { return s.to == ToReplicas })
	if err != nil || i < 0 {
		return nil
	}
	leaf := keys.PresentTLS(c.shown[i].tls).Certificates[0].Leaf
	if ca == nil || leaf == nil {
		return &fleet.NodeCA{}
	}
	roots := x509.NewCertPool()
	roots.AddCert(ca)
	if _, err := leaf.Verify(x509.VerifyOptions{Roots: roots}); err != nil {
		return &fleet.NodeCA{}
	}
	out := &fleet.NodeCA{CA: wire.KeyFingerprint(ca)}
	if leaf.VerifyHostname(host) != nil {
		out.Lacks = host
	}
	return out
}
