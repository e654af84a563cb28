package segment

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"kingbus/internal/raftlog/datakey"
	"kingbus/internal/raftlog/vfs"
	"kingbus/test/kit/keytest"
	"kingbus/test/kit/memfs"
)

// ring has data keys on a disk of their own.
type ring struct {
	*datakey.Ring
	t   testing.TB
	ids datakey.Identities
}

func newRing(t testing.TB) *ring {
	fs, r := memfs.New(1), &ring{t: t, ids: datakey.Identities{keytest.New(t)}}
	err := fs.MkdirAll(dir)
	if err == nil {
		r.Ring, err = datakey.Create(fs, dir, r.ids)
	}
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func (r *ring) rotate() {
	if err := r.Rotate(datakey.Identities{r.ids[0], keytest.New(r.t)}); err != nil {
		r.t.Fatal(err)
	}
}

// withSameChecksum returns another text with the same CRC32C. With the same nonce, the same holds for the
// two ciphertexts without their tags.
func withSameChecksum(t *testing.T, e Entry) Entry {
	sum := checksum(e.Payload)
	e.Payload = bytes.Clone(e.Payload)
	for i, b := range []byte{0xf1, 0x76, 0xec, 0x05, 0x01} { // the polynomial
		e.Payload[i] ^= b
	}
	if checksum(e.Payload) != sum {
		t.Fatal("the checksums differ")
	}
	return e
}

// TestNonces looks at the disk after each step that writes a place again. No nonce may have two ciphertexts.
func TestNonces(t *testing.T) {
	fs, opt := memfs.New(1), Options{SegmentBytes: 16 << 10, Keys: newRing(t).Ring}
	seen := map[string]string{}
	look := func(step string, fresh int) {
		t.Helper()
		before, b := len(seen), bytesOf(t, fs, Location{Segment: 1})
		for off := int64(headerSize); ; {
			r, err := decodeRecord(b[off:], le.Uint64(b[16:]), off)
			if err != nil {
				break
			}
			stored := string(b[off+recordHeader : off+r.size()])
			if old, used := seen[stored[:datakey.NonceSize]]; used && old != stored {
				t.Errorf("%s: entry %d uses a nonce again", step, r.index)
			}
			seen[stored[:datakey.NonceSize]] = stored
			off += r.size()
		}
		if len(seen)-before != fresh {
			t.Errorf("%s: got %d new nonces, want %d", step, len(seen)-before, fresh)
		}
	}
	l, _ := mustOpen(t, fs, opt)
	locs := mustAppend(t, l, entries(1, 5, 1, 100)...)
	look("append", 5)
	mustAppend(t, l, withSameChecksum(t, entry(4, 1, 100)), entry(5, 2, 100))
	look("truncated tail", 2)

	snapshot := fs.Kill(1)
	mustAppend(t, l, entry(6, 2, 100))
	look("after a snapshot", 1)
	fs = snapshot
	l, _ = mustOpen(t, fs, opt)
	torn := mustAppend(t, l, withSameChecksum(t, entry(6, 2, 100)))[0]
	look("restored snapshot", 1)
	mustClose(t, l)
	flip(t, fs, torn, 100)
	l, _ = mustOpen(t, fs, opt)
	mustAppend(t, l, entry(6, 2, 100))
	look("torn tail", 1)

	right, wrong := entry(2, 1, 100), withSameChecksum(t, entry(2, 1, 100))
	flip(t, fs, locs[1], 100)
	if err := l.Repair(locs[1], wrong); !errors.Is(err, ErrRange) {
		t.Errorf("another text for a sound header: got %v, want ErrRange", err)
	}
	if err := l.Repair(locs[1], right); err != nil {
		t.Error(err)
	}
	look("repaired payload", 0)
	flip(t, fs, locs[1], 0) // the nonce is intact, but nothing proves the text
	if err := l.Repair(locs[1], wrong); err != nil {
		t.Error(err)
	}
	look("repaired header", 1)
}

// TestRepairNeedsTag: even if the ciphertext of another entry has the checksum in the header, it is not written.
func TestRepairNeedsTag(t *testing.T) {
	fs := memfs.New(1)
	l, _ := mustOpen(t, fs, Options{SegmentBytes: 16 << 10, Keys: newRing(t).Ring})
	loc := mustAppend(t, l, entries(1, 2, 1, 100)...)[0]
	wrong := withSameChecksum(t, entry(1, 1, 100))
	rewrite(t, fs, loc, func(r *record, envelope, _ []byte) {
		r.payloadSum = new(crypter).encrypt(l.tail.aead, &wrong, envelope[:datakey.NonceSize]).Sum
	})
	before := bytesOf(t, fs, loc)
	if err := l.Repair(loc, wrong); !errors.Is(err, ErrRange) || !bytes.Equal(before, bytesOf(t, fs, loc)) {
		t.Errorf("got %v, want ErrRange and no change", err)
	}
}

// rewrite changes an encrypted record, and corrects the checksum of its header.
func rewrite(t *testing.T, fs vfs.FS, loc Location, change func(r *record, envelope, payload []byte)) {
	file := bytesOf(t, fs, loc)
	r, _ := plausible(file[loc.Offset:], loc.Offset)
	b := file[loc.Offset:][:r.size()]
	head := b[:recordHeader+envelopeSize]
	change(&r, head[recordHeader:], b[len(head):])
	r.put(head, le.Uint64(file[16:]), loc.Offset, head[recordHeader:])
	f, err := fs.OpenWrite(fileName(dir, loc.Segment))
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteAt(b, loc.Offset)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		t.Fatal(err)
	}
}

// TestEncryptedRepair: a reader notices a change of each byte, also with correct checksums, and continues
// after the repair.
func TestEncryptedRepair(t *testing.T) {
	fs, keys, all := memfs.New(1), newRing(t), entries(1, 4, 1, 20)
	l, _ := mustOpen(t, fs, Options{SegmentBytes: 8 << 10, Keys: keys.Ring})
	locs := mustAppend(t, l, all[:3]...)
	keys.rotate()
	mustAppend(t, l, all[3])
	repair := func() {
		t.Helper()
		r, err := l.NewReader(locs[0])
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		if err := l.Repair(corruptAt(t, r).At, all[1]); err != nil {
			t.Fatal(err)
		}
		if e, _, err := r.Next(); err != nil || !same(e, all[1]) {
			t.Fatalf("got %+v, %v", e, err)
		}
		wantEntries(t, l, all...)
	}
	for at := range locs[2].Offset - locs[1].Offset {
		flip(t, fs, locs[1], at)
		repair()
	}
	for _, forge := range []func(*record, []byte, []byte){
		func(r *record, _, _ []byte) { r.term++ },
		func(r *record, _, _ []byte) { r.typ++ },
		func(_ *record, envelope, _ []byte) { envelope[datakey.NonceSize]++ },
		func(r *record, _, payload []byte) {
			payload[0]++
			r.payloadSum = checksum(payload)
		},
	} {
		rewrite(t, fs, locs[1], forge)
		repair()
	}
}

// TestChangeKey: no new entry goes into a plain segment, not even after a truncation. A reader at the end continues.
func TestChangeKey(t *testing.T) {
	for _, last := range []uint64{30, 20, 15, 0} {
		fs, opt := base(t)
		opt.Keys = newRing(t).Ring
		l, _ := mustOpen(t, fs, opt)
		mustAppend(t, l, entry(31, 8, 50))
		if err := l.truncateAfter(last); err != nil {
			t.Fatal(err)
		}
		r, err := l.NewReader(Location{Segment: l.tail.First, Offset: l.tail.end})
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := r.Next(); !errors.Is(err, io.EOF) {
			t.Errorf("got %v, want EOF", err)
		}
		want := Entry{Index: last + 1, Term: 9, Data: []byte("secret data"), Payload: []byte("secret payload")}
		loc := mustAppend(t, l, want)[0]
		e, _, err := r.Next()
		if err != nil || !same(e, want) || bytes.Contains(bytesOf(t, fs, loc), []byte("secret")) {
			t.Errorf("after entry %d: got %+v, %v, or plain text", last, e, err)
		}
		r.Close()
		mustClose(t, l)
		for _, wrong := range []*datakey.Ring{nil, newRing(t).Ring} {
			_, _, err := Open(fs, dir, Options{Keys: wrong, TruncateAtDamage: true})
			if !errors.Is(err, datakey.ErrKey) || errors.As(err, new(*DamageError)) {
				t.Errorf("got %v, want ErrKey", err)
			}
		}
		l, _ = mustOpen(t, fs, opt)
		wantEntries(t, l, append(baseEntries()[:last], want)...)
	}
}

// TestEncryptedLarge: a batch takes several writes, and is read past the page cache of a real filesystem.
func TestEncryptedLarge(t *testing.T) {
	l, _, err := Open(vfs.OS{}, t.TempDir(), Options{SegmentBytes: 10 << 20, Keys: newRing(t).Ring})
	if err != nil {
		t.Fatal(err)
	}
	defer mustClose(t, l)
	all := entries(1, 16, 1, 700_000)
	r, err := l.NewReader(mustAppend(t, l, all...)[0])
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	r.AllowPrefetch(true)
	for _, want := range all {
		if e, _, err := r.Next(); err != nil || !same(e, want) {
			t.Fatalf("entry %d: %v", want.Index, err)
		}
	}
	changed := entry(17, 1, 10)
	changed.Sum, changed.Summed = checksum(changed.Payload)+1, true
	if _, err := l.Append([]Entry{changed}); !errors.Is(err, errPayloadSum) {
		t.Errorf("a payload that has changed in memory: got %v", err)
	}
}

func FuzzEncryptedRecord(f *testing.F) {
	keys := newRing(f)
	aead, err := (&Header{ID: 1, Key: keys.Current()}).cipher(keys.Ring)
	if err != nil {
		f.Fatal(err)
	}
	f.Add([]byte{}, []byte{})
	f.Add(make([]byte, envelopeSize), make([]byte, datakey.TagSize))
	f.Fuzz(func(t *testing.T, data, payload []byte) {
		var c crypter
		decode := func(e Entry) (Entry, error) {
			b := append(append(make([]byte, recordHeader), e.Data...), e.Payload...)
			return c.entry(aead, &record{index: e.Index, dataLen: uint16(len(e.Data))}, b)
		}
		e := Entry{Index: 1, Data: data[:min(len(data), MaxData)], Payload: payload}
		if _, err := decode(e); !errors.Is(err, errForged) {
			t.Errorf("got %v, want errForged", err)
		}
		if got, err := decode(c.encrypt(aead, &e, nil)); err != nil || !same(got, e) {
			t.Errorf("got %+v, %v", got, err)
		}
	})
}
