package datakey_test

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"strings"
	"syscall"
	"testing"

	"filippo.io/age"

	"kingbus/internal/raftlog/datakey"
	"kingbus/internal/raftlog/vfs"
	"kingbus/test/kit/keytest"
	"kingbus/test/kit/memfs"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func create(t testing.TB, ids datakey.Identities) (*memfs.FS, *datakey.Ring) {
	fs := memfs.New(1)
	must(t, fs.MkdirAll("d"))
	r, err := datakey.Create(fs, "d", ids)
	must(t, err)
	return fs, r
}

// open checks that the Ring on a disk has some data keys.
func open(t *testing.T, fs vfs.FS, ids datakey.Identities, want ...datakey.ID) *datakey.Ring {
	t.Helper()
	r, err := datakey.Open(fs, "d", ids)
	must(t, err)
	for _, id := range want {
		_, err := r.Cipher(id, "test", nil)
		must(t, err)
	}
	return r
}

func refused(t *testing.T, fs vfs.FS, ids datakey.Identities, want string) {
	t.Helper()
	if _, err := datakey.Open(fs, "d", ids); !errors.Is(err, datakey.ErrKey) || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want ErrKey with %q", err, want)
	}
}

// TestRotate goes from the kind of key that 0.10.0 has made to the present one.
func TestRotate(t *testing.T) {
	classic, err := age.GenerateX25519Identity()
	must(t, err)
	both := datakey.Identities{classic, keytest.New(t)}
	old, next := both[:1], both[1:]
	fs, r := create(t, old)
	first := r.Current()
	if err := r.Rotate(next); !errors.Is(err, datakey.ErrKey) {
		t.Errorf("without the present key: got %v, want ErrKey", err)
	}
	if err := r.Rotate(old); err != nil || r.Current() != first {
		t.Errorf("the same key has changed the data key: %v", err)
	}
	refused(t, fs, nil, "no key was given")
	refused(t, fs, next, r.PublicKeys()[0])

	must(t, r.Rotate(both))
	stolen := open(t, fs, old, first, r.Current())
	must(t, r.Rotate(next))
	open(t, fs.Crash(0), next, first, stolen.Current(), r.Current())
	refused(t, fs, old, "the given key is")
	if _, err := stolen.Cipher(r.Current(), "test", nil); !errors.Is(err, datakey.ErrKey) {
		t.Errorf("new data with the old key and an old file: got %v, want ErrKey", err)
	}
}

// TestRotateCrash: the current key is on the disk, whichever step of a rotation fails.
func TestRotateCrash(t *testing.T) {
	both := datakey.Identities{keytest.New(t), keytest.New(t)}
	for _, op := range []memfs.Op{memfs.OpCreate, memfs.OpWrite, memfs.OpSync, memfs.OpRename, memfs.OpSyncDir} {
		for nth := 1; nth <= 2; nth++ {
			fs, r := create(t, both[:1])
			first := r.Current()
			fs.Fail(op, nth, syscall.ENOSPC)
			if err := r.Rotate(both); !errors.Is(err, syscall.ENOSPC) || r.Current() != first {
				t.Fatalf("call %d of %v: got %v, want ENOSPC and the old data key", nth, op, err)
			}
			for seed := range uint64(8) {
				open(t, fs.Crash(seed), both, first)
			}
			must(t, r.Rotate(both))
			open(t, fs.Crash(0), both[1:], first, r.Current())
		}
	}
}

func TestCorruptFile(t *testing.T) {
	ids := datakey.Identities{keytest.New(t)}
	fs, r := create(t, ids)
	for _, name := range []string{"d/datakeys", "d/datakeys.copy", "d/datakeys"} {
		fs.Flip(name, 999)
		must(t, open(t, fs, ids, r.Current()).Rotate(ids))
	}
	fs.Flip("d/datakeys", 999)
	refused(t, fs, nil, "no key was given")
	fs.Flip("d/datakeys.copy", 999)
	refused(t, fs, ids, "is corrupted")
}

func FuzzOpen(f *testing.F) {
	const golden = "../folder/testdata/encrypted"
	ids := keytest.Load(f, golden+".key")
	b, err := vfs.ReadFile(vfs.OS{}, golden+"/datakeys", 1<<20)
	must(f, err)
	f.Add(b[:len(b)-4])
	f.Add(b[:len(b)-5])
	f.Add(b[:8])
	f.Fuzz(func(t *testing.T, b []byte) {
		fs := memfs.New(1)
		must(t, fs.MkdirAll("d"))
		sum := crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli))
		must(t, vfs.WriteFile(fs, "d/datakeys", binary.LittleEndian.AppendUint32(b[:len(b):len(b)], sum)))
		if r, err := datakey.Open(fs, "d", ids); r.Current() == 0 && !errors.Is(err, datakey.ErrKey) {
			t.Errorf("got no key and %v", err)
		}
	})
}
