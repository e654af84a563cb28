package source

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"kingbus/internal/hook"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/stream"
	"kingbus/test/kit/memfs"
	"kingbus/test/kit/mysqltest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// patience is how long a test waits for an expected event. It is long because the machine may be
// slow and busy. A test that passes never waits that long.
const patience = 5 * time.Minute

// testLog writes the Puller's log to the log of the test.
func testLog(t testing.TB) *slog.Logger {
	w := &testWriter{t: t}
	t.Cleanup(func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.t = nil
	})
	return slog.New(slog.NewTextHandler(w, nil))
}

var discard = slog.New(slog.DiscardHandler)

type testWriter struct {
	mu sync.Mutex
	t  testing.TB
}

func (w *testWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.t != nil {
		w.t.Logf("%s", bytes.TrimSpace(p))
	}
	return len(p), nil
}

// openStream returns a stream in memory.
func openStream(t testing.TB) *stream.Stream {
	t.Helper()
	st, err := stream.Open(
		stream.Config{
			FS:      memfs.New(1),
			Dir:     "/kingbus",
			Log:     testLog(t),
			Cluster: cluster.Config{Peering: cluster.Peering{Heartbeat: 10 * time.Millisecond}},
		},
	)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := st.Close(); err != nil {
			t.Errorf("close the stream: %v", err)
		}
	})
	return st
}

// start runs a Puller until the test ends or stop is called.
func start(t testing.TB, cfg Config) (p *Puller, stop func()) {
	t.Helper()
	if cfg.Log == nil {
		cfg.Log = testLog(t)
	}
	if cfg.Heartbeat == 0 {
		cfg.Heartbeat = 500 * time.Millisecond
	}
	if cfg.Watch == 0 {
		cfg.Watch = time.Second
	}
	if cfg.Retry == (Backoff{}) {
		cfg.Retry = Backoff{5 * time.Millisecond, 50 * time.Millisecond}
	}
	if cfg.Slow == (Backoff{}) {
		cfg.Slow = Backoff{20 * time.Millisecond, 100 * time.Millisecond}
	}
	p, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- p.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Errorf("Run: got %v, want context canceled", err)
		}
	})
	t.Cleanup(stop)
	return p, stop
}

// await waits until ok returns true. It checks at every change of the stream, and every 10 ms.
func await(t testing.TB, what string, p *Puller, ok func() bool) {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	deadline := time.After(patience)
	for !ok() {
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatalf("timeout: %s; status %+v", what, p.Status())
		}
	}
}

// awaitProblem waits for a problem of that kind, and returns it.
func awaitProblem(t testing.TB, p *Puller, kind Kind) *Problem {
	t.Helper()
	var pr *Problem // the status may soon have another one
	await(t, "the problem "+string(kind), p, func() bool {
		pr = p.Status().Problem
		return pr != nil && pr.Kind == kind
	})
	if pr.Reason == "" || pr.Action == "" {
		t.Errorf("problem without reason or action: %+v", pr)
	}
	t.Logf("problem: %v", pr)
	return pr
}

func export(t testing.TB, st *stream.Stream, file string) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := st.Export(context.Background(), file, &b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// rig is a real server, and a Puller that follows it.
type rig struct {
	t    *testing.T
	inst *mysqltest.Instance
	st   *stream.Stream
	p    *Puller
	cfg  Config
	stop func()
	// encrypted means that the source's binlog is encrypted on disk.
	encrypted bool
	equal     map[string]int64 // finished files that compare has compared, with their sizes
	tally
}

// tally is an observer that counts connections and transactions.
type tally struct {
	hook.NoRelayIO
	links, transactions atomic.Int64
}

func (y *tally) Start(*hook.Link) error {
	y.links.Add(1)
	return nil
}

func (y *tally) AfterQueue(_ *hook.Link, q *hook.Queued) {
	if q.Ended {
		y.transactions.Add(1)
	}
}

const replUser, replPassword = "repl", "it's secret"

var replAccount = mysqltest.User{
	Name: replUser, Password: replPassword, Grants: "REPLICATION SLAVE, REPLICATION CLIENT",
}

func newRig(t *testing.T, opts mysqltest.Options, change func(*Config)) *rig {
	t.Helper()
	r := &rig{t: t, inst: mysqltest.Start(t, opts), st: openStream(t)}
	if err := r.inst.CreateUser(t.Context(), replAccount); err != nil {
		t.Fatal(err)
	}
	r.cfg = configFor(r.inst, r.st)
	r.cfg.Hooks.RelayIO = []hook.RelayIO{&r.tally}
	if change != nil {
		change(&r.cfg)
	}
	return r
}

func configFor(inst *mysqltest.Instance, st *stream.Stream) Config {
	return Config{
		Stream: Adapt(st), Host: "127.0.0.1", Port: uint16(inst.Port), User: replUser,
		Password: func(context.Context) ([]byte, error) { return []byte(replPassword), nil },
		TLSMode:  wire.TLSPreferred, GetServerPublicKey: true,
	}
}

func (r *rig) start() *rig {
	r.t.Helper()
	r.p, r.stop = start(r.t, r.cfg)
	return r
}

func (r *rig) exec(sql string) {
	r.t.Helper()
	if err := r.inst.Exec(r.t.Context(), sql); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) files() []mysqltest.BinlogFile {
	r.t.Helper()
	files, err := r.inst.BinlogFiles(r.t.Context())
	if err != nil {
		r.t.Fatal(err)
	}
	return files
}

// caughtUp waits until the stream ends where the source's binlog ends.
func (r *rig) caughtUp() {
	r.t.Helper()
	await(r.t, "the end of the source", r.p, func() bool {
		// Ask each time: MariaDB adds BINLOG_CHECKPOINT events at any time.
		files := r.files()
		last := files[len(files)-1]
		return r.st.Status().SourceEnd == binlog.Position{File: last.Name, Pos: uint64(last.Size)}
	})
}

// file returns the content of a file of the source.
func (r *rig) file(name string) []byte {
	r.t.Helper()
	dir := r.inst.DataDir
	if r.encrypted { // the server sends the decrypted events
		dir = r.t.TempDir()
		cmd := r.inst.Tool(r.t.Context(), "mysqlbinlog", "--raw", "--read-from-remote-server",
			"--host=127.0.0.1", fmt.Sprintf("--port=%d", r.inst.Port), "--user="+replUser,
			"--password="+replPassword, "--result-file="+dir+"/", name)
		if out, err := cmd.CombinedOutput(); err != nil {
			r.t.Fatalf("%v: %s", err, out)
		}
	}
	content, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		r.t.Fatal(err)
	}
	return content
}

// compare checks that every file of the stream has the same bytes as the source's file, and that no
// file from first on is missing. It compares a finished file once: the race detector makes reading
// tens of MB slow.
func (r *rig) compare(first string) {
	r.t.Helper()
	r.caughtUp()
	have := map[string]bool{}
	for _, f := range r.st.Status().Files {
		have[f.Name] = true
	}
	compared, files := 0, r.files()
	if r.equal == nil {
		r.equal = map[string]int64{}
	}
	for i, f := range files {
		if f.Name < first || r.equal[f.Name] == f.Size {
			continue
		}
		if !have[f.Name] {
			r.t.Errorf("the stream has no file %s", f.Name)
			continue
		}
		// MariaDB may still add a checkpoint event. The stream is read first, so it never has more
		// than the source's file.
		var got, want []byte
		await(r.t, "all of "+f.Name, r.p, func() bool {
			got, want = export(r.t, r.st, f.Name), r.file(f.Name)
			return len(got) >= len(want)
		})
		want[4+17] &^= binlog.FlagInUse
		if !bytes.Equal(got, want) {
			at := 0
			for at < min(len(got), len(want)) && got[at] == want[at] {
				at++
			}
			r.t.Errorf("file %s: got %d bytes, want %d, first difference at %d", f.Name, len(got), len(want), at)
		} else if i < len(files)-1 {
			r.equal[f.Name] = f.Size
		}
		compared++
	}
	if compared == 0 {
		r.t.Errorf("no file was compared")
	}
	set, err := r.inst.GTIDExecuted(r.t.Context())
	if err != nil {
		r.t.Fatal(err)
	}
	if got := strings.ReplaceAll(r.st.Status().Executed.String(), "\n", ""); got != set && r.gtids() {
		r.t.Errorf("executed: got %s, want %s", got, set)
	}
}

func (r *rig) gtids() bool {
	r.t.Helper()
	if r.inst.Server.Flavour.MariaDB() {
		return false
	}
	mode, err := r.inst.QueryValue(r.t.Context(), "SELECT @@GLOBAL.gtid_mode")
	if err != nil {
		r.t.Fatal(err)
	}
	return mode == "ON"
}

// killDumps kills all dump threads on the source.
func (r *rig) killDumps(ctx context.Context) error {
	rows, err := r.inst.Query(ctx, "SELECT ID FROM information_schema.PROCESSLIST WHERE COMMAND LIKE 'Binlog Dump%'")
	if err != nil {
		return err
	}
	for _, row := range rows {
		if err := r.inst.Exec(ctx, "KILL "+row[0]); err != nil && !strings.Contains(err.Error(), "Unknown thread") {
			return fmt.Errorf("kill %s: %w", row[0], err)
		}
	}
	return nil
}
