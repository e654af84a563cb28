package stream

import (
	"io"
	"slices"
	"sync/atomic"
	"testing"

	"kingbus/internal/raftlog/vfs"
	"kingbus/test/kit/memfs"
)

// prefetchFS counts how often its files prefetch.
type prefetchFS struct {
	vfs.FS
	begun atomic.Int32
}

func (fs *prefetchFS) Open(name string) (vfs.File, error) {
	f, err := fs.FS.Open(name)
	if err != nil {
		return nil, err
	}
	return prefetchFile{f, fs}, nil
}

type prefetchFile struct {
	vfs.File
	fs *prefetchFS
}

func (f prefetchFile) Bypass(int64) vfs.Uncached {
	f.fs.begun.Add(1)
	return views{f}
}

type views struct{ io.ReaderAt }

func (v views) View(off int64, n int) ([]byte, error) {
	b := make([]byte, n)
	_, err := v.ReadAt(b, off)
	return b, err
}

func (views) Close() {}

// TestPrefetch: only huge transactions bypass the page cache.
func TestPrefetch(t *testing.T) {
	fs := &prefetchFS{FS: memfs.New(1)}
	r := newRig(t, fs)
	if err := r.s.Close(); err != nil {
		t.Fatal(err)
	}
	r.cfg.TailBytes = MaxRun
	r.open()
	r.start()
	r.rotate()
	transaction := func(size int) {
		for run := range slices.Chunk(r.w.TransactionOf(nil, size), MaxRun) {
			r.append(run)
		}
		r.wait()
	}
	want := func(what string, prefetches bool) {
		t.Helper()
		if n := fs.begun.Swap(0); n > 0 != prefetches {
			t.Errorf("%s: %d prefetches", what, n)
		}
	}
	for range 3 {
		transaction(hugeTransaction / 2)
	}
	r.check()
	want("smaller transactions", false)

	transaction(hugeTransaction + 4*MaxRun)
	r.check()
	want("a huge transaction", true)
}
