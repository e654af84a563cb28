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
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/memfs"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(mysqltest.Pooled(m)) }

// inBubble runs a test in virtual time. The clock is set to a time after the events of the fakes.
func inBubble(t *testing.T, test func(*testing.T)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Unix(1800000000, 0)))
		test(t)
	})
}

// runBubble runs a subtest in virtual time.
func runBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { inBubble(t, test) })
}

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
	wait.Watch(t, func() error { return wait.That(len(done) == 0, "the Puller has ended") })
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Errorf("Run: got %v, want context canceled", err)
		}
	})
	t.Cleanup(stop)
	return p, stop
}

// dialAs logs in as a Puller with that configuration does.
func dialAs(ctx context.Context, cfg Config) (*wire.Client, error) {
	cfg.Stream = adapter{} // a login needs none
	p, err := New(cfg)
	if err != nil {
		return nil, err
	}
	return dial(ctx, &p.cfg)
}

// awaitStatus waits for a status of the Puller, and returns it.
func awaitStatus(t testing.TB, p *Puller, what string, ok func(Status) bool) (st Status) {
	t.Helper()
	wait.For(t, what, func() error {
		st = p.Status()
		return wait.That(ok(st), "status %+v", st)
	})
	return st
}

// awaitState waits for a state of the Puller.
func awaitState(t testing.TB, p *Puller, want State) {
	t.Helper()
	awaitStatus(t, p, "the state "+string(want), func(st Status) bool { return st.State == want })
}

// awaitError waits until a connection has ended with an error that contains text.
func awaitError(t testing.TB, p *Puller, text string) {
	t.Helper()
	awaitStatus(t, p, "an error with "+text, func(st Status) bool { return strings.Contains(st.Error, text) })
}

// awaitStream waits for a status of the stream to which p appends.
func awaitStream(t testing.TB, p *Puller, s *stream.Stream, what string, ok func(stream.Status) bool) {
	t.Helper()
	wait.For(t, what, func() error {
		st := s.Status()
		return wait.That(ok(st), "the stream ends at %v, with %d transactions and the GTIDs %q; status %+v",
			st.SourceEnd, st.Transactions, st.Executed, p.Status())
	})
}

// awaitExecuted waits until the stream has exactly these GTIDs.
func awaitExecuted(t testing.TB, p *Puller, s *stream.Stream, want gtid.Set) {
	t.Helper()
	awaitStream(t, p, s, "the GTIDs "+want.String(), func(st stream.Status) bool { return st.Executed.Equal(want) })
}

// awaitProblem waits for a problem of that kind, and returns it.
func awaitProblem(t testing.TB, p *Puller, kind Kind) *Problem {
	t.Helper()
	pr := awaitStatus(t, p, "the problem "+string(kind), func(st Status) bool {
		return st.Problem != nil && st.Problem.Kind == kind
	}).Problem
	if pr.Reason == "" || pr.Action == "" {
		t.Errorf("problem without reason or action: %+v", pr)
	}
	if pr.Diverged != strings.Contains(pr.Action, history.Command) { // older followers look for the command
		t.Errorf("Diverged is %v, and the action: %s", pr.Diverged, pr.Action)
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
		Dialer:   trusting(dialer.Trust{GetPublicKey: true}),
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
	wait.For(r.t, "the end of the source", func() error {
		// Ask each time: MariaDB adds BINLOG_CHECKPOINT events at any time.
		files := r.files()
		last := files[len(files)-1]
		got, want := r.st.Status().SourceEnd, binlog.Position{File: last.Name, Pos: uint64(last.Size)}
		return wait.That(got == want, "the stream ends at %v, the source at %v; status %+v", got, want, r.p.Status())
	})
}

// awaitMore waits until the stream has more than n further transactions.
func (r *rig) awaitMore(n uint64) {
	r.t.Helper()
	want := r.st.Status().Transactions + n + 1
	awaitStream(r.t, r.p, r.st, fmt.Sprint(want, " transactions"),
		func(st stream.Status) bool { return st.Transactions >= want })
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
		wait.For(r.t, "all of "+f.Name, func() error {
			got, want = export(r.t, r.st, f.Name), r.file(f.Name)
			return wait.That(len(got) >= len(want), "%d of %d bytes; status %+v", len(got), len(want), r.p.Status())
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

// kill kills the source. A MariaDB first ends its present write, because it would keep a torn event in its file, and
// its own replicas can fail at that. The tests in torn_test.go have that case.
func (r *rig) kill() {
	if r.inst.Server.Flavour.MariaDB() {
		r.inst.Pause()
	}
	r.inst.Kill()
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
