package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/rejoin"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/replication/server"
	"kingbus/internal/settings/account"
	"kingbus/internal/settings/follow"
	"kingbus/internal/settings/slot"
	"kingbus/internal/settings/token"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/mutate"
	"kingbus/test/kit/seed"
	"kingbus/test/kit/wait"
)

// changes is a node that counts the requested changes, and applies none.
type changes struct{ atomic.Int64 }

func (c *changes) add() error {
	c.Add(1)
	return meta.ErrUncertain
}

// changedGroup, changedUsers and the other types are the parts of the node.
type (
	changedGroup   struct{ *changes }
	changedUsers   struct{ *changes }
	changedServers struct{ *changes }
	changedBinlog  struct{ *changes }
	changedKeeper  struct{ *changes }
	changedSlots   struct{ *changes }
)

func (c changedGroup) Add(context.Context, string, string) error { return c.add() }
func (c changedGroup) Promote(context.Context, string) error     { return c.add() }
func (c changedGroup) Remove(context.Context, string) error      { return c.add() }
func (c changedGroup) FinishUpgrade(context.Context) error       { return c.add() }
func (c changedGroup) Transfer(context.Context, string) error    { return c.add() }
func (c changedGroup) Verify(context.Context, func(entry, last uint64)) (cluster.Verified, error) {
	return cluster.Verified{}, c.add() // verifying reads all disks, so it counts
}

func (c changedUsers) Table() *account.Table   { return account.NewTable() }
func (c changedUsers) Own(string, string) bool { return false }
func (c changedUsers) Change(context.Context, func(*account.Table) ([]account.Change, error)) error {
	return c.add()
}

func (c changedSlots) Create(context.Context, slot.Slot) error { return c.add() }
func (c changedSlots) Drop(context.Context, string) error      { return c.add() }

func (c changedServers) Poll(context.Context) ([]fleet.Listed, error)  { return nil, nil }
func (c changedServers) Roles(context.Context) ([]fleet.Listed, error) { return nil, nil }
func (c changedServers) List(context.Context) ([]fleet.Listed, error)  { return nil, nil }
func (c changedServers) Examine(_ context.Context, s mysqlctl.Server) (mysqlctl.Server, error) {
	return s, c.add()
}
func (c changedServers) Add(context.Context, mysqlctl.Server) error { return c.add() }
func (c changedServers) Remove(context.Context, string) error       { return c.add() }
func (c changedServers) Switch() (*roster.Switch, error)            { return nil, nil }
func (c changedServers) Start(_ context.Context, s roster.Switch, _ time.Time) (roster.Switch, error) {
	return s, c.add()
}
func (c changedServers) Accepted() health.Accepted                     { return nil }
func (c changedServers) Accept(context.Context, health.Findings) error { return c.add() }
func (c changedServers) Pause(context.Context, time.Duration) error    { return c.add() }
func (c changedServers) Revoke(context.Context, string) error          { return c.add() }

func (c changedServers) EndDrifts(context.Context, func(backups.Drift) bool, backups.DriftEnd) (backups.Drifts, error) {
	return nil, c.add()
}

func (c changedServers) Comparisons() []roster.Compared            { return []roster.Compared{} }
func (c changedServers) DifferenceFindings() health.Findings       { return nil }
func (c changedServers) CompareFindings(time.Time) health.Findings { return nil }
func (c changedServers) RecordCompareRun(context.Context, roster.CompareRun, time.Time) error {
	return c.add()
}

func (c changedServers) RecordComparison(context.Context, roster.Result, time.Time) error {
	return c.add()
}

func (c changedServers) PlanRebuild(context.Context, string) (rejoin.Rebuild, error) {
	return rejoin.Rebuild{}, nil
}
func (c changedServers) Attach(context.Context, string) error { return c.add() }
func (c changedServers) HandOver(context.Context, string) (roster.Handover, error) {
	return roster.Handover{}, c.add()
}
func (c changedServers) DryRebuild(context.Context, string, bool) (rejoin.Rebuild, error) {
	return rejoin.Rebuild{}, nil
}

func (c changedServers) ForceCopy(context.Context, string, gtid.Set, rejoin.Baseline) (rejoin.Rebuild, error) {
	return rejoin.Rebuild{}, c.add()
}

func (c changedServers) Rebuild(context.Context, string, gtid.Set) (rejoin.Rebuild, error) {
	return rejoin.Rebuild{}, c.add()
}
func (c changedServers) PlanRewind(context.Context, string) (roster.Rewind, error) {
	return roster.Rewind{}, nil
}
func (c changedServers) Rewind(context.Context, string, gtid.Set) (roster.Rewind, error) {
	return roster.Rewind{}, c.add()
}
func (c changedServers) Rewinds() []roster.Rewind { return nil }
func (changedServers) WriteRemoved(context.Context, uint64, io.Writer) error {
	return roster.ErrNoRewind
}
func (c changedServers) DryRun(context.Context, roster.Switch) (roster.Switch, error) {
	return roster.Switch{}, c.add()
}
func (c changedServers) WriteSurplus(_ context.Context, name string, w io.Writer) error {
	_, err := io.WriteString(w, name)
	return errors.Join(err, c.add()) // the content is secret
}

func (c changedBinlog) SeekPosition(string, uint64) (catalogue.Reader, error) {
	return nil, stream.ErrNoFile
}

func (c changedBinlog) Export(_ context.Context, file string, w io.Writer) error {
	_, err := io.WriteString(w, file)
	return errors.Join(err, c.add()) // the content is secret
}
func (c changedBinlog) Find(context.Context, stream.Target) (stream.Place, error) {
	return stream.Place{}, nil
}
func (c changedBinlog) CatchUp(context.Context) error { return nil }
func (c changedBinlog) PlanPurge(string, stream.When) (stream.PurgePlan, error) {
	return stream.PurgePlan{Remove: sample().Stream.Files[:1], Keep: "b.000002"}, nil
}
func (c changedBinlog) Remove(context.Context, stream.PurgePlan) error { return c.add() }

func (c changedKeeper) Settings() meta.Settings { return meta.Settings{} }
func (c changedKeeper) AwaitSettings(context.Context, uint64) (meta.Settings, error) {
	return meta.Settings{}, nil
}
func (c changedKeeper) ChangeSettings(context.Context, uint64, map[string]json.RawMessage) error {
	return c.add()
}

// KillReplica implements Dumps.
func (c *changes) KillReplica(uint32) error { return errors.Join(server.ErrNoReplica, c.add()) }

// attacked is an API on a real socket.
type attacked struct {
	changes
	addr     string
	routes   []route
	sessions atomic.Uint32
	panicked atomic.Pointer[string]
}

// Write receives the log. The HTTP server recovers from panics and logs them.
func (a *attacked) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte("panic")) {
		text := string(p)
		a.panicked.Store(&text)
	}
	return len(p), nil
}

func newAttacked(t testing.TB) *attacked {
	t.Helper()
	a := &attacked{}
	c := &a.changes
	keeper := changedKeeper{c}
	s, err := New(Config{
		Token: fixedToken, Status: sample, Primary: func() string { return "db1:3306" },
		Users: changedUsers{c}, Servers: changedServers{c}, Binlog: changedBinlog{c}, Group: changedGroup{c}, Dumps: c,
		Follow:     follow.NewStore(keeper, false, func() bool { return false }),
		NewHistory: planHistory,
		Tokens:     token.NewStore(keeper),
		Variables:  variable.NewStore(keeper, variable.Values{}),
		Slots:      changedSlots{c},
		Archive:    oneFile{},
		Restore:    restorer{},
		Console:    func(context.Context, Answers) Console { return noPages{} },
		Log:        slog.New(slog.NewTextHandler(a, &slog.HandlerOptions{Level: slog.LevelDebug})),
	})
	if err != nil {
		t.Fatal(err)
	}
	a.routes = s.routes(nil)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	a.addr = l.Addr().String()
	done := make(chan error, 1)
	go func() { done <- s.Serve(l) }()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), wait.Limit())
		defer cancel()
		if err := errors.Join(s.Shutdown(ctx), <-done); err != nil {
			t.Error(err)
		}
	})
	return a
}

// exchange sends bytes, and returns the answer. Each session uses a new address, so that no answer
// is delayed for wrong tokens of earlier sessions.
func (a *attacked) exchange(t testing.TB, b []byte) []byte {
	t.Helper()
	n := a.sessions.Add(1)
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 1+byte(n>>16), byte(n>>8), byte(n))}}
	nc, err := d.DialContext(t.Context(), "tcp", a.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		_, _ = nc.Write(b)                 // the server may have closed the connection
		_ = nc.(*net.TCPConn).CloseWrite() // fails if the server has closed the connection
	}()
	if err := nc.SetReadDeadline(time.Now().Add(wait.Limit())); err != nil {
		t.Fatal(err)
	}
	answer, err := io.ReadAll(nc)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the server did not close the connection of a client that has disconnected")
	}
	_ = nc.Close()
	<-sent
	return answer
}

// play sends the session of an attacker. Without the token, it must change nothing and see no
// secret.
func (a *attacked) play(t testing.TB, b []byte) {
	t.Helper()
	before := a.Load()
	answer := a.exchange(t, b)
	if !bytes.Contains(b, []byte(testToken)) {
		if a.Load() != before {
			t.Error("a client without the token has changed something")
		}
		if bytes.Contains(answer, []byte("b.000002")) && !bytes.Contains(b, []byte("b.000002")) {
			t.Errorf("a client without the token has seen the binlog: %s", answer)
		}
	}
	honest := a.exchange(t, request("GET", "/api/v1/status", "", testToken))
	if !bytes.HasPrefix(honest, []byte("HTTP/1.1 200 ")) || !bytes.Contains(honest, []byte("b.000002")) {
		t.Errorf("a client with the token gets %s", honest)
	}
	if text := a.panicked.Load(); text != nil {
		t.Errorf("a panic: %s", *text)
	}
}

// request returns a request as a client sends it.
func request(method, path, body, token string) []byte {
	return fmt.Appendf(nil, "%s %s HTTP/1.1\r\nHost: localhost:8307\r\nAuthorization: Bearer %s\r\n"+
		"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", method, path, token, len(body), body)
}

// requests returns a request for each route, with the token and without.
func (a *attacked) requests() (all [][]byte) {
	fill := strings.NewReplacer("{name}", "b.000001", "{session}", "4", "{user}", "u", "{host}", "%25",
		"{address}", "db1:3306", "{$}", "")
	for _, r := range a.routes {
		if strings.HasPrefix(r.Path, "/debug/") { // these requests take long
			continue
		}
		for _, token := range []string{testToken, "wrong", ""} {
			all = append(all, request(r.Method, fill.Replace(r.Path), bodyFor(r.Method, r.Path), token))
		}
	}
	chunked := "Host: [::1]\r\nTransfer-Encoding: chunked\r\nContent-Type: application/json\r\n\r\n2\r\n{}\r\n0\r\n\r\n"
	return append(
		all,
		[]byte("POST /api/v1/source/stop HTTP/1.1\r\nExpect: 100-continue\r\n"+chunked),
		[]byte("GET /healthz HTTP/1.1\r\n"+chunked+"DELETE /api/v1/replicas/4 HTTP/1.1\r\n"+chunked),
		[]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00"),
	)
}

// FuzzSession sends whole sessions to the API over real sockets.
func FuzzSession(f *testing.F) {
	a := newAttacked(f)
	for _, b := range a.requests() {
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) { a.play(t, b) })
}

// TestChangedRequests sends recorded requests, first as they are, then with random changes.
func TestChangedRequests(t *testing.T) {
	a := newAttacked(t)
	all, rng := a.requests(), seed.Rand(t)
	for _, b := range all {
		a.play(t, b)
	}
	if a.Load() == 0 {
		t.Fatal("no request with the token changed anything")
	}
	for range 500 {
		b := mutate.Bytes(rng, all)
		if !t.Failed() {
			a.play(t, b)
			if t.Failed() {
				t.Fatalf("after the request %q", b)
			}
		}
	}
}

func (c changedServers) Warnings(context.Context, string) []string { return nil }
