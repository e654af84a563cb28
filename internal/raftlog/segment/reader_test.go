package segment

import (
	"errors"
	"syscall"
	"testing"

	"kingbus/test/kit/memfs"
)

// TestReaderFailsToOpen lets the next segment fail to open once, as it does when the process has
// too many open files. That is not damage, and the reader continues on the next call.
func TestReaderFailsToOpen(t *testing.T) {
	fs, opt := base(t)
	l, _ := mustOpen(t, fs, opt)
	r, err := l.NewReader(Location{Segment: 1, Offset: headerSize})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	for i, want := range baseEntries() {
		if i%10 == 0 && i > 0 {
			fs.Fail(memfs.OpOpen, 1, syscall.EMFILE)
			if _, _, err := r.Next(); !errors.Is(err, syscall.EMFILE) {
				t.Fatalf("entry %d: got %v, want EMFILE", want.Index, err)
			}
		}
		if e, _, err := r.Next(); err != nil || !same(e, want) {
			t.Fatalf("got entry %d, %v, want %d", e.Index, err, want.Index)
		}
	}
}

// TestReaderDuringReset opens readers at every step of a reset. None of them may read on in the
// old log.
func TestReaderDuringReset(t *testing.T) {
	fs, opt := base(t)
	var l *Log
	var readers []*Reader
	resetting := false
	step := func() {
		if !resetting {
			return
		}
		for _, first := range []uint64{1, 11, 21} {
			r, err := l.NewReader(Location{Segment: first, Offset: headerSize})
			switch {
			case err == nil:
				readers = append(readers, r)
			case !errors.Is(err, ErrDropped):
				t.Errorf("NewReader: got %v, want %v", err, ErrDropped)
			}
		}
	}
	l, _ = mustOpen(t, watched{fs, step}, opt)
	resetting = true
	if err := l.ResetTo(50, 9); err != nil {
		t.Fatal(err)
	}
	resetting = false
	if len(readers) == 0 {
		t.Error("no reader was opened before the reset took effect")
	}
	for _, r := range readers {
		if e, _, err := r.Next(); !errors.Is(err, ErrTruncated) {
			t.Errorf("got entry %d, %v, want %v", e.Index, err, ErrTruncated)
		}
		r.Close()
	}
}

// TestReaderBuffer checks the memory of a reader that is behind. The limits of the server rely on
// it.
func TestReaderBuffer(t *testing.T) {
	l, _ := mustOpen(t, memfs.New(1), Options{})
	const run = 1 << 20
	for i, size := range []int{100, run - 100, run, run + 100, run + 16<<10, 100} {
		mustAppend(t, l, entry(uint64(i+1), 1, size))
	}
	r, err := l.NewReader(Location{Segment: 1, Offset: headerSize})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	for range 6 {
		if _, _, err := r.Next(); err != nil {
			t.Fatal(err)
		}
		if most := run + readBuffer; cap(r.buf) > most {
			t.Errorf("a buffer of %d bytes, at most %d are expected", cap(r.buf), most)
		}
	}
}
