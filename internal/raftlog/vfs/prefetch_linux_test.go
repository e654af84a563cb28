package vfs

import (
	"bytes"
	"errors"
	"io"
	"os"
	"testing"

	"kingbus/test/kit/need"
)

// uncached returns a file with the data, of which the page cache has nothing.
func uncached(t *testing.T, data []byte) *osFile {
	f := createDirect(t)
	_, err := f.WritevAt([][]byte{data}, 0)
	must(t, err, f.SyncData(), f.DropCache())
	if f.cached(int64(len(data) / 2)) {
		need.Lacks(t, "a temporary directory whose filesystem can drop its cache")
	}
	return f
}

// TestPrefetch: the caller gets exactly the range, wherever it lies among blocks and buffers.
func TestPrefetch(t *testing.T) {
	const size = 5*hugePage + 100
	data := randomData(size)
	f := uncached(t, data)
	for _, r := range [][2]int64{
		{0, size}, {1, size - 1}, {blockSize, blockSize + hugePage}, {blockSize - 1, hugePage + 1}, {size - 1, size},
	} {
		p := f.Prefetch(r[0], r[1])
		if p == nil {
			t.Fatalf("%v: an earlier range has filled the page cache", r)
		}
		got, err := io.ReadAll(p)
		must(t, err, p.Close())
		if !bytes.Equal(got, data[r[0]:r[1]]) {
			t.Errorf("%v: the %d bytes differ from those of the file", r, len(got))
		}
	}
	_, err := f.ReadAt(make([]byte, size), 0)
	must(t, err)
	if p := f.Prefetch(0, size); p != nil {
		t.Errorf("a cached file is prefetched (Close: %v)", p.Close())
	}
}

// TestPrefetchEndsEarly: Close works at any time, and a truncation is an error, not an end.
func TestPrefetchEndsEarly(t *testing.T) {
	const size = 6 * hugePage
	data := randomData(size)
	f := uncached(t, data)
	for _, n := range []int64{0, 1, hugePage, size - 1} {
		p := f.Prefetch(0, size)
		_, err := io.CopyN(io.Discard, p, n)
		must(t, err, p.Close(), p.Close())
		if _, err := p.Read(make([]byte, 1)); !errors.Is(err, os.ErrClosed) {
			t.Errorf("Read after %d bytes and Close: %v", n, err)
		}
	}
	p := f.Prefetch(0, size)
	must(t, f.Truncate(size/2+1))
	got, err := io.ReadAll(p)
	must(t, p.Close())
	if !errors.Is(err, io.ErrUnexpectedEOF) || !bytes.HasPrefix(data[:size/2+1], got) {
		t.Errorf("after a truncation: %d bytes, %v", len(got), err)
	}
}
