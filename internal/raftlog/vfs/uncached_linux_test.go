package vfs

import (
	"bytes"
	"errors"
	"io"
	"os"
	"testing"

	"kingbus/test/kit/need"
)

// onDisk returns a file with the data, of which the page cache has nothing.
func onDisk(t *testing.T, data []byte) *osFile {
	f := createDirect(t)
	_, err := f.WritevAt([][]byte{data}, 0)
	must(t, err, f.SyncData(), f.DropCache())
	if f.cached(int64(len(data) / 2)) {
		need.Lacks(t, "a temporary directory whose filesystem can drop its cache")
	}
	return f
}

// TestView: the caller gets exactly the range, wherever it lies among blocks, and keeps it for one more call.
func TestView(t *testing.T) {
	const size = 5*hugePage + 100
	data := randomData(size)
	f := onDisk(t, data)
	u := f.Bypass(size / 2)
	defer u.Close()
	var last, lastWanted []byte
	for _, r := range [][2]int{
		{0, MaxView}, {1, MaxView}, {blockSize - 1, MaxView}, {blockSize, 1}, {size - MaxView, MaxView}, {size - 1, 1},
	} {
		got, err := u.View(int64(r[0]), r[1])
		must(t, err)
		wanted := data[r[0]:][:r[1]]
		if !bytes.Equal(got, wanted) || !bytes.Equal(last, lastWanted) {
			t.Errorf("%v: these bytes, or those of the view before, differ from the file", r)
		}
		last, lastWanted = got, wanted
	}
	if f.cached(size - 1) {
		t.Error("a view has filled the page cache")
	}
	_, err := f.ReadAt(make([]byte, size), 0)
	must(t, err)
	if again := f.Bypass(size / 2); again != nil {
		again.Close()
		t.Error("a cached file is bypassed")
	}
}

// TestViewFails: a truncation is an error, not a shorter view.
func TestViewFails(t *testing.T) {
	f := onDisk(t, randomData(2*hugePage))
	u := f.Bypass(hugePage)
	must(t, f.Truncate(hugePage+1))
	if _, err := u.View(hugePage, 2); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("after a truncation: %v", err)
	}
	u.Close()
	u.Close()
	if _, err := u.View(0, 1); !errors.Is(err, os.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}
