package upload

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/memfs"
	"kingbus/test/kit/streamtest"
	"kingbus/test/kit/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// inBubble runs a test in virtual time. That time begins now, because a directory gives its objects
// the real time.
func inBubble(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	now := time.Now().Round(0)
	bubble.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(now))
		test(t)
	})
}

// source is a stream of one node with a source that writes into it.
type source struct {
	*stream.Stream
	t     *testing.T
	feed  *streamtest.Feed
	w     binlogtest.Writer
	want  map[string][]byte // contents of the files
	name  string            // of the current one
	as    *recovered        // nil: with its own identity
	holds bool              // the data format of 0.10.0

	commitsWait, left atomic.Bool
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

// append returns when the stream has applied the events. It does not poll, so that no virtual time
// passes.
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
		case <-time.After(wait.Limit()):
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
	s := store.Folder(t.TempDir())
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
	if s.holds {
		as = held{as}
	}
	u := New(Config{
		Archive: archive.New(c), Stream: as, Node: name, Lag: 40 * time.Millisecond,
		Retention:   func() archive.Retention { return archive.Retention{} },
		CommitsWait: s.commitsWait.Load, Left: s.left.Load, Log: slog.New(slog.DiscardHandler),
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

// await waits until the archive has everything.
func (n *node) await(t *testing.T) {
	t.Helper()
	wait.For(t, "everything in the archive", func() error {
		// The status comes first. Otherwise a part of the next file could arrive in between.
		st, files := n.Status(), n.Archive.Files()
		for i, f := range files {
			if f.Open != (i == len(files)-1) {
				return fmt.Errorf("%s, file %d of %d: open %t; %+v", f.Name, i+1, len(files), f.Open, st)
			}
		}
		return wait.That(len(files) > 0 && st.BehindBytes == 0, "%d files; %+v", len(files), st)
	})
}

// awaitStatus waits until the status of the node is as wanted.
func (n *node) awaitStatus(what string, ok func(Status) bool) {
	n.s.t.Helper()
	wait.For(n.s.t, what, func() error {
		st := n.Status()
		return wait.That(ok(st), "the status is %+v", st)
	})
}

// awaitError waits until the status of the node has an error with a text.
func (n *node) awaitError(text string) {
	n.s.t.Helper()
	n.awaitStatus("the error "+text, func(st Status) bool { return strings.Contains(st.Error, text) })
}

// awaitFiles waits until the archive has all of a whole file, and all of the open file after it.
// whole may be empty.
func (n *node) awaitFiles(whole, open string) {
	n.s.t.Helper()
	wait.For(n.s.t, "the files up to "+open, func() error {
		files := n.Archive.Files()
		has := func(name string) bool {
			return slices.ContainsFunc(files, func(f archive.File) bool {
				return f.Name == name && f.Open == (name == open) && f.Size == uint64(len(n.s.want[name]))
			})
		}
		return wait.That((whole == "" || has(whole)) && has(open), "the archive has %+v", files)
	})
}

// awaitKept waits until retention keeps the files from name on.
func (s *source) awaitKept(name string) {
	s.t.Helper()
	wait.For(s.t, "the progress in the settings", func() error {
		got := Unarchived(s.Settings())
		return wait.That(got == name, "retention keeps the files from %q on, want %q", got, name)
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
