package disaster

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/archive/upload"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/historytest"
	"kingbus/test/kit/wait"
)

func set(t *testing.T, text string) gtid.Set {
	t.Helper()
	s, err := gtid.ParseAnySet(text)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// archiving runs the uploader of a stream, and returns when the archive has its files and its state.
// The result stops the uploader.
func archiving(t *testing.T, s *stream.Stream, in store.Store) (stop func()) {
	t.Helper()
	u := upload.New(upload.Config{
		Archive: archive.New(archive.Config{Store: in}), Stream: s, Node: "n1", Lag: time.Second,
		Retention: func() archive.Retention { return archive.Retention{} }, Log: slog.New(slog.DiscardHandler),
		Addresses: s.Cluster().Addresses,
	})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		u.Run(ctx)
	}()
	stop = func() {
		cancel()
		<-ended
	}
	t.Cleanup(stop)
	wait.For(t, "a complete archive", func() error {
		st := u.Status()
		state, err := u.Archive.State(ctx)
		return errors.Join(err, wait.That(state.File == s.End().File && st.BehindBytes == 0 &&
			st.Files == len(s.Status().Files)-1, "%+v with %+v", st, state))
	})
	return stop
}

// recoverFrom begins a new cluster, and opens it.
func recoverFrom(t *testing.T, in store.Store, r Recovery) (*stream.Stream, error) {
	t.Helper()
	r.Archive, r.Dir, r.Progress = archive.New(archive.Config{Store: in}), t.TempDir(), func(uint64, uint64) {}
	found, err := r.Look(t.Context())
	if err == nil {
		_, err = r.Begin(t.Context(), found)
	}
	if err != nil {
		return nil, errors.Join(err, CheckEmpty(r.Dir))
	}
	s, err := stream.Open(stream.Config{Dir: r.Dir})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	if got := s.Executed(); !got.Equal(found.Executed) {
		t.Errorf("the cluster has %v, the plan had %v", got, found.Executed)
	}
	return s, nil
}

// TestRecoverSeededSource: the source has GTIDs from a backup and from an import, which are in no
// binlog file. The archive is not encrypted, so it has no settings.
func TestRecoverSeededSource(t *testing.T) {
	for name, files := range map[string][]string{
		"only parts": {"binlog.000001"}, "whole files": {"binlog.000001", "binlog.000002"},
	} {
		historytest.RunBubble(t, name, func(t *testing.T) {
			old, in, w := historytest.Empty(t), store.Folder(t.TempDir()), historytest.NewWriter(t)
			src := historytest.MySQLSource(historytest.SourceUUID)
			src.Purged = set(t, historytest.FormerUUID+":1-1000")
			src.ClockAhead = -3600
			for _, file := range files {
				historytest.Follow(t, old, src, file, historytest.FiveTransactions(w))
			}
			imported := set(t, serverUUID+":1-7")
			src.Purged = src.Purged.Clone()
			src.Purged.AddSet(imported)
			link, err := old.StartLink(t.Context(), src)
			if err == nil {
				err = link.Import(t.Context(), imported, gtid.Set{})
			}
			if err != nil {
				t.Fatal(err)
			}
			archiving(t, old, in)()
			s, err := recoverFrom(t, in, Recovery{})
			if err != nil {
				t.Fatal(err)
			}
			was, now := old.Status(), s.Status()
			if !now.Executed.Equal(was.Executed) || !now.Purged.Equal(was.Purged) || !now.Imported.Equal(imported) {
				t.Errorf("executed %v, purged %v, imported %v; want %v, %v, %v", now.Executed, now.Purged,
					now.Imported, was.Executed, was.Purged, imported)
			}
			if now.Source.ClockAhead != src.ClockAhead {
				t.Errorf("the source's clock is %d s ahead, want %d s", now.Source.ClockAhead, src.ClockAhead)
			}
			if now.SourceEnd != was.SourceEnd || now.Source.UUID != src.UUID || now.Renumbered() {
				t.Errorf("it continues at %v of %q, want %v", now.SourceEnd, now.Source.UUID, was.SourceEnd)
			}
		})
	}
}

// TestUnloggedGTIDs: an archive of 0.3.0 does not have these GTIDs, so the operator gives them.
func TestUnloggedGTIDs(t *testing.T) {
	for given, refusal := range map[string]string{
		historytest.FormerUUID + ":1-1000": "",
		historytest.SourceUUID + ":1-6":    "it follows",
		"0-7-1":                            "only MySQL",
	} {
		historytest.RunBubble(t, given, func(t *testing.T) {
			l := newLost(t)
			l.put("binlog.000001", false, historytest.FiveTransactions(historytest.NewWriter(t)))
			s, err := recoverFrom(t, l.Store, Recovery{Unlogged: set(t, given)})
			if refusal != "" {
				if err == nil || !strings.Contains(err.Error(), refusal) {
					t.Errorf("got %v, want %q", err, refusal)
				}
			} else if err != nil || !s.Status().Purged.Equal(set(t, given)) {
				t.Errorf("the cluster lacks the GTIDs: %v", err)
			}
		})
	}
}

// TestOwnFiles: a cluster that does not get its files from the same source skips the names of the lost
// cluster, and those of earlier recoveries.
func TestOwnFiles(t *testing.T) {
	for name, r := range map[string]Recovery{"two sources": {}, "the source is lost": {SourceLost: true}} {
		historytest.RunBubble(t, name, func(t *testing.T) {
			old, in, w := historytest.Empty(t), store.Folder(t.TempDir()), historytest.NewWriter(t)
			first := historytest.FormerUUID
			if r.SourceLost {
				first = historytest.SourceUUID
			}
			historytest.Write(t, old, first, "binlog.000001", w)
			historytest.Write(t, old, historytest.SourceUUID, "binlog.000002", w)
			archiving(t, old, in)()
			for _, want := range []uint32{100_002, 200_002} {
				s, err := recoverFrom(t, in, r)
				if err != nil {
					t.Fatal(err)
				}
				if at, got := s.Status().SourceEnd, stream.OwnFiles(s.Settings()); at.File != "" || got != want {
					t.Errorf("it continues at %v of the source, and with file %d; want %d", at, got, want)
				}
			}
		})
	}
}

// TestRecoverSkippedNumbers: two open files have numbers between them. Their GTIDs show that nothing
// is missing.
func TestRecoverSkippedNumbers(t *testing.T) { historytest.InBubble(t, testRecoverSkippedNumbers) }

func testRecoverSkippedNumbers(t *testing.T) {
	l, w := newLost(t), historytest.NewWriter(t)
	l.put("binlog.000001", false, w.Rotate(historytest.FiveTransactions(w), "binlog.000002"))
	w.Transaction(nil, 10) // in the missing file
	l.put("binlog.000003", false, historytest.FiveTransactions(w))
	l.put("binlog.100003", false, historytest.FiveTransactions(w))
	if _, err := l.begin(); err == nil || !strings.Contains(err.Error(), "a new history may begin") {
		t.Fatalf("without a state: %v", err)
	}
	states := archive.StateWriter{Archive: l.Archive, Writer: archive.Writer{Generation: 1}}
	if err := states.Put(t.Context(), archive.State{File: "binlog.100003"}); err != nil {
		t.Fatal(err)
	}
	st, err := l.begin()
	if err != nil || len(st.Files) != 2 || st.Files[0].Name != "binlog.000003" {
		t.Errorf("files %v: %v", st.Files, err)
	}
}

// TestLease: a recovery refuses the archive of a cluster that runs, even if that is idle.
func TestLease(t *testing.T) { historytest.InBubble(t, testLease) }

func testLease(t *testing.T) {
	old, in := historytest.Empty(t), store.Folder(t.TempDir())
	historytest.WriteTen(t, old)
	archiving(t, old, in)
	a := archive.New(archive.Config{Store: in})
	if _, err := recoverFrom(t, in, Recovery{}); !errors.Is(err, ErrRunning) {
		t.Fatalf("got %v, want %v", err, ErrRunning)
	}
	if owner, err := a.Owner(t.Context()); err != nil || owner.Generation != 1 {
		t.Fatalf("the archive has another owner: %+v, %v", owner, err)
	}
	var states []string
	wait.For(t, "only the newest state", func() error {
		states = nil
		for o, err := range in.List(t.Context(), "state/", "") {
			if err != nil {
				return err
			}
			states = append(states, o.Name)
		}
		return wait.That(len(states) == 1, "the archive has %q", states)
	})
	waiting := func(time.Duration) { t.Error("the recovery waits") }
	if _, err := recoverFrom(t, in, Recovery{TakeOver: true, Waiting: waiting}); err != nil {
		t.Fatal(err)
	}
}

// TestOldLease: a recovery waits only if the last write may be recent.
func TestOldLease(t *testing.T) { historytest.InBubble(t, testOldLease) }

func testOldLease(t *testing.T) {
	for age, want := range map[time.Duration]bool{-time.Hour: true, 10 * time.Minute: true, 20 * time.Minute: false} {
		waits := false
		r := Recovery{Archive: newLost(t).Archive, Waiting: func(time.Duration) { waits = true }}
		from := Archived{Activity: archive.Activity{Last: time.Now().Add(-age)}, looked: time.Now()}
		if err := r.awaitLease(t.Context(), from); err != nil || waits != want {
			t.Errorf("%s after the last write: waits %t, want %t: %v", age, waits, want, err)
		}
	}
}

// TestRecoverTwice: the first recovered cluster has stored one file, and is lost. The archive still has
// all files. The first case is a cluster of 0.3.0.
func TestRecoverTwice(t *testing.T) {
	for name, whole := range map[string]bool{"a whole file again": true, "an inherited open file": false} {
		historytest.RunBubble(t, name, func(t *testing.T) {
			l, w := newLost(t), historytest.NewWriter(t)
			first := historytest.FiveTransactions(w)
			l.put("binlog.000001", whole, first)
			l.put("binlog.000002", false, historytest.FiveTransactions(w))
			if _, err := l.begin(); err != nil {
				t.Fatal(err)
			}
			second := archive.Writer{Generation: 2, Term: 1, Node: "n1"}
			f, err := l.PutContents(t.Context(), second, "binlog.000001", time.Now(), archive.Source{},
				bytes.NewBufferString(binlog.Magic+string(first)))
			if !whole {
				f.Inherited = l.GenerationAt(f.Name)
			}
			if err == nil {
				_, err = l.Describe(t.Context(), second, f)
			}
			if err != nil {
				t.Fatal(err)
			}
			if s, err := recoverFrom(t, l.Store, Recovery{}); err != nil || !s.Executed().Equal(w.Executed) {
				t.Errorf("the second recovery lacks a part of %v: %v", w.Executed, err)
			}
		})
	}
}
