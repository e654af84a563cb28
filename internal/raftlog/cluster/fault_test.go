package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"time"

	"kingbus/internal/raftlog/folder"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/memfs"
	"kingbus/test/kit/wait"
)

// TestBeginIsAtomic interrupts the creation of a folder at every call, followed by a power loss.
// The next start must succeed.
func TestBeginIsAtomic(t *testing.T) {
	broken := errors.New("broken off")
	for op, name := range map[memfs.Op]string{
		memfs.OpCreate: "create", memfs.OpRename: "rename", memfs.OpSyncDir: "sync dir",
		memfs.OpWrite: "write", memfs.OpSync: "sync", memfs.OpRemove: "remove",
	} {
		for nth := 1; ; nth++ {
			fs := memfs.New(1)
			fs.Fail(op, nth, broken)
			n, err := Open(
				Config{
					FS:      fs,
					Dir:     "d",
					Machine: &counter{},
					Log:     slog.New(slog.DiscardHandler),
					Peering: Peering{Heartbeat: time.Hour},
				},
			)
			if err == nil {
				_ = n.Close()
				if nth == 1 && op != memfs.OpRemove {
					t.Errorf("%s: nothing was interrupted", name)
				}
				break
			}
			if !errors.Is(err, broken) {
				t.Fatalf("%s %d: %v", name, nth, err)
			}
			for seed := range uint64(8) {
				again, err := Open(
					Config{FS: fs.Crash(seed), Dir: "d", Machine: &counter{}, Log: slog.New(slog.DiscardHandler)})
				if err != nil {
					t.Errorf("%s %d, crash %d: %v", name, nth, seed, err)
					continue
				}
				if err := again.Close(); err != nil {
					t.Error(err)
				}
			}
		}
	}
}

// TestQuotaAfterRestart: entries that an earlier process proposed must not change the bytes in
// flight of this process.
func TestQuotaAfterRestart(t *testing.T) { bubble.Test(t, testQuotaAfterRestart) }

func testQuotaAfterRestart(t *testing.T) {
	fs := memfs.New(1)
	n, c := open(t, fs)
	if _, err := n.Lead(context.Background()); err != nil {
		t.Fatal(err)
	}
	for range 20 {
		if err := n.Propose(context.Background(), make([]byte, 30<<10)); err != nil {
			t.Fatal(err)
		}
	}
	c.await(t, 20)
	fs = fs.Crash(0) // probably before the commit index was saved
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	n, c = open(t, fs)
	if _, err := n.Lead(context.Background()); err != nil {
		t.Fatal(err)
	}
	c.await(t, 20)
	n.staging.mu.Lock()
	defer n.staging.mu.Unlock()
	if n.staging.bytes != 0 {
		t.Errorf("%d bytes are in flight in a process that proposed nothing", n.staging.bytes)
	}
}

// TestReplayInPieces: entries that are read back from disk must not all be in memory at once.
func TestReplayInPieces(t *testing.T) { bubble.Test(t, testReplayInPieces) }

func testReplayInPieces(t *testing.T) {
	fs := memfs.New(1)
	n, c := openSegments(t, fs, 64<<20)
	if _, err := n.Lead(context.Background()); err != nil {
		t.Fatal(err)
	}
	for i := range 100 {
		if err := n.Propose(context.Background(), bytes.Repeat([]byte{byte(i)}, 100<<10)); err != nil {
			t.Fatal(err)
		}
	}
	c.await(t, 100)
	fs = fs.Crash(0)
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	n, c = openSegments(t, fs, 64<<20)
	if _, err := n.Lead(context.Background()); err != nil {
		t.Fatal(err)
	}
	c.await(t, 100)
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, p := range c.payloads {
		if !bytes.Equal(p, abridged(bytes.Repeat([]byte{byte(i)}, 100<<10))) {
			t.Fatalf("payload %d differs", i)
		}
	}
	if c.most > 2<<20 {
		t.Errorf("%d bytes were applied in one go", c.most)
	}
}

// told is a log handler that reports when a message with a certain text arrives.
func told(text string) (*slog.Logger, <-chan struct{}) {
	c := make(chan struct{}, 1)
	return slog.New(slog.NewTextHandler(writerFunc(func(b []byte) (int, error) {
		if strings.Contains(string(b), text) {
			select {
			case c <- struct{}{}:
			default:
			}
		}
		return len(b), nil
	}), nil)), c
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

// TestFullDisk: while the disk is full, nothing is acknowledged, and the node does not fail. When
// there is space again, it continues. The node can be stopped meanwhile.
func TestFullDisk(t *testing.T) {
	for _, stop := range []bool{false, true} {
		bubble.Run(t, fmt.Sprintf("stop=%v", stop), func(t *testing.T) {
			fs := memfs.New(1)
			log, full := told("disk is full")
			c := &counter{}
			n, err := Open(
				Config{
					FS:           fs,
					Dir:          "d",
					Machine:      c,
					Log:          log,
					SegmentBytes: 1 << 20,
					Peering:      Peering{Heartbeat: time.Millisecond},
				},
			)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = n.Close() }()
			if _, err := n.Lead(context.Background()); err != nil {
				t.Fatal(err)
			}
			fs.SetLimit(300 << 10)
			for range 5 {
				if err := n.Propose(context.Background(), make([]byte, 100<<10)); err != nil {
					t.Fatal(err)
				}
			}
			<-full
			if !stop {
				fs.SetLimit(-1)
				c.await(t, 5)
			}
			if err := n.Close(); err != nil {
				t.Errorf("Close: %v", err)
			}
			select {
			case <-n.Failed():
				t.Errorf("failed: %v", n.Err())
			default:
			}
		})
	}
}

// TestFullDiskCheckpoint: if there is no space for a checkpoint, it is written later.
func TestFullDiskCheckpoint(t *testing.T) { bubble.Test(t, testFullDiskCheckpoint) }

func testFullDiskCheckpoint(t *testing.T) {
	fs := memfs.New(1)
	log, full := told("disk is full")
	c := &counter{}
	n, err := Open(
		Config{
			FS:           fs,
			Dir:          "d",
			Machine:      c,
			Log:          log,
			SegmentBytes: 1 << 20,
			Peering:      Peering{Heartbeat: time.Millisecond},
		},
	)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = n.Close() }()
	if _, err := n.Lead(context.Background()); err != nil {
		t.Fatal(err)
	}
	fs.Fail(memfs.OpCreate, 1, syscall.ENOSPC)
	fs.Fail(memfs.OpCreate, 2, syscall.ENOSPC) // WriteFile tries twice
	n.saver.offer(
		folder.Checkpoint{Index: folder.FirstIndex, Term: folder.FirstTerm, Group: n.group(), State: []byte("x")},
	)
	select {
	case <-full:
	case <-n.Failed():
		t.Fatal(n.Err())
	}
	wait.For(t, "the checkpoint", func() error {
		got, _, err := onDisk(fs).NewestCheckpoint(1)
		if err != nil {
			return err
		}
		return wait.That(string(got.State) == "x", "the newest checkpoint has the state %q", got.State)
	})
}

// TestCheckpointsOutliveRelease: after segments were removed, a start must still have a second
// checkpoint, in case the newest is damaged.
func TestCheckpointsOutliveRelease(t *testing.T) { bubble.Test(t, testCheckpointsOutliveRelease) }

func testCheckpointsOutliveRelease(t *testing.T) {
	fs := memfs.New(1)
	n, c := open(t, fs)
	if _, err := n.Lead(context.Background()); err != nil {
		t.Fatal(err)
	}
	total := 0
	found, err := onDisk(fs).Checkpoints()
	for ; err == nil && (len(found) < 2 || found[0] == folder.FirstIndex); found, err = onDisk(fs).Checkpoints() {
		if err := n.Propose(context.Background(), make([]byte, 30<<10)); err != nil {
			t.Fatal(err)
		}
		total++
		c.await(t, total)
		time.Sleep(shortTimeout) // checkpoints wait for the stored commit index
	}
	if err != nil {
		t.Fatal(err)
	}
	n.Release(found[1]+1, found[1])
	wait.For(t, "the removal of a segment", func() error {
		first := n.FirstIndex()
		return wait.That(first > folder.FirstIndex+1, "the log begins with entry %d", first)
	})
	fs = fs.Crash(0)
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	if found, err = onDisk(fs).Checkpoints(); err != nil || len(found) == 0 {
		t.Fatal(found, err)
	}
	if !fs.Flip(onDisk(fs).CheckpointFile(found[len(found)-1]), 100) {
		t.Fatal("nothing to flip")
	}
	n, c = open(t, fs)
	if _, err := n.Lead(context.Background()); err != nil {
		t.Fatal(err)
	}
	c.await(t, total)
}
