package stream

import (
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/vfs"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/memfs"
	"kingbus/test/kit/wait"
)

// fullFollower is a cluster of two nodes in which the second one has a full disk.
type fullFollower struct {
	*rig  // of the leader
	hosts addressBook
	disk  *photographer
	two   *Stream
}

func newFullFollower(t *testing.T) *fullFollower {
	f := &fullFollower{rig: newRig(t, memfs.New(1)), disk: &photographer{FS: memfs.New(3)}}
	_ = f.s.Close()
	f.cfg.FS, f.cfg.Cluster.Peering, f.cfg.Cluster.SegmentBytes = memfs.New(2), f.hosts.peering(t, "n1"), 64<<10
	f.cfg.Cluster.Peering.Join = false
	f.open()
	f.start()
	f.two = openGolden(t, f.config(f.disk))
	t.Cleanup(func() { f.disk.SetLimit(-1) })
	if err := f.s.Cluster().Add(t.Context(), "n2", f.hosts.address("n2")); err != nil {
		t.Fatal(err)
	}
	for range 4 {
		f.fill()
		awaitSameEnd(t, f.two, f.s)
		time.Sleep(1100 * time.Millisecond) // checkpoints and the commit index are saved
	}
	f.disk.SetLimit(f.two.Status().Node.Bytes + 200<<10)
	f.fill()
	f.fill()
	wait.For(t, "a follower that waits for space", func() error {
		members := f.s.Cluster().Members()
		hangs := func(m cluster.MemberStatus) bool { return m.Hangs }
		return wait.That(slices.ContainsFunc(members, hangs), "the members are %+v", members)
	})
	return f
}

// config returns the settings of the follower with a disk.
func (f *fullFollower) config(disk vfs.FS) Config {
	return Config{
		FS: disk, Dir: "data",
		Cluster: cluster.Config{SegmentBytes: 64 << 10, Peering: f.hosts.peering(f.t, "n2")}, Log: f.cfg.Log,
	}
}

func (f *fullFollower) fill() {
	for range 3 {
		f.rotate()
		f.transactions(50, 1000)
	}
	f.wait()
}

// purge removes all files but the current one, as an operator would.
func (f *fullFollower) purge() {
	f.t.Helper()
	if err := f.s.Purge(f.t.Context(), f.name); err != nil {
		f.t.Fatal(err)
	}
}

// TestPurgeFreesFullFollower: the disk of a follower is full of binlog, and the other nodes go on. An
// operator purges old files to free space, as docs/archive.md says. The follower must free it, too,
// and continue.
func TestPurgeFreesFullFollower(t *testing.T) { bubble.Test(t, testPurgeFreesFullFollower) }

func testPurgeFreesFullFollower(t *testing.T) {
	f := newFullFollower(t)
	f.purge()
	awaitSameEnd(t, f.two, f.s)
}

// TestPowerLossWhileFullFollowerPurges cuts the power of the follower between any two steps with
// which it notes the purge and removes the purged entries. It must start each time, and continue.
func TestPowerLossWhileFullFollowerPurges(t *testing.T) {
	bubble.Test(t, testPowerLossWhileFullFollowerPurges)
}

func testPowerLossWhileFullFollowerPurges(t *testing.T) {
	f := newFullFollower(t)
	oldest, start := f.two.state.files[0].name, f.two.state.files[0].first
	f.disk.begin()
	f.purge()
	awaitSameEnd(t, f.two, f.s)
	images := f.disk.end()
	if err := f.two.Close(); err != nil {
		t.Fatal(err)
	}
	before := 0 // images in which the log has lost files that the state lists
	var lone *memfs.FS
	for i, image := range images {
		copied, first := image.Crash(0), firstSegment(t, image)
		two, err := Open(f.config(image))
		if err != nil {
			t.Fatalf("power loss %d of %d: %v", i, len(images), err)
		}
		if files := two.Status().Files; len(files) > 0 && files[0].Name == oldest && first > start {
			before++
			if before == 1 { // later, the log has the entry of the purge
				lone = copied
			}
			if r, err := two.SeekGTID(gtid.Set{}); err == nil {
				t.Errorf("power loss %d: a replica without transactions begins at %s, and lacks those before",
					i, r.Start())
				_ = r.Close()
			}
		}
		if i%16 == 0 { // the leader takes up to a second to connect again
			awaitSameEnd(t, two, f.s)
		}
		if err := two.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if before == 0 {
		t.Fatalf("in none of %d power losses, files were gone before the purge was applied", len(images))
	}
	f.recoverAlone(lone)
}

// TestPowerLossWhilePurging cuts the power of a node with a full disk between any two steps with
// which it frees the space of a purge. It must start each time, with all that was acknowledged.
func TestPowerLossWhilePurging(t *testing.T) { bubble.Test(t, testPowerLossWhilePurging) }

func testPowerLossWhilePurging(t *testing.T) {
	disk := &photographer{FS: memfs.New(1)}
	r := newRig(t, disk)
	_ = r.s.Close()
	r.cfg.Cluster.SegmentBytes, r.cfg.DiskReserve = 64<<10, 1
	r.open()
	r.start()
	for range 6 {
		r.rotate()
		r.transactions(50, 1000)
	}
	r.wait()
	await(t, r.s, "there is a late checkpoint",
		func(st Status) bool { return st.Node.Committed == st.Node.Applied && disk.hasCheckpoint() })
	r.transactions(1, 100) // the persisted commit index is behind
	r.wait()
	disk.SetLimit(r.s.Status().Node.Bytes)
	defer disk.SetLimit(-1)
	first, end := r.s.Cluster().FirstIndex(), r.s.End()
	disk.begin()
	if err := r.s.Purge(t.Context(), r.name); err != nil {
		t.Fatal(err)
	}
	awaitRelease(t, r.s, first)
	r.transactions(1, 100<<10)
	r.wait()
	images := disk.end()
	for i, image := range images {
		s, err := Open(Config{FS: image, Dir: "data", Cluster: cluster.Config{SegmentBytes: 64 << 10}})
		if err != nil {
			t.Fatalf("power loss %d of %d: %v", i, len(images), err)
		}
		if _, err := s.Lead(t.Context()); err != nil { // then it has applied the whole log
			t.Fatal(err)
		}
		if got := s.End(); got.File != end.File || got.Pos < end.Pos {
			t.Errorf("power loss %d of %d: the binlog ends at %s, not at %s", i, len(images), got, end)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// firstSegment returns the first entry of the log on a disk.
func firstSegment(t *testing.T, disk *memfs.FS) uint64 {
	t.Helper()
	names, err := disk.ReadDir("data/log") // sorted by name, and so by index
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if first, err := strconv.ParseUint(strings.TrimSuffix(name, ".seg"), 10, 64); err == nil {
			return first
		}
	}
	t.Fatal("the log is empty")
	return 0
}

// recoverAlone recovers a follower whose files were removed before it had the entry of the purge.
func (f *fullFollower) recoverAlone(disk *memfs.FS) {
	f.t.Helper()
	var plan RecoverPlan
	done, err := Recover(Config{FS: disk, Dir: "data"}, func(p RecoverPlan) bool {
		plan = p
		return true
	})
	if err != nil || !done || len(plan.Gone) == 0 {
		f.t.Fatalf("recover: %t, %v, missing files %q", done, err, plan.Gone)
	}
	alone := openGolden(f.t, Config{FS: disk, Dir: "data"})
	if _, err := alone.Lead(f.t.Context()); err != nil {
		f.t.Fatal(err)
	}
	if end, to := alone.End(), alone.Cluster().PurgedTo(); end != plan.End || to != 0 {
		f.t.Errorf("after the recovery, the binlog ends at %s, want %s; entries before %d may go", end, plan.End, to)
	}
}

// photographer is a disk that keeps what a power loss leaves of it before each step of a purge.
type photographer struct {
	*memfs.FS
	mu     sync.Mutex
	on     bool
	images []*memfs.FS
}

// hasCheckpoint reports whether there is a checkpoint besides the one with which the log began.
func (p *photographer) hasCheckpoint() bool {
	names, _ := p.ReadDir("data") // there is a folder
	return slices.ContainsFunc(names, func(name string) bool {
		return strings.HasSuffix(name, ".checkpoint") && name > "00000000000000000001.checkpoint"
	})
}

func (p *photographer) begin() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.on = true
}

func (p *photographer) end() []*memfs.FS {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.on = false
	return p.images
}

func (p *photographer) shoot() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.on {
		p.images = append(p.images, p.Crash(0), p.Crash(uint64(len(p.images))+1))
	}
}

func (p *photographer) Remove(name string) error {
	p.shoot()
	return p.FS.Remove(name)
}

func (p *photographer) SyncDir(name string) error {
	p.shoot()
	return p.FS.SyncDir(name)
}

func (p *photographer) Create(name string) (vfs.File, error) {
	f, err := p.FS.Create(name)
	return p.file(name, f, err)
}

func (p *photographer) OpenWrite(name string) (vfs.File, error) {
	f, err := p.FS.OpenWrite(name)
	return p.file(name, f, err)
}

func (p *photographer) file(name string, f vfs.File, err error) (vfs.File, error) {
	if err != nil || filepath.Base(name) != "hardstate" {
		return f, err
	}
	return photographed{f, p}, nil
}

type photographed struct {
	vfs.File
	p *photographer
}

func (f photographed) WriteAt(b []byte, off int64) (int, error) {
	f.p.shoot()
	return f.File.WriteAt(b, off)
}

func (f photographed) SyncData() error {
	f.p.shoot()
	return f.File.SyncData()
}
