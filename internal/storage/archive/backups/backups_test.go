package backups

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"testing/iotest"
	"testing/synctest"
	"time"

	"filippo.io/age"
	"go.uber.org/goleak"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/test/kit/archivetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func ok(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// addOnly is the store of a machine that may not delete.
type addOnly struct{ store.Store }

func (addOnly) Delete(context.Context, string) error {
	panic("the backup machine has deleted an object")
}

// open returns the backups in a store, with pieces of two frames. key may be nil.
func open(in store.Store, key *age.X25519Identity) *Store {
	c := archive.Config{Store: addOnly{in}}
	if key != nil {
		c.Identities, c.Recipients = []age.Identity{key}, []age.Recipient{key.Recipient()}
	}
	s := New(archive.New(c))
	s.pieceFrames = 2
	return s
}

// claimed returns the directory of an archive that a cluster owns.
func claimed(t testing.TB, keepsBackups bool) string {
	dir := t.TempDir()
	a := archive.New(archive.Config{Store: store.Folder(dir)})
	must(a.Claim(t.Context(), archive.Owner{ClusterID: 1}))
	w := archive.StateWriter{Archive: a, Writer: archive.Writer{Generation: 1, Node: "n1"}}
	var state archive.State
	if keepsBackups {
		state.Format = formats.Backups
	}
	ok(t, w.Put(t.Context(), state))
	return dir
}

// dataDir returns a directory with noise bytes that cannot be compressed, and 2 MiB of zeros.
func dataDir(t testing.TB, noise int) string {
	random := make([]byte, noise)
	must(rand.NewChaCha8([32]byte{}).Read(random))
	dir := t.TempDir()
	ok(t, os.CopyFS(dir, fstest.MapFS{
		"ibdata1":                          {Data: make([]byte, 2*frameSize)},
		"#innodb_temp":                     {Mode: fs.ModeDir},
		"shop/orders.ibd":                  {Data: random},
		"shop/" + strings.Repeat("ü", 100): {},
	}))
	return dir
}

func contents(t testing.TB, dir string) map[string]string {
	all := map[string]string{}
	ok(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		all[name] = "directory"
		if err == nil && !d.IsDir() {
			all[name] = string(must(os.ReadFile(filepath.Join(dir, name))))
		}
		return err
	}))
	return all
}

const (
	uuid  = "3e11fa47-71ca-11e1-9e33-c80aa9429562"
	table = "`shop`.`orders`"
)

func example() Manifest {
	return Manifest{
		GTIDs: must(gtid.ParseSet(uuid + ":1-7")), History: 1, Position: binlog.Position{File: "b.000002", Pos: 400},
		Committed: time.Date(2026, 12, 1, 3, 0, 0, 0, time.UTC), Method: "clone",
		Server:  Server{Name: "r1", Version: "8.4.2"},
		Options: map[string]string{"lower_case_table_names": "1"},
	}
}

// create stores a backup with a passed test.
func create(ctx context.Context, s *Store, dir string, report Progress) (Manifest, error) {
	u, err := s.Begin(ctx, true)
	if err != nil {
		return Manifest{}, err
	}
	defer u.Close()
	m, err := u.Put(ctx, dir, example(), Details{Checksums: map[string]string{table: "17"}}, report)
	if err != nil {
		return m, err
	}
	return m, s.PutResult(ctx, Result{Backup: m.ID, Restored: m.ID, Ended: m.Ended, Tables: 1, Equal: 1})
}

func TestRoundTrip(t *testing.T) {
	const headers = 9 * 512 // with the end of the stream
	ctx, key := t.Context(), must(age.GenerateX25519Identity())
	for noise, pieces := range map[int]int{0: 2, 2*frameSize - headers: 2, 2*frameSize - headers + 1: 3, 13 << 20: 8} {
		at, from, to := claimed(t, true), dataDir(t, noise), t.TempDir()
		s, finished := open(store.Folder(at), key), 0
		report := func(done, total uint64) {
			if done == total {
				finished++
			}
		}
		id := must(create(ctx, s, from, report)).ID
		b, _ := must(s.List(ctx)).Find(id)
		ok(t, s.Get(ctx, b.Manifest, to, report))
		if !maps.Equal(contents(t, from), contents(t, to)) || len(b.Pieces) != pieces || finished != 2 {
			t.Errorf("%d bytes: the files differ, or %d pieces, or %d finished steps", noise, len(b.Pieces), finished)
		}
		if err := s.Get(ctx, b.Manifest, to, nil); !errors.Is(err, fs.ErrExist) || IsDamaged(err) {
			t.Errorf("into a directory with files: %v", err)
		}
		for name, text := range contents(t, at) {
			if strings.Contains(text, "orders") {
				t.Errorf("%s names a table", name)
			}
		}
		err := open(store.Folder(at), must(age.GenerateX25519Identity())).Verify(ctx, b.Manifest, nil)
		if !errors.Is(err, archive.ErrNoIdentity) || IsDamaged(err) {
			t.Errorf("with another key: %v", err)
		}
	}
}

// TestKeyLeftOut: the cluster also encrypts for a spare key, of which the backup's machine does not know.
func TestKeyLeftOut(t *testing.T) {
	at := store.Folder(claimed(t, true))
	s, spare := open(at, must(age.GenerateX25519Identity())), open(at, must(age.GenerateX25519Identity()))
	both := []age.Recipient{s.archive.Recipients[0], spare.archive.Recipients[0]}
	node := archive.New(archive.Config{Store: at, Recipients: both})
	ok(t, node.Save(t.Context(), archive.Writer{Generation: 1, Node: "n1"}, archive.Saved{}))
	u := must(s.Begin(t.Context(), false))
	defer u.Close()
	if len(u.LeftOut) != 1 || u.LeftOut[0] != spare.keys()[0] {
		t.Errorf("got %v, want %v", u.LeftOut, spare.keys())
	}
}

func TestRefusals(t *testing.T) {
	ctx, key, at := t.Context(), must(age.GenerateX25519Identity()), claimed(t, true)
	for dir, want := range map[string]error{
		t.TempDir(): archive.ErrNoOwner, claimed(t, false): ErrOldFormat, at: ErrPlain,
	} {
		if _, err := open(store.Folder(dir), nil).Begin(ctx, false); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	s := open(store.Folder(at), key)
	ok(t, s.archive.Save(ctx, archive.Writer{Generation: 1, Node: "n1"}, archive.Saved{}))
	refused := func(s *Store, dir string, report Progress, want string) {
		t.Helper()
		if _, err := create(ctx, s, dir, report); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	dir := dataDir(t, 0)
	refused(open(store.Folder(at), nil), dir, nil, s.keys()[0])
	refused(open(store.Folder(at), must(age.GenerateX25519Identity())), dir, nil, s.keys()[0])
	refused(s, dir, func(_, _ uint64) { _ = os.Truncate(dir+"/ibdata1", 5) }, "has changed")
	refused(s, dir, func(_, _ uint64) { _ = os.RemoveAll(at + "/backups") }, "was removed")
	ok(t, os.Symlink("ibdata1", dir+"/link"))
	refused(s, dir, nil, "is a link")
	if l := must(s.List(ctx)); len(l.Backups) > 0 {
		t.Errorf("got %+v", l)
	}
}

// TestDamage removes or corrupts each object in turn. The backup then never counts as intact and tested.
func TestDamage(t *testing.T) {
	flip := func(at func(size int) int) func([]byte) []byte {
		return func(b []byte) []byte {
			b[at(len(b))] ^= 1
			return b
		}
	}
	changes := map[string]func([]byte) []byte{
		"removed":   func([]byte) []byte { return nil },
		"empty":     func(b []byte) []byte { return b[:0] },
		"shorter":   func(b []byte) []byte { return b[:len(b)-1] },
		"longer":    func(b []byte) []byte { return append(b, '\n') },
		"beginning": flip(func(int) int { return 40 }),
		"middle":    flip(func(size int) int { return size / 2 }),
		"end":       flip(func(size int) int { return size - 18 }),
	}
	for _, key := range []*age.X25519Identity{nil, must(age.GenerateX25519Identity())} {
		ctx, at := t.Context(), claimed(t, true)
		must(create(ctx, open(store.Folder(at), key), dataDir(t, 200_000), nil))
		good := func() bool {
			s := open(store.Folder(at), key)
			l := must(s.List(ctx))
			if len(l.Backups) == 0 {
				return false
			}
			b := l.Backups[0]
			err := s.Verify(ctx, b.Manifest, nil)
			if err != nil && !IsDamaged(err) || err == nil && len(b.Missing) > 0 {
				t.Errorf("missing: %v, error: %v", b.Missing, err)
			}
			return err == nil && len(b.Tests) == 1 && b.Tests[0].Passed()
		}
		objects := must(filepath.Glob(at + "/backups/*/*.*"))
		for _, object := range objects {
			intact := must(os.ReadFile(object))
			for name, change := range changes {
				ok(t, os.Remove(object))
				if changed := change(bytes.Clone(intact)); changed != nil {
					ok(t, os.WriteFile(object, changed, 0o600))
				}
				if good() {
					t.Errorf("%s, %s: not noticed", object, name)
				}
				ok(t, os.WriteFile(object, intact, 0o600))
			}
		}
		if len(objects) != 5 || !good() {
			t.Errorf("the intact objects are not good: %v", objects)
		}
	}
}

var errOutage = errors.New("outage")

// failing fails one Put in the middle of its body.
type failing struct {
	store.Store
	left atomic.Int32
}

func (f *failing) Put(ctx context.Context, name string, body io.Reader) error {
	if f.left.Add(-1) == 0 {
		body = io.MultiReader(io.LimitReader(body, 300), iotest.ErrReader(errOutage))
	}
	return f.Store.Put(ctx, name, body)
}

// TestOutages: a failed upload is no backup, and a failed download is no damage.
func TestOutages(t *testing.T) {
	ctx, key, dir := t.Context(), must(age.GenerateX25519Identity()), dataDir(t, 200_000)
	in := &failing{Store: store.Folder(claimed(t, true))}
	s := open(in, key)
	for n := range 5 { // the hold, the details, two pieces and the manifest
		in.left.Store(int32(n + 1))
		_, err := create(ctx, s, dir, nil)
		if l := must(s.List(ctx)); !errors.Is(err, errOutage) || len(l.Backups) > 0 || len(l.Unfinished) != n {
			t.Fatalf("upload %d: %v, %+v", n, err, l)
		}
	}
	m := must(create(ctx, s, dir, nil))
	for _, o := range m.objects() {
		for _, sent := range []int64{10, o.Size - 1} {
			cut := archivetest.Changing(in, objectName(m.ID, o.Name), func(b []byte) io.Reader {
				return io.MultiReader(bytes.NewReader(b[:sent]), iotest.ErrReader(errOutage))
			})
			if err := open(cut, key).Verify(ctx, m, nil); !archive.IsStoreError(err) || IsDamaged(err) {
				t.Errorf("%s after %d bytes: %v", o.Name, sent, err)
			}
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := s.Get(ctx, m, t.TempDir(), func(_, _ uint64) { cancel() }); err == nil || IsDamaged(err) {
		t.Errorf("interrupted: %v", err)
	}
}

func TestHoldIsRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		at := t.TempDir()
		release := must(open(store.Folder(at), nil).Hold(t.Context(), newID(time.Now())))
		time.Sleep(2*holdEvery + time.Second)
		release()
		time.Sleep(holdFor)
		if holds := must(filepath.Glob(at + "/backups/*/hold-*")); len(holds) != 3 {
			t.Errorf("got %v", holds)
		}
	})
}
