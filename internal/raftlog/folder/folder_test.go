package folder

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"hash/crc32"
	iofs "io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"kingbus/internal/raftlog/vfs"
	"kingbus/test/kit/memfs"
)

func testGroup() Membership {
	return Membership{
		Voters: []uint64{3, 5}, Learners: []uint64{9},
		Members: []Member{
			{ID: 3, Name: "n1", Address: "a:1"}, {ID: 5, Name: "n2", Address: "b:1"},
			{ID: 9, Name: "n3", Address: "c:1", Learner: true},
		},
		Removed: []Member{{ID: 7, Name: "old", Address: "d:1"}},
		Format:  1,
	}
}

// TestHardStateTorn: after a torn write of any length, a start reads the state before the write or
// after it.
func TestHardStateTorn(t *testing.T) {
	for cut := 0; cut <= hardSize; cut++ {
		fs := memfs.New(1)
		if err := fs.MkdirAll("d"); err != nil {
			t.Fatal(err)
		}
		dir := Dir{FS: fs, Path: "d"}
		h, err := dir.CreateHardState()
		if err != nil {
			t.Fatal(err)
		}
		for term := uint64(1); term <= 3; term++ {
			for _, commit := range []uint64{100 * (term - 1), 100 * (term - 1), 100 * term} {
				if err := h.Write(HardState{Term: term, Vote: 10 * term, Commit: commit}); err != nil {
					t.Fatal(err)
				}
			}
		}
		last := int64(h.seq%2) * hardBlock
		for i := cut; i < hardSize; i++ { // the rest of the write is old data
			if _, err := h.file.WriteAt([]byte{0xee}, last+int64(i)); err != nil {
				t.Fatal(err)
			}
		}
		if err := h.Close(); err != nil {
			t.Fatal(err)
		}
		h, got, err := dir.OpenHardState()
		if err != nil {
			t.Fatalf("cut at %d: %v", cut, err)
		}
		wantCommit := uint64(200) // the last write changed only the commit index
		if cut == hardSize {
			wantCommit = 300
		}
		if got.Term != 3 || got.Vote != 30 || got.Commit != wantCommit {
			t.Errorf("cut at %d: term %d vote %d commit %d, want 3, 30, %d", cut, got.Term, got.Vote,
				got.Commit, wantCommit)
		}
		_ = h.Close()
	}
}

// TestPurgeNoteTable compares the note with the table in hardstate.go.
func TestPurgeNoteTable(t *testing.T) {
	p := PurgeNote{Cluster: 0x0102, First: 0x0304}
	want := hex.EncodeToString([]byte("kbpurge\x01")) + "0201000000000000" + "0403000000000000" + "3ebae318"
	if got := hex.EncodeToString(p.encode()); got != want {
		t.Errorf("note %s, want %s", got, want)
	}
}

// TestPurgeNoteTorn tears the write of each copy at each byte. The node must then know the old purge
// or the new one, and never lose the hard state.
func TestPurgeNoteTorn(t *testing.T) {
	old, next := PurgeNote{Cluster: 5, First: 100}, PurgeNote{Cluster: 5, First: 200}
	for copies, at := range purgeOffsets {
		for cut := range purgeSize + 1 {
			fs := memfs.New(1)
			if err := fs.MkdirAll("d"); err != nil {
				t.Fatal(err)
			}
			dir := Dir{FS: fs, Path: "d"}
			h, err := dir.CreateHardState()
			if err != nil {
				t.Fatal(err)
			}
			s := HardState{Term: 3, Commit: 50}
			if err := errors.Join(h.Write(s), h.Write(s)); err != nil {
				t.Fatal(err)
			}
			fs.SetLimit(0) // the disk is full
			if err := h.WritePurge(old); err != nil {
				t.Fatal(err)
			}
			for _, before := range purgeOffsets[:copies] {
				if err := h.put(next.encode(), before); err != nil {
					t.Fatal(err)
				}
			}
			if err := h.put(next.encode()[:cut], at); err != nil {
				t.Fatal(err)
			}
			_ = h.Close()
			h, got, err := dir.OpenHardState()
			if err != nil {
				t.Fatal(err)
			}
			want := old
			if copies > 0 || cut == purgeSize {
				want = next
			}
			if got.Purge != want || got.Term != 3 || got.Commit != 50 {
				t.Errorf("copy %d, cut at %d: %+v, term %d, committed %d, want %+v",
					copies, cut, got.Purge, got.Term, got.Commit, want)
			}
			_ = h.Close()
		}
	}
}

// FuzzDecodePurgeNote: a valid note has exactly one form.
func FuzzDecodePurgeNote(f *testing.F) {
	f.Add(PurgeNote{Cluster: 1, First: 2}.encode())
	f.Add(make([]byte, purgeSize))
	f.Fuzz(func(t *testing.T, b []byte) {
		if p := decodePurgeNote(b); p != (PurgeNote{}) && !bytes.Equal(p.encode(), b[:purgeSize]) {
			t.Fatalf("%x: %+v", b, p)
		}
	})
}

// TestCheckpointVersions compares version 2 with its golden bytes, and reads version 1.
func TestCheckpointVersions(t *testing.T) {
	c := Checkpoint{Index: 0x0102, Term: 0x03, Group: testGroup(), State: []byte("state")}
	b, err := c.Encode()
	if err != nil {
		t.Fatal(err)
	}
	members := `{"voters":[3,5],"learners":[9],"members":[{"raft_id":"3","name":"n1","address":"a:1"},` +
		`{"raft_id":"5","name":"n2","address":"b:1"},` +
		`{"raft_id":"9","name":"n3","address":"c:1","learner":true}],` +
		`"removed":[{"raft_id":"7","name":"old","address":"d:1"}],"format":1}`
	head := "6b62636865636b02" + "0201000000000000" + "0300000000000000" + hex.EncodeToString(
		binary.LittleEndian.AppendUint32(nil, uint32(len(members)))) + "05000000"
	if want := head + hex.EncodeToString([]byte(members+"state")); hex.EncodeToString(b[:len(b)-4]) != want {
		t.Errorf("checkpoint\n%s, want\n%s", hex.EncodeToString(b), want)
	}
	back, err := DecodeCheckpoint(b)
	if err != nil || !reflect.DeepEqual(back.Group.Members, c.Group.Members) ||
		!reflect.DeepEqual(back.Group.Removed, c.Group.Removed) {
		t.Errorf("%+v, %v", back, err)
	}
	// As written by kingbus before it had clusters.
	conf, err := proto.Marshal(&pb.ConfState{Voters: []uint64{77}})
	if err != nil {
		t.Fatal(err)
	}
	old := append([]byte("kbcheck\x01"), make([]byte, 24)...)
	binary.LittleEndian.PutUint64(old[8:], 12)
	binary.LittleEndian.PutUint64(old[16:], 4)
	binary.LittleEndian.PutUint32(old[24:], uint32(len(conf)))
	binary.LittleEndian.PutUint32(old[28:], 3)
	old = append(append(old, conf...), "old"...)
	old = binary.LittleEndian.AppendUint32(old, crc32.Checksum(old, castagnoli))
	got, err := DecodeCheckpoint(old)
	if err != nil || got.Index != 12 || got.Term != 4 || string(got.State) != "old" || !got.Group.IsVoter(77) ||
		got.Group.Format != 1 {
		t.Errorf("version 1: %+v, %v", got, err)
	}
}

func FuzzDecodeMembership(f *testing.F) {
	b, err := json.Marshal(testGroup())
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Add([]byte(`{"voters":[1]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		g, err := decodeMembership(b)
		if err != nil {
			return
		}
		again, err := json.Marshal(g)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := decodeMembership(again); err != nil {
			t.Fatalf("%s became %s: %v", b, again, err)
		}
	})
}

func FuzzDecodeCheckpoint(f *testing.F) {
	b, err := Checkpoint{
		Index: 5,
		Term:  2,
		Group: NewMembership([]Member{{ID: 7, Name: "n"}}, 1),
		State: []byte("state"),
	}.Encode()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Add(b[:len(b)-1])
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := DecodeCheckpoint(b)
		if err != nil {
			return
		}
		again, err := c.Encode()
		if err != nil {
			t.Fatal(err)
		}
		back, err := DecodeCheckpoint(again)
		if err != nil || back.Index != c.Index || back.Term != c.Term || !bytes.Equal(back.State, c.State) {
			t.Fatalf("%+v became %+v, %v", c, back, err)
		}
	})
}

// TestIdentityFile compares the file "node" with its golden bytes, for a folder that belongs to a
// cluster and for one that waits for it.
func TestIdentityFile(t *testing.T) {
	for want, id := range map[string]Identity{
		"{\n  \"format\": 1,\n  \"cluster_id\": \"18446744073709551615\",\n" +
			"  \"raft_id\": \"9223372036854775807\"\n}\n": {Format: 1, Cluster: 1<<64 - 1, Raft: 1<<63 - 1},
		"{\n  \"format\": 1,\n  \"cluster_id\": \"0\",\n  \"raft_id\": \"5\"\n}\n": {Format: 1, Raft: 5},
	} {
		fs := memfs.New(1)
		dir := Dir{FS: fs, Path: "d"}
		if err := errors.Join(fs.MkdirAll("d"), dir.SaveIdentity(id)); err != nil {
			t.Fatal(err)
		}
		b, err := vfs.ReadFile(fs, filepath.Join("d", identityFile), 1<<10)
		if err != nil || string(b) != want {
			t.Errorf("%+v is\n%s, %v, want\n%s", id, b, err, want)
		}
		if got, err := dir.Identity(); err != nil || got != id {
			t.Errorf("%s became %+v, %v", want, got, err)
		}
	}
	for _, bad := range []string{
		``, `{}`, `{"format":3,"cluster_id":"1","raft_id":"5"}`, `{"format":1,"cluster_id":"1","raft_id":"0"}`,
		`{"format":1,"cluster_id":1,"raft_id":"5"}`,
	} {
		fs := memfs.New(1)
		if err := errors.Join(fs.MkdirAll("d"),
			vfs.WriteFile(fs, filepath.Join("d", identityFile), []byte(bad))); err != nil {
			t.Fatal(err)
		}
		if id, err := (Dir{FS: fs, Path: "d"}).Identity(); err == nil || errors.Is(err, iofs.ErrNotExist) {
			t.Errorf("%q became %+v, %v", bad, id, err)
		}
	}
}

// TestLostLog: the file "mend" has the same bytes as ever, and a damaged one is an error.
func TestLostLog(t *testing.T) {
	fs := memfs.New(1)
	dir := Dir{FS: fs, Path: "d"}
	if err := fs.MkdirAll("d"); err != nil {
		t.Fatal(err)
	}
	for want, l := range map[string]LostLog{
		`{"up_to":77}`: {UpTo: 77}, `{"up_to":7,"unusable":true}`: {UpTo: 7, Unusable: true},
	} {
		if err := dir.SaveLostLog(l); err != nil {
			t.Fatal(err)
		}
		b, err := vfs.ReadFile(fs, "d/mend", 1<<10)
		if got, failed := dir.LostLog(); err != nil || failed != nil || string(b) != want || got != l {
			t.Errorf("%+v is %s and became %+v, %v, %v", l, b, got, err, failed)
		}
	}
	if err := errors.Join(dir.RemoveLostLog(), dir.RemoveLostLog()); err != nil {
		t.Fatal(err)
	}
	if l, err := dir.LostLog(); l != (LostLog{}) || err != nil {
		t.Errorf("without a file: %+v, %v", l, err)
	}
	if err := vfs.WriteFile(fs, "d/mend", []byte("{")); err != nil {
		t.Fatal(err)
	}
	if l, err := dir.LostLog(); err == nil {
		t.Errorf("a corrupted file became %+v", l)
	}
}

// TestPages: the pages of docs/format name all fields.
func TestPages(t *testing.T) {
	for page, what := range map[string][]any{
		"checkpoint.md": {Membership{}, Member{}},
		"folder.md":     {Identity{}, LostLog{}},
	} {
		b, err := os.ReadFile(filepath.Join("..", "..", "..", "docs", "format", page))
		if err != nil {
			t.Fatal(err)
		}
		for _, v := range what {
			of := reflect.TypeOf(v)
			for i := range of.NumField() {
				name, _, _ := strings.Cut(of.Field(i).Tag.Get("json"), ",")
				if !bytes.Contains(b, []byte("`"+name+"`")) {
					t.Errorf("%s does not mention %q", page, name)
				}
			}
		}
	}
}
