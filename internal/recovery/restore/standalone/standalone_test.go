package standalone

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"filippo.io/age"
	"go.uber.org/goleak"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/account"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/archivetest"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/child"
	"kingbus/test/kit/historytest"
	"kingbus/test/kit/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// bucket is a store for which the reader has only the permissions to list and to read.
type bucket struct {
	store.Store
	t *testing.T

	mu    sync.Mutex
	reads map[string]int
}

func (b *bucket) deny(what string) error {
	b.t.Errorf("the restore tries to %s", what)
	return errors.New("access denied")
}

func (b *bucket) Put(_ context.Context, name string, _ io.Reader) error {
	return b.deny("write " + name)
}
func (b *bucket) Delete(_ context.Context, name string) error { return b.deny("delete " + name) }
func (b *bucket) Clean(context.Context, time.Duration) error  { return b.deny("clean") }

func (b *bucket) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	b.mu.Lock()
	b.reads[name]++
	b.mu.Unlock()
	return b.Store.Get(ctx, name, offset, length)
}

// golden returns a restore from the encrypted archive of 0.3.0, and its temporary directory.
func golden(t *testing.T, withKey bool) (cfg Config, b *bucket, tmp string) {
	t.Helper()
	dir, tmp := t.TempDir(), t.TempDir()
	if err := child.Unpack("../../../storage/stream/testdata/format5/mysql-archive.tar.zst", dir); err != nil {
		t.Fatal(err)
	}
	t.Setenv("TMPDIR", tmp)
	text, err := os.ReadFile(filepath.Join(dir, "mysql-archive", "archive.key"))
	if err != nil {
		t.Fatal(err)
	}
	identities, err := age.ParseIdentities(strings.NewReader(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	if !withKey {
		identities = nil
	}
	b = &bucket{Store: store.Folder(filepath.Join(dir, "mysql-archive", "archive")), t: t, reads: map[string]int{}}
	return Config{
		Archive: func(_ context.Context, wrap func(store.Store) store.Store) (*archive.Archive, error) {
			return archive.New(archive.Config{Store: wrap(b), Identities: identities}), nil
		},
		Listen:   "127.0.0.1:0",
		Progress: func(string, uint64, uint64) {},
	}, b, tmp
}

func checkEmpty(t *testing.T, dir string) {
	t.Helper()
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("%v are left: %v", left, err)
	}
}

// checkEncrypted reads the first transactions, and checks that no file in dir has the UUID of their GTID events.
func checkEncrypted(t *testing.T, b *Binlog, dir string) {
	t.Helper()
	g := gtid.GTID{SID: b.Catalogue.Status().Executed.SIDs()[0], GNO: 2}
	if _, err := b.Catalogue.Find(t.Context(), stream.Target{GTID: g}); err != nil {
		t.Fatal(err)
	}
	err := filepath.WalkDir(dir, func(path string, _ os.DirEntry, err error) error {
		if data, _ := os.ReadFile(path); strings.Contains(string(data), string(g.SID.UUID[:])) { // a directory has none
			t.Errorf("%s has decrypted binlog", path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestKilledRun: a process that has lost its lock leaves only encrypted binlog, and the next run removes that.
func TestKilledRun(t *testing.T) {
	cfg, _, tmp := golden(t, true)
	for _, killed := range []bool{true, false} {
		b, err := OpenBinlog(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		if killed {
			checkEncrypted(t, b, tmp)
			b.dir.Leave()
		}
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
	}
	checkEmpty(t, tmp)
}

// TestArchiveOf030 finds each transaction in an archive of 0.3.0, with nothing but read permission.
func TestArchiveOf030(t *testing.T) {
	const source = "9a12e578-0121-11f2-a37e-02fc00000001"
	cfg, b, tmp := golden(t, true)
	r, err := Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	st := r.Binlog.Status()
	if st.Executed.Line() != source+":1-22:batch:1-3" || !st.Purged.IsEmpty() || len(st.Files) != 4 ||
		len(st.Files.OnDisk()) != 1 || st.Source.UUID != source || !slices.Contains(st.Followed, source) {
		t.Errorf("%+v", st)
	}
	g := gtid.GTID{SID: st.Executed.SIDs()[0]}
	for g.GNO = 2; g.GNO <= 22; g.GNO++ {
		place, err := r.Binlog.Find(t.Context(), stream.Target{GTID: g})
		if err != nil || place.Executed.Last(g.SID).GNO != g.GNO-1 || place.Time.IsZero() {
			t.Fatalf("%s: %v, %v", g, place, err)
		}
		again, err := r.Binlog.Find(t.Context(), stream.Target{Time: stream.At(place.Time.Add(time.Microsecond))})
		if err != nil || again.Position != place.Position {
			t.Errorf("the time of %v leads to %v, %v", place, again, err)
		}
	}
	if err := r.Close(); err != nil {
		t.Error(err)
	}
	for name, reads := range b.reads {
		if archive.IsPart(name) && reads > 1 || strings.HasPrefix(name, "settings/") {
			t.Errorf("%s was read %d times", name, reads)
		}
	}
	checkEmpty(t, tmp)
}

// TestMariaDB: the stream has the variable that a replica of MariaDB asks for. The archive ends with
// a whole file.
func TestMariaDB(t *testing.T) {
	const name = "binlog.000001"
	var w binlogtest.Maria
	last := gtid.GTID{SID: gtid.MariaSID(0, 1), GNO: 1}
	data := w.Transaction(w.Begin([]byte(binlog.Magic), name), last, 10)
	folder := store.Folder(t.TempDir())
	a := archive.New(archive.Config{Store: folder})
	if _, err := a.Claim(t.Context(), archive.Owner{ServerID: 9, ServerUUID: gtid.UUID{9}.String()}); err != nil {
		t.Fatal(err)
	}
	_, err := archivetest.PutFile(t.Context(), a, archive.Writer{Generation: 1}, name, time.Now(),
		archive.Source{ServerID: 1}, bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	cfg, b, _ := golden(t, false)
	b.Store = folder
	r, err := Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if st := r.Binlog.Status(); !st.Executed.Contains(last) || st.Source.Variables["gtid_domain_id"] == "" {
		t.Errorf("%+v", st)
	}
	if err := r.Close(); err != nil {
		t.Error(err)
	}
}

// TestCostOfOpen: the number of requests in a row depends neither on the files nor on the parts, as
// long as these can be read at the same time. No object is read twice.
func TestCostOfOpen(t *testing.T) { historytest.InBubble(t, testCostOfOpen) }

func testCostOfOpen(t *testing.T) {
	const files, parts = 10, downloads
	folder, w, by := store.Folder(t.TempDir()), historytest.NewWriter(t), archive.Writer{Generation: 1}
	a := archive.New(archive.Config{Store: folder})
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	_, err := a.Claim(t.Context(), archive.Owner{ServerID: 9, ServerUUID: gtid.UUID{9}.String()})
	must(err)
	must((&archive.StateWriter{Archive: a, Writer: by}).Put(t.Context(), archive.State{}))
	name := "binlog.000001"
	for range files {
		data := append([]byte(binlog.Magic), historytest.FiveTransactions(w)...)
		_, err := archivetest.PutFile(t.Context(), a, by, name, time.Now(), archive.Source{}, bytes.NewReader(data))
		must(err)
		name, _ = binlog.NextName(name)
	}
	data, from := w.Begin([]byte(binlog.Magic)), 0
	for range parts {
		data = w.Transaction(data, 10)
		span := archive.Span{From: uint64(from), To: uint64(len(data))}
		must(a.PutPart(t.Context(), by, name, span, bytes.NewReader(data[from:])))
		from = len(data)
	}
	cfg, b, _ := golden(t, false)
	counting := &archivetest.Counting{Store: folder}
	b.Store = counting
	r, err := Open(t.Context(), cfg)
	must(err)
	if got := r.Binlog.Status(); !got.Executed.Equal(w.Executed) || len(got.Files) != files+1 {
		t.Errorf("%+v", got)
	}
	must(r.Close())
	// In a row: the listings of the parts and of the files, the manifests, the listing of the states,
	// and the state.
	if cost := counting.Take(); cost.InARow > 5 || cost.Requests > files+parts+6 {
		t.Errorf("%+v", cost)
	}
}

func TestWithoutKey(t *testing.T) {
	cfg, _, tmp := golden(t, false)
	if _, err := Open(t.Context(), cfg); !errors.Is(err, archive.ErrNoIdentity) {
		t.Errorf("got %v", err)
	}
	checkEmpty(t, tmp)
}

// TestOnlyOneAccount: the port accepts only the account of the restored server, and only with TLS.
// The accounts in the archive's settings do not count.
func TestOnlyOneAccount(t *testing.T) {
	cfg, _, _ := golden(t, true)
	r, err := Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	address := r.feed.listener.Addr().String()
	how, err := r.Replication(t.Context(), account.Account{User: "restored"})
	if err != nil {
		t.Fatal(err)
	}
	for i, login := range []wire.ClientConfig{
		{User: how.User, Password: []byte(how.Password), TLSMode: wire.TLSRequired},
		{User: how.User, Password: []byte(how.Password), TLSMode: wire.TLSDisabled},
		{User: how.User, TLSMode: wire.TLSRequired},
		{User: "admin", Password: []byte("admin-secret"), TLSMode: wire.TLSRequired},
	} {
		login.Address, login.ReadTimeout = address, wait.Limit()
		c, err := wire.Dial(t.Context(), login)
		if err == nil {
			err = c.Close()
		}
		if (err == nil) != (i == 0) {
			t.Errorf("login %d: %v", i, err)
		}
	}
	err = r.Users.Change(t.Context(), func(all *account.Table) ([]account.Change, error) {
		return []account.Change{{Account: all.All()[0], Drop: true}}, nil // as at the end of a restore
	})
	if err = errors.Join(err, r.Close()); err != nil {
		t.Error(err)
	}
}
