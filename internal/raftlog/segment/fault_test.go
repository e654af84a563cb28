package segment

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"kingbus/internal/raftlog/vfs"
	"kingbus/test/kit/memfs"
	"kingbus/test/kit/need"
)

// base creates a log of three segments with entries 1 to 30, 10 in each, all of them synced.
func base(t testing.TB) (*memfs.FS, Options) {
	t.Helper()
	fs := memfs.New(1)
	opt := Options{SegmentBytes: headerSize + 1100}
	l, _, err := Open(fs, dir, opt)
	if err != nil {
		t.Fatal(err)
	}
	for i := uint64(1); i <= 30; i++ {
		mustAppend(t, l, entry(i, 1+i/8, 60))
	}
	if n := len(l.Segments()); n != 3 {
		t.Fatalf("got %d segments, want 3", n)
	}
	mustClose(t, l)
	fs.SyncAll()
	return fs, opt
}

func baseEntries() (all []Entry) {
	for i := uint64(1); i <= 30; i++ {
		all = append(all, entry(i, 1+i/8, 60))
	}
	return all
}

// file returns the path of the nth segment.
func file(t testing.TB, fs vfs.FS, n int) string {
	t.Helper()
	found, err := list(fs, dir)
	if err != nil || n >= len(found) {
		t.Fatalf("list: %d files, %v", len(found), err)
	}
	return found[n].name
}

// TestFlippedBits flips bits everywhere. Open or a reader must report each of them, and no reader
// may return a wrong entry.
func TestFlippedBits(t *testing.T) {
	need.NoRace(t)
	fs, opt := base(t)
	want := baseEntries()
	opt.Committed = 30
	for n := range 3 {
		name := file(t, fs, n)
		f, err := fs.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		size, _ := f.Size()
		mustClose(t, f)
		for at := int64(0); at < size; at++ {
			if at > 100 && at < headerSize-8 && at%97 != 0 {
				continue // a sample of the padding is enough
			}
			c := fs.Crash(0)
			c.Flip(name, at*8+at%8)
			if err := flipped(c, opt, want); err != "" {
				t.Fatalf("%s, byte %d flipped: %s", name, at, err)
			}
		}
	}
}

// flipped opens and reads a log with a flipped bit. It returns what is wrong with the outcome.
func flipped(fs vfs.FS, opt Options, want []Entry) string {
	l, rec, err := Open(fs, dir, opt)
	if err != nil {
		var damage *DamageError
		if errors.As(err, &damage) && damage.File != "" || errors.Is(err, ErrVersion) {
			return ""
		}
		return fmt.Sprintf("Open: %v", err)
	}
	defer func() { _ = l.Close() }()
	got, err := readAll(l, l.FirstIndex())
	for i := range got {
		if !same(got[i], want[i]) {
			return fmt.Sprintf("entry %d is wrong", i+1)
		}
	}
	var corrupt *CorruptError
	if errors.As(err, &corrupt) && corrupt.File != "" && corrupt.Index == uint64(len(got)+1) {
		return ""
	}
	if err == nil && len(got) == len(want) && rec.TornFile != "" {
		return "" // in the zeros after the end
	}
	return fmt.Sprintf("not detected: %d entries, %v", len(got), err)
}

// sameFolder checks that two logs have the same files with the same bytes.
func sameFolder(t *testing.T, a, b vfs.FS) {
	t.Helper()
	names, _ := a.ReadDir(dir)
	other, _ := b.ReadDir(dir)
	if strings.Join(names, " ") != strings.Join(other, " ") {
		t.Errorf("the directory was changed: %v, was %v", names, other)
	}
	for _, name := range names {
		x, _ := vfs.ReadFile(a, filepath.Join(dir, name), 1<<30)
		y, _ := vfs.ReadFile(b, filepath.Join(dir, name), 1<<30)
		if string(x) != string(y) {
			t.Errorf("%s was changed", name)
		}
	}
}

// TestTornBatch damages a record of a batch that was not synced. The valid records after it must be
// removed, too.
func TestTornBatch(t *testing.T) {
	fs := memfs.New(1)
	l, _ := mustOpen(t, fs, Options{})
	fill(t, l, 1, 3, 1, 100)
	locs, err := l.Append(entries(4, 8, 1, 100))
	if err != nil {
		t.Fatal(err)
	}
	name := file(t, fs, 0)
	fs.Flip(name, (locs[1].Offset+80)*8)
	mustClose(t, l)
	l, rec := mustOpen(t, fs, Options{Committed: 3})
	if rec.Last != 4 || rec.TornFile != name || rec.TornOffset != locs[1].Offset ||
		!errors.Is(rec.TornErr, errPayloadSum) || rec.TornBytes <= 0 {
		t.Errorf("got %+v, want it truncated at %d", rec, locs[1].Offset)
	}
	fill(t, l, 5, 5, 2, 100)
	wantEntries(t, l, append(entries(1, 4, 1, 100), entry(5, 2, 100))...)
	mustClose(t, l)
	if _, rec = mustOpen(t, fs, Options{Committed: 5}); rec.TornFile != "" || rec.Last != 5 {
		t.Errorf("opened again: got %+v", rec)
	}
}

func TestPoison(t *testing.T) {
	for name, op := range map[string]memfs.Op{"write": memfs.OpWrite, "sync": memfs.OpSync} {
		t.Run(name, func(t *testing.T) {
			fs := memfs.New(1)
			l, _ := mustOpen(t, fs, Options{})
			fill(t, l, 1, 2, 1, 100)
			fs.Fail(op, 1, syscall.EIO)
			_, err := l.Append(entries(3, 3, 1, 100))
			if err == nil {
				err = l.Sync()
			}
			if !errors.Is(err, syscall.EIO) {
				t.Fatalf("got %v, want EIO", err)
			}
			calls := map[string]func() error{
				"Append":        func() error { _, err := l.Append(entries(4, 4, 1, 100)); return err },
				"Sync":          l.Sync,
				"truncateAfter": func() error { return l.truncateAfter(1) },
				"ResetTo":       func() error { return l.ResetTo(9, 1) },
			}
			fs.Fail(memfs.OpWrite, 1, errors.New("the disk was touched"))
			fs.Fail(memfs.OpSync, 1, errors.New("the disk was touched"))
			for call, f := range calls {
				if got := f(); got == nil || got.Error() != err.Error() {
					t.Errorf("%s: got %v, want the first error: %v", call, got, err)
				}
			}
			mustClose(t, l)
			fs.ClearFaults()
			l, rec := mustOpen(t, fs, Options{Committed: 2})
			if rec.Last != 2 { // even though the bytes of entry 3 could still be read from the cache
				t.Errorf("opened again: got %+v, want 2 entries", rec)
			}
			wantEntries(t, l, entries(1, 2, 1, 100)...)
		})
	}
}

func TestDiskFull(t *testing.T) {
	fs := memfs.New(1)
	opt := Options{SegmentBytes: 20000}
	l, _ := mustOpen(t, fs, opt)
	var want []Entry
	full := 0
	for i := 1; i <= 60; i++ {
		limit := int64(-1)
		if i%3 == 0 {
			limit = l.Stats().Bytes + int64(i*100)
		}
		fs.SetLimit(limit)
		batch := entries(uint64(len(want)+1), uint64(len(want)+5), 1, 900)
		_, err := l.Append(batch)
		if errors.Is(err, ErrNoSpace) && errors.Is(err, syscall.ENOSPC) {
			full++
			if got := l.LastIndex(); got != uint64(len(want)) {
				t.Fatalf("after a full disk: last index %d, want %d", got, len(want))
			}
			fs.SetLimit(-1)
			_, err = l.Append(batch)
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := l.Sync(); err != nil {
			t.Fatal(err)
		}
		want = append(want, batch...)
	}
	if full < 5 {
		t.Errorf("the disk was full %d times, want more", full)
	}
	wantEntries(t, l, want...)
	mustClose(t, l)
	l, rec := mustOpen(t, fs.Crash(0), Options{Committed: uint64(len(want))})
	if rec.TornFile != "" {
		t.Errorf("got %+v, want nothing torn", rec)
	}
	wantEntries(t, l, want...)
}

// TestDiskFullAndUnreadable: the disk is full, and the part of the batch that was written cannot be
// removed. Then the log must not continue with half a batch.
func TestDiskFullAndUnreadable(t *testing.T) {
	fs, opt := base(t)
	l, _ := mustOpen(t, fs, opt)
	if err := l.truncateAfter(25); err != nil {
		t.Fatal(err)
	}
	fs.SetLimit(l.Stats().Bytes + headerSize + 1500)
	fs.Fail(memfs.OpRead, 1, syscall.ENODEV) // to find where entry 25 ends
	_, err := l.Append(entries(26, 60, 9, 60))
	if !errors.Is(err, syscall.ENODEV) || errors.Is(err, ErrNoSpace) {
		t.Errorf("got %v, want ENODEV", err)
	}
	fs.SetLimit(-1)
	if _, err := l.Append(entries(26, 26, 9, 60)); !errors.Is(err, ErrPoisoned) {
		t.Errorf("with half a batch in the log: got %v, want %v", err, ErrPoisoned)
	}
}

// TestNoRoomForZeros: a batch that fits is not refused because the zeros after it do not fit.
func TestNoRoomForZeros(t *testing.T) {
	fs := memfs.New(1)
	l, _ := mustOpen(t, fs, Options{})
	fs.SetLimit(headerSize + 20000)
	for i := uint64(1); i <= 10; i++ {
		mustAppend(t, l, entry(i, 1, 1000))
	}
	wantEntries(t, l, entries(1, 10, 1, 1000)...)
	l, _ = mustOpen(t, fs.Crash(0), Options{Committed: 10})
	wantEntries(t, l, entries(1, 10, 1, 1000)...)
}

func TestUnfinishedNewSegment(t *testing.T) {
	for _, size := range []int{0, 8, 9, 40, 4095} {
		fs, opt := base(t)
		h := Header{ID: 5, First: 31, PrevFirst: 21}
		name := fileName(dir, 31)
		if err := vfs.WriteFile(fs, name, h.encode()[:size]); err != nil {
			t.Fatal(err)
		}
		l, rec := mustOpen(t, fs, opt)
		if rec.Removed != name || rec.Last != 30 {
			t.Errorf("%d bytes: got %+v, want %s removed", size, rec, name)
		}
		wantEntries(t, l, baseEntries()...)
	}
}
