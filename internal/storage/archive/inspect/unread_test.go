package inspect

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"filippo.io/age"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/test/kit/archivetest"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/need"
)

// filled returns an archive in a folder with an owner, two whole files and a part. If it is
// encrypted, it also has settings.
func filled(t *testing.T, dir, compression string, encrypted bool) *archive.Archive {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s := store.Folder(dir)
	a, by := archive.New(archive.Config{Store: s, Compression: compression}), archive.Writer{Generation: 1}
	_, err := a.Claim(t.Context(), archive.Owner{ClusterID: 7})
	must(err)
	must((&archive.StateWriter{Archive: a, Writer: by}).Put(t.Context(), archive.State{}))
	if encrypted {
		key, err := age.GenerateX25519Identity()
		must(err)
		a.Recipients, a.Identities = []age.Recipient{key.Recipient()}, []age.Identity{key}
		must(a.Save(t.Context(), by, archive.Saved{}))
	}
	w := binlogtest.Writer{UUID: gtid.UUID{1}, ServerID: 7, Time: 1_700_000_000}
	for i := 1; i <= 3; i++ {
		body := bytes.NewReader(w.Transaction(w.Begin([]byte(binlog.Magic)), 1000))
		if i < 3 {
			_, err = archivetest.PutFile(t.Context(), a, by, name(i), time.Now(), archive.Source{}, body)
		} else {
			err = a.PutPart(t.Context(), by, name(i), archive.Span{To: uint64(body.Len())}, body)
		}
		must(err)
	}
	return a
}

// failing is a store that cuts off the objects with a prefix.
type failing struct {
	store.Store
	prefix string
	sends  int // percent of an object that arrive; negative: the request fails
	err    error
	// away makes all listings fail after the first failure.
	away, failed bool
}

func (f *failing) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	r, err := f.Store.Get(ctx, name, offset, length)
	if err != nil || !strings.HasPrefix(name, f.prefix) {
		return r, err
	}
	b, err := io.ReadAll(r)
	err, f.failed = errors.Join(err, r.Close()), true
	if f.sends < 0 {
		return nil, f.err
	}
	return io.NopCloser(io.MultiReader(bytes.NewReader(b[:len(b)*f.sends/100]), iotest.ErrReader(f.err))), err
}

func (f *failing) List(ctx context.Context, prefix, after string) iter.Seq2[store.Object, error] {
	if f.away && f.failed {
		return func(yield func(store.Object, error) bool) { yield(store.Object{}, f.err) }
	}
	return f.Store.List(ctx, prefix, after)
}

// TestStoreFails: an error of the store is no damage, and no success.
func TestStoreFails(t *testing.T) {
	need.RaceInSoak(t)
	for _, form := range []struct {
		compression string
		encrypted   bool
	}{{"", false}, {archive.Zstd, false}, {"", true}, {archive.Zstd, true}} {
		a := filled(t, t.TempDir(), form.compression, form.encrypted)
		whole, intact := a.Files()[0], a.Store
		objects := map[string]string{
			whole.Object: name(1), "binlog/0000000001-binlog.000001.g1.json": name(1), "parts/": name(3),
			"cluster/": "cluster",
		}
		if form.encrypted {
			objects["settings/"] = "settings"
		}
		for prefix, want := range objects {
			for _, failure := range []error{
				errors.New("500 InternalError"), context.DeadlineExceeded, io.ErrUnexpectedEOF,
				fmt.Errorf("connection: %w", io.EOF),
			} {
				for _, sends := range []int{-1, 0, 1, 10, 50, 99} {
					a.Store = &failing{Store: intact, prefix: prefix, sends: sends, err: failure}
					v, err := Verify(t.Context(), a, nil, func(_, _ uint64) {})
					if err != nil || len(v.Damaged) > 0 || len(v.Unread) != 1 || v.Unread[0].File != want {
						t.Fatalf("%+v: %q after %d%% of %s: %+v, %v", form, failure, sends, prefix, v, err)
					}
				}
			}
		}
	}
}

// TestStoreGoesAway: each request may take half a minute to fail. So Verify ends, with what it has
// found so far.
func TestStoreGoesAway(t *testing.T) {
	dir := t.TempDir()
	a := filled(t, dir, archive.Zstd, false)
	files := a.Files()
	if err := os.Truncate(filepath.Join(dir, files[0].Object), 50); err != nil {
		t.Fatal(err)
	}
	a.Store = &failing{Store: a.Store, prefix: files[1].Object, sends: -1, err: errors.New("503"), away: true}
	v, err := Verify(t.Context(), a, nil, func(_, _ uint64) {})
	if err != nil || v.Files != 1 || len(v.Damaged) != 1 || len(v.Unread) != 1 ||
		!strings.Contains(v.Unread[0].Error, "later files") {
		t.Errorf("%+v, %v", v, err)
	}
}

// TestNewestObjectLost: each listing tries the key with the newest object. That object is damage,
// and no failure of the listing.
func TestNewestObjectLost(t *testing.T) {
	for _, lose := range []func(string) error{os.Remove, func(name string) error { return os.Truncate(name, 300) }} {
		dir := t.TempDir()
		a := filled(t, dir, archive.Zstd, true)
		if err := lose(filepath.Join(dir, a.Files()[1].Object)); err != nil {
			t.Fatal(err)
		}
		v, err := Verify(t.Context(), archive.New(a.Config), nil, func(_, _ uint64) {})
		if err != nil || len(v.Damaged) != 1 || v.Damaged[0].File != name(2) || len(v.Unread) > 0 {
			t.Errorf("%+v, %v", v, err)
		}
	}
}
