package stream

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/meta"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/memfs"
	"kingbus/test/kit/wait"
)

// testLimits are limits of retention that a test can change. At first, there are none.
type testLimits struct {
	now   atomic.Pointer[Retention]
	asked atomic.Bool
}

func (l *testLimits) retention() Retention {
	if now := l.now.Load(); now != nil {
		return *now
	}
	l.asked.Store(true)
	return Retention{}
}

// ledForLong makes the leader forget that it does not know yet which clients have disconnected. It
// waits until the leader has checked for files to remove. The next check comes ten seconds later.
func (r *rig) ledForLong(l *testLimits) {
	r.t.Helper()
	await(r.t, r.s, "the leader has begun its work", func(Status) bool { return l.asked.Load() })
	r.s.mu.Lock()
	defer r.s.mu.Unlock()
	r.s.departed = nil
}

// limitedRig returns a rig with four files. The returned function sets the limits of retention. The
// rig has led for long, so it knows what its clients need.
func limitedRig(t *testing.T, change func(*Config)) (*rig, func(Retention)) {
	t.Helper()
	r := newRig(t, memfs.New(1))
	if err := r.s.Close(); err != nil {
		t.Fatal(err)
	}
	var limits testLimits
	r.cfg.Retention = limits.retention
	change(&r.cfg)
	r.open()
	r.start()
	for range 4 {
		r.rotate()
		r.transactions(5, 100)
	}
	r.wait()
	r.ledForLong(&limits)
	return r, func(to Retention) { limits.now.Store(&to) }
}

// keeps checks which file retention keeps.
func (r *rig) keeps(t *testing.T, what, file, reason string) {
	t.Helper()
	held, _ := r.s.Held()
	if held.File != file || held.Reason != reason {
		t.Errorf("%s: retention keeps %+v, want %q because %q", what, held, file, reason)
	}
	want := file
	if file == "" {
		want = "binlog.000004" // everything has expired
	}
	if got := r.s.expired().Keep; got != want && (got != "" || file != "binlog.000001") {
		t.Errorf("%s: retention removes the files before %q, want %q", what, got, want)
	}
}

// TestRetentionAfterRestart: retention keeps an old file, because a connected replica still reads
// it. Then kingbus restarts, for example for an upgrade. The replica connects again after up to a
// minute (SOURCE_CONNECT_RETRY is 60 s by default), and must find its file.
func TestRetentionAfterRestart(t *testing.T) { bubble.Test(t, testRetentionAfterRestart) }

func testRetentionAfterRestart(t *testing.T) {
	r, limit := limitedRig(t, func(*Config) {})
	replica, err := r.s.SeekPosition("binlog.000001", 4)
	if err != nil {
		t.Fatal(err)
	}
	limit(Retention{Bytes: 1})
	r.keeps(t, "a replica reads", "binlog.000001", heldByReplica)

	_ = replica.Leave() // the restart ends its connection
	if err := r.s.Close(); err != nil {
		t.Fatal(err)
	}
	r.open()
	// Either the new leader keeps everything, or it has removed the file by now.
	wait.For(t, "a leader that removes nothing", func() error {
		keep := r.s.expired().Keep
		return wait.That(keep == "", "it would remove the files before %s", keep)
	})
	if !slices.ContainsFunc(r.s.Status().Files, func(f File) bool { return f.Name == "binlog.000001" }) {
		t.Fatal("the file that the replica needs was removed after the restart")
	}
	r.keeps(t, "after the restart", "binlog.000001", heldByDeparted)
}

// TestRetentionAfterRestartOfOther: the same if the replica reads from another node than the
// leader, and that node restarts or is removed. Its new process does not know the replica.
func TestRetentionAfterRestartOfOther(t *testing.T) { bubble.Test(t, testRetentionAfterRestartOfOther) }

func testRetentionAfterRestartOfOther(t *testing.T) {
	var hosts addressBook
	r, limit := limitedRig(t, func(c *Config) {
		c.FS, c.Cluster.Peering = memfs.New(2), hosts.peering(t, "n1")
		c.Cluster.Peering.Join = false
	})
	disk := memfs.New(3)
	open := func() *Stream {
		return openGolden(t, Config{
			FS: disk, Dir: "data", Cluster: cluster.Config{SegmentBytes: 1 << 20, Peering: hosts.peering(t, "n2")},
		})
	}
	two := open()
	if err := r.s.Cluster().Add(t.Context(), "n2", hosts.address("n2")); err != nil {
		t.Fatal(err)
	}
	awaitSameEnd(t, two, r.s)
	replica, err := two.SeekPosition("binlog.000001", 4)
	if err != nil {
		t.Fatal(err)
	}
	wait.For(t, "the leader to know of the replica", func() error {
		needed := r.s.needed()
		return wait.That(needed == "binlog.000001", "the oldest file that is needed is %q", needed)
	})
	limit(Retention{Bytes: 1})
	r.keeps(t, "a replica reads", "binlog.000001", heldByReplica)

	_ = replica.Leave()
	_ = two.Close()
	if before := r.s.expired().Keep; before != "" {
		t.Fatalf("while the node is down, the file of its replica would be removed: %s stays", before)
	}
	two = open()
	wait.For(t, "the leader to hear from the new process", func() error {
		r.s.mu.RLock()
		defer r.s.mu.RUnlock()
		heard := r.s.peerNeeds["n2"].Process
		return wait.That(heard == two.process, "it has heard from process %v, want %v", heard, two.process)
	})
	r.keeps(t, "after the restart of the node", "binlog.000001", heldByDeparted)
	if err := r.s.Cluster().Remove(t.Context(), "n2"); err != nil {
		t.Fatal(err)
	}
	r.keeps(t, "after the removal of the node", "binlog.000001", heldByDeparted)
}

// TestRetentionAfterDisconnect: a file stays for a replica that has disconnected, unless an
// operator ends its session, forces the removal or purges the file, or a disk is nearly full.
func TestRetentionAfterDisconnect(t *testing.T) { bubble.Test(t, testRetentionAfterDisconnect) }

func testRetentionAfterDisconnect(t *testing.T) {
	disk := memfs.New(2)
	r, limit := limitedRig(t, func(c *Config) { c.FS = disk })
	limit(Retention{Bytes: 1})
	read := func(file string) *Reader {
		t.Helper()
		reader, err := r.s.SeekPosition(file, 4)
		if err != nil {
			t.Fatal(err)
		}
		return reader
	}
	killed, gone := read("binlog.000002"), read("binlog.000003")
	r.keeps(t, "two replicas read", "binlog.000002", heldByReplica)
	_ = gone.Leave()
	_ = gone.Leave()
	r.keeps(t, "one has disconnected", "binlog.000002", heldByReplica)
	_ = killed.Close()
	r.keeps(t, "the other one was killed", "binlog.000003", heldByDeparted)
	limit(Retention{Bytes: 1, Force: true})
	r.keeps(t, "forced", "", "")
	limit(Retention{Bytes: 1})
	if plan, err := r.s.PlanPurge("binlog.000004", When{}); err != nil || plan.Keep != "binlog.000004" {
		t.Errorf("an operator's purge keeps %+v, %v", plan, err)
	}
	disk.SetLimit(66 << 20)
	await(t, r.s, "the file goes because space runs low", func(st Status) bool { return len(st.Files) == 1 })
}

// TestRetentionOfDataInFlight: a reader is already in the next file, while the client still receives
// the end of the previous one. If the connection ends now, the client requests the previous file
// again.
func TestRetentionOfDataInFlight(t *testing.T) { bubble.Test(t, testRetentionOfDataInFlight) }

func testRetentionOfDataInFlight(t *testing.T) {
	r, limit := limitedRig(t, func(*Config) {})
	limit(Retention{Bytes: 1})
	reader, err := r.s.SeekPosition("binlog.000001", 4)
	if err != nil {
		t.Fatal(err)
	}
	for file := ""; file != "binlog.000003"; {
		c, err := reader.Next()
		if err != nil {
			t.Fatal(err)
		}
		file = c.File
	}
	r.keeps(t, "connected", "binlog.000001", heldByDeparted)
	if plan, err := r.s.PlanPurge("binlog.000004", When{}); err != nil || plan.Keep != "binlog.000003" {
		t.Errorf("an operator's purge keeps %+v, %v", plan, err)
	}
	_ = reader.Leave()
	r.keeps(t, "disconnected", "binlog.000001", heldByDeparted)
}

// TestRetentionOfEmptyFile: the source has stopped without a ROTATE event. So a client does not know
// the next file until it has events, and requests the previous one again, however long that takes.
func TestRetentionOfEmptyFile(t *testing.T) { bubble.Test(t, testRetentionOfEmptyFile) }

func testRetentionOfEmptyFile(t *testing.T) {
	r, limit := limitedRig(t, func(*Config) {})
	limit(Retention{Bytes: 1})
	reader, err := r.s.SeekPosition("binlog.000004", 4)
	if err != nil {
		t.Fatal(err)
	}
	if err := r.link.Rotate(t.Context(), "binlog.000005", "binlog.000005"); err != nil {
		t.Fatal(err)
	}
	for err == nil {
		_, err = reader.Next()
	}
	if !errors.Is(err, ErrEnd) || reader.Start().File != "binlog.000005" {
		t.Fatalf("the reader is at %v: %v", reader.Start(), err)
	}
	r.keeps(t, "connected", "binlog.000004", heldByReplica)
	_ = reader.Leave()
	r.keeps(t, "disconnected", "binlog.000004", heldByDeparted)
}

func TestDepartures(t *testing.T) {
	start := time.Unix(1700000000, 0)
	at := func(minutes int) time.Time { return start.Add(time.Duration(minutes) * time.Minute) }
	var d departures
	for _, tc := range []struct {
		minute int
		file   uint32 // a client leaves there; 0: none does
		oldest uint32
		kept   int
	}{
		{0, 0, 0, 0},
		{0, 7, 7, 1},
		{1, 9, 7, 2},
		{2, 8, 7, 2}, // replaces 9
		{5, 0, 7, 2},
		{6, 0, 8, 2},
		{6, 8, 8, 1},
		{11, 0, 8, 1},
		{12, 0, 0, 1},
		{12, 20, 20, 1},
		{13, 3, 3, 1},
		{11, 3, 3, 1}, // another node's, known only now
		{11, 2, 2, 2},
		{16, 0, 2, 2},
		{17, 0, 3, 2},
	} {
		d = d.with(tc.file, at(tc.minute))
		if got := d.oldest(at(tc.minute)); got != tc.oldest || len(d) != tc.kept {
			t.Errorf("minute %d, file %d: %d of %v counts, want %d of %d",
				tc.minute, tc.file, got, d, tc.oldest, tc.kept)
		}
	}
}

// TestNeedsOfNewProcess: what a process reported counts on after its node has restarted.
func TestNeedsOfNewProcess(t *testing.T) {
	s := New(Config{})
	s.receivePeerReport("n2", []byte(`{"needs":5,"process":"1"}`))
	s.receivePeerReport("n2", []byte(`{"needs":0,"process":"2"}`))
	if c, d := s.connectedLocked(), s.departedLocked(); c != 0 || d != 5 {
		t.Errorf("connected %d, departed %d", c, d)
	}
	s.receivePeerReport("n3", []byte(`{"needs":4,"departed":3,"process":"7"}`))
	s.receivePeerReport("n3", []byte(`{"needs":6,"process":"7"}`)) // killed there
	if c, d := s.connectedLocked(), s.departedLocked(); c != 6 || d != 5 {
		t.Errorf("connected %d, departed %d", c, d)
	}
}

// TestRetentionForArchive: expired files stay while the archive lacks them, up to a limit. When a disk is
// nearly full, they go. A reader that yields, such as the archive's, does not keep them.
func TestRetentionForArchive(t *testing.T) { bubble.Test(t, testRetentionForArchive) }

func testRetentionForArchive(t *testing.T) {
	disk, lacks := memfs.New(2), atomic.Pointer[string]{}
	lacks.Store(new("binlog.000002"))
	r, limit := limitedRig(t, func(c *Config) {
		c.FS, c.Unarchived = disk, func(meta.Settings) string { return *lacks.Load() }
	})
	files := r.s.Status().Files
	limit(Retention{Bytes: 1, Unarchived: 1 << 20})
	r.keeps(t, "the archive lacks two expired files", "binlog.000002", heldByArchive)
	plan, err := r.s.PlanPurge("binlog.000004", When{})
	if err != nil || plan.Keep != "binlog.000002" || !plan.HeldBack {
		t.Errorf("an operator's purge keeps %+v, %v", plan, err)
	}
	limit(Retention{Bytes: 1, Unarchived: files[2].Size})
	r.keeps(t, "there is room for one of them", "binlog.000003", heldByArchive)
	limit(Retention{Bytes: 1})
	r.keeps(t, "nothing may stay for the archive", "", "")
	if plan, err := r.s.PlanPurge("binlog.000004", When{}); err != nil || plan.HeldBack {
		t.Errorf("an operator's purge keeps %+v, %v", plan, err)
	}

	limit(Retention{Bytes: 1, Unarchived: 1 << 20})
	lacks.Store(new("binlog.000004"))
	r.keeps(t, "the archive lacks only the current file", "", "")
	lacks.Store(new("binlog.000001"))
	reader, err := r.s.SeekPosition("binlog.000001", 4)
	if err != nil {
		t.Fatal(err)
	}
	reader.Yield()
	disk.SetLimit(66 << 20)
	await(t, r.s, "the files go because space runs low", func(st Status) bool { return len(st.Files) == 1 })
	if _, err := reader.Next(); !errors.Is(err, ErrPurgedAway) {
		t.Errorf("the reader of the archive: %v", err)
	}
	_ = reader.Close()
}

// TestRetentionAfterLoss: a file that the archive lacked had to go. The settings still name it, because the
// store is away. The later files stay nevertheless.
func TestRetentionAfterLoss(t *testing.T) { bubble.Test(t, testRetentionAfterLoss) }

func testRetentionAfterLoss(t *testing.T) {
	r, limit := limitedRig(t, func(c *Config) {
		c.Unarchived = func(meta.Settings) string { return "binlog.000001" }
	})
	if err := r.s.Purge(t.Context(), "binlog.000002"); err != nil {
		t.Fatal(err)
	}
	limit(Retention{Bytes: 1, Unarchived: 1 << 20})
	if got := r.s.expired().Keep; got != "" {
		t.Errorf("retention removes all files before %s", got)
	}
	plan, err := r.s.PlanPurge("binlog.000004", When{})
	if err != nil || plan.Keep != "binlog.000002" || !plan.HeldBack {
		t.Errorf("an operator's purge keeps %+v, %v", plan, err)
	}
}
