package wire

import (
	"crypto/tls"
	"errors"
	"fmt"
	"testing"
)

// loginTest describes a login to our server or to a real one.
type loginTest struct {
	name   string
	user   string
	client func(*ClientConfig)   // changes the client's configuration; may be nil
	server func(*AcceptorConfig) // changes the configuration of our server; may be nil
	plugin string                // what our server stores for the user
	fail   func(error) bool      // reports whether err is the expected error; nil if the login must succeed
}

func failsWith(target error) func(error) bool {
	return func(err error) bool { return errors.Is(err, target) }
}

func refusedWith(codes ...uint16) func(error) bool {
	return func(err error) bool { return IsCode(err, codes...) }
}

// failsBeforeLogin accepts errors that the client itself finds before it logs in.
func failsBeforeLogin(err error) bool { return err != nil && !IsCode(err, ErAccessDenied) }

func askForKey(c *ClientConfig) { c.GetServerPublicKey = true }

func pinKey(c *ClientConfig) { c.ServerPublicKey = &testKeys().PublicKey }

func preferTLS(c *ClientConfig) { c.TLSMode = TLSPreferred }

func requireTLS(c *ClientConfig) { c.TLSMode = TLSRequired }

func verifyTLS(mode TLSMode, cfg *tls.Config) func(*ClientConfig) {
	return func(c *ClientConfig) { c.TLSMode, c.TLS = mode, cfg }
}

// TestLoginInClear: which accounts can log in without TLS, and how.
func TestLoginInClear(t *testing.T) {
	checkLogins(t, []loginTest{
		{name: "salted", user: "salted", fail: failsWith(ErrInsecurePassword)},
		{name: "salted, RSA", user: "salted", client: askForKey, plugin: PluginCachingSHA2},
		{name: "salted, RSA pinned", user: "salted", client: pinKey, plugin: PluginCachingSHA2},
		{
			name:   "salted, no RSA key",
			user:   "salted",
			client: askForKey,
			server: func(c *AcceptorConfig) { c.RSAKey = nil },
			fail:   refusedWith(ErAccessDenied),
		},
		{name: "digest", user: "digest", plugin: PluginCachingSHA2},
		{name: "native", user: "native", plugin: PluginNative},
		{
			name:   "native, not allowed",
			user:   "native",
			client: askForKey,
			server: func(c *AcceptorConfig) { c.AllowNative = false },
			fail:   refusedWith(ErAccessDenied),
		},
		{name: "both", user: "both", client: askForKey, plugin: PluginCachingSHA2},
		{name: "account wants TLS", user: "tlsonly", client: askForKey, fail: refusedWith(ErAccessDenied)},
		{name: "account wants TLS, no key", user: "tlsonly", fail: failsWith(ErrInsecurePassword)},
		{
			name:   "server wants TLS",
			user:   "digest",
			server: func(c *AcceptorConfig) { c.RequireTLS = true },
			fail:   refusedWith(ErSecureTransportRequired),
		},
	})
}

// TestLoginTLS tests each TLS mode of the client, with servers that satisfy it and servers that do
// not.
func TestLoginTLS(t *testing.T) {
	_, pool := testTLS()
	withoutTLS := func(c *AcceptorConfig) { c.TLS = nil }
	ours := &tls.Config{RootCAs: pool}
	wrongName := &tls.Config{RootCAs: pool, ServerName: "another.example"}
	checkLogins(t, []loginTest{
		{name: "preferred", user: "salted", client: preferTLS, plugin: PluginCachingSHA2},
		{
			name:   "preferred, server without TLS",
			user:   "salted",
			client: preferTLS,
			server: withoutTLS,
			fail:   failsWith(ErrInsecurePassword),
		},
		{name: "required", user: "salted", client: requireTLS, plugin: PluginCachingSHA2},
		{
			name:   "required, server without TLS",
			user:   "salted",
			client: requireTLS,
			server: withoutTLS,
			fail:   failsWith(ErrTLSRequired),
		},
		{name: "required, digest", user: "digest", client: requireTLS, plugin: PluginCachingSHA2},
		{name: "required, native", user: "native", client: requireTLS, plugin: PluginNative},
		{name: "required, account wants TLS", user: "tlsonly", client: requireTLS, plugin: PluginCachingSHA2},
		{
			name:   "verify-ca, wrong name",
			user:   "salted",
			client: verifyTLS(TLSVerifyCA, wrongName),
			plugin: PluginCachingSHA2,
		},
		{
			name:   "verify-ca, no CA",
			user:   "salted",
			client: verifyTLS(TLSVerifyCA, nil),
			fail:   func(err error) bool { return err != nil },
		},
		{
			name:   "verify-identity",
			user:   "salted",
			client: verifyTLS(TLSVerifyIdentity, ours),
			plugin: PluginCachingSHA2,
		},
		{
			name:   "verify-identity, wrong name",
			user:   "salted",
			client: verifyTLS(TLSVerifyIdentity, wrongName),
			fail:   failsBeforeLogin,
		},
		{
			name:   "verify-identity, unknown CA",
			user:   "salted",
			client: verifyTLS(TLSVerifyIdentity, nil),
			fail:   failsBeforeLogin,
		},
	})
}

// TestLoginCompression: the login also works on compressed connections. It fails if client and
// server have no algorithm in common.
func TestLoginCompression(t *testing.T) {
	checkLogins(t, []loginTest{
		{
			name:   "zlib, RSA",
			user:   "salted",
			client: func(c *ClientConfig) { c.Compression, c.GetServerPublicKey = Zlib, true },
			plugin: PluginCachingSHA2,
		},
		{
			name:   "zstd, TLS",
			user:   "salted",
			client: func(c *ClientConfig) { c.Compression, c.TLSMode = Zstd, TLSRequired },
			plugin: PluginCachingSHA2,
		},
		{
			name:   "zstd, not offered by the server",
			user:   "digest",
			client: func(c *ClientConfig) { c.Compression = Zstd },
			server: func(c *AcceptorConfig) { c.Compression = Zlib | Uncompressed },
			fail:   failsWith(ErrNoCompression),
		},
		{
			name:   "uncompressed, not allowed by the server",
			user:   "digest",
			server: func(c *AcceptorConfig) { c.Compression = Zlib | Zstd },
			fail:   refusedWith(ErWrongCompression),
		},
		{
			name:   "level that does not exist",
			user:   "digest",
			client: func(c *ClientConfig) { c.Compression, c.ZstdLevel = Zstd, 23 },
			fail:   refusedWith(ErWrongCompressionLevel),
		},
	})
}

// TestLoginWrongPassword: the error is the same for all kinds of accounts and for users that do not
// exist.
func TestLoginWrongPassword(t *testing.T) {
	wrong := func(c *ClientConfig) { c.Password, c.GetServerPublicKey = []byte("wrong"), true }
	none := func(c *ClientConfig) { c.Password = nil }
	var tests []loginTest
	for _, user := range []string{"salted", "digest", "native", "both", "nobody", ""} {
		tests = append(tests,
			loginTest{name: "wrong password " + user, user: user, client: wrong, fail: refusedWith(ErAccessDenied)},
			loginTest{name: "no password " + user, user: user, client: none, fail: refusedWith(ErAccessDenied)},
		)
	}
	checkLogins(t, tests)
}

// checkLogins runs each test twice: as a login on a new connection, and as a change of user on a
// connection where another user has logged in.
func checkLogins(t *testing.T, tests []loginTest) {
	accts := accountsOfEachKind(t)
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) { tt.check(t, accts, logIn) })
		t.Run(tt.name+" as another", func(t *testing.T) { tt.check(t, accts, logInAsAnother) })
	}
}

// accountsOfEachKind returns an account for each form in which a password can be stored.
func accountsOfEachKind(t *testing.T) accounts {
	t.Helper()
	digest := verifier(t, secret, VerifierForms{Digest: true})
	both := verifier(t, secret, VerifierForms{Native: true})
	native, err := ParseVerifier(both.Strings()[1])
	if err != nil {
		t.Fatal(err)
	}
	return accounts{
		"salted":  {Verifier: verifier(t, secret, VerifierForms{})},
		"digest":  {Verifier: digest},
		"both":    {Verifier: both},
		"native":  {Verifier: native},
		"tlsonly": {Verifier: digest, RequireTLS: true},
	}
}

// logIn opens a connection that is closed when the test ends.
func logIn(t *testing.T, _ *testServer, cfg ClientConfig) (*Client, error) {
	t.Helper()
	c, err := Dial(testContext(t), cfg)
	if err == nil {
		t.Cleanup(func() { _ = c.Close() })
	}
	return c, err
}

// logInAsAnother logs in as "digest", and then changes to the user of cfg.
func logInAsAnother(t *testing.T, srv *testServer, cfg ClientConfig) (*Client, error) {
	t.Helper()
	first := cfg
	first.User, first.Password, first.Database = "digest", []byte(secret), "before"
	c, err := logIn(t, srv, first)
	if err != nil {
		return nil, err
	}
	<-srv.sessions
	return c, c.ChangeUser(testContext(t), cfg.User, cfg.Password, "")
}

// check starts a server with these accounts, logs in, and compares the outcome with tt.
func (tt loginTest) check(
	t *testing.T, accts accounts, logIn func(*testing.T, *testServer, ClientConfig) (*Client, error),
) {
	serverTLS, _ := testTLS()
	acceptor := AcceptorConfig{Accounts: accts, TLS: serverTLS, RSAKey: testKeys(), AllowNative: true}
	if tt.server != nil {
		tt.server(&acceptor)
	}
	srv := startServer(t, acceptor)
	cfg := clientConfig(srv.addr, tt.user)
	if tt.client != nil {
		tt.client(&cfg)
	}
	c, err := logIn(t, srv, cfg)
	if tt.fail != nil {
		if !tt.fail(err) {
			t.Fatalf("got %v", err)
		}
		checkDenial(t, err, cfg)
		return
	}
	if err != nil {
		t.Fatal(err)
	}
	s := <-srv.sessions
	if c.Plugin() != tt.plugin || s.Plugin != tt.plugin {
		t.Errorf("plugin: client %s, server %s, want %s", c.Plugin(), s.Plugin, tt.plugin)
	}
	if s.User != tt.user || s.Host != "127.0.0.1" || s.Database != "" ||
		s.Attribute("_client_role") != "binary_log_listener" {
		t.Errorf("session %q@%q %v", s.User, s.Host, s.Attributes)
	}
	if got, want := s.secure(), cfg.TLSMode != TLSDisabled; got != want {
		t.Errorf("secure: %v, want %v", got, want)
	}
	checkStatements(t, c)
}

// checkDenial compares the text of an "access denied" error with MySQL's text. It ignores other
// errors.
func checkDenial(t *testing.T, err error, cfg ClientConfig) {
	t.Helper()
	var e *Error
	if !errors.As(err, &e) || e.Code != ErAccessDenied {
		return
	}
	password := "YES"
	if len(cfg.Password) == 0 {
		password = "NO"
	}
	want := fmt.Sprintf("Access denied for user '%s'@'127.0.0.1' (using password: %s)", cfg.User, password)
	if e.Message != want || e.State != "28000" {
		t.Errorf("got  %s %s\nwant 28000 %s", e.State, e.Message, want)
	}
}
