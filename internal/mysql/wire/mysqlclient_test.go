package wire

import (
	"errors"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
)

// mysqlClient returns an installation of MySQL 9.7, which has the mysql client.
func mysqlClient(t *testing.T) *mysqltest.Server {
	t.Helper()
	need.Servers(t)
	server, err := mysqltest.Find(t.Context(), mysqltest.MySQL97, nil)
	if errors.Is(err, mysqltest.ErrUnavailable) {
		need.Lacks(t, err)
	}
	if err != nil {
		t.Fatal(err)
	}
	return server
}

// greetingVersions are the versions that our server shows to the mysql client. The greeting for a
// MariaDB version names another plugin.
var greetingVersions = []string{"9.7.4", "10.11.19-MariaDB"}

// startServerForTools starts a server that supports every kind of login.
func startServerForTools(t *testing.T, version string) *testServer {
	t.Helper()
	serverTLS, _ := testTLS()
	return startServer(t, AcceptorConfig{
		Version:     version,
		Accounts:    accountsOfEachKind(t),
		TLS:         serverTLS,
		RSAKey:      testKeys(),
		AllowNative: true,
	})
}

// TestMySQLClientOnOurServer logs in to our server with the real mysql client.
func TestMySQLClientOnOurServer(t *testing.T) {
	client := mysqlClient(t)
	const plain, secure = "--ssl-mode=DISABLED", "--ssl-mode=REQUIRED"
	for _, tt := range []struct {
		name, user string
		args       []string
		plugins    [2]string // one for each of greetingVersions
	}{
		{"TLS", "salted", []string{secure}, [2]string{PluginCachingSHA2, PluginCachingSHA2}},
		{"RSA", "both", []string{plain, "--get-server-public-key"}, [2]string{PluginCachingSHA2, PluginNative}},
		{"plain, digest", "digest", []string{plain}, [2]string{PluginCachingSHA2, PluginCachingSHA2}},
		{
			"native first, account without it",
			"salted",
			[]string{secure, "--default-auth=" + PluginNative},
			[2]string{PluginCachingSHA2, PluginCachingSHA2},
		},
		{
			"native",
			"both",
			[]string{plain, "--default-auth=" + PluginNative},
			[2]string{PluginNative, PluginNative},
		},
		{
			"sha256 first",
			"salted",
			[]string{secure, "--default-auth=" + PluginSHA256},
			[2]string{PluginCachingSHA2, PluginCachingSHA2},
		},
	} {
		for i, version := range greetingVersions {
			t.Run(tt.name+" on "+version, func(t *testing.T) {
				srv := startServerForTools(t, version)
				out := askOurServer(t, client, srv, tt.user, secret, append(tt.args, "-N", "-e", "rows")...)
				if !strings.Contains(out, "row 2\t2") {
					t.Fatalf("got %s", out)
				}
				s := <-srv.sessions
				if s.Plugin != tt.plugins[i] || s.Attribute("_client_name") != "libmysql" {
					t.Errorf("plugin %s, want %s; attributes %v", s.Plugin, tt.plugins[i], s.Attributes)
				}
			})
		}
	}
}

// TestOurServerRefusesMySQLClient checks what the real mysql client prints when a login is refused.
func TestOurServerRefusesMySQLClient(t *testing.T) {
	client := mysqlClient(t)
	const plain, secure = "--ssl-mode=DISABLED", "--ssl-mode=REQUIRED"
	const denied = "ERROR 1045 (28000): Access denied for user "
	for _, tt := range []struct {
		name, user, password string
		args                 []string
		want                 string // expected in the output
	}{
		{"plain, cache empty", "salted", secret, []string{plain}, "ERROR 2061"},
		{"TLS", "salted", "wrong", []string{secure}, denied + "'salted'@'127.0.0.1' (using password: YES)"},
		{"RSA", "salted", "wrong", []string{plain, "--get-server-public-key"}, denied},
		{"native", "both", "wrong", []string{plain, "--default-auth=" + PluginNative}, denied},
		{"no password", "salted", "", []string{plain}, "(using password: NO)"},
		{"unknown user", "nobody", secret, []string{secure}, denied},
	} {
		for _, version := range greetingVersions {
			t.Run(tt.name+" on "+version, func(t *testing.T) {
				srv := startServerForTools(t, version)
				out := askOurServer(t, client, srv, tt.user, tt.password, append(tt.args, "-e", "rows")...)
				if !strings.Contains(out, tt.want) {
					t.Errorf("got  %s\nwant %s", out, tt.want)
				}
			})
		}
	}
}

// askOurServer runs the mysql client against srv, and returns what it prints.
func askOurServer(
	t *testing.T, client *mysqltest.Server, srv *testServer, user, password string, args ...string,
) string {
	t.Helper()
	host, port, _ := strings.Cut(srv.addr, ":")
	login := []string{"--protocol=TCP", "--host=" + host, "--port=" + port, "--user=" + user, "--password=" + password}
	return runTool(t, client, append(login, args...)...)
}

// runTool returns the output of the mysql client, including its errors.
func runTool(t *testing.T, server *mysqltest.Server, args ...string) string {
	t.Helper()
	ctx := testContext(t)
	out, err := server.Tool(ctx, "mysql", args...).CombinedOutput()
	if ctx.Err() != nil {
		t.Fatalf("mysql client: %v: %s", err, out)
	}
	return string(out) // a refused login also gives an exit status
}
