// Package keys generates and stores the keys that a server needs at its first start: its own
// certificate authority, a TLS certificate, and an RSA key. Clients without TLS encrypt passwords
// with the RSA key. MySQL does the same at its first start, under the same file names.
//
// An Authority is the CA that all nodes of a cluster share. It issues and renews their certificates.
package keys

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"kingbus/internal/base/machine"
	"kingbus/internal/base/textfile"
)

// Names of the files in a key folder. All are in PEM form. Files with a private key have mode 0600.
const (
	CAFile         = "ca.pem"
	CAKeyFile      = "ca-key.pem"
	CertFile       = "server-cert.pem"
	KeyFile        = "server-key.pem"
	PrivateKeyFile = "private_key.pem" // RSA key for passwords
	PublicKeyFile  = "public_key.pem"  // public half of the RSA key, for clients
)

// validity is how long generated certificates are valid. It is long, because a generated
// certificate must not expire. Operators whose clients verify certificates use their own instead.
const validity = 10 * 365 * 24 * time.Hour

// Material is the content of a key folder.
type Material struct {
	CAPEM    []byte          // certificate of the authority, for clients that verify the server
	CAKey    crypto.Signer   // signs further certificates
	Server   tls.Certificate // Leaf is set, so its NotAfter can be checked before it expires
	Password *rsa.PrivateKey // decrypts passwords
}

// Ensure loads the material in dir. If dir does not exist, it generates new material. The server's
// certificate is valid for hosts (names and addresses), localhost and this machine's name.
//
// The folder appears complete or not at all: it is written under another name, synced and renamed.
// A missing file is an error, because only the operator may replace keys that clients have pinned.
func Ensure(dir string, hosts []string, now time.Time) (*Material, error) {
	m, err := Load(dir)
	if !errors.Is(err, fs.ErrNotExist) {
		return m, err
	}
	if _, statErr := os.Stat(dir); !errors.Is(statErr, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w (restore the file, or remove the directory to generate new keys)", err)
	}
	names := append([]string{"localhost", "127.0.0.1", "::1"}, hosts...)
	if h, err := os.Hostname(); err == nil {
		names = append(names, h)
	}
	if m, err = New(names, now); err != nil {
		return nil, err
	}
	if err := m.save(dir); err != nil {
		return nil, fmt.Errorf("save keys: %w", err)
	}
	return m, nil
}

// New generates keys and certificates in memory. All keys are RSA, because the TLS library of MySQL
// 5.5 and 5.6 supports nothing else, neither in a certificate nor in its signature.
func New(hosts []string, now time.Time) (*Material, error) {
	m := &Material{}
	caKey, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return nil, fmt.Errorf("make CA key: %w", err)
	}
	serverKey, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return nil, fmt.Errorf("make TLS key: %w", err)
	}
	if m.Password, err = rsa.GenerateKey(rand.Reader, 2048); err != nil {
		return nil, fmt.Errorf("make RSA key: %w", err)
	}
	m.CAKey = caKey
	ca := template("kingbus CA", now)
	ca.IsCA, ca.BasicConstraintsValid = true, true
	ca.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	caDER, err := x509.CreateCertificate(rand.Reader, ca, ca, caKey.Public(), caKey)
	if err != nil {
		return nil, fmt.Errorf("make CA certificate: %w", err)
	}
	m.CAPEM = certificatePEM(caDER)
	der, err := x509.CreateCertificate(rand.Reader, serverTemplate(hosts, now), ca, serverKey.Public(), caKey)
	if err != nil {
		return nil, fmt.Errorf("make server certificate: %w", err)
	}
	m.Server = tls.Certificate{Certificate: [][]byte{der}, PrivateKey: serverKey}
	if m.Server.Leaf, err = x509.ParseCertificate(der); err != nil {
		return nil, fmt.Errorf("make server certificate: %w", err)
	}
	return m, nil
}

// SelfSigned generates the certificate of a temporary server, whose clients do not verify it. That needs only one of
// the three keys of New, which take most of the time.
func SelfSigned(hosts []string, now time.Time) (tls.Certificate, error) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("make TLS key: %w", err)
	}
	leaf := serverTemplate(hosts, now)
	der, err := x509.CreateCertificate(rand.Reader, leaf, leaf, key.Public(), key)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("make server certificate: %w", err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, nil
}

func serverTemplate(hosts []string, now time.Time) *x509.Certificate {
	leaf := template("kingbus server", now)
	leaf.KeyUsage = x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment
	leaf.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	addHosts(leaf, hosts)
	return leaf
}

func template(name string, now time.Time) *x509.Certificate {
	serial, _ := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127)) // rand.Int with crypto/rand does not fail
	return &x509.Certificate{
		SerialNumber: serial,
		Subject:      pkix.Name{CommonName: name},
		NotBefore:    now.Add(-24 * time.Hour), // the clocks of other machines may be behind
		NotAfter:     now.Add(validity),
	}
}

func addHosts(c *x509.Certificate, hosts []string) {
	seen := make(map[string]bool)
	for _, h := range hosts {
		if h == "" || seen[h] {
			continue
		}
		seen[h] = true
		if ip := net.ParseIP(h); ip != nil {
			c.IPAddresses = append(c.IPAddresses, ip)
		} else {
			c.DNSNames = append(c.DNSNames, h)
		}
	}
}

// save writes the folder under another name, and then renames it.
func (m *Material) save(dir string) (err error) {
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return err
	}
	tmp, err := os.MkdirTemp(filepath.Dir(dir), filepath.Base(dir)+".new-*")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = os.RemoveAll(tmp)
		}
	}()
	files, err := m.files()
	if err != nil {
		return err
	}
	for name, f := range files {
		file := machine.File{Path: filepath.Join(tmp, name), Text: string(f.text), Mode: f.mode}
		if err := file.Write(); err != nil {
			return err
		}
	}
	if err := os.Chmod(tmp, 0o755); err != nil { // everybody may read the public files
		return err
	}
	if err := machine.SyncDir(tmp); err != nil {
		return err
	}
	if err := os.Rename(tmp, dir); err != nil {
		return err
	}
	return machine.SyncDir(filepath.Dir(dir))
}

type file struct {
	text []byte
	mode fs.FileMode
}

func (m *Material) files() (map[string]file, error) {
	private := func(key crypto.PrivateKey) (file, error) {
		if k, ok := key.(*rsa.PrivateKey); ok {
			return file{rsaPEM(k), 0o600}, nil
		}
		der, err := x509.MarshalPKCS8PrivateKey(key)
		return file{pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600}, err
	}
	caKey, err1 := private(m.CAKey)
	serverKey, err2 := private(m.Server.PrivateKey)
	password, err3 := private(m.Password)
	public, err4 := x509.MarshalPKIXPublicKey(m.Password.Public())
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		return nil, err
	}
	return map[string]file{
		CAFile:         {m.CAPEM, 0o644},
		CAKeyFile:      caKey,
		CertFile:       {certificatePEM(m.Server.Certificate[0]), 0o644},
		KeyFile:        serverKey,
		PrivateKeyFile: password,
		PublicKeyFile:  {pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public}), 0o644},
	}, nil
}

// Load reads the material in dir. If a file or dir is missing, the error is fs.ErrNotExist. Other
// users must not be able to read the private keys.
func Load(dir string) (*Material, error) {
	m := &Material{}
	var err error
	if m.CAPEM, err = textfile.ReadPEM(filepath.Join(dir, CAFile)); err != nil {
		return nil, fmt.Errorf("load keys: %w", err)
	}
	key, err := loadPrivate(filepath.Join(dir, CAKeyFile))
	if err != nil {
		return nil, err
	}
	m.CAKey = key
	if m.Server, err = loadServer(dir); err != nil {
		return nil, err
	}
	if key, err = loadPrivate(filepath.Join(dir, PrivateKeyFile)); err != nil {
		return nil, err
	}
	rsaKey, ok := key.(*rsa.PrivateKey)
	if !ok {
		return nil, fmt.Errorf("load keys: %s must contain an RSA key, not a %T", PrivateKeyFile, key)
	}
	m.Password = rsaKey
	return m, nil
}

func loadServer(dir string) (tls.Certificate, error) {
	keyPath := filepath.Join(dir, KeyFile)
	if _, err := loadPrivate(keyPath); err != nil { // for its checks
		return tls.Certificate{}, err
	}
	pair, err := textfile.ReadKeyPair(filepath.Join(dir, CertFile), keyPath)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("load keys: %w", err)
	}
	return pair, nil
}

// private reports whether only the owner of a file may read it, and a group of this process. In
// Kubernetes, fsGroup adds a group to the process, and lets it read and write all files of a volume.
func private(info fs.FileInfo) bool {
	if info.Mode().Perm()&0o077 == 0 {
		return true
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	groups, _ := os.Getgroups() // after an error, there are none
	return ok && info.Mode().Perm()&0o007 == 0 && slices.Contains(append(groups, os.Getegid()), int(st.Gid))
}

func loadPrivate(path string) (crypto.Signer, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, fmt.Errorf("load keys: %w", err)
	}
	if !private(info) {
		return nil, fmt.Errorf("load keys: other users may read %s: run chmod 600 on it", path)
	}
	text, err := textfile.ReadPEM(path)
	if err != nil {
		return nil, fmt.Errorf("load keys: %w", err)
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, fmt.Errorf("load keys: %s contains no PEM block", path)
	}
	if k, err := x509.ParsePKCS1PrivateKey(block.Bytes); err == nil {
		return k, nil
	}
	k, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("load keys: %s: %w", path, err)
	}
	signer, ok := k.(crypto.Signer)
	if !ok {
		return nil, fmt.Errorf("load keys: %s: a %T cannot sign", path, k)
	}
	return signer, nil
}
