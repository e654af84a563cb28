package upload

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"filippo.io/age"
	"go.uber.org/goleak"

	"kingbus/internal/agreed"
	"kingbus/internal/archive"
	"kingbus/internal/archive/store"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/settings/slot"
	"kingbus/internal/stream"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/memfs"
	"kingbus/test/kit/streamtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// patience is how long a test waits. A test that passes never waits that long.
const patience = 2 * time.Minute

// source is a stream of one node with a source that writes into it.
type source struct {
	*stream.Stream
	t    *testing.T
	feed *streamtest.Feed
	w    binlogtest.Writer
	want map[string][]byte // contents of the files
	name string            // of the current one
	as   *recovered        // nil: with its own identity

	commitsWait atomic.Bool
}

// recovered is a stream with another identity, as after a recovery.
type recovered struct {
	*stream.Stream
	cluster uint64
}

func (r *recovered) Status() stream.Status {
	st := r.Stream.Status()
	st.Identity, st.Node.ClusterID = stream.Identity{ServerID: 7, ServerUUID: "u"}, r.cluster
	return st
}

func newSource(t *testing.T) *source { return newSourceWith(t, stream.Retention{}) }

func newSourceWith(t *testing.T, keep stream.Retention) *source {
	t.Helper()
	s, err := stream.Open(stream.Config{
		FS: memfs.New(1), Dir: "d", Unarchived: Unarchived, Retention: func() stream.Retention { return keep },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	if _, err := s.Lead(t.Context()); err != nil {
		t.Fatal(err)
	}
	uuid := gtid.UUID{1, 2, 3}
	link, err := s.StartLink(t.Context(), stream.Source{UUID: uuid.String(), ServerID: 7})
	if err != nil {
		t.Fatal(err)
	}
	feed, err := streamtest.NewFeed(link)
	if err != nil {
		t.Fatal(err)
	}
	return &source{Stream: s, t: t, feed: feed, want: map[string][]byte{}, w: binlogtest.Writer{
		UUID: uuid, ServerID: 7, Time: 1_700_000_000, Checksum: binlog.ChecksumCRC32,
	}}
}

// append returns when the stream has applied the events.
func (s *source) append(events []byte) {
	s.t.Helper()
	if err := s.feed.Append(s.t.Context(), append(make([]byte, stream.RunHeader), events...)); err != nil {
		s.t.Fatal(err)
	}
	s.want[s.name] = append(s.want[s.name], events...)
	end := binlog.Position{File: s.name, Pos: uint64(len(s.want[s.name]))}
	for changed := s.Changed(); s.End() != end; changed = s.Changed() {
		select {
		case <-changed:
		case <-time.After(patience):
			s.t.Fatalf("the stream ends at %v, want %v", s.End(), end)
		}
	}
}

// file begins a new file with a number of transactions.
func (s *source) file(transactions int) {
	s.t.Helper()
	s.named(fmt.Sprintf("binlog.%06d", len(s.want)+1), transactions)
}

// named is file with a name.
func (s *source) named(name string, transactions int) {
	s.t.Helper()
	s.name = name
	if err := s.feed.Rotate(s.t.Context(), s.name); err != nil {
		s.t.Fatal(err)
	}
	s.want[s.name] = []byte(binlog.Magic)
	s.append(s.w.Begin(nil))
	s.transactions(transactions)
}

func (s *source) transactions(n int) {
	s.t.Helper()
	for range n {
		s.w.Time++
		s.append(s.w.Transaction(nil, 1000))
	}
}

// faulty is a store with faults.
type faulty struct {
	store.Store
	// before is called before each operation, and may refuse it.
	before atomic.Pointer[func(ctx context.Context, operation, name string) error]
}

func newStore(t *testing.T) *faulty {
	t.Helper()
	s, err := store.Open(t.Context(), "file://"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	f := &faulty{Store: s}
	f.set(func(context.Context, string, string) error { return nil })
	return f
}

func (f *faulty) set(before func(ctx context.Context, operation, name string) error) {
	f.before.Store(&before)
}

func (f *faulty) Put(ctx context.Context, name string, body io.Reader) error {
	// Half of the object arrives before the fault.
	half := make([]byte, 500)
	n, err := io.ReadFull(body, half)
	if err != nil && err != io.EOF && err != io.ErrUnexpectedEOF {
		return err
	}
	if err := (*f.before.Load())(ctx, "put", name); err != nil {
		return err
	}
	return f.Store.Put(ctx, name, io.MultiReader(bytes.NewReader(half[:n]), body))
}

func (f *faulty) Delete(ctx context.Context, name string) error {
	if err := (*f.before.Load())(ctx, "delete", name); err != nil {
		return err
	}
	return f.Store.Delete(ctx, name)
}

// node is a node that believes to lead.
type node struct {
	*Uploader
	s    *source
	kill func() // returns when nothing runs any more
}

func (s *source) node(name string, c archive.Config) *node {
	s.t.Helper()
	var as Stream = s.Stream
	if s.as != nil {
		as = s.as
	}
	u := New(Config{
		Archive: archive.New(c), Stream: as, Node: name, Lag: 40 * time.Millisecond,
		Retention:   func() archive.Retention { return archive.Retention{} },
		CommitsWait: s.commitsWait.Load, Log: slog.New(slog.DiscardHandler),
	})
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		u.Run(ctx)
	}()
	kill := func() {
		cancel()
		<-ended
	}
	s.t.Cleanup(kill)
	return &node{u, s, kill}
}

func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	for end := time.Now().Add(patience); !done(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("waited too long: %s", what)
		}
	}
}

// await waits until the archive has everything.
func (n *node) await(t *testing.T) {
	t.Helper()
	await(t, "the archive has everything", func() bool {
		// The status comes first. Otherwise a part of the next file could arrive in between.
		behind, files := n.Status().BehindBytes, n.Archive.Files()
		for i, f := range files {
			if f.Open != (i == len(files)-1) {
				return false
			}
		}
		return len(files) > 0 && behind == 0
	})
}

// check compares the archive with the source. Nothing may be there twice.
func (s *source) check(c archive.Config) {
	s.t.Helper()
	a := archive.New(c)
	if err := a.Refresh(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
	files := a.Files()
	if len(files) != len(s.want) {
		s.t.Fatalf("%d files, want %d", len(files), len(s.want))
	}
	for i, f := range files {
		if f.Open != (i == len(files)-1) {
			s.t.Errorf("%s: open %t", f.Name, f.Open)
		}
		r, _, err := a.Read(s.t.Context(), f, 0)
		if err != nil {
			s.t.Fatal(err)
		}
		got, err := io.ReadAll(r)
		if err = errors.Join(err, r.Close()); err != nil || !bytes.Equal(got, s.want[f.Name]) {
			s.t.Errorf("%s: %d bytes differ from the %d of the source: %v", f.Name, len(got), len(s.want[f.Name]), err)
		}
	}
}

// objects returns the names in a folder of the archive.
func objects(t *testing.T, s store.Store, prefix string) (names []string) {
	t.Helper()
	for o, err := range s.List(t.Context(), prefix, "") {
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, o.Name)
	}
	return names
}

// TestUpload: files that exist before the archive, new transactions and a change of the file.
func TestUpload(t *testing.T) {
	s, c := newSource(t), archive.Config{Store: newStore(t), Compression: archive.Zstd}
	s.file(3)
	s.file(200)
	s.file(5)
	n := s.node("n1", c)
	n.await(t)
	s.check(c)
	for range 20 {
		s.transactions(3)
		n.await(t)
	}
	await(t, "a small file has few parts", func() bool { return len(objects(t, c.Store, "parts/")) <= 6 })
	if err := s.feed.Rotate(t.Context(), "binlog.000004"); err != nil { // the source has not written into it yet
		t.Fatal(err)
	}
	await(t, "an empty file lacks nothing", func() bool {
		return Unarchived(s.Settings()) == "binlog.000004" && n.Status().BehindBytes == 0
	})
	s.want["binlog.000004"] = []byte(binlog.Magic)
	s.file(1)
	await(t, "the progress is a setting", func() bool { return Unarchived(s.Settings()) == s.name })
	n.await(t)
	s.check(c)
	await(t, "the settings are left out", func() bool { return n.Status().Settings == SettingsLeftOut })
	st := n.Status()
	if st.Files != 4 || st.Bytes == 0 || st.Error != "" || st.MissingFiles != 0 || st.BehindSeconds != 0 ||
		st.Oldest.Unix() != 1_700_000_000 || time.Since(st.Newest) > time.Minute {
		t.Errorf("%+v", st)
	}
	if got := objects(t, c.Store, "settings/"); got != nil {
		t.Errorf("settings without a recipient: %v", got)
	}
}

// TestOldestInParts: the archive has only parts of its first file.
func TestOldestInParts(t *testing.T) {
	s := newSource(t)
	s.file(3)
	lead := s.term(newStore(t))
	if err := lead.storePart(t.Context()); err != nil {
		t.Fatal(err)
	}
	if st := lead.Status(); st.Oldest.Unix() != 1_700_000_000 {
		t.Errorf("%+v", st)
	}
}

// TestTwoLeaders: a former leader still uploads.
func TestTwoLeaders(t *testing.T) {
	s, c := newSource(t), archive.Config{Store: newStore(t)}
	s.file(100)
	one, two := s.node("n1", c), s.node("n2", c)
	for range 5 {
		s.transactions(50)
		s.file(100)
	}
	one.await(t)
	two.await(t)
	s.check(c)
	// A node may know the other one's description before it has removed its own contents.
	await(t, "each file has its contents and description once", func() bool {
		return len(objects(t, c.Store, "binlog/")) == 2*5
	})
	two.kill()
	if err := one.Archive.Clean(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.check(c)
	await(t, "no part of a whole file is left", func() bool { // one may just have arrived
		old := func(part string) bool { return !strings.Contains(part, s.name) }
		return !slices.ContainsFunc(objects(t, c.Store, "parts/"), old)
	})
}

// TestKilled: the leader is killed at each of its operations on the store, before or after the store has
// carried it out. The next leader continues from what the store says.
func TestKilled(t *testing.T) {
	for at := 1; ; at++ {
		s, store := newSource(t), newStore(t)
		c := archive.Config{Store: store}
		s.file(10)
		s.file(10)
		operations, dead := atomic.Int32{}, make(chan struct{})
		store.set(func(ctx context.Context, operation, name string) error {
			if operations.Add(1) == int32(at) {
				close(dead)
			}
			if operations.Load() < int32(at) {
				return nil
			}
			<-ctx.Done()
			return ctx.Err()
		})
		one := s.node("n1", c)
		s.file(10)
		over := false
		await(t, "the end", func() bool {
			select {
			case <-dead:
				return true
			default:
				over = one.Status().BehindBytes == 0 && len(one.Archive.Files()) == 3
				return over
			}
		})
		one.kill()
		store.set(func(context.Context, string, string) error { return nil })
		s.transactions(5)
		s.node("n2", c).await(t)
		s.check(c)
		if over {
			if at < 5 {
				t.Errorf("only %d operations", at)
			}
			return
		}
	}
}

// TestFaults: the store has a fault for a while. Nothing is lost, the status shows the fault, and
// retention keeps what the archive lacks.
func TestFaults(t *testing.T) {
	broken := errors.New("it is on fire")
	for name, before := range map[string]func(ctx context.Context, operation, name string) error{
		"away": func(context.Context, string, string) error { return broken },
		"full": func(_ context.Context, operation, _ string) error {
			if operation == "put" {
				return broken
			}
			return nil
		},
		"no descriptions": func(_ context.Context, operation, name string) error {
			if operation == "put" && strings.HasSuffix(name, ".json") {
				return broken
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, store := newSource(t), newStore(t)
			c := archive.Config{Store: store}
			s.file(10)
			store.set(before)
			n := s.node("n1", c)
			s.file(10)
			await(
				t,
				"the status shows the fault",
				func() bool { return strings.Contains(n.Status().Error, broken.Error()) },
			)
			if st := n.Status(); st.BehindBytes == 0 || st.Since.IsZero() {
				t.Errorf("%+v", st)
			}
			if got := Unarchived(s.Settings()); got != "binlog.000001" {
				t.Errorf("retention keeps %q", got)
			}
			store.set(func(context.Context, string, string) error { return nil })
			n.await(t)
			s.check(c)
			await(t, "the fault is over", func() bool { return n.Status().Error == "" })
		})
	}
}

// TestHangingStore: a store that never answers keeps no file on the nodes, and does not delay a stop.
func TestHangingStore(t *testing.T) {
	s, store := newSource(t), newStore(t)
	s.file(10)
	s.file(10)
	hangs := make(chan struct{}, 1)
	store.set(func(ctx context.Context, _, name string) error {
		if !strings.HasPrefix(name, "binlog/") {
			return nil
		}
		select {
		case hangs <- struct{}{}:
		default:
		}
		<-ctx.Done()
		return ctx.Err()
	})
	n := s.node("n1", archive.Config{Store: store})
	<-hangs
	s.file(10)
	if err := s.Purge(t.Context(), s.name); err != nil {
		t.Fatal(err)
	}
	if files := s.Status().Files; len(files) != 1 {
		t.Errorf("%v", files)
	}
	n.kill()
}

// TestGap: a file is removed before the archive has it.
func TestGap(t *testing.T) {
	s, store := newSource(t), newStore(t)
	c := archive.Config{Store: store}
	s.file(10)
	s.file(10)
	one := s.node("n1", c)
	one.await(t)
	one.kill()
	s.file(10)
	s.file(10)
	s.file(10)
	s.file(10)
	if err := s.Purge(t.Context(), "binlog.000005"); err != nil {
		t.Fatal(err)
	}
	gone := func(n *node) {
		t.Helper()
		st := n.Status()
		if st.MissingFiles != 2 || len(st.Missing) != 1 {
			t.Fatalf("%+v", st)
		}
		if g := st.Missing[0]; g.After != "binlog.000002" || g.Before != "binlog.000005" || !g.From.Before(g.To) {
			t.Errorf("%+v", g)
		}
		if !st.Oldest.Equal(st.Missing[0].To) {
			t.Errorf("moments from %v on can be restored, and the gap ends at %v", st.Oldest, st.Missing[0].To)
		}
	}
	two := s.node("n2", c)
	await(t, "the archive has the others", func() bool { return Unarchived(s.Settings()) == s.name })
	await(t, "the archive has everything", func() bool { return two.Status().BehindBytes == 0 })
	gone(two)
	two.kill()
	if err := one.Archive.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	gone(one)
}

// TestSkippedNumbers: the source has purged files without transactions before kingbus read them.
// That is no gap.
func TestSkippedNumbers(t *testing.T) {
	s, in := newSource(t), newStore(t)
	s.file(3)
	for _, name := range []string{"binlog.000004", "binlog.000005", "binlog.000009"} {
		s.named(name, 3)
	}
	if err := s.term(in).storeFiles(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := s.Purge(t.Context(), s.name); err != nil {
		t.Fatal(err)
	}
	if st := s.term(in).Status(); st.Files != 3 || st.MissingFiles != 0 {
		t.Errorf("%+v", st)
	}
}

// TestRenamed: log_bin was changed, and the source's numbers begin again. The new files would hide
// the old ones.
func TestRenamed(t *testing.T) {
	s := newSource(t)
	s.file(3)
	s.named("a.000001", 3)
	s.named("a.000002", 3)
	lead := s.term(newStore(t))
	if err := lead.storeFiles(t.Context()); err == nil || !strings.Contains(err.Error(), "another address") {
		t.Errorf("got %v", err)
	}
	if files := lead.Archive.Files(); len(files) != 1 || files[0].Name != "binlog.000001" {
		t.Errorf("the archive has %v", files)
	}
	if next := Unarchived(s.Settings()); next != "a.000001" {
		t.Errorf("retention keeps the files from %s on", next)
	}
}

// TestForeign: the archive belongs to another cluster.
func TestForeign(t *testing.T) {
	s, other, c := newSource(t), newSource(t), archive.Config{Store: newStore(t)}
	s.file(10)
	other.file(10)
	s.node("n1", c).await(t)
	n := other.node("n1", c)
	await(t, "an error", func() bool { return strings.Contains(n.Status().Error, "belongs to another cluster") })
	s.check(c)
}

// TestRecovered: a majority was lost, and the recovered cluster has less of the current file than the
// archive. What it writes from then on replaces the rest. The former cluster writes no more.
func TestRecovered(t *testing.T) {
	former, now, c := newSource(t), newSource(t), archive.Config{Store: newStore(t)}
	former.as, now.as = &recovered{former.Stream, 1}, &recovered{now.Stream, 2}
	former.file(10)
	former.file(30)
	old := former.node("n1", c)
	old.await(t)
	now.file(10)
	now.file(10)
	for range 5 {
		now.append(now.w.Transaction(nil, 300))
	}
	n := now.node("n2", c)
	n.await(t)
	now.check(c)
	now.file(5)
	n.await(t)
	now.check(c)
	former.file(10)
	await(t, "the former cluster is refused", func() bool {
		return strings.Contains(old.Status().Error, archive.ErrReplaced.Error())
	})
	now.check(c)
}

// TestNotMounted: the folder of the archive is empty on the next leader.
func TestNotMounted(t *testing.T) {
	s, mounted, other := newSource(t), newStore(t), newStore(t)
	s.file(10)
	one := s.node("n1", archive.Config{Store: mounted})
	one.await(t)
	await(t, "the progress has the address", func() bool { return progressIn(s.Settings()).Address != "" })
	one.kill()
	empty := newStore(t)
	two := s.node("n2", archive.Config{Store: renamed{empty, mounted.String()}})
	await(t, "an error", func() bool { return strings.Contains(two.Status().Error, "is it mounted") })
	if got := objects(t, empty, ""); got != nil {
		t.Errorf("it has written %v", got)
	}
	two.kill()
	s.node("n2", archive.Config{Store: other}).await(t) // another address
	s.check(archive.Config{Store: other})
}

// renamed is a store with the address of another one.
type renamed struct {
	store.Store
	address string
}

func (r renamed) String() string { return r.address }

// TestSettings: the settings of the cluster are archived encrypted. Positions that move are no reason to
// store them again.
func TestSettings(t *testing.T) {
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	s := newSource(t)
	c := archive.Config{
		Store: newStore(t), Recipients: []age.Recipient{key.Recipient()}, Identities: []age.Identity{key},
	}
	change := func(name, value string) {
		t.Helper()
		// The uploader changes the settings, too.
		if err := agreed.Decide(t.Context(), s.Stream, func(agreed.Settings) (map[string]json.RawMessage, error) {
			return map[string]json.RawMessage{name: json.RawMessage(value)}, nil
		}); err != nil {
			t.Fatal(err)
		}
	}
	s.file(10)
	change("accounts", `{"password":"hunter2"}`)
	n := s.node("n1", c)
	saved := func(account string) []string {
		t.Helper()
		await(t, "the settings are archived", func() bool {
			got, err := n.Archive.Settings(t.Context())
			var text bytes.Buffer
			return err == nil && json.Compact(&text, got.Values["accounts"]) == nil && text.String() == account &&
				n.Status().Settings == SettingsArchived
		})
		return objects(t, c.Store, "settings/")
	}
	saved(`{"password":"hunter2"}`)
	change(slot.KeyPrefix+"s", `{"file":"binlog.000001"}`)
	change("accounts", `{}`)
	last := saved(`{}`)
	change(slot.KeyPrefix+"s", `{"file":"binlog.000002"}`)
	s.file(10)
	n.await(t)
	await(t, "the task has seen the settings", func() bool { return Unarchived(s.Settings()) == s.name })
	if got := saved(`{}`); !slices.Equal(got, last) || len(got) != 1 {
		t.Errorf("%v, then %v", last, got)
	}
}

// TestGuard: without a majority, nothing is removed. What others have replaced may stay.
func TestGuard(t *testing.T) {
	inner, minority := newStore(t), errors.New("no majority")
	leads := minority
	s := Guard(inner, func(context.Context) error { return leads }, slog.New(slog.DiscardHandler))
	for _, name := range []string{"binlog/a", "parts/a/b", "settings/1"} {
		if err := s.Put(t.Context(), name, strings.NewReader("x")); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Delete(t.Context(), "binlog/a"); !errors.Is(err, minority) {
		t.Errorf("a file: %v", err)
	}
	if err := errors.Join(s.Delete(t.Context(), "parts/a/b"), s.Delete(t.Context(), "settings/1")); err != nil {
		t.Errorf("a part and settings: %v", err)
	}
	if got := objects(t, inner, ""); len(got) != 3 {
		t.Errorf("left: %v", got)
	}
	leads = nil
	for _, name := range []string{"binlog/a", "parts/a/b", "settings/1"} {
		if err := s.Delete(t.Context(), name); err != nil {
			t.Error(err)
		}
	}
	if got := objects(t, inner, ""); len(got) != 0 {
		t.Errorf("left: %v", got)
	}
}

// TestUnmounted: the folder of the archive is unmounted while the leader writes into it.
func TestUnmounted(t *testing.T) {
	s, mounted, below := newSource(t), newStore(t), newStore(t)
	now := &switched{}
	now.Store.Store(mounted)
	s.file(10)
	n := s.node("n1", archive.Config{Store: now})
	n.await(t)
	now.Store.Store(below)
	s.file(10)
	s.file(10)
	await(t, "an error", func() bool { return strings.Contains(n.Status().Error, "is it mounted") })
	if next := Unarchived(s.Settings()); next != "binlog.000001" {
		t.Errorf("retention keeps only the files from %s on", next)
	}
	now.Store.Store(mounted)
	n.await(t)
	s.check(archive.Config{Store: mounted})
	if got := objects(t, below, ""); got != nil {
		t.Errorf("it has written %v", got)
	}
}

// TestUnmountedBeforeDescription: the folder is unmounted between the contents of a file and its
// description. The archive does not have the file, so retention must keep it.
func TestUnmountedBeforeDescription(t *testing.T) {
	s, mounted, below := newSource(t), newStore(t), newStore(t)
	now := &switched{}
	now.Store.Store(mounted)
	s.file(3)
	s.file(3)
	lead := s.term(now)
	mounted.set(func(context.Context, string, string) error {
		now.Store.Store(below)
		return nil
	})
	if err := lead.storeFiles(t.Context()); err == nil || Unarchived(s.Settings()) != "binlog.000001" {
		t.Errorf("retention keeps the files from %s on: %v", Unarchived(s.Settings()), err)
	}
}

// term returns the work of a leader that has claimed the archive. No task runs by itself.
func (s *source) term(in store.Store) *term {
	s.t.Helper()
	lead := &term{Uploader: New(Config{
		Archive: archive.New(archive.Config{Store: in}), Stream: s.Stream, Node: "a", Lag: time.Second,
		Log: slog.New(slog.DiscardHandler),
	})}
	if err := lead.begin(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
	return lead
}

// switched is a store that can become another one.
type switched struct{ Store atomic.Pointer[faulty] }

func (s *switched) Put(ctx context.Context, name string, body io.Reader) error {
	return s.Store.Load().Put(ctx, name, body)
}

func (s *switched) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	return s.Store.Load().Get(ctx, name, offset, length)
}

func (s *switched) List(ctx context.Context, prefix, after string) iter.Seq2[store.Object, error] {
	return s.Store.Load().List(ctx, prefix, after)
}

func (s *switched) Delete(ctx context.Context, name string) error {
	return s.Store.Load().Delete(ctx, name)
}

func (s *switched) Clean(ctx context.Context, age time.Duration) error {
	return s.Store.Load().Clean(ctx, age)
}

func (s *switched) String() string { return "file:///mnt" }

// TestRefusedFirst: the first file cannot be archived. The later ones can, and retention keeps the first.
func TestRefusedFirst(t *testing.T) {
	s, store := newSource(t), newStore(t)
	store.set(func(_ context.Context, operation, name string) error {
		if operation == "put" && strings.HasPrefix(name, "binlog/0000000001-") {
			return binlog.ErrMalformed
		}
		return nil
	})
	s.file(10)
	s.file(10)
	s.file(10)
	n := s.node("n1", archive.Config{Store: store})
	has := func(name string, open bool) bool {
		is := func(f archive.File) bool { return f.Name == name && f.Open == open }
		return slices.ContainsFunc(n.Archive.Files(), is)
	}
	await(t, "the others are there", func() bool { return has("binlog.000002", false) && has("binlog.000003", true) })
	s.file(10)
	await(t, "the next one is there", func() bool { return has("binlog.000003", false) && has("binlog.000004", true) })
	if next := Unarchived(s.Settings()); next != "binlog.000001" {
		t.Errorf("retention keeps only the files from %s on", next)
	}
	store.set(func(context.Context, string, string) error { return nil })
	n.await(t)
	s.check(archive.Config{Store: store})
	for _, f := range n.Archive.Files() {
		if !f.Open && f.Source.UUID != s.w.UUID.String() {
			t.Errorf("%s was written by %+v", f.Name, f.Source)
		}
	}
}

// TestBehindAfterChange: the leader changes while the store is away.
func TestBehindAfterChange(t *testing.T) {
	s, store := newSource(t), newStore(t)
	s.w.Time = uint32(time.Now().Add(-time.Hour).Unix())
	s.file(10)
	one := s.node("n1", archive.Config{Store: store})
	one.await(t)
	last := one.Status().Newest
	one.kill()
	store.set(func(context.Context, string, string) error { return errors.New("away") })
	s.transactions(10)
	two := s.node("n2", archive.Config{Store: store})
	two.Learn(last)
	await(t, "an error", func() bool { return two.Status().Error != "" })
	if st := two.Status(); st.BehindSeconds >= 1800 || st.Newest.Before(last) {
		t.Errorf("the archive had everything until %s, and is behind by %.0f s", last, st.BehindSeconds)
	}
}

// TestLogOnce: the store is away for days. The log gets that once, although each upload has another name.
func TestLogOnce(t *testing.T) {
	var log bytes.Buffer
	u, away, full := New(Config{Log: slog.New(slog.NewTextHandler(&log, nil))}), errors.New("away"), errors.New("full")
	for try := range 10 {
		u.note(taskFiles, fmt.Errorf("write %d: %w", try, away))
	}
	u.note(taskFiles, errors.Join(fmt.Errorf("write 10: %w", full), away))
	if got := strings.Count(log.String(), "\n"); got != 2 {
		t.Errorf("%d lines:\n%s", got, log.String())
	}
}

// TestRemoveWithoutClean: the account may not list interrupted uploads. Old files go nevertheless.
func TestRemoveWithoutClean(t *testing.T) {
	s := newSource(t)
	s.file(10)
	s.file(10)
	s.file(10)
	n := s.node("n1", archive.Config{Store: denied{newStore(t)}})
	n.await(t)
	n.kill()
	n.Retention = func() archive.Retention { return archive.Retention{Bytes: 1} }
	if err := (&term{Uploader: n.Uploader}).remove(t.Context()); !errors.Is(err, errDenied) {
		t.Error(err)
	}
	if files := n.Archive.Files(); len(files) != 2 || files[0].Name != "binlog.000002" {
		t.Errorf("%d files, from %s on", len(files), files[0].Name)
	}
}

var errDenied = errors.New("denied")

// denied is a store that does not let anybody clean up.
type denied struct{ *faulty }

func (denied) Clean(context.Context, time.Duration) error { return errDenied }

// TestEndedMeanwhile: a file that ends while another one is stored is stored next, without a pause.
func TestEndedMeanwhile(t *testing.T) {
	s, st := newSource(t), newStore(t)
	s.file(3)
	s.file(3)
	lead := s.term(st)
	ended := false
	st.set(func(_ context.Context, _, name string) error {
		if !ended && strings.Contains(name, "000001") {
			ended = true
			s.file(3)
			await(t, "the next file", func() bool { return s.Status().End.File == s.name })
		}
		return nil
	})
	if err := lead.storeFiles(t.Context()); err != nil {
		t.Fatal(err)
	}
	files := lead.Archive.Files()
	if len(files) != 2 || files[1].Name != "binlog.000002" || files[1].Open {
		t.Errorf("got %v, want the first two files", files)
	}
}

// TestInOrder: the contents of two files are on their way at the same time, and those of the later one arrive
// first. Still, the archive has no file before it has all earlier ones.
func TestInOrder(t *testing.T) {
	s, st := newSource(t), newStore(t)
	for range 4 {
		s.file(3)
	}
	later, described := make(chan struct{}), make(chan string, 10)
	st.set(func(ctx context.Context, operation, name string) error {
		switch {
		case operation != "put" || !strings.HasPrefix(name, "binlog/"):
		case strings.HasSuffix(name, ".json"):
			described <- name
		case strings.Contains(name, "000001"):
			select {
			case <-later:
			case <-ctx.Done():
			}
		case strings.Contains(name, "000002"):
			close(later)
		}
		return ctx.Err()
	})
	s.node("a", archive.Config{Store: st}).await(t)
	for i := 1; i <= 3; i++ {
		if name := <-described; !strings.Contains(name, fmt.Sprintf("%06d.g", i)) {
			t.Errorf("description %d of the archive is %s", i, name)
		}
	}
}

// TestCommitsWait: while the source waits for the node, the contents of only one file are on their way.
// The second file follows when the source no longer waits.
func TestCommitsWait(t *testing.T) {
	t.Parallel()
	s, st := newSource(t), newStore(t)
	for range 3 {
		s.file(3)
	}
	first, second := make(chan struct{}), make(chan struct{})
	st.set(func(ctx context.Context, operation, name string) error {
		switch {
		case operation != "put" || !strings.HasPrefix(name, "binlog/") || strings.HasSuffix(name, ".json"):
		case strings.Contains(name, "000001"):
			close(first)
			select {
			case <-second:
			case <-ctx.Done():
			}
		case strings.Contains(name, "000002"):
			if s.commitsWait.Load() {
				t.Error("two files are on their way while commits wait")
			}
			close(second)
		}
		return ctx.Err()
	})
	s.commitsWait.Store(true)
	n := s.node("a", archive.Config{Store: st})
	<-first
	time.Sleep(2 * poll) // the uploader looks for more files meanwhile
	s.commitsWait.Store(false)
	n.await(t)
}
