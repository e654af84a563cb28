package install

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"os"
	"time"

	"kingbus/internal/mysql/wire"
)

// certificate is self-signed, because the cluster pins its key.
type certificate struct {
	key, cert   string // PEM
	fingerprint string
}

// completeCertificate creates the parts that are "". An interrupted run can leave a key without its certificate.
func completeCertificate(key, cert string) (certificate, error) {
	if key == "" && cert == "" {
		private, err := rsa.GenerateKey(rand.Reader, 3072)
		if err != nil {
			return certificate{}, err
		}
		key = string(
			pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(private)}),
		)
	}
	if cert == "" {
		der, err := selfSigned(key)
		if err != nil {
			return certificate{}, err
		}
		cert = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	}
	pair, err := tls.X509KeyPair([]byte(cert), []byte(key))
	if err != nil {
		return certificate{}, err
	}
	return certificate{key, cert, wire.KeyFingerprint(pair.Leaf)}, nil
}

func selfSigned(key string) ([]byte, error) {
	var private any
	if block, _ := pem.Decode([]byte(key)); block != nil {
		if private, _ = x509.ParsePKCS8PrivateKey(block.Bytes); private == nil { // openssl writes either form
			if older, err := x509.ParsePKCS1PrivateKey(block.Bytes); err == nil {
				private = older
			}
		}
	}
	signer, ok := private.(crypto.Signer)
	if !ok {
		return nil, errors.New("the key cannot be read")
	}
	host, _ := os.Hostname() // nothing verifies the name
	c := &x509.Certificate{
		Subject:   pkix.Name{CommonName: host[:min(len(host), 64)]},
		NotBefore: time.Now().AddDate(0, 0, -1), NotAfter: time.Now().AddDate(10, 0, 0),
	}
	return x509.CreateCertificate(rand.Reader, c, c, signer.Public(), signer)
}
