package admin

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/keys"
	"kingbus/internal/base/loginlimit"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/cluster"
	"kingbus/test/kit/bubble"
)

// issue creates an authority and a certificate for hosts, and writes them to files in dir. It
// replaces existing files.
func issue(t *testing.T, dir string, hosts ...string) (wire.TLSFiles, *keys.Material) {
	t.Helper()
	made := filepath.Join(t.TempDir(), "keys")
	m, err := keys.Ensure(made, hosts, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{keys.CAFile, keys.CertFile, keys.KeyFile} {
		if err := os.Rename(filepath.Join(made, name), filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	return wire.TLSFiles{
		CA:   filepath.Join(dir, keys.CAFile),
		Cert: filepath.Join(dir, keys.CertFile),
		Key:  filepath.Join(dir, keys.KeyFile),
	}, m
}

// newTLSServer returns a server that uses the certificate in files, and accepts clients with a
// certificate of the same authority.
func newTLSServer(t *testing.T, files wire.TLSFiles) *Server {
	t.Helper()
	cfg, err := keys.ReloadTLS(
		files.Paths(),
		func() (*tls.Config, error) { return wire.LoadServerTLS(files) },
		func(*x509.Certificate, error) {},
	)
	if err != nil {
		t.Fatal(err)
	}
	return newServerWith(t, func(c *Config) { c.TLS = cfg })
}

// TestTLS: over TLS, a certificate of the right authority is as good as the token. With a
// certificate of another authority, the client does not even get an answer.
func TestTLS(t *testing.T) {
	files, m := issue(t, t.TempDir())
	_, other := issue(t, t.TempDir())
	address := serve(t, newTLSServer(t, files))[len("http://"):]
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(m.CAPEM)
	for _, tc := range []struct {
		name   string
		show   *keys.Material
		token  string
		status int // 0 means no answer
	}{
		{"nothing", nil, "", 401},
		{"the token", nil, testToken, 200},
		{"another token", nil, testToken + "x", 401},
		{"a certificate", m, "", 200},
		{"a certificate of another authority", other, "", 0},
		{"a certificate of another authority, and the token", other, testToken, 0},
	} {
		cfg := &tls.Config{RootCAs: roots}
		if tc.show != nil { // send the certificate even if the server asks for one of another authority
			cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
				return &tc.show.Server, nil
			}
		}
		client := &http.Client{Transport: &http.Transport{TLSClientConfig: cfg, DisableKeepAlives: true}}
		r, err := http.NewRequestWithContext(t.Context(), "GET", "https://"+address+"/api/v1/status", nil)
		if err != nil {
			t.Fatal(err)
		}
		api.Authorize(r, tc.token)
		answer, err := client.Do(r)
		status := 0
		if err == nil {
			status = answer.StatusCode
			_ = answer.Body.Close()
		}
		if status != tc.status {
			t.Errorf("with %s: %d, %v", tc.name, status, err)
		}
	}
}

// TestHostsWithTLS: a node with TLS accepts every IP address as its host, and the names in its
// current certificate.
func TestHostsWithTLS(t *testing.T) {
	dir := t.TempDir()
	files, _ := issue(t, dir, "db1.example")
	s := newTLSServer(t, files)
	check := func(hosts map[string]int) {
		t.Helper()
		for host, want := range hosts {
			r := httptest.NewRequest("GET", "/api/v1/status", nil)
			api.Authorize(r, testToken)
			r.Host = host
			w := httptest.NewRecorder()
			s.Handler().ServeHTTP(w, r)
			if w.Code != want {
				t.Errorf("host %q: %d, want %d", host, w.Code, want)
			}
		}
	}
	check(map[string]int{
		"127.0.0.1:8307":    200,
		"localhost":         200,
		"db1.example:8307":  200,
		"DB1.example":       200,
		"10.0.0.1:8307":     200,
		"[fe80::1]:8307":    200,
		"db2.example":       421,
		"evil.example:8307": 421,
		"":                  421,
		"x.db1.example":     421,
	})
	issue(t, dir, "db2.example")
	check(map[string]int{"db2.example": 200, "db1.example": 421})
}

// TestKept: only clients with the token keep their connection. Clients that request only public
// pages do not, because they would take all places.
func TestKept(t *testing.T) {
	address := serve(t, newServer(t, sample(), exporter{}))
	for _, tc := range []struct {
		path, token string
		kept        bool
	}{
		{"/healthz", "", false}, {"/readyz", "", false}, {"/api/v1/status", "", false}, {"/nothing", "", false},
		{"/healthz", testToken, true}, {"/api/v1/status", testToken, true},
	} {
		r, err := http.NewRequestWithContext(t.Context(), "GET", address+tc.path, nil)
		if err != nil {
			t.Fatal(err)
		}
		api.Authorize(r, tc.token)
		answer, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		_ = answer.Body.Close()
		if answer.Close == tc.kept {
			t.Errorf("%s with the token %q: closed: %v", tc.path, tc.token, answer.Close)
		}
	}
}

// TestRefused: refused clients are counted and logged, but not with one line each. The reply to a
// wrong token is delayed. This includes requests that need no token, because a fast reply would
// show that the token was guessed.
func TestRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		s := newServerWith(t, func(c *Config) {
			c.Log, c.Now = slog.New(slog.NewTextHandler(&log, nil)), time.Now
		})
		limiter := loginlimit.New(loginlimit.Config{Max: 1})
		ask := func(path, token string) (took time.Duration) {
			r := httptest.NewRequest("GET", path, nil)
			gone, leave := context.WithCancel(t.Context())
			leave() // the client does not wait for the answer
			nc, _ := net.Pipe()
			conn, _, err := limiter.Enter(t.Context(), nc)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			r = r.WithContext(withConn(gone, conn))
			r.Host, r.RemoteAddr = "localhost", "10.0.0.7:99"
			api.Authorize(r, token)
			began := time.Now()
			s.Handler().ServeHTTP(httptest.NewRecorder(), r)
			return time.Since(began) // time inside the bubble passes only while something waits
		}
		var total time.Duration
		for _, path := range []string{"/healthz", "/readyz", "/api/v1/status", "/api/v1/users"} {
			total += ask(path, "wrong")
		}
		if total != 250*time.Millisecond { // delay of the fourth answer
			t.Errorf("the answers to wrong tokens took %s", total)
		}
		for path, token := range map[string]string{"/healthz": "", "/api/v1/status": "", "/api/v1/users": testToken} {
			if took := ask(path, token); took != 0 {
				t.Errorf("%s with the token %q was answered after %s", path, token, took)
			}
		}
		metrics := get(s, "/metrics").Body.String()
		for _, want := range []string{
			`refused_total{reason="token"} 4`, `refused_total{reason="nothing"} 1`,
			`refused_total{reason="certificate"} 0`, `refused_total{reason="connections"} 0`,
		} {
			if !strings.Contains(metrics, want) {
				t.Errorf("no %q in the metrics", want)
			}
		}
		if got := log.String(); strings.Count(got, "\n") != 2 ||
			strings.Count(got, `a wrong token" from=10.0.0.7:99 count=1 next_step=`) != 1 {
			t.Errorf("logged: %s", got)
		}
		log.Reset()
		time.Sleep(refusedEvery)
		ask("/", "wrong")
		if got := log.String(); !strings.Contains(got, "count=4") || strings.Contains(got, "wrong token:") {
			t.Errorf("logged later: %s", got)
		}
		if err := s.Shutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
		if took := ask("/", "wrong"); took != 0 {
			t.Errorf("the stop waited %s", took)
		}
	})
}

// TestWithdrawn: a certificate loses its validity together with its authority, also on an open
// connection.
func TestWithdrawn(t *testing.T) {
	dir := t.TempDir()
	files, m := issue(t, dir)
	host := serve(t, newTLSServer(t, files))[len("http://"):]
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(m.CAPEM)
	c := connectTo(t, host, &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{m.Server}})
	if first, second := askOver(t, c, ""), askOver(t, c, ""); first != 200 || second != 200 {
		t.Fatalf("%d, %d", first, second)
	}
	issue(t, dir)
	if code := askOver(t, c, ""); code != 401 {
		t.Errorf("after the authority was replaced: %d", code)
	}
}

// TestNewToken: the token is read for each request, so a new token counts at once.
func TestNewToken(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		token := testToken
		s := newServer(t, sample(), exporter{})
		s.cfg.Token = func() string { return token }
		if w := get(s, "/api/v1/status"); w.Code != 200 {
			t.Errorf("first token: %d", w.Code)
		}
		token += "new"
		if w := get(s, "/api/v1/status"); w.Code != 401 {
			t.Errorf("old token after the change: %d", w.Code)
		}
	})
}

// TestAudit: the log has a line for each change, with the client and its address, and without
// passwords and hashes.
func TestAudit(t *testing.T) {
	const hash = "*2470C0C06DEE42FD1618BB99005ADCA2EC9D1E19"
	var log bytes.Buffer
	s := newServerWith(t, func(c *Config) { c.Log = slog.New(slog.NewJSONHandler(&log, nil)) })
	for _, tc := range []struct{ method, path, body, change string }{
		{
			"PATCH", "/api/v1/source", `{"host":"db2","port":3307,"password":"secret"}`,
			`change the settings of the source: {"host":"db2","port":3307,"password":"(hidden)"}`,
		},
		{"POST", "/api/v1/source/start", `{"until":"b.000009:4"}`,
			"start replication from the source until b.000009:4"},
		{
			"POST", "/api/v1/users", `{"user":"u","password":"secret","privileges":["super"]}`,
			`account 'u'@'%' created: {"user":"u","password":"(hidden)","privileges":["super"]}`,
		},
		{
			"PATCH", "/api/v1/users/u/%25", `{"hash":"` + hash + `","plugin":"mysql_native_password","locked":true}`,
			`account 'u'@'%' changed: {"plugin":"mysql_native_password","hash":"(hidden)","locked":true}`,
		},
		{
			"PATCH", "/api/v1/variables", `{"set":{"kingbus_retain_force":"ON"},"reset":["kingbus_retain_size"]}`,
			`variables: {"set":{"kingbus_retain_force":"ON"},"reset":["kingbus_retain_size"]}`,
		},
	} {
		log.Reset()
		if w := send(s, tc.method, tc.path, asJSON, tc.body); w.Code != 204 {
			t.Errorf("%s %s: %d %s", tc.method, tc.path, w.Code, w.Body)
		}
		var line struct{ Change, From string }
		if err := json.Unmarshal(
			log.Bytes(),
			&line,
		); err != nil || line.Change != tc.change ||
			line.From != "192.0.2.1:1234" {
			t.Errorf("%s %s: logged %s", tc.method, tc.path, log.String())
		}
		if strings.Contains(log.String(), "secret") || strings.Contains(log.String(), hash) {
			t.Errorf("the log has a password: %s", log.String())
		}
	}
	log.Reset()
	s.cfg.Group.(*group).err = cluster.ErrDeposed
	if w := send(
		s,
		"POST",
		"/api/v1/cluster/nodes/n2/lead",
		asJSON,
		"",
	); w.Code != 503 || !strings.Contains(log.String(), "may have been applied") ||
		!strings.Contains(log.String(), "192.0.2.1") {
		t.Errorf("uncertain: %d, logged %s", w.Code, log.String())
	}
}

// TestAuditCertificate: a client with a certificate is identified by it in the log.
func TestAuditCertificate(t *testing.T) {
	files, m := issue(t, t.TempDir())
	s := newTLSServer(t, files)
	var log bytes.Buffer
	s.changes = slog.New(slog.NewTextHandler(&log, nil))
	r := httptest.NewRequest("POST", "https://localhost/api/v1/source/stop", nil)
	r.Header.Set("Content-Type", "application/json")
	r.TLS = &tls.ConnectionState{
		PeerCertificates: []*x509.Certificate{m.Server.Leaf},
		VerifiedChains:   [][]*x509.Certificate{{m.Server.Leaf}},
	}
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, r)
	if w.Code != 204 || !strings.Contains(log.String(), `certificate="CN=kingbus server"`) {
		t.Errorf("%d %s, logged %s", w.Code, w.Body, log.String())
	}
}

// TestConsoleCertificate exchanges a certificate for a session. Its cookie is sent only over TLS, and
// can only read.
func TestConsoleCertificate(t *testing.T) {
	files, m := issue(t, t.TempDir())
	s := newTLSServer(t, files)
	r := httptest.NewRequest("POST", "https://localhost/api/v1/console/session", strings.NewReader("{}"))
	r.Header.Set("Content-Type", "application/json")
	r.TLS = &tls.ConnectionState{
		PeerCertificates: []*x509.Certificate{m.Server.Leaf},
		VerifiedChains:   [][]*x509.Certificate{{m.Server.Leaf}},
	}
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, r)
	cookies := w.Result().Cookies()
	if len(cookies) != 1 || !cookies[0].Secure {
		t.Fatalf("%d %s, with the cookies %v", w.Code, w.Body, cookies)
	}
	if w := browse(s, "GET", "/api/v1/topology", "", cookies[0]); w.Code != http.StatusOK {
		t.Errorf("read: %d %s", w.Code, w.Body)
	}
	if w := browse(s, "POST", "/api/v1/source/stop", "", cookies[0]); w.Code != http.StatusForbidden {
		t.Errorf("change: %d %s", w.Code, w.Body)
	}
}
