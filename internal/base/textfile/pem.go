package textfile

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
)

// ReadPEM is ReadTrimmed for the parsers of certificates and keys.
func ReadPEM(path string) ([]byte, error) {
	text, err := ReadTrimmed(path)
	return []byte(text), err
}

// ReadKeyPair reads a certificate and its private key from PEM files.
func ReadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := ReadPEM(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := ReadPEM(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// ReadCertPool reads the certificates in a PEM file, or in a directory that `openssl rehash` has indexed. There
// must be at least one.
func ReadCertPool(path string) (*x509.CertPool, error) {
	pool, found := x509.NewCertPool(), false
	for _, file := range certificateFiles(path) {
		text, err := ReadPEM(file)
		if err != nil {
			return nil, err
		}
		found = pool.AppendCertsFromPEM(text) || found
	}
	if !found {
		return nil, fmt.Errorf("no certificate found in %s: it must be PEM, with the lines BEGIN CERTIFICATE and "+
			"END CERTIFICATE", path)
	}
	return pool, nil
}

// certificateFiles returns the files that OpenSSL trusts in a directory, or else the path itself.
func certificateFiles(path string) (files []string) {
	entries, _ := os.ReadDir(path) // reading the path as a file reports the error
	for _, e := range entries {
		file := filepath.Join(path, e.Name())
		indexed, _ := filepath.Match("????????.[0-9]", e.Name())
		if _, err := os.Stat(file); indexed && err == nil {
			files = append(files, file)
		}
	}
	if len(files) == 0 {
		return []string{path}
	}
	return files
}
