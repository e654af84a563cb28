package wire

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"net"
	"slices"
	"strings"
)

// ParseCertificates returns the certificates in a PEM text. It skips all else, such as a private key.
func ParseCertificates(text []byte) (all []*x509.Certificate) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			all = append(all, cert)
		}
	}
	return all
}

// EncodeCertificates returns certificates as PEM.
func EncodeCertificates(all []*x509.Certificate) (text string) {
	for _, cert := range all {
		text += string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw}))
	}
	return text
}

// Pool returns a pool with some certificates. Without any, it verifies nothing.
func Pool(all []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, cert := range all {
		pool.AddCert(cert)
	}
	return pool
}

// SelfSigned reports whether a certificate names itself as its issuer.
func SelfSigned(cert *x509.Certificate) bool { return bytes.Equal(cert.RawIssuer, cert.RawSubject) }

// Generated reports whether a certificate is from the CA that a MySQL creates for itself.
func Generated(cert *x509.Certificate) bool {
	return strings.HasSuffix(cert.Issuer.CommonName, "_Auto_Generated_CA_Certificate")
}

// OfSite reports whether a certificate is from a CA of the site, and not one that its server has made.
func OfSite(cert *x509.Certificate) bool { return !SelfSigned(cert) && !Generated(cert) }

// Names returns the host names and IP addresses of a certificate. Like MySQL's clients (X509_check_host), it uses the
// common name if no alternative name is a host name. Certificates for databases are often made by hand in this way.
// A common name may not have wildcards.
func Names(cert *x509.Certificate) []string {
	names := slices.Clone(cert.DNSNames)
	for _, ip := range cert.IPAddresses {
		names = append(names, ip.String())
	}
	if common := cert.Subject.CommonName; len(cert.DNSNames) == 0 && common != "" &&
		!strings.Contains(common, "*") && !slices.Contains(names, common) {
		return append(names, common)
	}
	return names
}

// HasName reports whether a result of Names is valid for a host.
func HasName(names []string, host string) bool {
	cert := x509.Certificate{DNSNames: names}
	for _, name := range names {
		if ip := net.ParseIP(name); ip != nil {
			cert.IPAddresses = append(cert.IPAddresses, ip)
		}
	}
	return cert.VerifyHostname(host) == nil
}
