package upload

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/archive"
)

func succeeds(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestNoFalseLack audits the archive before each change of the store, also during a removal.
func TestNoFalseLack(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s, in := newSource(t), newStore(t)
		audit := func(ctx context.Context, operation, name string) error {
			found, err := archive.New(archive.Config{Store: in.Store}).Audit(ctx)
			if err != nil || len(found.Lacks) > 0 || found.Doubt != "" {
				t.Errorf("before %s %s: %v, %q, %v", operation, name, found.Lacks, found.Doubt, err)
			}
			return nil
		}
		in.set(audit)
		lead := s.term(in)
		lead.Retention = func() archive.Retention { return archive.Retention{Bytes: 1} }
		succeeds(t, Confirm(t.Context(), s.Stream, lead.Retention()))
		for range 4 {
			s.file(1)
			for _, step := range []func(context.Context) error{
				lead.storePart, lead.storeFiles, lead.storePart, lead.storeState, lead.listBackups, lead.remove,
			} {
				s.transactions(1)
				time.Sleep(time.Second)
				succeeds(t, step(t.Context()))
			}
		}
		succeeds(t, audit(t.Context(), "the", "end"))
		if files := lead.Archive.Files(); len(files) != 2 {
			t.Errorf("retention has left %d files", len(files))
		}
	})
}

// TestLostObjects: the leader uploads lost parts again, and its range begins after lost contents.
func TestLostObjects(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s, in := newSource(t), newStore(t)
		for range 3 {
			s.file(5)
		}
		n := s.node("n1", archive.Config{Store: in})
		n.await(t)
		n.kill()
		files := n.Archive.Files()
		for _, object := range append(files[2].Parts(), files[0].Object) {
			succeeds(t, in.Delete(t.Context(), object))
		}
		s.node("n2", archive.Config{Store: in}).awaitStatus("one lost object", func(st Status) bool {
			return st.Incomplete != nil && st.Incomplete.Objects == 1 && st.BehindBytes == 0 &&
				strings.Contains(st.Incomplete.Last, files[0].Object) && st.Oldest.Equal(files[1].Created)
		})
	})
}

// TestStatesThatStay: the lease of a new leader does not wait for the removal of all old states.
func TestStatesThatStay(t *testing.T) {
	in, refused := newStore(t), 0
	in.set(func(_ context.Context, operation, _ string) error {
		if operation != "delete" {
			return nil
		}
		refused++
		return errDenied
	})
	leads := func(context.Context) error { return nil }
	a := archive.New(archive.Config{Store: Guard(in, leads, slog.New(slog.DiscardHandler))})
	for term := range uint64(40) {
		refused = 0
		w := archive.StateWriter{Archive: a, Writer: archive.Writer{Generation: 1, Term: term}}
		if err := w.Put(t.Context(), archive.State{}); err != nil || refused > 4 {
			t.Fatalf("leader %d has tried %d deletions: %v", term, refused, err)
		}
	}
	succeeds(t, a.Clean(t.Context()))
	all := objects(t, in, "state/")
	in.set(func(context.Context, string, string) error { return nil })
	succeeds(t, a.Clean(t.Context()))
	if left := objects(t, in, "state/"); len(all) != 40 || len(left) != 1 || left[0] != all[39] {
		t.Errorf("of %d states, %v are left", len(all), left)
	}
}

// TestFormatOfCluster: the archive demands the format of its cluster before it gets a state or settings.
func TestFormatOfCluster(t *testing.T) {
	for _, store := range []func(*term, context.Context) error{(*term).storeState, (*term).storeSettings} {
		inBubble(t, func(t *testing.T) {
			s, in := newSource(t), newStore(t)
			s.file(3)
			succeeds(t, store(s.term(in), t.Context()))
			want := []string{fmt.Sprintf("cluster/%d.json", 2_000_000_000+formats.Newest)}
			if got := objects(t, in, "cluster/2"); !slices.Equal(got, want) {
				t.Errorf("the archive has %v, want %v", got, want)
			}
		})
	}
}

// TestReplacedRaisesNothing: the cluster that has taken over may run an older release.
func TestReplacedRaisesNothing(t *testing.T) {
	a := archive.New(archive.Config{Store: newStore(t)})
	for id := range uint64(2) {
		_, err := a.Claim(t.Context(), archive.Owner{ClusterID: id})
		succeeds(t, err)
	}
	err := a.RaiseMinimum(t.Context(), archive.Writer{Generation: 1}, formats.Newest)
	if marks := objects(t, a.Store, "cluster/2"); !errors.Is(err, archive.ErrReplaced) || len(marks) > 0 {
		t.Errorf("got %v, and the objects %v", err, marks)
	}
}

// TestMinimumFormat: an import needs a minimum, and this release refuses one that it does not know.
func TestMinimumFormat(t *testing.T) {
	a := archive.New(archive.Config{Store: newStore(t)})
	_, err := a.Claim(t.Context(), archive.Owner{})
	succeeds(t, err)
	imported, err := gtid.ParseSet(gtid.UUID{1}.String() + ":1")
	succeeds(t, err)
	w := archive.StateWriter{Archive: a, Writer: archive.Writer{Generation: 1}}
	for i, s := range []archive.State{{}, {Imported: imported}} {
		succeeds(t, w.Put(t.Context(), s))
		if got := objects(t, a.Store, "cluster/"); len(got) != 1+i {
			t.Errorf("after %+v: %v", s, got)
		}
	}
	succeeds(t, a.Require(t.Context(), formats.Newest+1))
	if _, err := a.Audit(t.Context()); !errors.Is(err, archive.ErrTooNew) {
		t.Errorf("got %v", err)
	}
}

// TestUpkeep: a failed removal is no failed upload, and does not hide one.
func TestUpkeep(t *testing.T) {
	problems := map[task]problem{taskRemove: {errDenied, time.Unix(1, 0)}}
	for _, want := range []task{taskRemove, taskParts} {
		var st Status
		st.addProblem(problems)
		if st.Upkeep != (want == taskRemove) || !strings.Contains(st.Error, string(want)) {
			t.Errorf("%+v", st)
		}
		problems[taskParts] = problem{errDenied, time.Unix(2, 0)}
	}
}

// TestStatesOfOneTerm: the state of a second writer in one term is the newest one, so Clean keeps it.
func TestStatesOfOneTerm(t *testing.T) {
	a := archive.New(archive.Config{Store: newStore(t)})
	for _, files := range [][]string{{"a", "b"}, {"c"}} {
		w := archive.StateWriter{Archive: a, Writer: archive.Writer{Generation: 1, Term: 2}}
		for _, file := range files {
			succeeds(t, w.Put(t.Context(), archive.State{File: file}))
		}
	}
	succeeds(t, a.Clean(t.Context()))
	if s, err := a.State(t.Context()); err != nil || s.File != "c" {
		t.Errorf("the newest state has the file %q: %v", s.File, err)
	}
}
