package stream

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/raftlog/peer"
	"kingbus/internal/raftlog/vfs"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/memfs"
	"kingbus/test/kit/memnet"
	"kingbus/test/kit/wait"
)

var update = flag.Bool("update", false, "write the data directories of the current version to testdata")

// The golden folders. The first one is from before kingbus had clusters, and cannot be generated
// again. The others are from one cluster: a voter, a learner whose installation was interrupted,
// and a node that waits to be added.
const (
	goldenFolder = "testdata/folder-v1"
	goldenGroup  = "testdata/folder-v13" // written by -update
)

// fillGolden creates the content of the golden folders: two files, an aborted transaction, a large
// transaction, and more than two segments.
func fillGolden(r *rig) {
	r.start()
	r.rotate()
	r.transactions(50, 200)
	r.append(r.w.TransactionOf(nil, 40<<10, 40<<10))
	before := r.w
	before.Executed = r.w.Executed.Clone()
	whole := r.w.TransactionOf(nil, 1000, 1000)
	r.offer(whole[:len(whole)-31-1019-4])
	r.w = before
	r.start()
	r.append(r.w.Rotate(nil, "binlog.000002"))
	r.rotate()
	r.transactions(20, 500)
	r.wait()
}

// TestGoldenFolder opens a data folder from before kingbus had clusters. The node serves the same
// bytes, gets its name and address, and accepts new members.
func TestGoldenFolder(t *testing.T) { bubble.Test(t, testGoldenFolder) }

func testGoldenFolder(t *testing.T) {
	want := wantGolden(t)
	dir := filepath.Join(t.TempDir(), "data")
	if err := os.CopyFS(dir, os.DirFS(goldenFolder)); err != nil {
		t.Fatal(err)
	}
	cfg := goldenConfig(dir)
	cfg.Cluster.Peering.HoldFormat = 1 // or the node would raise the format at any moment
	s := openGolden(t, cfg)
	if _, err := s.node.Lead(t.Context()); err != nil {
		t.Fatal(err)
	}
	want.of(s).check()
	st := s.Status()
	if st.Identity.ServerID == 0 || st.Identity.ServerUUID == "" {
		t.Errorf("identity %+v", st.Identity)
	}
	const id = 2003912425903367247 // the name in its file "node"
	self := func(name, address string) []cluster.Member {
		return []cluster.Member{{ID: id, Name: name, Address: address}}
	}
	if st.Node.RaftID != id || st.Node.Format != 1 || !st.Node.Voter {
		t.Errorf("node %+v", st.Node)
	}
	if got := membersOf(s); !slices.Equal(got, self("", "")) {
		t.Errorf("members %+v", got)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	var hosts addressBook
	cfg.Cluster.Peering = hosts.peering(t, "n1")
	s = openGolden(t, cfg)
	wait.For(t, "its name and address", func() error {
		got := membersOf(s)
		return wait.That(slices.Equal(got, self("n1", hosts.address("n1"))), "the members are %+v", got)
	})
	want.of(s).check()
	two := Config{FS: memfs.New(2), Dir: "data", Cluster: cluster.Config{Peering: hosts.peering(t, "n2")}}
	want.grow(t, s, openGolden(t, two))
}

// TestGoldenGroup opens the data folders of a cluster as kingbus left them. The learner is down at first, and
// so misses the raise of the format.
func TestGoldenGroup(t *testing.T) {
	if *update {
		makeGoldenGroup(t)
	}
	for format := uint16(1); format <= formats.Newest; format++ {
		folder := fmt.Sprint("testdata/folder-v", format)
		switch format {
		case 1:
			folder = "testdata/folder-v2"
		case 2:
			continue // see TestClusterOfFormat2
		}
		for _, hold := range []uint16{0, format} {
			bubble.Run(t, fmt.Sprintf("format=%d,hold=%d", format, hold), func(t *testing.T) {
				testGoldenGroup(t, folder, format, hold)
			})
		}
	}
}

// passFloor waits until the leader of a stored cluster may write, although a member is down. A hold below the floor
// must keep it from that until the upgrade is finished, while the binlog can be read.
func passFloor(t *testing.T, s *Stream, format, hold uint16, check func()) {
	t.Helper()
	if hold != 0 && hold < formats.Oldest {
		some, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if _, err := s.Lead(some); err == nil || s.node.Format() != format {
			t.Fatalf("with a hold: %v, %+v", err, s.Status().Node)
		}
		check()
		change := map[string]json.RawMessage{"slots/k": json.RawMessage("1")}
		if err := s.ChangeSettings(t.Context(), s.Settings().Revision, change); !errors.Is(err, cluster.ErrBelowFloor) {
			t.Errorf("a change of the settings below the floor: %v", err)
		}
		if err := s.node.FinishUpgrade(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(10 * time.Second)
	if got := s.node.Format(); got != max(format, formats.Oldest) {
		t.Fatalf("format %d has become %d while a member is down", format, got)
	}
	check()
}

func testGoldenGroup(t *testing.T, folder string, format, hold uint16) {
	want := wantGolden(t)
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(folder)); err != nil {
		t.Fatal(err)
	}
	var hosts addressBook
	open := func(name string) *Stream {
		cfg := goldenConfig(filepath.Join(dir, name))
		cfg.Cluster.Peering = hosts.peering(t, name)
		cfg.Cluster.HoldFormat = hold
		return openGolden(t, cfg)
	}
	one := open("n1")
	passFloor(t, one, format, hold, want.of(one).check)
	if _, err := one.Lead(t.Context()); err != nil {
		t.Fatal(err)
	}
	if st := one.Status().Node; !st.Voter || st.Name != "n1" {
		t.Errorf("node %+v", st)
	}
	members := membersOf(one)
	slices.SortFunc(members, func(a, b cluster.Member) int { return strings.Compare(a.Name, b.Name) })
	if len(members) != 2 ||
		members[0] != (cluster.Member{ID: one.Status().Node.RaftID, Name: "n1", Address: hosts.address("n1")}) ||
		members[1] != (cluster.Member{ID: members[1].ID, Name: "n4", Address: hosts.address("n4"), Learner: true}) {
		t.Errorf("members %+v", members)
	}
	// The cluster still knows the removed node, and refuses it.
	removed := removedIn(t, filepath.Join(folder, "n1"))
	st := one.Status().Node
	_, _, err := peer.Dial(t.Context(), peer.Config{Dial: hosts.dial}, hosts.address("n1"), peer.Hello{
		Kind: peer.KindControl, Cluster: st.ClusterID, From: removed, To: st.RaftID, Name: "n2",
		MinFormat: 1, MaxFormat: format, Last: 1000, Member: true,
	})
	var no *peer.Refusal
	if !errors.As(err, &no) || no.Code != "removed" {
		t.Errorf("the removed node was told %v", err)
	}

	if _, err := os.Stat(filepath.Join(dir, "n4", "install")); err != nil {
		t.Error(err)
	}
	four := open("n4")
	if four.Cluster().Waiting() || four.Status().Node.ClusterID != st.ClusterID ||
		four.Status().Node.RaftID != members[1].ID {
		t.Errorf("node %+v", four.Status().Node)
	}
	want.of(four).wait()
	want.of(four).check()
	await(t, four, "the installation is over", func(st Status) bool {
		return !four.Cluster().CatchingUp() && st.Node.Format >= formats.Oldest
	})
	if _, err := os.Stat(filepath.Join(dir, "n4", "install")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the file of the installation: %v", err)
	}

	three := open("n3")
	if st := three.Status().Node; !three.Cluster().Waiting() || st.ClusterID != 0 || st.RaftID == 0 || st.Voter {
		t.Errorf("a node that waits: %+v", st)
	}
	want.grow(t, one, three)
}

// makeGoldenGroup writes the folders that TestGoldenGroup opens. Empty lock files and zeroes at the
// end of a segment do not belong to the format.
func makeGoldenGroup(t *testing.T) {
	if err := os.RemoveAll(goldenGroup); err != nil {
		t.Fatal(err)
	}
	var hosts addressBook
	r := &rig{t: t, want: map[string][]byte{}, w: goldenWriter(), cfg: goldenConfig(filepath.Join(goldenGroup, "n1"))}
	r.cfg.Cluster.Peering = hosts.peering(t, "n1")
	r.cfg.Cluster.Peering.Join = false
	r.open()
	if _, err := r.s.Lead(t.Context()); err != nil {
		t.Fatal(err)
	}
	group := r.s.Cluster()
	two := openGolden(t, Config{
		FS: memfs.New(2), Dir: "data", Cluster: cluster.Config{Peering: hosts.peering(t, "n2")},
	})
	if err := group.Add(t.Context(), "n2", hosts.address("n2")); err != nil {
		t.Fatal(err)
	}
	await(t, two, "n2 is a member", func(st Status) bool { return st.End == r.s.End() && len(membersOf(two)) == 2 })
	if err := group.Remove(t.Context(), "n2"); err != nil {
		t.Fatal(err)
	}
	<-two.Failed()
	fillGolden(r)

	disk := memfs.New(4)
	cfg := goldenConfig("data")
	cfg.FS, cfg.Cluster.Peering = brokenDisk{disk}, hosts.peering(t, "n4")
	four := openGolden(t, cfg)
	if err := group.Add(t.Context(), "n4", hosts.address("n4")); err != nil {
		t.Fatal(err)
	}
	<-four.Failed()
	if err := four.Err(); !errors.Is(err, errBrokenDisk) {
		t.Fatal(err)
	}
	saved := disk.Crash(0)
	for _, dir := range []string{"", "log", "index"} {
		to := filepath.Join(goldenGroup, "n4", dir)
		if err := os.MkdirAll(to, 0o755); err != nil {
			t.Fatal(err)
		}
		names, err := saved.ReadDir(filepath.Join("data", dir))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			if b, err := vfs.ReadFile(saved, filepath.Join("data", dir, name), 1<<20); err == nil { // a folder
				if err := os.WriteFile(filepath.Join(to, name), b, 0o644); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	cfg = goldenConfig(filepath.Join(goldenGroup, "n3"))
	cfg.Cluster.Peering = hosts.peering(t, "n3")
	if err := errors.Join(openGolden(t, cfg).Close(), r.s.Close()); err != nil {
		t.Fatal(err)
	}
}

// brokenDisk interrupts an installation at the second segment of the new log.
type brokenDisk struct{ *memfs.FS }

var errBrokenDisk = errors.New("broken off")

func (d brokenDisk) Create(name string) (vfs.File, error) {
	if n, ok := strings.CutSuffix(filepath.Base(name), ".seg"); ok && n > "00000000000000000002" {
		return nil, errBrokenDisk
	}
	return d.FS.Create(name)
}

// wantGolden returns the content that every golden folder has.
func wantGolden(t *testing.T) *rig {
	want := newRig(t, memfs.New(1))
	want.w = goldenWriter()
	fillGolden(want)
	return want
}

// of returns the same expectation for another stream.
func (r *rig) of(s *Stream) *rig {
	other := *r
	other.s = s
	return &other
}

// grow adds a node to the cluster, and makes it a voter.
func (r *rig) grow(t *testing.T, leader, s *Stream) {
	t.Helper()
	st := s.Status().Node
	if err := leader.Cluster().Add(t.Context(), st.Name, st.Address); err != nil {
		t.Fatal(err)
	}
	r.of(s).wait()
	r.of(s).check()
	wait.For(t, "its promotion", func() error {
		err := leader.Cluster().Promote(t.Context(), st.Name)
		if errors.Is(err, cluster.ErrBehind) {
			return err
		}
		return wait.Abort(err)
	})
}

func goldenConfig(dir string) Config {
	return Config{
		Dir:     dir,
		Cluster: cluster.Config{SegmentBytes: 32 << 10, Peering: cluster.Peering{Heartbeat: 10 * time.Millisecond}},
	}
}

func openGolden(t *testing.T, cfg Config) *Stream {
	t.Helper()
	s, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func membersOf(s *Stream) (out []cluster.Member) {
	for _, m := range s.Cluster().Members() {
		out = append(out, m.Member)
	}
	return out
}

// removedIn returns the Raft id of n2. The newest checkpoint of a folder lists n2 as removed.
func removedIn(t *testing.T, dir string) uint64 {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "*.checkpoint"))
	if err != nil || len(names) == 0 {
		t.Fatalf("no checkpoint in %s: %v", dir, err)
	}
	b, err := os.ReadFile(names[len(names)-1])
	if err != nil {
		t.Fatal(err)
	}
	found := regexp.MustCompile(`"removed":\[\{"raft_id":"(\d+)","name":"n2"`).FindSubmatch(b)
	if found == nil {
		t.Fatalf("%s lists no removed node", names[len(names)-1])
	}
	id, err := strconv.ParseUint(string(found[1]), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// addressBook translates the addresses of nodes, which are the same in every run, to listeners on a
// network in memory. A node gets a new listener at each start.
type addressBook struct {
	net   memnet.Network
	mu    sync.Mutex
	where map[string]string
	ports int
}

func (b *addressBook) address(name string) string { return name + ".example:8407" }

// peering returns the settings of a node that others can reach. A new node waits to be added.
func (b *addressBook) peering(t *testing.T, name string) cluster.Peering {
	t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ports++
	l, err := b.net.Listen(fmt.Sprintf("10.0.0.1:%d", b.ports))
	if err != nil {
		t.Fatal(err)
	}
	if b.where == nil {
		b.where = map[string]string{}
	}
	b.where[b.address(name)] = l.Addr().String()
	return cluster.Peering{
		Name:      name,
		Address:   b.address(name),
		Listener:  l,
		Dial:      b.dial,
		Join:      true,
		Heartbeat: 10 * time.Millisecond,
		Election:  200 * time.Millisecond,
	}
}

func (b *addressBook) dial(ctx context.Context, network, address string) (net.Conn, error) {
	b.mu.Lock()
	to, ok := b.where[address]
	b.mu.Unlock()
	if !ok {
		return nil, fmt.Errorf("no node is at %s", address)
	}
	return b.net.Dial(ctx, network, to)
}

func goldenWriter() binlogtest.Writer {
	return binlogtest.Writer{UUID: testUUID, ServerID: 7, Time: 1700000000, Checksum: binlog.ChecksumCRC32}
}

// TestEntryTable compares the layout of entries with the table in entry.go.
func TestEntryTable(t *testing.T) {
	b := make([]byte, eventsHeaderSize)
	eventsHeader{version: entryVersion, file: 0x01020304, epoch: 0x11, pos: 0x22, sourceEnd: 0x33}.put(b)
	want := "01010000" + "04030201" + "1100000000000000" + "2200000000000000" + "3300000000000000"
	if got := hex.EncodeToString(b); got != want {
		t.Errorf("events header %s, want %s", got, want)
	}
	e, err := parseEvents(append(b, 'x'))
	if err != nil || e.eventsHeader != (eventsHeader{1, 0x01020304, 0x11, 0x22, 0x34}) || string(e.events) != "x" {
		t.Errorf("parsed %+v, %v", e, err)
	}
	sum := Summary{Boundary: true, Checksum: binlog.ChecksumCRC32, Times: Times{5, 6}, Transactions: 1, End: 1}
	run := append(make([]byte, eventsHeaderSize), 'x')
	eventsHeader{version: summaryVersion, file: 0x01020304, epoch: 0x11, pos: 0x22, sourceEnd: 0x33}.put(run)
	run = sum.encode(run)
	want = "01020000" + want[8:] + "78" + "0101" + "05000000" + "06000000" + "01" + "01" + "00" + "11000000"
	if got := hex.EncodeToString(run); got != want {
		t.Errorf("events entry of version 2 %s, want %s", got, want)
	}
	e, err = parseEvents(run)
	if err != nil || e.eventsHeader != (eventsHeader{2, 0x01020304, 0x11, 0x22, 0x33}) || string(e.events) != "x" {
		t.Errorf("parsed %+v, %v", e, err)
	}
	c, err := encodeCommand(kindPurge, 0x0102, purgeCommand{Before: "binlog.000003"})
	if err != nil {
		t.Fatal(err)
	}
	want = "\x05\x01\x00\x00\x00\x00\x00\x00\x02\x01\x00\x00\x00\x00\x00\x00" + `{"before":"binlog.000003"}`
	if string(c) != want {
		t.Errorf("command %q, want %q", c, want)
	}
	for _, bad := range []string{"\x07\x01", "\x06\x02", "\x01\x03", "\x01\x01\x01", "\x00\x01"} {
		b := make([]byte, 40)
		copy(b, bad)
		if k, err := parseKind(b); err == nil {
			t.Errorf("%q is of kind %d", bad, k)
		}
	}
	if _, err := parseKind(make([]byte, 15)); err == nil {
		t.Error("a short entry was accepted")
	}
	var into purgeCommand
	if _, err := parseCommand(
		[]byte("\x05\x01\x00\x00\x00\x00\x00\x00\x02\x01\x00\x00\x00\x00\x00\x00"+`{"before":"x","why":1}`),
		&into); err == nil {
		t.Error("a command with an unknown field was accepted")
	}
}

// FuzzStateApply applies arbitrary entries. The state must survive a checkpoint after that.
func FuzzStateApply(f *testing.F) {
	w := goldenWriter()
	begin := w.Begin(nil)
	rotate, _ := encodeCommand(kindRotate, 1,
		rotateCommand{Epoch: 2, Name: "binlog.000001", SourceName: "binlog.000001"})
	link, _ := encodeCommand(kindLink, 1, linkCommand{Source: Source{UUID: testUUID.String()}})
	purge, _ := encodeCommand(kindPurge, 1, purgeCommand{Before: "binlog.000001"})
	settings, _ := encodeCommand(kindSettings, 1,
		meta.Change{Number: 7, Values: map[string]json.RawMessage{"k": json.RawMessage(`{"a":1}`)}})
	events := eventsAt(2, 4, begin)
	summarized := slices.Clone(events)
	eventsHeader{version: summaryVersion, file: 1, epoch: 2, pos: 4, sourceEnd: uint64(4 + len(begin))}.put(summarized)
	var sum Summary
	if _, err := new(Walk).Next(binlog.Types{}, begin, &sum); err != nil {
		f.Fatal(err)
	}
	summarized = sum.encode(summarized)
	for _, p := range [][]byte{events, summarized, rotate, link, purge, settings} {
		f.Add(p)
	}
	f.Fuzz(func(t *testing.T, p []byte) {
		s := &state{}
		for i, p := range [][]byte{link, rotate, events, p, p} {
			if _, err := s.apply(uint64(i+2), p); err != nil && i < 3 {
				t.Fatal(err)
			}
		}
		b, err := s.encode()
		if err != nil {
			t.Fatal(err)
		}
		back, err := decodeState(b)
		if err != nil {
			t.Fatal(err)
		}
		again, err := back.encode()
		if err != nil || !bytes.Equal(again, b) {
			t.Fatalf("%s\nbecame\n%s, %v", b, again, err)
		}
	})
}

func FuzzDecodeState(f *testing.F) {
	b, err := (&state{}).encode()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, err := decodeState(b); err == nil {
			if _, err := s.encode(); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func FuzzDecodeBlock(f *testing.F) {
	b := &block{segment: 5}
	b.add(point{index: 7, file: 1, pos: 4})
	data, err := b.encode()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(data)
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, points := range []bool{false, true} {
			if got, err := decodeBlock(data, 5, points); err == nil && points && len(got.points) != got.count {
				t.Fatalf("%d points, count %d", len(got.points), got.count)
			}
		}
	})
}

func TestBlockRoundTrip(t *testing.T) {
	r := newRig(t, memfs.New(1))
	r.start()
	for range 3 {
		r.rotate()
		r.transactions(300, 2000)
	}
	r.wait()
	for _, b := range r.s.index.blocks {
		b.saved = true // as after decoding
		data, err := b.encode()
		if err != nil {
			t.Fatal(err)
		}
		got, err := decodeBlock(data, b.segment, true)
		if err != nil {
			t.Fatal(err)
		}
		if fmt.Sprint(*got) != fmt.Sprint(*b) && !reflect.DeepEqual(got, b) {
			t.Errorf("%+v\nbecame\n%+v", *b, *got)
		}
		for bit := range len(data) * 8 {
			if bit%7 != 0 {
				continue
			}
			bad := bytes.Clone(data)
			bad[bit/8] ^= 1 << (bit % 8)
			if _, err := decodeBlock(bad, b.segment, true); err == nil {
				t.Fatalf("bit %d was flipped, and no error was returned", bit)
			}
		}
	}
}
