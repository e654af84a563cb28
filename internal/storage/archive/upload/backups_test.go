package upload

import (
	"context"
	"errors"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/archive/inspect"
	"kingbus/internal/storage/archive/store"
	"kingbus/test/kit/need"
)

func (r *retaining) ok(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// backup stores a backup whose replay begins in a file. With "", it is not finished.
func (r *retaining) backup(file string) string {
	r.t.Helper()
	ctx := r.t.Context()
	r.ok(r.storeState(ctx))
	u, err := backups.New(r.Archive).Begin(ctx, true)
	r.ok(err)
	defer u.Close()
	if file != "" {
		m := backups.Manifest{History: 1, Position: binlog.Position{File: file, Pos: 4}, Committed: time.Now()}
		m.GTIDs = r.source.Status().Executed
		_, err = u.Put(ctx, r.t.TempDir(), m, backups.Details{}, nil)
		r.ok(err)
	}
	return u.ID
}

// backdate makes the objects of the backups two days old, by the clock of the store.
func (r *retaining) backdate() {
	for o, err := range r.Archive.Store.List(r.t.Context(), "backups/", "") {
		r.ok(err)
		at := o.Written.Add(-48 * time.Hour)
		r.ok(os.Chtimes(filepath.Join(strings.TrimPrefix(r.Archive.Store.String(), "file://"), o.Name), at, at))
	}
}

func TestBackupsExpireBeforeTheirBinlog(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		r := newRetaining(t)
		old, kept := r.backup("binlog.000001"), r.backup("binlog.000002")
		r.backdate()
		r.ok(r.listBackups(t.Context()))
		r.limit.Age = time.Second
		r.after(time.Minute, 3, 1)
		if st := r.Status(); st.Expiring.Backups != 1 || st.Backups.Count != 2 || !st.Backups.Last().Present() {
			t.Errorf("got %+v and %+v", st.Expiring, st.Backups)
		}
		var deleted []string
		denied := errors.New("denied")
		r.Archive.Store.(*faulty).set(func(_ context.Context, operation, name string) error {
			if operation != "delete" {
				return nil
			}
			deleted = append(deleted, name)
			return denied
		})
		r.ok(Confirm(t.Context(), r.source.Stream, r.limit))
		err := r.remove(t.Context())
		if err == nil || !slices.Equal(deleted, []string{"backups/" + old + "/manifest.json"}) {
			t.Errorf("%v after %v", err, deleted)
		}
		denied = nil
		r.after(0, 2, 0)
		r.ok(r.storeState(t.Context()))
		v, plan, err := inspect.Backups(t.Context(), r.Archive, time.Now())
		r.ok(err)
		if len(v.Backups)+len(v.Unfinished) != 1 || !slices.Contains(plan.Stays[kept], backups.BeginsWindow) {
			t.Errorf("got %+v and %+v", v, plan)
		}
	})
}

// TestMonthlyBackup: it stays without its binlog, and a lower number of months waits like a shorter retention.
func TestMonthlyBackup(t *testing.T) {
	need.RaceInSoak(t)
	inBubble(t, func(t *testing.T) {
		r := newRetaining(t)
		old := r.backup("binlog.000001")
		r.backup("binlog.000002")
		r.backdate()
		r.ok(r.listBackups(t.Context()))
		stays := func(want bool) {
			t.Helper()
			if left := objects(t, r.Archive.Store, "backups/"+old); (len(left) > 0) != want {
				t.Fatalf("the first backup has the objects %v", left)
			}
		}
		r.limit.Age, r.limit.LongTerm.Months = time.Second, 1
		r.ok(Confirm(t.Context(), r.source.Stream, r.limit))
		r.after(time.Minute, 2, 0)
		stays(true)
		r.limit.LongTerm.Months = 0
		r.ok(r.updateLimits(t.Context()))
		r.ok(r.remove(t.Context()))
		stays(true)
		if e := r.Status().Expiring; e == nil || e.Backups != 1 {
			t.Errorf("got %+v", e)
		}
		r.after(grace, 2, 0)
		stays(false)
	})
}

// TestRunningBackupKeepsBinlog: the leader has not listed it yet, and its own clock is days ahead.
func TestRunningBackupKeepsBinlog(t *testing.T) {
	need.NoRace(t)
	inBubble(t, func(t *testing.T) {
		r := newRetaining(t)
		r.ok(r.listBackups(t.Context()))
		r.backup("")
		r.limit.Age = time.Second
		r.after(72*time.Hour, 3, 0)
		r.backdate()
		r.after(0, 1, 0)
		if left := objects(t, r.Archive.Store, "backups/"); len(left) > 0 {
			t.Errorf("got %v", left)
		}
	})
}

// TestRangeBeginsInOpenFile: the last transaction of an idle source is older than the archive's only file.
func TestRangeBeginsInOpenFile(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newSource(t)
		s.file(1)
		r := &retaining{term: s.term(newStore(t)), t: t, source: s}
		r.ok(r.storePart(t.Context()))
		file := s.Status().Files[0]
		began := time.Unix(int64(file.Created), 0)
		r.backupList.Store(&backups.Listing{Backups: []backups.Backup{{Manifest: backups.Manifest{
			History: 1, Position: binlog.Position{File: file.Name, Pos: 4}, Committed: began.Add(-time.Hour),
		}}}})
		if got, want := r.Status().Backups.Last().From, began.Add(time.Second); !got.Equal(want) {
			t.Errorf("the range begins at %v, want %v", got, want)
		}
	})
}

func TestVerifyBackups(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		r, ctx := newRetaining(t), t.Context()
		r.ok(r.storePart(ctx))
		r.backup("binlog.000001")
		id := r.backup("binlog.000002")
		r.ok(r.Archive.Store.Delete(ctx, "backups/"+id+"/000001.tar.zst"))
		for read, n := range []inspect.Node{r.source.Stream, nil} {
			v, err := inspect.Verify(ctx, r.Archive, n, func(_, _ uint64) {})
			if err != nil || v.Backups != 2 || v.BackupsRead != read || len(v.Damaged) != 1 {
				t.Errorf("got %+v, %v", v, err)
			}
		}
		if l, err := inspect.List(ctx, r.Archive, nil); err != nil || l.Backups != 2 {
			t.Errorf("got %+v, %v", l, err)
		}
	})
}

// withoutBackups is a store that refuses to list the backups.
type withoutBackups struct{ store.Store }

func (s withoutBackups) List(ctx context.Context, prefix, after string) iter.Seq2[store.Object, error] {
	if strings.HasPrefix(prefix, "backups/") {
		return func(yield func(store.Object, error) bool) { yield(store.Object{}, os.ErrPermission) }
	}
	return s.Store.List(ctx, prefix, after)
}

// TestUnreadableBackups: only an archive that has backups keeps its binlog, even if no leader has seen them.
func TestUnreadableBackups(t *testing.T) {
	for has, files := range map[bool]int{false: 1, true: 3} {
		inBubble(t, func(t *testing.T) {
			r := newRetaining(t)
			r.ok(r.Archive.Require(t.Context(), formats.ArchiveMinimum)) // as after a new history
			if has {
				r.backup("binlog.000001")
			}
			r.Archive.Store = withoutBackups{r.Archive.Store}
			r.limit.Age = time.Second
			r.ok(Confirm(t.Context(), r.source.Stream, r.limit))
			time.Sleep(time.Minute)
			err := r.remove(t.Context())
			if (err != nil) != has || has && !strings.Contains(err.Error(), "No binlog expires") {
				t.Errorf("with backups %t: %v", has, err)
			}
			l, err := inspect.List(t.Context(), r.Archive, nil)
			if err != nil || len(l.Files) != files || (l.BackupsError != "") != has {
				t.Errorf("with backups %t: %+v, %v", has, l, err)
			}
		})
	}
}

// TestLostMark: a lifecycle rule has removed cluster/.
func TestLostMark(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		r, ctx := newRetaining(t), t.Context()
		r.backup("binlog.000001")
		want := objects(t, r.Archive.Store, "cluster/")
		for _, name := range want {
			r.ok(r.Archive.Store.Delete(ctx, name))
		}
		time.Sleep(time.Minute)
		r.ok(errors.Join(r.storeState(ctx), r.listBackups(ctx), r.audit(ctx)))
		time.Sleep(archive.LeaseRenewal)
		r.ok(r.storeState(ctx))
		if got := objects(t, r.Archive.Store, "cluster/"); !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
