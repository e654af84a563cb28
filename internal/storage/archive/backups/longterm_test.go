package backups

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
)

// TestYears applies the retention after each night's backup.
func TestYears(t *testing.T) {
	w := &week{}
	w.Retention = archive.Retention{Age: 72 * time.Hour, LongTerm: archive.LongTerm{Months: 3, Years: 2}}
	const pinned, failed, last = 10, 366 + 31, 366 + 31 + 45 // the day 397 is January 1, 2028
	for n := 1; n <= last; n++ {
		end := day(n + 1).Add(-time.Second)
		w.Head = append(w.Head, archive.File{Name: fileOf(n), Size: 900, Created: day(n), Ended: end})
		b := Backup{Pinned: n == pinned, Manifest: Manifest{
			ID: idOf(n), Began: day(n), Committed: day(n), History: 1,
			Position: binlog.Position{File: fileOf(n), Pos: 400},
		}}
		if n == failed {
			b.Tests = []Result{{Backup: b.ID, Ended: day(n), Failure: "tables differ"}}
		} else if n > failed {
			b.Tests = []Result{{Backup: b.ID, Restored: idOf(n - 1), Ended: day(n)}}
		}
		w.Backups, w.Now, w.StoreNow = append(w.Backups, b), end, end
		plan := w.Judge(w.Binlog).Plan(w.Policy, w.Head)
		w.Backups = slices.DeleteFunc(w.Backups, func(b Backup) bool { return slices.Contains(plan.Backups, b.ID) })
		w.Head = w.Head[len(plan.Files):]
	}
	v := w.Judge(w.Binlog)
	var alone []string
	for _, b := range v.Backups {
		if b.Alone {
			alone = append(alone, b.ID[:8])
		}
	}
	if want := "20261210 20270101 20271201 20280101 20280102 20280201"; strings.Join(alone, " ") != want {
		t.Errorf("got %v, want %s", alone, want)
	}
	want := []Range{{From: day(last - 3).Add(time.Second)}}
	if s := v.Summary(w.Now); !slices.Equal(s.Ranges, want) || len(w.Head) != 4 || s.Limit != "" {
		t.Errorf("got %+v and %d files, want %v", s, len(w.Head), want)
	}
	// The test of an old backup does not hide that last night's one has failed.
	w.Backups[len(w.Backups)-1].Tests[0].Failure = "tables differ"
	w.Backups[0].Tests = []Result{{Backup: idOf(pinned), Restored: idOf(pinned), Ended: w.Now}}
	if s := w.Judge(w.Binlog).Summary(w.Now); !s.Failed() || s.Proven.Equal(w.Now) {
		t.Errorf("got %+v", s)
	}
}

// TestLongTermOnlyKeepsMore: no backup and no file goes that would stay without pins and long-term limits.
func TestLongTermOnlyKeepsMore(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWeek()
		w.Age = time.Duration(rapid.IntRange(0, 200).Draw(t, "hours")) * time.Hour
		w.Bytes = rapid.Uint64Range(0, 900).Draw(t, "bytes")
		w.test(2*rapid.IntRange(1, 4).Draw(t, "tested"), rapid.SampledFrom([]string{"", "x"}).Draw(t, "failure"))
		before := w.Judge(w.Binlog).Plan(w.Policy, w.Head)
		pinned := w.on(2 * rapid.IntRange(1, 4).Draw(t, "pinned"))
		pinned.Pinned, w.LongTerm.Months = true, rapid.IntRange(0, 2).Draw(t, "months")
		after := w.Judge(w.Binlog).Plan(w.Policy, w.Head)
		if len(after.Files) > len(before.Files) || slices.ContainsFunc(after.Backups, func(id string) bool {
			return id == pinned.ID || !slices.Contains(before.Backups, id)
		}) {
			t.Errorf("got %+v instead of %+v", after, before)
		}
	})
}

// beforeDelete calls a function before each Delete.
type beforeDelete struct {
	store.Store
	call func()
}

func (s beforeDelete) Delete(ctx context.Context, name string) error {
	s.call()
	return s.Store.Delete(ctx, name)
}

func TestPin(t *testing.T) {
	ctx, at := t.Context(), claimed(t, true)
	s := open(store.Folder(at), nil)
	m := must(create(ctx, s, t.TempDir(), nil))
	if err := s.Pin(ctx, m.ID); !errors.Is(err, ErrNoPins) {
		t.Fatalf("with a leader of 0.5.0: %v", err)
	}
	leader := archive.New(archive.Config{Store: store.Folder(at)})
	ok(t, os.RemoveAll(at+"/state"))
	w := archive.StateWriter{Archive: leader, Writer: archive.Writer{Generation: 1, Node: "n1"}}
	ok(t, w.Put(ctx, archive.State{Format: formats.LongTerm}))
	for _, id := range []string{idOf(1), "../x"} {
		if err := s.Pin(ctx, id); err == nil || !strings.Contains(err.Error(), "has no backup") {
			t.Errorf("%s: %v", id, err)
		}
	}
	before := must(s.List(ctx)).Backups[0]
	leader.Store = beforeDelete{leader.Store, func() { ok(t, s.Pin(ctx, m.ID)) }}
	if err := New(leader).Remove(ctx, m.ID); !errors.Is(err, ErrPinned) {
		t.Fatalf("a pin during the removal: %v", err)
	}
	before.Pinned = true
	if got := must(s.List(ctx)).Backups; !reflect.DeepEqual(got, []Backup{before}) {
		t.Fatalf("got %+v, want %+v", got, before)
	}
	must(os.Stat(filepath.Join(at, "cluster", "2000000008.json")))
	for _, had := range []bool{true, false} {
		if must(s.Unpin(ctx, m.ID)) != had || must(s.List(ctx)).Backups[0].Pinned {
			t.Errorf("Unpin has not returned %t, or the pin stays", had)
		}
	}
	ok(t, s.Pin(ctx, m.ID))
	if !must(s.List(ctx)).Backups[0].Pinned {
		t.Error("the second pin does not count")
	}
}

// TestCancelled: a refused backup is not unfinished, and holds no binlog.
func TestCancelled(t *testing.T) {
	ctx, s := t.Context(), open(store.Folder(claimed(t, true)), nil)
	u := must(s.Begin(ctx, true))
	u.Cancel(ctx)
	w := newWeek()
	w.Listing = must(s.List(ctx))
	plan := w.Judge(w.Binlog).Plan(w.Policy, w.Head)
	if !w.Unfinished[0].Cancelled || !slices.Equal(plan.Remains, []string{u.ID}) || len(plan.Files) != 6 {
		t.Errorf("got %+v and %+v", w.Listing, plan)
	}
}
