package wire

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kingbus/internal/base/keys"
	"kingbus/test/kit/mysqltest"
)

func createUser(t *testing.T, inst *mysqltest.Instance, name, plugin string) {
	t.Helper()
	u := mysqltest.User{Name: name, Password: secret, Plugin: plugin, Grants: "REPLICATION SLAVE, REPLICATION CLIENT"}
	if err := inst.CreateUser(testContext(t), u); err != nil {
		t.Fatal(err)
	}
}

// checkRealServer runs the statements that a replica runs.
func checkRealServer(t *testing.T, c *Client) {
	t.Helper()
	ctx := testContext(t)
	if err := c.Ping(ctx); err != nil {
		t.Fatal(err)
	}
	res, err := c.Query(ctx, "SELECT 'a', NULL, 12, ''")
	if err != nil {
		t.Fatal(err)
	}
	row := res.Rows[0]
	if string(row[0]) != "a" || row[1] != nil || string(row[2]) != "12" || row[3] == nil || len(row[3]) != 0 ||
		len(res.Columns) != 4 {
		t.Errorf("got %q", row)
	}
	if res, err = c.Query(
		ctx,
		"SELECT 1 FROM DUAL WHERE FALSE",
	); err != nil || len(res.Rows) != 0 ||
		len(res.Columns) != 1 {
		t.Errorf("no rows: %+v, %v", res, err)
	}
	if _, err = c.Exec(ctx, "SET @master_binlog_checksum = @@global.binlog_checksum"); err != nil {
		t.Error(err)
	}
	if _, err := c.Query(ctx, "SELECT @@global.no_such_variable"); !IsCode(err, ErUnknownSystemVariable) {
		t.Errorf("unknown variable: %v", err)
	}
	if _, err := c.Query(ctx, "SELEC"); !IsCode(err, ErParse) {
		t.Errorf("syntax error: %v", err)
	}
}

func tryLogin(t *testing.T, cfg ClientConfig) error {
	t.Helper()
	c, err := Dial(testContext(t), cfg)
	if err != nil {
		return err
	}
	defer c.Close()
	checkRealServer(t, c)
	return c.Quit()
}

// TestClientOnMySQL97 logs in to a real MySQL 9.7 in every way that it offers.
func TestClientOnMySQL97(t *testing.T) {
	inst := mysqltest.Start(t, mysqltest.Options{})
	createUser(t, inst, "sha2", PluginCachingSHA2)
	createUser(t, inst, "sha256", PluginSHA256)
	if err := inst.Exec(
		testContext(t),
		"SET sql_log_bin=0; CREATE USER nopw@'%' IDENTIFIED WITH caching_sha2_password BY ''",
	); err != nil {
		t.Fatal(err)
	}
	// The order matters: after the first successful login of sha2, the server remembers its
	// password.
	checkRealPasswords(t, inst)
	checkRealTLS(t, inst)
	checkRealSettings(t, inst)

	c, err := Dial(testContext(t), clientConfig(inst.Addr(), "sha2"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if got := c.Greeting().Version; !strings.HasPrefix(got, inst.Server.Version) {
		t.Errorf("version %q, want %q", got, inst.Server.Version)
	}
	checkRealAttributes(t, inst, c)
	recordServer(t, "mysql-9.7", clientConfig(inst.Addr(), "sha2"))
	checkDump(t, c)
	verifierFromServer(t, inst)
}

// checkRealLogins runs each of these logins against a real server.
func checkRealLogins(t *testing.T, inst *mysqltest.Instance, tests []loginTest) {
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			cfg := clientConfig(inst.Addr(), tt.user)
			if tt.client != nil {
				tt.client(&cfg)
			}
			err := tryLogin(t, cfg)
			if tt.fail == nil && err != nil || tt.fail != nil && !tt.fail(err) {
				t.Errorf("got %v", err)
			}
		})
	}
}

// checkRealPasswords logs in without TLS: with the server's RSA key, and with a digest once the
// server remembers the password.
func checkRealPasswords(t *testing.T, inst *mysqltest.Instance) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(inst.DataDir, "public_key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	key, err := ParsePublicKey(text)
	if err != nil {
		t.Fatal(err)
	}
	pinServerKey := func(c *ClientConfig) { c.ServerPublicKey = key }
	wrong := func(c *ClientConfig) { c.Password, c.GetServerPublicKey = []byte("wrong"), true }
	forget := func() { // users whose passwords the server remembers
		if err := inst.Exec(testContext(t), "FLUSH PRIVILEGES"); err != nil {
			t.Fatal(err)
		}
	}
	checkRealLogins(t, inst, []loginTest{
		{name: "plain, cache empty", user: "sha2", fail: failsWith(ErrInsecurePassword)},
		{name: "RSA", user: "sha2", client: askForKey},
		{name: "plain, cache filled", user: "sha2"},
		{name: "wrong password, RSA", user: "sha2", client: wrong, fail: refusedWith(ErAccessDenied)},
	})
	forget()
	checkRealLogins(t, inst, []loginTest{{name: "RSA pinned", user: "sha2", client: pinServerKey}})
	forget()
	checkRealLogins(t, inst, []loginTest{
		{name: "RSA, another's key", user: "sha2", client: pinKey, fail: refusedWith(ErAccessDenied)},
		{name: "sha256 plain", user: "sha256", fail: failsWith(ErrInsecurePassword)},
		{name: "sha256 RSA", user: "sha256", client: askForKey},
		{name: "sha256 RSA pinned", user: "sha256", client: pinServerKey},
	})
}

// checkRealTLS logs in with TLS, with each way to verify the certificate that MySQL generated.
func checkRealTLS(t *testing.T, inst *mysqltest.Instance) {
	t.Helper()
	ca, err := LoadClientTLS(TLSFiles{CA: filepath.Join(inst.DataDir, "ca.pem")})
	if err != nil {
		t.Fatal(err)
	}
	named := ca.Clone()
	named.ServerName = certificateName(t, filepath.Join(inst.DataDir, "server-cert.pem"))
	_, pool := testTLS()
	anotherCA := &tls.Config{RootCAs: pool}
	wrong := func(c *ClientConfig) { c.Password, c.TLSMode = []byte("wrong"), TLSRequired }
	checkRealLogins(t, inst, []loginTest{
		{name: "TLS", user: "sha2", client: requireTLS},
		{name: "TLS again", user: "sha2", client: preferTLS},
		{name: "wrong password, TLS", user: "sha2", client: wrong, fail: refusedWith(ErAccessDenied)},
		{name: "verify-ca", user: "sha2", client: verifyTLS(TLSVerifyCA, ca)},
		{
			name:   "verify-ca, another CA",
			user:   "sha2",
			client: verifyTLS(TLSVerifyCA, anotherCA),
			fail:   failsBeforeLogin,
		},
		{name: "verify-identity", user: "sha2", client: verifyTLS(TLSVerifyIdentity, named)},
		{
			name:   "verify-identity, wrong name",
			user:   "sha2",
			client: verifyTLS(TLSVerifyIdentity, ca),
			fail:   failsBeforeLogin,
		},
		{name: "sha256 TLS", user: "sha256", client: requireTLS},
		{name: "sha256 wrong password", user: "sha256", client: wrong, fail: refusedWith(ErAccessDenied)},
		{name: "unknown user", user: "nobody", client: requireTLS, fail: refusedWith(unknownUser(inst)...)},
	})
}

// unknownUser returns the errors for an account that does not exist. MySQL picks a random plugin for it. In 8.4, that
// can be mysql_native_password, which is disabled.
func unknownUser(inst *mysqltest.Instance) []uint16 {
	if strings.HasPrefix(inst.Server.Version, "8.4.") {
		return []uint16{ErAccessDenied, ErPluginIsNotLoaded}
	}
	return []uint16{ErAccessDenied}
}

// checkRealSettings logs in without a password, through a socket, and to a database.
func checkRealSettings(t *testing.T, inst *mysqltest.Instance) {
	t.Helper()
	noPassword := func(c *ClientConfig) { c.Password = nil }
	database := func(name string) func(*ClientConfig) {
		return func(c *ClientConfig) { c.Database = name }
	}
	checkRealLogins(t, inst, []loginTest{
		{name: "no password", user: "nopw", client: noPassword},
		{
			name:   "no password, but one is needed",
			user:   "sha2",
			client: noPassword,
			fail:   refusedWith(ErAccessDenied),
		},
		{
			name:   "unix socket",
			user:   "sha2",
			client: func(c *ClientConfig) { c.Network, c.Address = "unix", inst.Socket },
		},
		{name: "database", user: "sha2", client: database("information_schema")},
		{
			name:   "unknown database",
			user:   "sha2",
			client: database("nowhere"),
			fail:   refusedWith(ErDBAccessDenied, ErBadDB),
		},
	})
}

// checkRealAttributes checks what the server knows about the client c.
func checkRealAttributes(t *testing.T, inst *mysqltest.Instance, c *Client) {
	t.Helper()
	role, err := inst.QueryValue(testContext(t), fmt.Sprintf(
		"SELECT ATTR_VALUE FROM performance_schema.session_connect_attrs "+
			"WHERE PROCESSLIST_ID = %d AND ATTR_NAME = '_client_role'", c.Greeting().ConnectionID))
	if err != nil || role != "binary_log_listener" {
		t.Errorf("attribute _client_role: %q, %v", role, err)
	}
}

// certificateName returns the common name of a certificate. MySQL's own certificates have no other
// name.
func certificateName(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	block, _ := pem.Decode(text)
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	return cert.Subject.CommonName
}

// checkDump requests the binlog without waiting for new events, and reads it to the EOF packet.
func checkDump(t *testing.T, c *Client) {
	t.Helper()
	if _, err := c.Exec(
		testContext(t),
		"SET @master_binlog_checksum = 'CRC32', @source_binlog_checksum = 'CRC32'",
	); err != nil {
		t.Fatal(err)
	}
	dump := []byte{ComBinlogDump, 4, 0, 0, 0, 1, 0, 0xff, 0xff, 0, 0}
	if err := c.Command(dump); err != nil {
		t.Fatal(err)
	}
	for events := 0; ; events++ {
		if err := c.Conn().NextPayload(); err != nil {
			t.Fatal(err)
		}
		p, _ := c.Conn().Peek(9)
		switch {
		case len(p) > 0 && p[0] == headerOK:
			continue
		case IsEOF(p):
			if events < 2 {
				t.Errorf("%d events", events)
			}
			return
		default:
			t.Fatalf("got %x: %v", p, ParseError(p))
		}
	}
}

// verifierFromServer copies an account's verifier from the server in the form that SHOW CREATE USER
// prints. It does not need the password.
func verifierFromServer(t *testing.T, inst *mysqltest.Instance) {
	t.Helper()
	text, err := inst.QueryValue(
		testContext(t),
		"SELECT CONCAT('0x', HEX(authentication_string)) FROM mysql.user WHERE user='sha2'",
	)
	if err != nil {
		t.Fatal(err)
	}
	v, err := ParseVerifier(text)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	if !v.checkPassword([]byte(secret)) || v.checkPassword([]byte("wrong")) {
		t.Errorf("%s does not verify the password", text)
	}
	// Now the other direction: the server accepts our verifier.
	ours := verifier(t, secret, VerifierForms{})
	if err := inst.Exec(
		testContext(t),
		fmt.Sprintf(
			"SET sql_log_bin=0; CREATE USER ours@'%%' IDENTIFIED WITH caching_sha2_password AS '%s'",
			ours.Strings()[0],
		),
	); err != nil {
		t.Fatal(err)
	}
	cfg := clientConfig(inst.Addr(), "ours")
	cfg.TLSMode = TLSRequired
	if err := tryLogin(t, cfg); err != nil {
		t.Errorf("the server does not accept the password with our verifier: %v", err)
	}
}

func TestClientOnMySQL56(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "keys")
	if _, err := keys.Ensure(dir, nil, time.Now()); err != nil {
		t.Fatal(err)
	}
	files := TLSFiles{
		CA:         filepath.Join(dir, keys.CAFile),
		Cert:       filepath.Join(dir, keys.CertFile),
		Key:        filepath.Join(dir, keys.KeyFile),
		MinVersion: tls.VersionTLS10,
	}
	inst := mysqltest.Start(t, mysqltest.Options{Flavour: mysqltest.MySQL56,
		Args: []string{"--ssl-ca=" + files.CA, "--ssl-cert=" + files.Cert, "--ssl-key=" + files.Key}})
	createUser(t, inst, "native", PluginNative)
	old, err := LoadClientTLS(TLSFiles{CA: files.CA, MinVersion: files.MinVersion})
	if err != nil {
		t.Fatal(err)
	}
	for _, mode := range []TLSMode{TLSPreferred, TLSRequired, TLSVerifyCA, TLSVerifyIdentity} {
		cfg := clientConfig(inst.Addr(), "native")
		cfg.TLSMode, cfg.TLS = mode, old
		if err := tryLogin(t, cfg); err != nil {
			t.Errorf("%v: %v", mode, err)
		}
	}
	cfg := clientConfig(inst.Addr(), "native")
	cfg.TLSMode = TLSRequired
	if err := tryLogin(t, cfg); err == nil {
		t.Error("TLS 1.0 was used although it was not allowed")
	}
	cfg = clientConfig(inst.Addr(), "native")
	cfg.Password = []byte("wrong")
	if err := tryLogin(t, cfg); !IsCode(err, ErAccessDenied) {
		t.Errorf("wrong password: %v", err)
	}
	recordServer(t, "mysql-5.6", clientConfig(inst.Addr(), "native"))
	c, err := Dial(testContext(t), clientConfig(inst.Addr(), "native"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	checkDump(t, c)
	checkOldReplicaTLS(t, inst, files)
}

// checkOldReplicaTLS lets a MySQL 5.6 replica log in to our server with TLS 1.0.
func checkOldReplicaTLS(t *testing.T, inst *mysqltest.Instance, files TLSFiles) {
	t.Helper()
	server, err := LoadServerTLS(files)
	if err != nil {
		t.Fatal(err)
	}
	srv := startServer(t, AcceptorConfig{TLS: server, AllowNative: true,
		Accounts: accounts{"u": {Verifier: verifier(t, secret, VerifierForms{Native: true})}}})
	_, port, _ := strings.Cut(srv.addr, ":")
	if err := inst.Exec(
		testContext(t),
		fmt.Sprintf("CHANGE MASTER TO MASTER_HOST='127.0.0.1', MASTER_PORT=%s, MASTER_USER='u', MASTER_PASSWORD='%s', "+
			"MASTER_SSL=1, MASTER_SSL_CA='%s'; START SLAVE IO_THREAD", port, secret, files.CA),
	); err != nil {
		t.Fatal(err)
	}
	select {
	case s := <-srv.sessions:
		if state := s.TLSState(); state == nil || state.Version != tls.VersionTLS10 {
			t.Errorf("TLS of the replica: %+v", state)
		}
	case err := <-srv.failures:
		t.Error(err)
	case <-testContext(t).Done():
		t.Error("no login")
	}
	if err := inst.Exec(testContext(t), "STOP SLAVE"); err != nil {
		t.Error(err)
	}
}

func TestClientOnMariaDB(t *testing.T) {
	for _, flavour := range []mysqltest.Flavour{mysqltest.MariaDB1011, mysqltest.MariaDB118} {
		t.Run(string(flavour), func(t *testing.T) {
			inst := mysqltest.Start(t, mysqltest.Options{Flavour: flavour})
			createUser(t, inst, "native", PluginNative)
			for _, mode := range []TLSMode{TLSDisabled, TLSPreferred} {
				cfg := clientConfig(inst.Addr(), "native")
				cfg.TLSMode = mode
				if err := tryLogin(t, cfg); err != nil {
					t.Errorf("%v: %v", mode, err)
				}
			}
			cfg := clientConfig(inst.Addr(), "native")
			cfg.Password = []byte("wrong")
			if err := tryLogin(t, cfg); !IsCode(err, ErAccessDenied) {
				t.Errorf("wrong password: %v", err)
			}
			recordServer(t, string(flavour), clientConfig(inst.Addr(), "native"))
			c, err := Dial(testContext(t), clientConfig(inst.Addr(), "native"))
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if !c.Greeting().IsMariaDB() {
				t.Errorf("version %q", c.Greeting().Version)
			}
			checkDump(t, c)
		})
	}
}
