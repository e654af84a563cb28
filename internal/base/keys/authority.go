package keys

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/base/machine"
	"kingbus/internal/base/textfile"
)

const (
	year = 365 * 24 * time.Hour
	// authorityValidity is long, because clients must be changed when their CA ends.
	authorityValidity = 20 * year
	nodeValidity      = year
	// renewBefore is how long before its end a certificate is renewed.
	renewBefore = 120 * 24 * time.Hour
	// nodeUnit is in the subject of each certificate that Issue creates. Operators can sign other
	// certificates with the same CA, and Renew must not replace those.
	nodeUnit = "kingbus node"
)

// Authority is the CA of a cluster. It signs the certificates that the nodes present to clients.
type Authority struct {
	Cert *x509.Certificate
	key  crypto.Signer
}

// NewAuthority generates a CA, and returns its certificate and its key in PEM form. For the choice of
// RSA, see New.
func NewAuthority(now time.Time) (cert, key []byte, err error) {
	private, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return nil, nil, fmt.Errorf("make CA key: %w", err)
	}
	// A client may trust several clusters, and finds a CA by its name.
	ca := template("kingbus cluster CA "+rand.Text()[:8], now)
	ca.NotAfter = now.Add(authorityValidity)
	ca.IsCA, ca.BasicConstraintsValid, ca.MaxPathLenZero = true, true, true
	ca.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	der, err := x509.CreateCertificate(rand.Reader, ca, ca, private.Public(), private)
	if err != nil {
		return nil, nil, fmt.Errorf("make CA certificate: %w", err)
	}
	return certificatePEM(der), rsaPEM(private), nil
}

// ParseAuthority returns the CA with a certificate and its key in PEM form.
func ParseAuthority(cert, key []byte) (*Authority, error) {
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("the CA of the cluster: %w", err)
	}
	signer, ok := pair.PrivateKey.(crypto.Signer)
	if !ok || !pair.Leaf.IsCA {
		return nil, fmt.Errorf("the CA of the cluster: %q cannot sign certificates", pair.Leaf.Subject)
	}
	return &Authority{pair.Leaf, signer}, nil
}

// LoadAuthority is ParseAuthority for two files.
func LoadAuthority(certFile, keyFile string) (*Authority, error) {
	cert, certErr := textfile.ReadPEM(certFile)
	key, keyErr := textfile.ReadPEM(keyFile)
	if err := errors.Join(certErr, keyErr); err != nil {
		return nil, fmt.Errorf("the CA of the cluster: %w", err)
	}
	return ParseAuthority(cert, key)
}

// PEM returns the certificate of the CA.
func (a *Authority) PEM() []byte { return certificatePEM(a.Cert.Raw) }

// Issue generates the key of a node, and a certificate for its names and addresses. Both are in PEM
// form.
func (a *Authority) Issue(hosts []string, now time.Time) (cert, key []byte, err error) {
	private, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return nil, nil, fmt.Errorf("make TLS key: %w", err)
	}
	leaf := a.nodeTemplate(hosts[0], now)
	addHosts(leaf, hosts)
	der, err := x509.CreateCertificate(rand.Reader, leaf, a.Cert, private.Public(), a.key)
	if err != nil {
		return nil, nil, fmt.Errorf("make the certificate of the node: %w", err)
	}
	return certificatePEM(der), rsaPEM(private), nil
}

func (a *Authority) nodeTemplate(name string, now time.Time) *x509.Certificate {
	leaf := template(name[:min(len(name), 64)], now) // the limit of X.509
	leaf.Subject.OrganizationalUnit = []string{nodeUnit}
	leaf.KeyUsage = x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment
	leaf.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	leaf.NotAfter = now.Add(nodeValidity)
	if leaf.NotAfter.After(a.Cert.NotAfter) {
		leaf.NotAfter = a.Cert.NotAfter
	}
	return leaf
}

// due reports whether a new certificate would be better. A certificate that
// is not valid yet was issued while the clock was ahead.
func (a *Authority) due(c *x509.Certificate, now time.Time) bool {
	if now.Before(a.Cert.NotBefore) || now.After(a.Cert.NotAfter) {
		return false
	}
	return now.Before(c.NotBefore) || c.NotAfter.Sub(now) < renewBefore && c.NotAfter.Before(a.Cert.NotAfter)
}

// Renew replaces the certificate at the beginning of a file, if this CA's Issue has created it and it
// ends soon. The key and the names stay the same, so one rename changes everything, and clients that
// have pinned the key go on working.
func (a *Authority) Renew(path string, now time.Time) (renewed bool, err error) {
	old, _, err := a.issued(path)
	if errors.Is(err, ErrNotIssued) {
		return false, nil
	}
	if err != nil || !a.due(old, now) {
		return false, err
	}
	err = a.Reissue(path, hostsOf(old), now)
	return err == nil, err
}

// ErrNotIssued is returned for a certificate that is not from Issue of this CA.
var ErrNotIssued = errors.New("kingbus has not issued this certificate")

// issued returns the certificate at the beginning of a file, and the rest of the file.
func (a *Authority) issued(path string) (c *x509.Certificate, rest []byte, err error) {
	text, err := textfile.ReadPEM(path)
	if err != nil {
		return nil, nil, err
	}
	if block, rest := pem.Decode(text); block != nil && block.Type == "CERTIFICATE" {
		if c, err = x509.ParseCertificate(block.Bytes); err != nil {
			return nil, nil, fmt.Errorf("%s: %w", path, err)
		}
		if slices.Contains(c.Subject.OrganizationalUnit, nodeUnit) && c.CheckSignatureFrom(a.Cert) == nil {
			return c, rest, nil
		}
	}
	return nil, nil, fmt.Errorf("%s: %w", path, ErrNotIssued)
}

// hostsOf returns the names and addresses of a certificate. That of its subject comes first.
func hostsOf(c *x509.Certificate) []string {
	hosts := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	i := max(0, slices.Index(hosts, c.Subject.CommonName))
	return slices.Concat(hosts[i:], hosts[:i])
}

// Hosts returns the names and addresses of the certificate in a file, or ErrNotIssued.
func (a *Authority) Hosts(path string) ([]string, error) {
	c, _, err := a.issued(path)
	if err != nil {
		return nil, err
	}
	return hostsOf(c), nil
}

// Reissue replaces the certificate in a file with one for hosts. The key stays the same.
func (a *Authority) Reissue(path string, hosts []string, now time.Time) error {
	old, rest, err := a.issued(path)
	if err != nil {
		return err
	}
	if len(hosts) == 0 {
		return fmt.Errorf("%s: a certificate needs a name or an address", path)
	}
	leaf := a.nodeTemplate(hosts[0], now)
	addHosts(leaf, hosts)
	der, err := x509.CreateCertificate(rand.Reader, leaf, a.Cert, old.PublicKey, a.key)
	if err == nil {
		err = machine.Replace(path, string(certificatePEM(der))+string(rest))
	}
	if err != nil {
		return fmt.Errorf("renew %s: %w", path, err)
	}
	return nil
}

func certificatePEM(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

// rsaPEM returns a key in the form that old programs can read, too.
func rsaPEM(key *rsa.PrivateKey) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})
}
