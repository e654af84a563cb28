package node

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"filippo.io/age"

	"kingbus/internal/base/keys"
	"kingbus/internal/failover/orphans"
	"kingbus/internal/raftlog/vfs"
	"kingbus/internal/settings/config"
)

// startOrder has the stages of a node that has all parts. It stops them in reverse order.
const startOrder = "" +
	"semi-sync, meter, stream, reader of the archive, dialer, listeners, watch of the data key, watch of the " +
	"leader, report about the CA, emergency, look-ups, reads, server, slots, report about the archive, archive, " +
	"standby session, watch of new links, source, replication of the source, watch of the connection to the " +
	"source, watch of tablespaces and plugins, record of late transactions, check of forwarded reads, switchover, " +
	"automatic rejoin, watch of the managed servers, syncs of the source, watch of DDL, " +
	"comparison of suspect tables, list of events, marker of the port, primary, watch of the primary, " +
	"end of orphaned sessions, list of forwarded sessions, end of dead connections, look at a refused source, " +
	"readiness of the port, watch for events, logins for the next leader, leader placement, " +
	"report of forwarded connections, admin, notifications, end of a maintenance, " +
	"secrets of removed nodes, certificates, leadership"

// TestStart: the parts start in their order, and each one has the others that it needs. The source closes all
// connections.
func TestStart(t *testing.T) {
	p := newWholeNode(t)
	n, err := p.start(t.Context())
	defer stop(t, p)
	if err != nil {
		t.Fatal(err)
	}
	if got := stagesOf(p); got != startOrder {
		t.Errorf("the stages are: %s", got)
	}
	for _, part := range []any{
		n.logins, n.credentials, n.planner(), n.inspector(), n.link, n.needs, n.port.Admission, n.certificates,
		n.uplink.Config, n.archiver.Config, n.encryption.Config, n.consoles.Config, n.rehearsal.Config,
		n.port.Config, n.port.Applications.ApplicationsConfig,
	} {
		v := reflect.Indirect(reflect.ValueOf(part))
		for field, value := range v.Fields() {
			if field.IsExported() && value.IsZero() {
				t.Errorf("%s lacks %s", v.Type(), field.Name)
			}
		}
	}
	for field, value := range reflect.ValueOf(n).Elem().Fields() {
		if value.IsZero() {
			t.Errorf("the node lacks %s", field.Name)
		}
	}
	if _, err := n.stream.Lead(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, path := range strings.Fields("status check topology source source/connections servers events archive") {
		get(t, n, path)
	}
}

// TestFailedStart: if the last step that can fail does so, no part has run, and the data folder is free again.
func TestFailedStart(t *testing.T) {
	p := newWholeNode(t)
	p.cfg.PrimaryListen = p.cfg.Source.Addr()
	if err := p.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "already uses this address") {
		t.Fatalf("got %v", err)
	}
	if got := stagesOf(p); !strings.HasSuffix(got, "listeners") {
		t.Errorf("the stages are: %s", got)
	}
	again := newWholeNode(t)
	again.cfg.DataDir, again.cfg.DataKey = p.cfg.DataDir, p.cfg.DataKey
	defer stop(t, again)
	if _, err := again.start(t.Context()); err != nil {
		t.Error(err)
	}
}

// TestFailedStartKeepsMarker: a start that cannot open its port neither hides an earlier crash nor looks like one.
func TestFailedStartKeepsMarker(t *testing.T) {
	for _, crashed := range []bool{true, false} {
		p := newWholeNode(t)
		marker := orphans.Marker{FS: vfs.OS{}, Dir: p.cfg.DataDir}
		if _, err := p.start(t.Context()); err != nil {
			t.Fatal(err)
		}
		stop(t, p)
		if crashed {
			if _, err := marker.Set(); err != nil {
				t.Fatal(err)
			}
		}
		failing := newWholeNode(t)
		failing.cfg.DataDir, failing.cfg.DataKey = p.cfg.DataDir, p.cfg.DataKey
		failing.cfg.PrimaryListen = failing.cfg.Source.Addr()
		if err := failing.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "already uses this address") {
			t.Fatalf("got %v", err)
		}
		if clean, err := marker.Set(); err != nil || clean == crashed {
			t.Errorf("crashed is %t, and the next start has clean = %t: %v", crashed, clean, err)
		}
	}
}

func stagesOf(p *Process) string {
	var names []string
	for _, s := range p.stops {
		names = append(names, s.name)
	}
	return strings.Join(names, ", ")
}

func stop(t *testing.T, p *Process) {
	if err := p.stop(p.cfg.ShutdownTimeout); err != nil {
		t.Error(err)
	}
}

// openCore returns a core that is open until the test ends.
func openCore(t *testing.T, cfg *config.Config) *core {
	p, err := New(cfg, slog.New(slog.DiscardHandler), nil, "")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stop(t, p) })
	c, err := p.openCore(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// newWholeNode returns a node with a source, a port for applications, an archive and a data key.
func newWholeNode(t *testing.T) *Process {
	source, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		for c, err := source.Accept(); err == nil; c, err = source.Accept() {
			_ = c.Close()
		}
	}()
	t.Cleanup(func() {
		_ = source.Close()
		<-closed
	})
	identity, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	key := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(key, []byte(identity.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(config.Input{Flags: map[string]string{
		"data-dir": t.TempDir(), "mysql-listen": "127.0.0.1:0", "admin-listen": "127.0.0.1:0",
		"primary-listen": "127.0.0.1:0", "archive": "file://" + t.TempDir(), "archive-identity-file": key,
		"data-key-file": key,
		"source":        "mysql://kingbus@" + source.Addr().String(), "source-password-command": "echo secret",
	}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := cfg.CheckServe(); err != nil {
		t.Fatal(err)
	}
	n, err := New(cfg, slog.New(slog.NewTextHandler(t.Output(), nil)), nil, "test")
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// get fails the test unless an operation of the HTTP API succeeds.
func get(t *testing.T, n *Node, path string) {
	t.Helper()
	token, err := os.ReadFile(filepath.Join(n.cfg.DataDir, "keys", keys.TokenFile))
	if err != nil {
		t.Fatal(err)
	}
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, n.api.url+"/api/v1/"+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Errorf("%s: %s, %v", path, response.Status, err)
	}
	t.Logf("%s: %s", path, body)
}

// TestEarlyStop: a signal may arrive before most parts exist.
func TestEarlyStop(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := newWholeNode(t).Run(ctx); err != nil {
		t.Error(err)
	}
}
