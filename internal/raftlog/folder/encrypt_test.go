package folder

import (
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"testing"

	"kingbus/internal/raftlog/datakey"
	"kingbus/internal/raftlog/segment"
	"kingbus/internal/raftlog/vfs"
	"kingbus/test/kit/keytest"
)

var update = flag.Bool("update", false, "write testdata again; only for a new format version")

// golden has entry 1 without encryption, entry 2 with a first data key, and entry 3 with a second one.
const golden = "testdata/encrypted"

func succeed(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func secretOf(index uint64) string { return fmt.Sprint("secret number ", index) }

func stateOf(index uint64) Checkpoint {
	return Checkpoint{Index: index, Term: 1, Group: testGroup(), State: []byte(secretOf(index))}
}

// writeEncrypted writes a folder like golden.
func writeEncrypted(t *testing.T, path string) {
	d, ids := Dir{FS: vfs.OS{}, Path: path}, datakey.Identities{keytest.New(t), keytest.New(t)}
	add := func(index uint64) {
		l, _, err := segment.Open(d.FS, d.LogDir(), segment.Options{SegmentBytes: 4400, Keys: d.Keys})
		succeed(t, err)
		e := segment.Entry{Index: index, Term: 1, Data: []byte("data"), Payload: []byte(secretOf(index))}
		_, err = l.Append([]segment.Entry{e})
		succeed(t, err, l.Close(), d.SaveCheckpoint(stateOf(index)))
	}
	add(1)
	var err error
	d.Keys, err = datakey.Create(d.FS, d.Path, ids)
	succeed(t, err, d.SaveIdentity(Identity{Cluster: 1, Raft: 3}))
	add(2)
	succeed(t, d.Keys.Rotate(ids[1:]), d.SaveInstall(stateOf(3)))
	add(3)
	keytest.Save(t, path+".key", ids[1])
}

func unlocked(t testing.TB, path string) Dir {
	d := Dir{FS: vfs.OS{}, Path: path}
	id, err := d.Identity()
	succeed(t, err, d.Unlock(id, keytest.Load(t, path+".key")))
	return d
}

// TestEncryptedGolden reads the golden folder, and one that this version writes.
func TestEncryptedGolden(t *testing.T) {
	if *update {
		succeed(t, os.RemoveAll(golden))
		writeEncrypted(t, golden)
	}
	fresh := t.TempDir() + "/d"
	writeEncrypted(t, fresh)
	for _, path := range []string{golden, fresh} {
		d := unlocked(t, path)
		var got []string
		succeed(t, segment.InspectFrom(d.FS, d.LogDir(), d.Keys, 0, func(f segment.Finding) error {
			if f.Entry == nil {
				return f.Err
			}
			c, _, err := d.readCheckpoint(f.Entry.Index)
			files := keytest.Grep(t, path, secretOf(f.Entry.Index))
			got = append(got, fmt.Sprintf("%s, %s, %s, in %d", f.Entry.Data, f.Entry.Payload, c.State, len(files)))
			return err
		}))
		job, err := d.Install()
		if err != nil || job.Index != 3 || !slices.Equal(got, []string{
			"data, secret number 1, secret number 1, in 2", "data, secret number 2, secret number 2, in 0",
			"data, secret number 3, secret number 3, in 0",
		}) {
			t.Errorf("%s: got %q, install of %d, %v", path, got, job.Index, err)
		}
	}
}

func TestPlainBytes(t *testing.T) {
	path := t.TempDir() + "/d"
	writeEncrypted(t, path)
	d := unlocked(t, path)
	kept, err := segment.SetAside(d.FS, d.LogDir())
	succeed(t, err)
	for _, name := range []string{kept[0], d.CheckpointFile(1)} {
		if n, err := d.PlainBytes(); n == 0 || err != nil {
			t.Errorf("with %s: got %d, %v", name, n, err)
		}
		succeed(t, os.Remove(name))
	}
	if n, err := d.PlainBytes(); n != 0 || err != nil {
		t.Errorf("got %d, %v, want 0", n, err)
	}
}

// TestUnlockOtherKeys: each kind of file shows that datakeys is an old copy, or that of another node.
func TestUnlockOtherKeys(t *testing.T) {
	ids := datakey.Identities{keytest.New(t)}
	for _, name := range []string{"install", "00000000000000000003.checkpoint", "log/00000000000000000003.seg"} {
		d := Dir{FS: vfs.OS{}, Path: t.TempDir()}
		b, err := os.ReadFile(golden + "/" + name)
		succeed(t, err, os.Mkdir(d.LogDir(), 0o700), os.WriteFile(d.path(name), b, 0o600))
		_, err = datakey.Create(d.FS, d.Path, ids)
		succeed(t, err)
		if err := d.Unlock(Identity{}, ids); !errors.Is(err, datakey.ErrKey) {
			t.Errorf("%s: got %v, want ErrKey", name, err)
		}
		b[12] ^= 1 // corruption is left to the readers
		succeed(t, os.WriteFile(d.path(name), b, 0o600), d.Unlock(Identity{}, ids))
	}
}

func FuzzEncryptedCheckpoint(f *testing.F) {
	d := unlocked(f, golden)
	b, err := os.ReadFile(d.CheckpointFile(3))
	succeed(f, err)
	f.Add(b[8 : len(b)-4])
	f.Add(b[8 : len(b)-5])
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		b = append([]byte(encryptedMagic), b...)
		c, err := d.decode(binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli)))
		if err == nil && string(c.State) != secretOf(3) {
			t.Errorf("got %+v", c)
		}
	})
}
