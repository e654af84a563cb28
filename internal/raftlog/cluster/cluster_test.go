package cluster

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/goleak"

	"kingbus/internal/raftlog/folder"
	"kingbus/internal/raftlog/vfs"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/memfs"
	"kingbus/test/kit/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// counter is a state machine that only records what it received.
type counter struct {
	mu       sync.Mutex
	restored uint64
	payloads [][]byte // abridged
	index    uint64
	most     int // payload bytes in one call of Apply
}

func (c *counter) Restore(index uint64, state []byte, _ []uint64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.restored, c.index, c.payloads = index, index, nil
	for len(state) > 0 {
		n := binary.LittleEndian.Uint32(state)
		c.payloads = append(c.payloads, state[4:4+n])
		state = state[4+n:]
	}
	return nil
}

func (c *counter) Apply(entries []Entry) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	bytes := 0
	defer func() { c.most = max(c.most, bytes) }()
	for _, e := range entries {
		bytes += len(e.Payload)
		if e.Index != c.index+1 {
			return fmt.Errorf("entry %d after %d", e.Index, c.index)
		}
		c.index = e.Index
		if e.Payload != nil {
			c.payloads = append(c.payloads, abridged(e.Payload))
		}
	}
	return nil
}

// abridged returns a short payload as it is, and the beginning, the length and the checksum of a
// long one. Whole payloads would make each checkpoint as large as the log.
func abridged(p []byte) []byte {
	if len(p) <= 1000 {
		return p
	}
	return fmt.Appendf(p[:8:8], "%d bytes, checksum %x", len(p), crc32.ChecksumIEEE(p))
}

func (c *counter) Checkpoint(_, _ uint64) ([]byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var b []byte
	for _, p := range c.payloads {
		b = append(binary.LittleEndian.AppendUint32(b, uint32(len(p))), p...)
	}
	return b, nil
}

func (c *counter) Snapshot() ([]byte, error) { return c.Checkpoint(0, 0) }

func (c *counter) Check() func(uint64, []byte) error {
	return func(uint64, []byte) error { return nil }
}

func (c *counter) Needs([]byte) (uint64, error) { return 0, nil }

func (c *counter) Replace(state []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.payloads, c.index = nil, 0
	return nil
}

func (c *counter) Reindex(entries []Entry) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range entries {
		if c.index != 0 && e.Index != c.index+1 {
			return fmt.Errorf("reindex: entry %d after %d", e.Index, c.index)
		}
		c.index = e.Index
	}
	return nil
}

func (c *counter) Adopt(index uint64, state []byte) error {
	if c.index != 0 && c.index != index {
		return fmt.Errorf("adopt: state of entry %d after %d", index, c.index)
	}
	return c.Restore(index, state, nil)
}

func (c *counter) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.payloads)
}

// await waits until at least n payloads are applied.
func (c *counter) await(t testing.TB, n int) {
	t.Helper()
	wait.For(t, "the payloads", func() error {
		got := c.count()
		return wait.That(got >= n, "%d payloads applied, want %d", got, n)
	})
}

func open(t *testing.T, fs vfs.FS) (*Node, *counter) {
	t.Helper()
	return openSegments(t, fs, 64<<10)
}

func openSegments(t *testing.T, fs vfs.FS, bytes int64) (*Node, *counter) {
	t.Helper()
	c := &counter{}
	n, err := Open(
		Config{
			FS:           fs,
			Dir:          "d",
			Machine:      c,
			Log:          slog.New(slog.DiscardHandler),
			SegmentBytes: bytes,
			InFlight:     1 << 20,
			Peering:      Peering{Heartbeat: time.Millisecond},
		},
	)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n, c
}

func TestProposeApplyRestart(t *testing.T) { bubble.Test(t, testProposeApplyRestart) }

func testProposeApplyRestart(t *testing.T) {
	fs := memfs.New(1)
	var want [][]byte
	for life := range 4 {
		n, c := open(t, fs)
		if _, err := n.Lead(context.Background()); err != nil {
			t.Fatal(err)
		}
		for i := range 500 {
			p := bytes.Repeat([]byte{byte(i), byte(life)}, 1+i)
			if err := n.Propose(context.Background(), p); err != nil {
				t.Fatal(err)
			}
			want = append(want, p)
		}
		c.await(t, len(want))
		for i, p := range c.payloads {
			if !bytes.Equal(p, want[i]) {
				t.Fatalf("life %d: payload %d differs", life, i)
			}
		}
		if life > 0 && c.restored == folder.FirstIndex {
			t.Errorf("life %d began without a checkpoint", life)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		if err := n.Close(); err != nil {
			t.Errorf("second Close: %v", err)
		}
		if err := n.Propose(context.Background(), []byte{1}); !errors.Is(err, ErrClosed) {
			t.Errorf("Propose after Close: %v", err)
		}
	}
}

// TestBackPressure: a proposer waits while too many bytes are in flight.
func TestBackPressure(t *testing.T) {
	n, c := open(t, memfs.New(1))
	if _, err := n.Lead(context.Background()); err != nil {
		t.Fatal(err)
	}
	c.mu.Lock() // the state machine blocks
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var err error
	sent := 0
	for err == nil {
		if sent == 4 {
			time.AfterFunc(50*time.Millisecond, cancel) // the fifth proposal must block
		}
		if err = n.Propose(ctx, make([]byte, 256<<10)); err == nil {
			sent++
		}
	}
	c.mu.Unlock()
	if !errors.Is(err, context.Canceled) || sent != 4 {
		t.Fatalf("%d of 256 KiB went through a quota of 1 MiB, then %v", sent, err)
	}
	c.await(t, 4)
	if err := n.Propose(context.Background(), make([]byte, 2<<20)); err != nil { // alone, it passes
		t.Fatal(err)
	}
	c.await(t, 5)
	for _, size := range []int{0, MaxPayload + 1} {
		if err := n.Propose(context.Background(), make([]byte, size)); !errors.Is(err, ErrTooLarge) {
			t.Errorf("propose %d bytes: %v", size, err)
		}
	}
}

// TestFolderChecks: a node must not start from these folders.
func TestFolderChecks(t *testing.T) {
	make1 := func() *memfs.FS {
		fs := memfs.New(1)
		n, c := open(t, fs)
		if _, err := n.Lead(context.Background()); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			if err := n.Propose(context.Background(), make([]byte, 40<<10)); err != nil {
				t.Fatal(err)
			}
		}
		c.await(t, 3)
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		return fs
	}
	overwrite := func(fs *memfs.FS, name, content string) {
		if err := fs.Remove(name); err != nil {
			t.Fatal(err)
		}
		if err := vfs.WriteFile(fs, name, []byte(content)); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		name   string
		change func(*memfs.FS)
		want   string
	}{
		{"newer format", func(fs *memfs.FS) {
			overwrite(fs, "d/node", `{"format":3,"cluster_id":"1","raft_id":"1"}`)
		}, "has format 3"},
		{"no identity", func(fs *memfs.FS) { _ = fs.Remove("d/node") }, "the file \"node\""},
		{"broken identity", func(fs *memfs.FS) { overwrite(fs, "d/node", `{"format":1`) }, "corrupted"},
		{"hard state gone bad", func(fs *memfs.FS) {
			overwrite(fs, "d/hardstate", strings.Repeat("x", 4096+44))
		}, "neither of its two copies"},
		{"hard state gone", func(fs *memfs.FS) { _ = fs.Remove("d/hardstate") }, "hardstate is missing"},
		{"no checkpoint", func(fs *memfs.FS) {
			names, _ := fs.ReadDir("d")
			for _, n := range names {
				if strings.HasSuffix(n, ".checkpoint") {
					_ = fs.Remove(filepath.Join("d", n))
				}
			}
		}, "no usable checkpoint"},
	} {
		t.Run(c.name, func(t *testing.T) {
			fs := make1()
			c.change(fs)
			n, err := Open(Config{FS: fs, Dir: "d", Machine: &counter{}, Log: slog.New(slog.DiscardHandler)})
			if err == nil {
				_ = n.Close()
				t.Fatal("the directory was accepted")
			}
			if !strings.Contains(err.Error(), c.want) {
				t.Errorf("%v, want something with %q", err, c.want)
			}
		})
	}
	fs := make1()
	n, _ := open(t, fs)
	if _, err := Open(Config{FS: fs, Dir: "d", Machine: &counter{}, Log: slog.New(slog.DiscardHandler)}); !errors.Is(
		err, vfs.ErrLocked) {
		t.Errorf("a second process: %v", err)
	}
	_ = n.Close()
}

// TestDamagedCheckpoint: a start uses the previous checkpoint, and replays more entries.
func TestDamagedCheckpoint(t *testing.T) { bubble.Test(t, testDamagedCheckpoint) }

func testDamagedCheckpoint(t *testing.T) {
	fs := memfs.New(1)
	n, c := open(t, fs)
	if _, err := n.Lead(context.Background()); err != nil {
		t.Fatal(err)
	}
	saved := func() []uint64 {
		found, err := onDisk(fs).Checkpoints()
		if err != nil {
			t.Fatal(err)
		}
		return found
	}
	total := 0
	for first := saved(); saved()[0] == first[0]; {
		if err := n.Propose(context.Background(), make([]byte, 30<<10)); err != nil {
			t.Fatal(err)
		}
		total++
		c.await(t, total)
		time.Sleep(shortTimeout) // checkpoints wait for the stored commit index
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	found := saved()
	if !fs.Flip(onDisk(fs).CheckpointFile(found[1]), 300) {
		t.Fatal("nothing to flip")
	}
	n, c = open(t, fs)
	if c.restored != found[0] {
		t.Errorf("restored checkpoint %d, want %d", c.restored, found[0])
	}
	if _, err := n.Lead(context.Background()); err != nil {
		t.Fatal(err)
	}
	c.await(t, total)
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestHardStateDamaged: a vote must not be forgotten if a single sector becomes unreadable.
func TestHardStateDamaged(t *testing.T) {
	for copied := range int64(2) {
		fs := memfs.New(1)
		if err := fs.MkdirAll("d"); err != nil {
			t.Fatal(err)
		}
		h, err := openHardState(onDisk(fs), true)
		if err != nil {
			t.Fatal(err)
		}
		if err := h.init(1, 1); err != nil {
			t.Fatal(err)
		}
		if err := h.observe(work{m: &pb.Message{Term: new(uint64(3)), Vote: new(uint64(30))}}); err != nil {
			t.Fatal(err)
		}
		if err := h.close(); err != nil {
			t.Fatal(err)
		}
		if !fs.Flip("d/hardstate", 8*(copied*4096+17)) {
			t.Fatal("nothing to flip")
		}
		got, err := openHardState(onDisk(fs), false)
		if err != nil {
			t.Fatal(err)
		}
		if got.stored.Load().Term != 3 || got.stored.Load().Vote != 30 {
			t.Errorf("copy %d is corrupted: term %d, vote %d", copied, got.stored.Load().Term, got.stored.Load().Vote)
		}
		_ = got.close()
	}
}

// TestHardStateNotSynced: the sync of a vote has failed, but the vote is still in the cache. The
// next start can read it there, and no later sync reports that it is not on disk.
func TestHardStateNotSynced(t *testing.T) {
	fs := memfs.New(1)
	if err := fs.MkdirAll("d"); err != nil {
		t.Fatal(err)
	}
	h, err := openHardState(onDisk(fs), true)
	if err != nil {
		t.Fatal(err)
	}
	if err := h.init(2, 0); err != nil {
		t.Fatal(err)
	}
	vote := &pb.Message{Term: new(uint64(3)), Vote: new(uint64(7))}
	fs.Fail(memfs.OpSync, 1, syscall.EIO)
	if err := h.promise(vote); !errors.Is(err, syscall.EIO) {
		t.Fatal(err)
	}
	_ = h.close()
	for _, disk := range []*memfs.FS{fs, nil} { // first the next process, and then a process after a power loss
		if disk == nil {
			disk = fs.Crash(0)
		}
		h, err := openHardState(onDisk(disk), false)
		if err != nil {
			t.Fatal(err)
		}
		if err := h.promise(vote); err != nil { // Raft votes again
			t.Fatal(err)
		}
		if h.stored.Load().Term != 3 || h.stored.Load().Vote != 7 {
			t.Errorf("term %d, vote %d", h.stored.Load().Term, h.stored.Load().Vote)
		}
		_ = h.close()
	}
}

func TestWindow(t *testing.T) {
	w := newWindow()
	w.begin(nil, &pb.ConfState{}, entryID{10, 2})
	entries := func(from, to, term uint64) (out []windowEntry) {
		for i := from; i <= to; i++ {
			out = append(
				out,
				windowEntry{
					entry:   &pb.Entry{Index: new(i), Term: new(term), Data: make([]byte, handleSize)},
					payload: []byte{1},
					holders: new(atomic.Int32),
				},
			)
		}
		return out
	}
	w.append(entries(11, 20, 3))
	w.append(entries(16, 18, 4)) // overwrites entry 16 and later ones, and removes 19 and 20
	if last, _ := w.LastIndex(); last != 18 {
		t.Fatalf("last index %d, want 18", last)
	}
	for i, want := range map[uint64]uint64{10: 2, 11: 3, 15: 3, 16: 4, 18: 4} {
		if got, err := w.Term(i); err != nil || got != want {
			t.Errorf("term of %d is %d, %v; want %d", i, got, err, want)
		}
	}
	for _, i := range []uint64{9, 19} {
		if _, err := w.Term(i); err == nil {
			t.Errorf("term of %d is known", i)
		}
	}
	if ents, err := w.Entries(11, 19, 100); err != nil || len(ents) != 2 {
		t.Errorf("100 bytes of entries: %d, %v", len(ents), err)
	}
	if ents, err := w.Entries(11, 19, 0); err != nil || len(ents) != 1 {
		t.Errorf("at least one entry: %d, %v", len(ents), err)
	}
	held, _ := w.find(entryID{15, 3})
	for i := uint64(11); i <= 15; i++ {
		s, ok := w.take(i)
		if !ok || s.payload == nil || s.holders.Load() != int32(i/15) {
			t.Errorf("entry %d: %+v, %v", i, s, ok)
		}
	}
	w.applied(15)
	if s, _ := w.find(entryID{15, 3}); s.payload != nil {
		t.Error("a payload that was taken is still returned")
	}
	held.release()
	if held.holders.Load() != 0 {
		t.Error("a payload is still counted, although it is no longer in use")
	}
	if s, _ := w.find(entryID{16, 4}); s.payload == nil {
		t.Error("a payload that was not taken is gone")
	}
	last := uint64(18 + 4*windowEntries)
	w.append(entries(19, last, 4))
	w.applied(last)
	if first, _ := w.FirstIndex(); last-first > 2*windowEntries || last-first < windowEntries-1 {
		t.Errorf("the window holds %d entries", last-first)
	}
}

func FuzzDecodeHandle(f *testing.F) {
	f.Add(handle{1, 2, 3, 4}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if h, err := decodeHandle(b); err == nil && !bytes.Equal(h.encode(), b) {
			t.Fatalf("%x became %x", b, h.encode())
		}
	})
}
