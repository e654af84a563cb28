package semisync

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"kingbus/internal/hook"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/replication/source"
	"kingbus/internal/settings/acking"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/memfs"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	kitwait "kingbus/test/kit/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(mysqltest.Pooled(m)) }

// rig is a real source and a kingbus of one node that follows it.
type rig struct {
	t       *testing.T
	src     *mysqltest.Instance
	prefix  string // prefix of the source's variables
	replica *Replica
	stop    func()
	st      *stream.Stream
}

// install installs semi-sync at a source. In the statements, ~ stands for the prefix of its
// variables.
const install = "INSTALL PLUGIN rpl_semi_sync_source SONAME 'semisync_source.so'"

func newRig(t *testing.T, mode acking.Mode, pause func()) *rig {
	t.Helper()
	return newRigOf(t, mysqltest.MySQL97, mode, pause)
}

func newRigOf(t *testing.T, flavour mysqltest.Flavour, mode acking.Mode, pause func()) *rig {
	t.Helper()
	return newRigWith(t, mysqltest.Options{Flavour: flavour, Args: []string{"--sync-binlog=1"}}, mode, pause)
}

func newRigWith(t *testing.T, o mysqltest.Options, mode acking.Mode, pause func()) *rig {
	t.Helper()
	r := &rig{t: t, prefix: "rpl_semi_sync_source_", src: mysqltest.Start(t, o)}
	if o.Flavour.MariaDB() {
		r.prefix = "rpl_semi_sync_master_"
	}
	if err := r.src.CreateUser(
		t.Context(),
		mysqltest.User{Name: "repl", Password: "p", Grants: "REPLICATION SLAVE, REPLICATION CLIENT"},
	); err != nil {
		t.Fatal(err)
	}
	r.open(mode, pause, nil)
	return r
}

// open starts kingbus. joined may be nil.
func (r *rig) open(mode acking.Mode, pause func(), joined Cluster) {
	t := r.t
	t.Helper()
	var hooks hook.Set
	st := stream.New(
		stream.Config{
			FS:      memfs.Paused{FS: memfs.New(1), Pause: pause},
			Dir:     "/kingbus",
			Hooks:   &hooks,
			Cluster: cluster.Config{Peering: cluster.Peering{Heartbeat: 10 * time.Millisecond}},
		},
	)
	r.replica = NewReplica(mode, acking.ChainSettings{}, st, slog.New(slog.DiscardHandler))
	r.replica.Join(joined)
	r.replica.Observe(&hooks)
	if err := st.Open(); err != nil {
		t.Fatal(err)
	}
	r.st = st
	t.Cleanup(func() {
		if err := st.Close(); err != nil {
			t.Errorf("close the stream: %v", err)
		}
	})
	r.follow(hooks)
}

// follow follows the source until stop is called or the test ends.
func (r *rig) follow(hooks hook.Set) *source.Puller {
	r.t.Helper()
	p, err := source.New(source.Config{
		Stream:   source.Adapt(r.st),
		Stored:   catalogue.Catalogue{Stream: r.st},
		Host:     "127.0.0.1",
		Port:     uint16(r.src.Port),
		User:     "repl",
		Hooks:    hooks,
		Password: func(context.Context) ([]byte, error) { return []byte("p"), nil },
		Retry:    source.Backoff{Min: 5 * time.Millisecond, Max: 50 * time.Millisecond},
		Slow:     source.Backoff{Min: 20 * time.Millisecond, Max: 100 * time.Millisecond},
	})
	if err != nil {
		r.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); _ = p.Run(ctx) }()
	r.stop = sync.OnceFunc(func() { cancel(); <-done })
	r.t.Cleanup(r.stop)
	return p
}

func (r *rig) exec(sql string) {
	r.t.Helper()
	if err := r.src.Exec(r.t.Context(), strings.ReplaceAll(sql, "~", r.prefix)); err != nil {
		r.t.Fatal(err)
	}
}

// count returns a status variable of the source.
func (r *rig) count(name string) string {
	r.t.Helper()
	rows, err := r.src.Query(r.t.Context(), "SHOW GLOBAL STATUS LIKE '"+r.prefix+name+"'")
	if err != nil || len(rows) != 1 {
		r.t.Fatalf("%s: %v, %v", name, rows, err)
	}
	return rows[0][1]
}

// awaitCount waits until a status variable of the source has a value.
func (r *rig) awaitCount(name, want string) {
	r.t.Helper()
	kitwait.For(r.t, name+" = "+want, func() error {
		got := r.count(name)
		return kitwait.That(got == want, "got %s; status %+v", got, r.replica.Status())
	})
}

// awaitState waits until kingbus has seen a state of semi-sync.
func (r *rig) awaitState(want State) {
	r.t.Helper()
	kitwait.For(r.t, fmt.Sprint("the state ", want), func() error {
		st := r.replica.Status()
		return kitwait.That(st.State == want, "status %+v", st)
	})
}

// awaitStream waits for a status of the stream.
func (r *rig) awaitStream(what string, ok func(stream.Status) bool) {
	r.t.Helper()
	kitwait.For(r.t, what, func() error {
		st := r.st.Status()
		return kitwait.That(ok(st), "the stream ends at %v, with %d transactions and the GTIDs %q; status %+v",
			st.SourceEnd, st.Transactions, st.Executed, r.replica.Status())
	})
}

// awaitProcesses waits until n connections of the source meet a condition.
func (r *rig) awaitProcesses(where, n string) {
	r.t.Helper()
	kitwait.For(r.t, n+" connections with "+where, func() error {
		got, err := r.src.QueryValue(r.t.Context(), "SELECT COUNT(*) FROM information_schema.processlist WHERE "+where)
		return kitwait.That(err == nil && got == n, "got %s, %v", got, err)
	})
}

// awaitResult waits until a statement has sent its result to done, which must have a buffer.
func (r *rig) awaitResult(done <-chan error) {
	r.t.Helper()
	kitwait.For(r.t, "the end of a statement", func() error {
		return kitwait.That(len(done) > 0, "the source still waits; status %+v", r.replica.Status())
	})
	if err := <-done; err != nil {
		r.t.Error(err)
	}
}

func hasFile(st stream.Status) bool { return st.End.File != "" }

// hasGTIDs returns the condition that a stream has at least n GTIDs.
func hasGTIDs(n uint64) func(stream.Status) bool {
	return func(st stream.Status) bool { return st.Executed.Count() >= n }
}

// variousEvents writes a large row, a rotation, a DDL and an XA transaction into the binlog.
const variousEvents = "INSERT INTO d.t (b) VALUES (REPEAT('x', 300000)); FLUSH LOGS;" +
	" INSERT INTO d.t (b) VALUES ('behind'); ALTER TABLE d.t ADD c INT;" +
	" XA START 'x'; INSERT INTO d.t (b) VALUES ('xa'); XA END 'x'; XA PREPARE 'x'; XA COMMIT 'x'"

// TestRealSource: a source that waits for its semi-sync replica without a timeout gets its
// acknowledgements from kingbus. This holds for all kinds of events, and after restarts of the
// source and of kingbus. Everything that was acknowledged is in the stream.
func TestRealSource(t *testing.T) {
	need.EachVersion(t)
	t.Parallel()
	r := newRig(t, acking.ModeAuto, nil)
	r.awaitStream("the link", hasFile)
	r.awaitState(StateOff)
	if r.replica.Status().Offered {
		t.Error("semi-sync is offered, but there is no plugin")
	}
	r.exec(install)
	r.exec("SET GLOBAL ~enabled = 1; SET GLOBAL ~timeout = 4294967295")
	hooks := hook.Set{Storage: []hook.Storage{r.replica}, RelayIO: []hook.RelayIO{r.replica}}
	r.stop()
	r.follow(hooks)
	r.awaitCount("clients", "1")
	r.exec(makeTable + "; CREATE TABLE d.m (a INT) ENGINE=MyISAM")
	for i := range 20 {
		r.exec(fmt.Sprintf("INSERT INTO d.t (b) VALUES ('%d'); INSERT INTO d.m VALUES (%d)", i, i))
	}
	r.exec(variousEvents + "; FLUSH LOGS")
	r.concurrently(8, 25)
	if yes, no := r.count("yes_tx"), r.count("no_tx"); no != "0" || yes == "0" {
		t.Errorf("yes_tx %s, no_tx %s", yes, no)
	}
	if r.count("status") != "ON" {
		t.Error("the source has fallen back")
	}
	st := r.replica.Status()
	if st.State != StateWaiting || !st.Offered || !st.Enabled || st.FellBack != 0 || st.Acknowledged == 0 {
		t.Errorf("status: %+v", st)
	}
	// Everything that was acknowledged must be in the stream, although the test has not waited for
	// that.
	r.sameEnd("SHOW BINARY LOG STATUS")

	// Commits continue over a new connection, and after a restart of the source.
	r.stop()
	committed := make(chan error, 1)
	go func() { committed <- r.src.Exec(context.Background(), "INSERT INTO d.t (b) VALUES ('waits')") }()
	r.awaitCount("wait_sessions", "1")
	select {
	case err := <-committed:
		t.Errorf("a commit was confirmed while kingbus was away: %v", err)
	default:
	}
	r.follow(hooks)
	r.awaitResult(committed)
	if err := r.src.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.exec("SET GLOBAL ~enabled = 1; SET GLOBAL ~timeout = 4294967295")
	r.awaitCount("clients", "1")
	r.concurrently(4, 10)
	if no := r.count("no_tx"); no != "0" {
		t.Errorf("no_tx is %s after a restart", no)
	}
}

// sameEnd checks that the stream ends where the source's binlog does.
func (r *rig) sameEnd(statement string) {
	r.t.Helper()
	rows, err := r.src.Query(r.t.Context(), statement)
	if err != nil {
		r.t.Fatal(err)
	}
	if end := r.st.Status().End; end.File != rows[0][0] || fmt.Sprint(end.Pos) != rows[0][1] {
		r.t.Errorf("the stream ends at %v, the source at %v", end, rows[0])
	}
}

// concurrently runs writers, each of which waits for its commits.
func (r *rig) concurrently(writers, each int) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for range writers {
		wg.Go(func() {
			s, err := r.src.Session(r.t.Context())
			if err != nil {
				r.t.Error(err)
				return
			}
			defer s.Close()
			for i := range each {
				if err := s.Exec(r.t.Context(), fmt.Sprintf("INSERT INTO d.t (b) VALUES ('%d')", i)); err != nil {
					r.t.Error(err)
					return
				}
			}
		})
	}
}

// TestFallBack: a source that does not get its acknowledgement in time falls back. Once kingbus has
// caught up, the source waits again.
func TestFallBack(t *testing.T) {
	t.Parallel()
	var disk sync.RWMutex // while locked, the disk hangs
	r := newRig(t, acking.ModeAuto, func() { disk.RLock(); defer disk.RUnlock() })
	r.stop()
	r.exec(install + "; " + switchOn)
	r.follow(hook.Set{Storage: []hook.Storage{r.replica}, RelayIO: []hook.RelayIO{r.replica}})
	r.awaitCount("clients", "1")
	r.exec(makeTable)
	r.awaitState(StateWaiting)
	disk.Lock()
	r.exec("SET GLOBAL ~timeout = 300")
	for i := range 5 {
		r.exec(fmt.Sprintf("INSERT INTO d.t (b) VALUES ('%d')", i))
	}
	if got := r.count("status"); got != "OFF" {
		t.Errorf("the source's status is %s while the disk hangs", got)
	}
	r.awaitState(StateAsync)
	stored, sent := r.st.Status().End, r.replica.Status().Last
	if sent.File != stored.File || sent.Pos > stored.Pos {
		t.Errorf("%v was acknowledged while nothing after %v reached the disk", sent, stored)
	}
	r.exec("SET GLOBAL ~timeout = 4294967295")
	disk.Unlock()
	r.awaitCount("status", "ON")
	r.exec("INSERT INTO d.t (b) VALUES ('again')")
	r.awaitState(StateWaiting)
	if got := r.replica.Status().FellBack; got != 1 {
		t.Errorf("it fell back %d times", got)
	}
}

// TestModes: with ModeOff kingbus announces nothing. With ModeOn it refuses a source until it has
// semi-sync.
func TestModes(t *testing.T) {
	r := newRig(t, acking.ModeOff, nil)
	r.exec(install)
	r.exec("SET GLOBAL ~enabled = 1; SET GLOBAL ~timeout = 100")
	r.awaitStream("the link", hasFile)
	if got := r.count("clients"); got != "0" {
		t.Errorf("mode off: the source has %s semi-sync clients", got)
	}
	r.exec(makeTable)
	r.stop()
	r.exec("UNINSTALL PLUGIN rpl_semi_sync_source")
	r.replica.status.Mode = acking.ModeOn
	p, err := source.New(source.Config{
		Stream:   source.Adapt(r.st),
		Host:     "127.0.0.1",
		Port:     uint16(r.src.Port),
		User:     "repl",
		Hooks:    hook.Set{RelayIO: []hook.RelayIO{r.replica}},
		Password: func(context.Context) ([]byte, error) { return []byte("p"), nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); _ = p.Run(ctx) }()
	defer func() { cancel(); <-done }()
	var problem *source.Problem
	kitwait.For(t, "a problem", func() error {
		st := p.Status()
		problem = st.Problem
		return kitwait.That(problem != nil, "status %+v", st)
	})
	if problem.Kind != source.KindSemiSync || !strings.Contains(problem.Action, "INSTALL PLUGIN") {
		t.Errorf("mode on: %v", problem)
	}
	r.exec(install + "; " + switchOn)
	r.commit("mode on, installed")
}

// mute is a semi-sync replica that never acknowledges.
type mute struct{ hook.NoRelayIO }

func (mute) BeforeRequest(ctx context.Context, l *hook.Link) error {
	_, err := l.Query(ctx, "SET @rpl_semi_sync_replica = 1, @rpl_semi_sync_slave = 1")
	return err
}

func (mute) AfterRead(_ *hook.Link, p *hook.Packet) error {
	p.Skip, p.Restart = p.Skip+headerSize, p.Head[1]&flagAsk != 0
	return nil
}

// TestUnanswered: the leader fails after it has stored a transaction, but before it has
// acknowledged it. The source still waits, and its gtid_executed lacks the transaction. The next
// connection acknowledges it.
func TestUnanswered(t *testing.T) {
	t.Parallel()
	r := newRig(t, acking.ModeAuto, nil)
	r.stop()
	r.exec(install)
	r.exec(makeTable)
	r.exec("SET GLOBAL ~enabled = 1; SET GLOBAL ~timeout = 4294967295")
	r.follow(hook.Set{RelayIO: []hook.RelayIO{mute{}}})
	r.awaitCount("clients", "1")
	const writers = 3
	committed := make(chan error, writers)
	for i := range writers {
		go func() {
			committed <- r.src.Exec(context.Background(), fmt.Sprintf("INSERT INTO d.t (b) VALUES ('%d')", i))
		}()
	}
	kitwait.For(t, "a commit that waits", func() error { // others may queue behind it
		return kitwait.That(r.count("wait_sessions") != "0", "no session waits; status %+v", r.replica.Status())
	})
	rows, err := r.src.Query(t.Context(), "SELECT @@GLOBAL.GTID_OWNED, @@GLOBAL.GTID_EXECUTED")
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("owned and executed: %v", rows)
	r.awaitStream("the commit", hasGTIDs(3))
	r.stop()
	if len(committed) > 0 {
		t.Fatalf("a commit was confirmed: %v", <-committed)
	}
	r.follow(hook.Set{Storage: []hook.Storage{r.replica}, RelayIO: []hook.RelayIO{r.replica}})
	for range writers {
		r.awaitResult(committed)
	}
}

// TestRotationWaits: while a commit waits for its acknowledgement, FLUSH BINARY LOGS waits for the
// commit, and holds locks. kingbus must be able to connect again and acknowledge anyway.
func TestRotationWaits(t *testing.T) {
	t.Parallel()
	r := newRig(t, acking.ModeAuto, nil)
	r.exec(install)
	r.exec(makeTable)
	r.awaitStream("the table", hasGTIDs(2))
	r.stop()
	r.exec("SET GLOBAL ~enabled = 1; SET GLOBAL ~timeout = 4294967295")
	done := make(chan error, 2)
	go func() { done <- r.src.Exec(context.Background(), "INSERT INTO d.t (b) VALUES ('waits')") }()
	r.awaitCount("wait_sessions", "1")
	go func() { done <- r.src.Exec(context.Background(), "FLUSH BINARY LOGS") }()
	r.awaitProcesses("info LIKE 'FLUSH%'", "1") // the rotation waits, too
	for _, sql := range []string{"SHOW GLOBAL VARIABLES", "SELECT @@GLOBAL.GTID_EXECUTED, @@GLOBAL.GTID_PURGED"} {
		// The asker of package source must never wait for commits.
		if _, err := r.src.Query(t.Context(), sql); err != nil || len(done) > 0 {
			t.Errorf("%s: %v; %d statements have ended", sql, err, len(done))
		}
	}
	r.follow(hook.Set{Storage: []hook.Storage{r.replica}, RelayIO: []hook.RelayIO{r.replica}})
	for range cap(done) {
		r.awaitResult(done)
	}
}
