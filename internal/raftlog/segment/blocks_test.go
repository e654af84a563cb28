package segment

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"kingbus/test/kit/memfs"
)

// blocksLog returns the files of a log whose blocks hold many small entries, or a part of a large one.
func blocksLog(t *testing.T) (fs *memfs.FS, opt Options, want []Entry) {
	t.Helper()
	fs, opt = memfs.New(1), Options{SegmentBytes: headerSize + 7*blockSize}
	for i := uint64(1); i <= 60; i++ {
		size := 300
		if i%8 == 0 {
			size = 9000
		}
		want = append(want, entry(i, 1, size))
	}
	l, _ := mustOpen(t, fs, opt)
	mustAppend(t, l, want...)
	if n := len(l.Segments()); n < 3 {
		t.Fatalf("the log has only %d segments", n)
	}
	mustClose(t, l)
	return fs, opt, want
}

// TestRepairUnreadableBlock: the disk cannot read a block. All entries in it are damaged, and can be
// repaired from first to last.
func TestRepairUnreadableBlock(t *testing.T) {
	files, opt, want := blocksLog(t)
	l, _ := mustOpen(t, files, opt)
	all := l.Segments()
	mustClose(t, l)
	for _, s := range all {
		for off := int64(headerSize); off < s.Bytes; off += blockSize {
			t.Run(fmt.Sprintf("segment %d offset %d", s.First, off), func(t *testing.T) {
				fs := files.Crash(1)
				l, _ := mustOpen(t, fs, opt)
				fs.Spoil(s.File, off, false)
				if _, err := readAll(l, 1); !errors.Is(err, errUnreadable) {
					t.Fatalf("got %v, want an unreadable entry", err)
				}
				for {
					_, err := readAll(l, 1)
					var corrupt *CorruptError
					if !errors.As(err, &corrupt) {
						break
					}
					if err := l.Repair(corrupt.At, want[corrupt.Index-1]); err != nil {
						t.Fatal(err)
					}
				}
				wantEntries(t, l, want...)
				last := entry(61, 2, 10)
				mustAppend(t, l, last)
				mustClose(t, l)
				l, _ = mustOpen(t, fs.Crash(0), opt)
				wantEntries(t, l, append(want, last)...)
			})
		}
	}
}

// TestRepairDeadBlock: the disk can neither read nor write a block. Repair says so, and the log
// accepts more entries.
func TestRepairDeadBlock(t *testing.T) {
	fs, opt, want := blocksLog(t)
	l, _ := mustOpen(t, fs, opt)
	for _, s := range l.Segments() {
		fs.Spoil(s.File, headerSize, true)
		loc := Location{Segment: s.First, Offset: headerSize}
		if err := l.Repair(loc, want[s.First-1]); !errors.Is(err, ErrRefused) || !errors.Is(err, syscall.EIO) {
			t.Errorf("segment %d: got %v, want ErrRefused", s.First, err)
		}
	}
	mustAppend(t, l, entry(61, 2, 10))
}

// TestReadAgain: the disk fails to read a block once. That is no damage.
func TestReadAgain(t *testing.T) {
	fs, opt, want := blocksLog(t)
	for nth := 1; nth < 20; nth++ {
		fs.Fail(memfs.OpRead, nth, syscall.EIO)
		l, _ := mustOpen(t, fs, opt)
		wantEntries(t, l, want...)
		mustClose(t, l)
		fs.ClearFaults()
	}
}

// TestOpenUnreadableBlock: the disk cannot read a block of the active segment. If entries may have
// been in the block, they are lost, also if Committed does not show it.
func TestOpenUnreadableBlock(t *testing.T) {
	files, opt, want := blocksLog(t)
	l, _ := mustOpen(t, files, opt)
	all := l.Segments()
	active, size := all[len(all)-1], l.zeroedTo
	mustClose(t, l)
	for off := int64(0); off < size; off += blockSize {
		t.Run(fmt.Sprint(off), func(t *testing.T) {
			fs := files.Crash(1)
			fs.Spoil(active.File, off, false)
			l, rec, err := Open(fs, dir, opt)
			var damage *DamageError
			if off >= active.Bytes { // nothing but zeros was there
				if err != nil || rec.Last != 60 {
					t.Fatalf("got %+v, %v", rec, err)
				}
				mustAppend(t, l, entry(61, 2, 10))
				wantEntries(t, l, append(want, entry(61, 2, 10))...)
				return
			}
			if !errors.As(err, &damage) || !errors.Is(err, errUnreadable) {
				t.Fatalf("got %v, want a DamageError", err)
			}
			opt := opt
			opt.TruncateAtDamage = true
			l, rec = mustOpen(t, fs, opt)
			if rec.Damage == nil || rec.Last < active.First-1 || rec.Last >= 60 {
				t.Fatalf("got %+v", rec)
			}
			mustAppend(t, l, want[rec.Last:]...)
			wantEntries(t, l, want...)
		})
	}
}
