package failover

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	mysql "kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// newKey makes a certificate for a server. It returns the key's fingerprint, and a function that installs it.
func newKey(t *testing.T, inst *mysqltest.Instance) (fingerprint string, install func()) {
	t.Helper()
	must := func(b []byte, err error) []byte {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(nil, err)
	cert := &x509.Certificate{
		Subject: pkix.Name{CommonName: inst.Name}, IsCA: true, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
	}
	cert, err = x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, cert, cert, private.Public(), private)))
	must(nil, err)
	key := must(x509.MarshalPKCS8PrivateKey(private))
	file := filepath.Join(inst.Dir, "renewed.pem")
	text := slices.Concat(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	if err := os.WriteFile(file, text, 0o644); err != nil {
		t.Fatal(err)
	}
	return mysql.KeyFingerprint(cert), func() {
		rig.Execute(t, inst, fmt.Sprintf("SET GLOBAL ssl_ca = '%s', ssl_cert = '%[1]s', ssl_key = '%[1]s'; "+
			"SET sql_log_bin = 0; ALTER INSTANCE RELOAD TLS", file))
	}
}

// TestLoginsOfNextLeader: a login that no longer works is reported while the link lives. Switchovers work
// after new keys and a new password.
func TestLoginsOfNextLeader(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	n, one, two := managedPairWith(t, []string{"--source-tls=pinned"})
	reports := func(want string) {
		t.Helper()
		wait.For(t, "the finding "+want, func() error {
			out, _ := n.Run("check", "--json") // other goals are not reached
			st, err := n.Status()
			got := ""
			for _, f := range st.VoterFindings {
				got += f.ID
			}
			if err == nil && (got != want || !st.Source.Connected || !strings.Contains(out, want) ||
				strings.Contains(out, "voter_unknown")) {
				err = fmt.Errorf("the status has %q, and the check %s", got, out)
			}
			return err
		})
	}
	reports("")
	for _, step := range []struct{ change, code string }{
		{"ACCOUNT LOCK", "voter_locked"},
		{"PASSWORD EXPIRE ACCOUNT UNLOCK", "voter_password_expired"},
		{"IDENTIFIED BY 'other'", "voter_password"},
		{"IDENTIFIED BY '" + rig.Password + "'", ""},
	} {
		rig.Execute(t, one, "SET sql_log_bin = 0; ALTER USER repl "+step.change)
		reports(step.code)
	}

	key, install := newKey(t, two)
	install()
	reports("voter_key")
	rig.Wants(t, n.Insist("server", "list", "--json"), "did not send the password")
	n.Insist("server", "change", "db2", "--accept-key", key)
	key, install = newKey(t, one)
	n.Insist("source", "change", "--accept-next-key", key)
	reports("")
	install()
	reports("")
	n.Insist("source", "switch", "db2") // the link now has the managing account

	file := filepath.Join(t.TempDir(), "new.pw")
	if err := os.WriteFile(file, []byte("renewed"), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := n.Run("source", "change", "--password-file", file); err == nil {
		t.Fatalf("a password that the source refuses was stored: %s", out)
	}
	rig.Execute(t, two, "ALTER USER manager IDENTIFIED BY 'renewed' RETAIN CURRENT PASSWORD")
	rig.AwaitCaughtUp(t, one, two)
	n.Insist("source", "change", "--password-file", file)
	rig.Execute(t, two, "ALTER USER manager DISCARD OLD PASSWORD")
	rig.AwaitCaughtUp(t, one, two)
	reports("")
	n.Insist("source", "switch", "db1")
	n.Await("the link to db1", func(st api.Status) bool { return st.Source.Connected })
	renewWithCA(t, n, one)
}
