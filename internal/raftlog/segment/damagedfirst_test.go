package segment

import (
	"errors"
	"testing"
)

// TestDamagedFirst starts reading at a damaged record in the middle of a segment, as a seek does.
// The error must name the entry: without its index, the entry cannot be fetched from a peer.
func TestDamagedFirst(t *testing.T) {
	for _, at := range []int64{0, 4, 20, recordHeader + 5} { // in the header, including its lengths, and in the payload
		fs, opt := base(t)
		l, _ := mustOpen(t, fs, opt)
		locs, want := locate(t, l), baseEntries()
		flip(t, fs, locs[13], at)
		r, err := l.NewReader(locs[13])
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		if c := corruptAt(t, r); c.Index != 13 {
			t.Fatalf("byte %d: the corrupted entry is called %d, want 13", at, c.Index)
		} else if err := l.Repair(c.At, want[c.Index-1]); err != nil {
			t.Fatalf("byte %d: %v", at, err)
		}
		if got, _, err := r.Next(); err != nil || !same(got, want[12]) {
			t.Fatalf("byte %d: got entry %d, %v", at, got.Index, err)
		}
	}
	// If an earlier entry is damaged too, it must be repaired first.
	fs, opt := base(t)
	l, _ := mustOpen(t, fs, opt)
	locs := locate(t, l)
	flip(t, fs, locs[12], 0)
	flip(t, fs, locs[13], 0)
	r, err := l.NewReader(locs[13])
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if c := corruptAt(t, r); c.Index != 12 {
		t.Errorf("entry %d is to be repaired first, want 12", c.Index)
	}
}

// TestSeekBehindDamage finds entries behind damaged ones. The damage may stay for long: perhaps no
// other node has these entries any more.
func TestSeekBehindDamage(t *testing.T) {
	for _, at := range []int64{0, 4, atIndex} {
		fs, opt := base(t)
		l, _ := mustOpen(t, fs, opt)
		locs, want := locate(t, l), baseEntries()
		for _, i := range []uint64{12, 13, 15} {
			flip(t, fs, locs[i], at)
		}
		for _, i := range []uint64{11, 14, 16} {
			loc, err := l.Seek(i)
			term, failed := l.Term(i)
			if err != nil || failed != nil || loc != locs[i] || term != want[i-1].Term {
				t.Errorf("entry %d: at %v, term %d, %v, %v", i, loc, term, err, failed)
			}
		}
		for _, i := range []uint64{12, 13, 15} {
			_, err := l.Seek(i)
			if c := (*CorruptError)(nil); !errors.As(err, &c) || c.Index != 12 { // to be repaired first
				t.Errorf("corrupted entry %d: %v", i, err)
			}
		}
	}
}
