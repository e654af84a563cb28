package upload

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/inspect"
	"kingbus/test/kit/wait"
)

// TestUpload: files that exist before the archive, new transactions and a change of the file.
func TestUpload(t *testing.T) {
	inBubble(t, func(t *testing.T) {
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
		wait.For(t, "few parts of a small file", func() error {
			parts := objects(t, c.Store, "parts/")
			return wait.That(len(parts) <= 6, "the parts are %q", parts)
		})
		// The source has not written into this file yet.
		if err := s.feed.Rotate(t.Context(), "binlog.000004"); err != nil {
			t.Fatal(err)
		}
		s.awaitKept("binlog.000004")
		n.awaitStatus("an empty file that lacks nothing", func(st Status) bool { return st.BehindBytes == 0 })
		s.want["binlog.000004"] = []byte(binlog.Magic)
		s.file(1)
		s.awaitKept(s.name)
		n.await(t)
		s.check(c)
		n.awaitStatus("the settings to be left out", func(st Status) bool { return st.Settings == SettingsLeftOut })
		st := n.Status()
		if st.Files != 4 || st.Bytes == 0 || st.Error != "" || st.MissingFiles != 0 || st.BehindSeconds != 0 ||
			st.Oldest.Unix() != 1_700_000_000 || time.Since(st.Newest) > time.Minute {
			t.Errorf("%+v", st)
		}
		if got := objects(t, c.Store, "settings/"); got != nil {
			t.Errorf("settings without a recipient: %v", got)
		}
	})
}

// TestOldestInParts: the archive has only parts of its first file.
func TestOldestInParts(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newSource(t)
		s.file(3)
		lead := s.term(newStore(t))
		if err := lead.storePart(t.Context()); err != nil {
			t.Fatal(err)
		}
		if st := lead.Status(); st.Oldest.Unix() != 1_700_000_000 {
			t.Errorf("%+v", st)
		}
	})
}

// TestTwoLeaders: a former leader still uploads.
func TestTwoLeaders(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s, c := newSource(t), archive.Config{Store: newStore(t)}
		s.file(100)
		one, two := s.node("n1", c), s.node("n2", c)
		for range 5 {
			s.transactions(50)
			time.Sleep(poll) // both upload parts
			s.file(100)
			time.Sleep(poll) // both upload the file at the same time
		}
		one.await(t)
		two.await(t)
		s.check(c)
		// A node may know the other one's description before it has removed its own contents.
		wait.For(t, "the contents and description of each file once", func() error {
			got := objects(t, c.Store, "binlog/")
			return wait.That(len(got) == 2*5, "the objects are %q", got)
		})
		two.kill()
		if err := one.Archive.Clean(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.check(c)
		wait.For(t, "the removal of the parts of whole files", func() error { // one may just have arrived
			old := func(part string) bool { return !strings.Contains(part, s.name) }
			parts := objects(t, c.Store, "parts/")
			return wait.That(!slices.ContainsFunc(parts, old), "the parts are %q", parts)
		})
	})
}

// TestGap: a file is removed before the archive has it.
func TestGap(t *testing.T) {
	inBubble(t, func(t *testing.T) {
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
		s.awaitKept(s.name)
		two.awaitStatus("everything in the archive", func(st Status) bool { return st.BehindBytes == 0 })
		gone(two)
		two.kill()
		if err := (&term{Uploader: one.Uploader}).begin(t.Context()); err != nil {
			t.Fatal(err)
		}
		gone(one)
	})
}

// TestSkippedNumbers: the source has purged files without transactions before kingbus read them.
// That is no gap.
func TestSkippedNumbers(t *testing.T) {
	inBubble(t, func(t *testing.T) {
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
	})
}

// TestSkippedNumbersInParts: the cluster can be lost before the archive has the file before the jump as a whole.
func TestSkippedNumbersInParts(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s, in := newSource(t), newStore(t)
		s.file(3)
		lead := s.term(in)
		store := func(step func(context.Context) error, files int, complete bool) {
			t.Helper()
			time.Sleep(lead.Lag)
			if err := step(t.Context()); err != nil {
				t.Fatal(err)
			}
			has, behind := lead.Archive.Files(), lead.Status().BehindBytes
			if gaps := inspect.Gaps(has, nil); len(has) != files || len(gaps) > 0 || (behind == 0) != complete {
				t.Fatalf("the archive has %d files and the gaps %v, and is %d bytes behind", len(has), gaps, behind)
			}
		}
		store(lead.storePart, 1, true)
		s.named("binlog.100001", 3)
		store(lead.storePart, 1, false)
		store(lead.storeFiles, 1, false)
		store(lead.storePart, 2, true)
	})
}

// TestRenamed: log_bin was changed, and the source's numbers begin again. The new files would hide
// the old ones.
func TestRenamed(t *testing.T) {
	inBubble(t, func(t *testing.T) {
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
	})
}

// TestForeign: the archive belongs to another cluster.
func TestForeign(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s, other, c := newSource(t), newSource(t), archive.Config{Store: newStore(t)}
		s.file(10)
		other.file(10)
		s.node("n1", c).await(t)
		n := other.node("n1", c)
		n.awaitError("belongs to another cluster")
		s.check(c)
	})
}

// TestRecovered: a majority was lost, and the recovered cluster has less of the current file than the
// archive. What it writes from then on replaces the rest. The former cluster writes no more.
func TestRecovered(t *testing.T) {
	inBubble(t, func(t *testing.T) {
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
		old.awaitError(archive.ErrReplaced.Error())
		now.check(c)
	})
}

// TestSettings: the settings of the cluster are archived encrypted. Positions that move are no reason to
// store them again. The status says "archived" only if the archive has the last change.
func TestSettings(t *testing.T) {
	inBubble(t, func(t *testing.T) {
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
			if err := meta.Decide(t.Context(), s.Stream, func(meta.Settings) (map[string]json.RawMessage, error) {
				return map[string]json.RawMessage{name: json.RawMessage(value)}, nil
			}); err != nil {
				t.Fatal(err)
			}
		}
		s.file(10)
		change("account/u@%", `{"password":"hunter2"}`)
		n := s.node("n1", c)
		saved := func(account string) []string {
			t.Helper()
			n.awaitStatus("the settings", func(st Status) bool { return st.Settings == SettingsArchived })
			got, err := n.Archive.Settings(t.Context())
			var text bytes.Buffer
			if err := errors.Join(err, json.Compact(&text, got.Values["account/u@%"])); err != nil {
				t.Fatal(err)
			}
			if text.String() != account {
				t.Errorf("the status says %q, but the archive has the account %s", SettingsArchived, &text)
			}
			return objects(t, c.Store, "settings/")
		}
		saved(`{"password":"hunter2"}`)
		change(formats.SlotPrefix+"s", `{"file":"binlog.000001"}`)
		change(journal.KeyPrefix+"1", `{}`)
		change("account/u@%", `{}`)
		last := saved(`{}`)
		change(formats.SlotPrefix+"s", `{"file":"binlog.000002"}`)
		change(journal.KeyPrefix+"2", `{}`)
		s.file(10)
		n.await(t)
		s.awaitKept(s.name)
		if got, err := n.Archive.Settings(t.Context()); err != nil || got.Values[journal.KeyPrefix+"1"] != nil {
			t.Errorf("the archive has the list of events: %v", err)
		}
		if got := saved(`{}`); !slices.Equal(got, last) || len(got) != 1 {
			t.Errorf("%v, then %v", last, got)
		}
	})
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

// TestEndedMeanwhile: a file that ends while another one is stored is stored next, without a pause.
func TestEndedMeanwhile(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s, st := newSource(t), newStore(t)
		s.file(3)
		s.file(3)
		lead := s.term(st)
		ended := false
		st.set(func(_ context.Context, _, name string) error {
			if !ended && strings.Contains(name, "000001") {
				ended = true
				s.file(3)
				wait.For(t, "the next file", func() error {
					end := s.Status().End
					return wait.That(end.File == s.name, "the stream ends at %v", end)
				})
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
	})
}

// TestInOrder: the contents of two files are on their way at the same time, and those of the later one arrive
// first. Still, the archive has no file before it has all earlier ones.
func TestInOrder(t *testing.T) {
	inBubble(t, func(t *testing.T) {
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
	})
}

// TestCommitsWait: while the source waits for the node, the contents of only one file are on their way.
// The second file follows when the source no longer waits.
func TestCommitsWait(t *testing.T) {
	inBubble(t, func(t *testing.T) {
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
	})
}

// TestFlush: the newest transactions are stored at once, and a store that fails keeps nobody waiting.
func TestFlush(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		in := newStore(t)
		s, c := newSource(t), archive.Config{Store: in}
		s.file(3)
		n := s.node("n1", c)
		n.await(t)
		for range 3 {
			s.transactions(1)
			receipt, err := n.Flush(t.Context())
			if end := n.Stream.Status().End; err != nil || receipt.End != end || receipt.Generation != 1 {
				t.Errorf("got %+v, %v; want %s", receipt, err, end)
			}
		}
		in.set(func(context.Context, string, string) error { return errStore })
		s.transactions(1)
		if receipt, err := n.Flush(t.Context()); !errors.Is(err, errStore) {
			t.Errorf("got %+v, %v", receipt, err)
		}
		in.set(nil)
	})
}
