package inspect

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/test/kit/archivetest"
	"kingbus/test/kit/binlogtest"
)

// busy is an archive in which a leader works while Verify reads.
type busy struct {
	t      *testing.T
	dir    string
	leader *archive.Archive
	node   node
	w      binlogtest.Writer
}

const current = 15 // the archive has a part of this file, and the earlier files as a whole

func newBusy(t *testing.T) *busy {
	t.Helper()
	b := &busy{t: t, dir: t.TempDir(), node: node{}}
	s := store.Folder(b.dir)
	b.leader = claimed(t, s)
	b.w = binlogtest.Writer{UUID: gtid.UUID{1}, ServerID: 7, Time: 1_700_000_000}
	for i := 1; i < current; i++ {
		b.whole(i)
	}
	b.grow()
	return b
}

func (b *busy) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

// write adds a transaction to a file of the node.
func (b *busy) write(i int) []byte {
	if b.node[name(i)] == nil {
		b.node[name(i)] = b.w.Begin([]byte(binlog.Magic))
	}
	b.node[name(i)] = b.w.Transaction(b.node[name(i)], 1000)
	return b.node[name(i)]
}

// whole stores a file as a whole.
func (b *busy) whole(i int) {
	if b.node[name(i)] == nil {
		b.write(i)
	}
	_, err := archivetest.PutFile(
		b.t.Context(), b.leader, archive.Writer{Generation: 1}, name(i), time.Now(), archive.Source{},
		bytes.NewReader(b.node[name(i)]),
	)
	b.must(err)
}

// grow replaces the part of the current file with a longer one.
func (b *busy) grow() {
	data := b.write(current)
	b.must(b.leader.PutPart(b.t.Context(), archive.Writer{Generation: 1}, name(current),
		archive.Span{To: uint64(len(data))}, bytes.NewReader(data)))
}

// expire removes the oldest files, as retention does.
func (b *busy) expire(files int) {
	for _, f := range b.leader.Files()[:files] {
		b.must(b.leader.Remove(b.t.Context(), f))
	}
}

func (b *busy) lose(pattern string) {
	objects, err := filepath.Glob(filepath.Join(b.dir, pattern))
	b.must(err)
	b.must(os.Remove(objects[0]))
}

// interrupted is a store that calls a function in the first download of an object with a prefix. If
// the object is gone then, the download fails, as when S3 is asked for the rest.
type interrupted struct {
	store.Store
	prefix string
	do     func()
}

func (s *interrupted) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	if !strings.HasPrefix(name, s.prefix) || s.do == nil {
		return s.Store.Get(ctx, name, offset, length)
	}
	s.do()
	s.do = nil
	r, err := s.Store.Get(ctx, name, offset, length)
	if err != nil {
		return io.NopCloser(iotest.ErrReader(err)), nil
	}
	return r, nil
}

// TestChangesMeanwhile: what the leader removes or replaces during Verify is no damage. What the
// store loses is.
func TestChangesMeanwhile(t *testing.T) {
	const first, second = "binlog/0000000001-binlog.000001.g1-", "binlog/0000000002-binlog.000002.g1-"
	for what, tc := range map[string]struct {
		during  string
		do      func(*busy)
		files   int
		damaged string
	}{
		"retention":              {first, func(b *busy) { b.expire(3) }, current - 3, ""},
		"retention overtakes":    {second, func(b *busy) { b.expire(current - 2) }, 3, ""},
		"a longer part":          {"parts/", (*busy).grow, current, ""},
		"the whole file":         {"parts/", func(b *busy) { b.whole(current) }, current, ""},
		"the oldest object lost": {first, func(b *busy) { b.lose(first + "*") }, current, name(1)},
		"a description lost":     {first, func(b *busy) { b.lose("binlog/*07.g1.json") }, current, name(7)},
		"a part lost":            {first, func(b *busy) { b.lose("parts/*/*") }, current, name(current)},
		"the open file expires": {second, func(b *busy) {
			b.whole(current)
			b.whole(current + 1)
			b.expire(current)
		}, 1, ""},
		"a growing file differs": {first, func(b *busy) {
			b.grow()
			b.node[name(current)][500]++
		}, current, name(current)},
	} {
		t.Run(what, func(t *testing.T) {
			b := newBusy(t)
			s := &interrupted{b.leader.Store, tc.during, func() { tc.do(b) }}
			v, err := Verify(t.Context(), archive.New(archive.Config{Store: s}), b.node, func(_, _ uint64) {})
			damaged := ""
			for _, d := range v.Damaged {
				damaged += d.File
			}
			if err != nil || v.Files != tc.files || damaged != tc.damaged || len(v.Unread)+len(v.Missing) > 0 {
				t.Errorf("%+v, %v", v, err)
			}
		})
	}
}

// gathering is a store that sends no binlog file until it is asked for readsAtOnce of them.
type gathering struct {
	store.Store
	asked atomic.Int32
	all   chan struct{}
}

func (s *gathering) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	if strings.HasPrefix(name, "binlog/") && strings.Contains(name, ".g1-") && offset == 0 && length < 0 {
		if s.asked.Add(1) == readsAtOnce {
			close(s.all)
		}
		<-s.all
	}
	return s.Store.Get(ctx, name, offset, length)
}

// TestSeveralAtOnce: without a node, the downloads overlap, and the damage keeps its order.
func TestSeveralAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBusy(t)
		files := b.leader.Files()
		for _, i := range []int{5, 6} {
			b.must(os.Truncate(filepath.Join(b.dir, files[i].Object), 50))
		}
		s := &gathering{Store: b.leader.Store, all: make(chan struct{})}
		v, err := Verify(t.Context(), archive.New(archive.Config{Store: s}), nil, func(_, _ uint64) {})
		if err != nil || v.Files != current || len(v.Damaged) != 2 || v.Damaged[0].File != files[5].Name {
			t.Errorf("%+v, %v", v, err)
		}
	})
}

// TestMissingAndAway: an object is missing, and the store no longer says whether retention has
// removed it.
func TestMissingAndAway(t *testing.T) {
	a := filled(t, t.TempDir(), archive.Zstd, false)
	a.Store = &failing{Store: a.Store, prefix: a.Files()[0].Object, sends: -1, err: store.ErrNotFound, away: true}
	if v, err := Verify(t.Context(), a, nil, func(_, _ uint64) {}); err != nil || len(v.Damaged) > 0 ||
		len(v.Unread) != 1 {
		t.Errorf("%+v, %v", v, err)
	}
}
