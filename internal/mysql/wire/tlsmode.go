package wire

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/textfile"
)

// TLSMode says how a client uses TLS. The names are those of MySQL's --ssl-mode.
type TLSMode int

const (
	// TLSPreferred uses TLS if the server offers it. It does not protect against an attacker who
	// can change the server's messages. Even so, a password is never sent in clear text.
	TLSPreferred TLSMode = iota
	// TLSDisabled never uses TLS.
	TLSDisabled
	// TLSRequired fails without TLS. It accepts every certificate.
	TLSRequired
	// TLSPinned fails without TLS, and if ClientConfig.CheckKey refuses the public key in the
	// server's certificate. It does not check who issued the certificate.
	TLSPinned
	// TLSVerifyCA also requires a certificate signed by one of the given CAs.
	TLSVerifyCA
	// TLSVerifyIdentity also requires that the certificate was issued for the host in the address.
	TLSVerifyIdentity
)

var tlsModes = [...]string{"preferred", "disabled", "required", "pinned", "verify-ca", "verify-identity"}

func (m TLSMode) String() string {
	if m < 0 || int(m) >= len(tlsModes) {
		return fmt.Sprintf("TLSMode(%d)", int(m))
	}
	return tlsModes[m]
}

// ParseTLSMode parses the names above, in upper or lower case, with '-' or '_'.
func ParseTLSMode(s string) (TLSMode, error) {
	name := strings.ReplaceAll(strings.ToLower(s), "_", "-")
	if m := slices.Index(tlsModes[:], name); m >= 0 {
		return TLSMode(m), nil
	}
	return 0, fmt.Errorf("TLS mode %q is not one of %s", s, strings.Join(tlsModes[:], ", "))
}

// TLSFiles names PEM files. Each is optional, but a certificate and its key must be given together.
type TLSFiles struct {
	CA, Cert, Key string
	// MinVersion is the oldest TLS version to accept; tls.VersionTLS12 if zero. MySQL 5.5 and 5.6
	// may support only tls.VersionTLS10 or 11, with RSA keys.
	MinVersion uint16
}

// LoadClientTLS returns the configuration of a client. RootCAs has the CA, and Certificates the
// certificate to show to the server. If versions before 1.2 are allowed, 1.3 is not, because MySQL
// 5.6 closes the connection of a client that offers it.
func LoadClientTLS(f TLSFiles) (*tls.Config, error) {
	cfg, pool, err := f.load()
	if err != nil {
		return nil, err
	}
	cfg.RootCAs = pool
	if cfg.MinVersion < tls.VersionTLS12 {
		cfg.MaxVersion = tls.VersionTLS12
	}
	return cfg, nil
}

// LoadServerTLS returns the configuration of a server. Clients need no certificate. If a CA is
// given and a client shows a certificate, that CA must have signed it.
func LoadServerTLS(f TLSFiles) (*tls.Config, error) {
	cfg, pool, err := f.load()
	if err != nil {
		return nil, err
	}
	if len(cfg.Certificates) == 0 {
		return nil, errors.New("wire: a TLS server needs a certificate and its key")
	}
	if pool != nil {
		cfg.ClientCAs, cfg.ClientAuth = pool, tls.VerifyClientCertIfGiven
	}
	return cfg, nil
}

func (f TLSFiles) load() (*tls.Config, *x509.CertPool, error) {
	cfg := &tls.Config{MinVersion: f.MinVersion}
	if cfg.MinVersion == 0 {
		cfg.MinVersion = tls.VersionTLS12
	}
	if cfg.MinVersion < tls.VersionTLS12 {
		cfg.CipherSuites = allCipherSuites()
	}
	if (f.Cert == "") != (f.Key == "") {
		return nil, nil, errors.New("wire: a TLS certificate and its key must be given together")
	}
	if f.Cert != "" {
		pair, err := textfile.ReadKeyPair(f.Cert, f.Key)
		if err != nil {
			return nil, nil, fmt.Errorf("wire: TLS certificate: %w", err)
		}
		cfg.Certificates = []tls.Certificate{pair}
	}
	if f.CA == "" {
		return cfg, nil, nil
	}
	pool, err := textfile.ReadCertPool(f.CA)
	if err != nil {
		return nil, nil, fmt.Errorf("wire: TLS CA: %w", err)
	}
	return cfg, pool, nil
}

// Paths returns the paths of the files, "" for those that are not given.
func (f TLSFiles) Paths() []string { return []string{f.Cert, f.Key, f.CA} }

// allCipherSuites also returns the suites that Go leaves out by default, such as RSA key exchange.
// Servers that need TLS 1.0 support few others.
func allCipherSuites() []uint16 {
	var ids []uint16
	for _, s := range tls.CipherSuites() {
		ids = append(ids, s.ID)
	}
	for _, s := range tls.InsecureCipherSuites() {
		ids = append(ids, s.ID)
	}
	return ids
}

// clientTLS returns the configuration for one server in the given mode. base may be nil.
func clientTLS(base *tls.Config, mode TLSMode, host string) (*tls.Config, error) {
	cfg := &tls.Config{MinVersion: tls.VersionTLS12}
	if base != nil {
		cfg = base.Clone()
	}
	if cfg.ServerName == "" {
		cfg.ServerName = host
	}
	// Go can neither check only the CA nor use the common name. So our own check replaces Go's.
	cfg.InsecureSkipVerify = true
	if mode == TLSVerifyCA && cfg.RootCAs == nil {
		return nil, errNoCA
	}
	roots, name := cfg.RootCAs, cfg.ServerName
	cfg.VerifyConnection = func(s tls.ConnectionState) error { return mode.Verify(s.PeerCertificates, roots, name) }
	return cfg, nil
}

var errNoCA = errors.New("wire: TLS mode verify-ca needs a CA")

// ErrUntrusted matches the errors for a server that has responded, but has not proven who it is.
var ErrUntrusted = errors.New("the server is not trusted")

// untrustedError has the text of its cause, and matches ErrUntrusted.
type untrustedError struct{ error }

func (e untrustedError) Unwrap() []error { return []error{e.error, ErrUntrusted} }

// Verify checks the certificates that a server at host has shown. chain is empty without TLS. roots are
// those of the system if nil. Verify knows no pinned keys.
func (m TLSMode) Verify(chain []*x509.Certificate, roots *x509.CertPool, host string) error {
	switch {
	case m >= TLSRequired && len(chain) == 0:
		return untrustedError{ErrTLSRequired}
	case m < TLSVerifyCA:
		return nil
	case m == TLSVerifyCA && roots == nil:
		return errNoCA
	}
	_, err := pathsTo(roots, chain)
	if err == nil && m == TLSVerifyIdentity {
		err = verifyName(chain[0], host)
	}
	if err != nil {
		return untrustedError{err}
	}
	return nil
}

func pathsTo(roots *x509.CertPool, chain []*x509.Certificate) ([][]*x509.Certificate, error) {
	opts := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
	for _, c := range chain[1:] {
		opts.Intermediates.AddCert(c)
	}
	return chain[0].Verify(opts)
}

// Expired reports whether a verification has failed because a certificate is no longer valid, or not yet.
func Expired(err error) bool {
	invalid, ok := errors.AsType[x509.CertificateInvalidError](err)
	return ok && invalid.Reason == x509.Expired
}

// ValidUntil returns when roots stop verifying a chain, because the certificate or one of its CAs expires. If they
// do not verify it now, it returns the first end that it knows. chain must not be empty.
func ValidUntil(chain []*x509.Certificate, roots *x509.CertPool) (end time.Time) {
	paths, err := pathsTo(roots, chain)
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Cert != nil {
		return invalid.Cert.NotAfter
	}
	if err != nil {
		return chain[0].NotAfter
	}
	for _, path := range paths {
		first := slices.MinFunc(path, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		if first.NotAfter.After(end) {
			end = first.NotAfter
		}
	}
	return end
}

// KeyFingerprint returns the fingerprint of a certificate's public key. It stays the same if the
// certificate is renewed with the same key.
func KeyFingerprint(cert *x509.Certificate) string {
	return fmt.Sprintf("sha256:%x", sha256.Sum256(cert.RawSubjectPublicKeyInfo))
}

// verifyName checks that a certificate was issued for the host. Without alternative names, the common name counts.
func verifyName(cert *x509.Certificate, name string) error {
	err := cert.VerifyHostname(name)
	if len(cert.DNSNames)+len(cert.IPAddresses) == 0 && HasName(Names(cert), name) {
		return nil
	}
	return err
}
