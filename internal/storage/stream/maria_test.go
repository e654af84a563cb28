package stream

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/memfs"
	"kingbus/test/kit/need"
)

// mariaRig is a stream of a MariaDB, and a plain list of its transactions.
type mariaRig struct {
	*rig
	m    binlogtest.Maria
	all  []gtid.GTID
	file []int // the file of each transaction, from 1
	used map[gtid.SID]int64
}

func newMariaRig(t *testing.T) *mariaRig {
	r := &mariaRig{rig: newRig(t, memfs.New(3)), used: map[gtid.SID]int64{}}
	r.m.Writer = binlogtest.Writer{ServerID: 1, Time: 1700000000, Checksum: binlog.ChecksumCRC32}
	r.relink()
	return r
}

// reopen restarts the node and the link.
func (r *mariaRig) reopen() {
	r.t.Helper()
	if err := r.s.Close(); err != nil {
		r.t.Fatal(err)
	}
	r.open()
	r.relink()
}

func (r *mariaRig) relink() {
	r.t.Helper()
	if _, err := r.s.Lead(r.t.Context()); err != nil {
		r.t.Fatal(err)
	}
	l, err := r.s.StartLink(r.t.Context(), Source{ServerID: 1, Version: binlogtest.MariaVersion, Host: "maria"})
	if err != nil {
		r.t.Fatal(err)
	}
	r.follow(l)
}

func (r *mariaRig) rotate() {
	r.t.Helper()
	r.n++
	r.name = fmt.Sprintf("binlog.%06d", r.n)
	if err := r.feed.Rotate(r.t.Context(), r.name); err != nil {
		r.t.Fatal(err)
	}
	r.append(r.m.Begin(nil, r.name))
}

func (r *mariaRig) commit(domain, server uint32, sequence int64, size int) {
	r.t.Helper()
	g := gtid.GTID{SID: gtid.MariaSID(domain, server), GNO: sequence}
	r.all, r.file = append(r.all, g), append(r.file, r.n)
	r.append(r.m.Transaction(nil, g, size))
}

// position returns where a replica with the first n transactions is.
func (r *mariaRig) position(n int) (p gtid.Position) {
	for _, g := range r.all[:n] {
		p.Add(g)
	}
	return p
}

// sent returns what a replica at a position gets.
func (r *mariaRig) sent(have gtid.Position) (got []gtid.GTID, begin MariaStart, err error) {
	rd, begin, err := r.s.SeekMaria(have)
	if err != nil {
		return nil, begin, err
	}
	defer func() { _ = rd.Close() }()
	skip := begin.Skip.Clone()
	for {
		c, err := rd.Next()
		if errors.Is(err, ErrEnd) {
			return got, begin, nil
		}
		if err != nil {
			r.t.Fatal(err)
		}
		for data := c.Data; len(data) > 0; {
			h, err := binlog.ParseHeader(data)
			if err != nil {
				r.t.Fatal(err)
			}
			if h.Type == binlog.TypeMariaGTID {
				g, err := binlog.ParseMariaGTID(data[:h.Length], binlog.ChecksumCRC32)
				if err != nil {
					r.t.Fatal(err)
				}
				if had, _ := skip.Skip(g.GTID); !had {
					got = append(got, g.GTID)
				}
			}
			data = data[h.Length:]
		}
	}
}

// checkReplica seeks the position after the first n transactions. Those of files before oldest were purged.
func (r *mariaRig) checkReplica(n, oldest int) {
	r.t.Helper()
	have := r.position(n)
	got, begin, err := r.sent(have)
	purged := slices.IndexFunc(r.file, func(file int) bool { return file >= oldest })
	if purged < 0 {
		purged = len(r.all)
	}
	var missing *PurgedError
	switch {
	case n < purged && errors.As(err, &missing):
		return
	case err != nil || n < purged:
		r.t.Fatalf("a replica at %q, with %d of %d transactions, %d purged: %v", have, n, len(r.all), purged, err)
	case !slices.Equal(got, r.all[n:]):
		r.t.Fatalf("a replica at %q lacks %v, and gets %v", have, r.all[n:], got)
	}
	// What is before the beginning is a state that the binlog had.
	at := slices.IndexFunc(r.all, func(g gtid.GTID) bool { return !begin.Before.Contains(g) })
	if at < 0 {
		at = len(r.all)
	}
	if want := r.position(at); !begin.Before.Position().Equal(want) || at > n {
		r.t.Fatalf("a replica at %q begins at %q, where the binlog was at %q", have, begin.Before.Position(), want)
	}
}

// TestSeekMariaModel: whatever a replica has, it gets exactly what it lacks. The binlog is random: several
// domains and servers, gaps, numbers that are lower than those before, purges, restarts and lost index
// files.
func TestSeekMariaModel(t *testing.T) {
	need.RaceInSoak(t)
	for seed := range seeds(t, 8) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 7))
			r := newMariaRig(t)
			r.rotate()
			oldest := 1
			for range 120 {
				domain, server := uint32(rng.IntN(1+int(seed%4))), uint32(1+rng.IntN(3))
				sid := gtid.MariaSID(domain, server)
				r.used[sid] += 1 + rng.Int64N(2)*rng.Int64N(50)
				r.commit(domain, server, r.used[sid], rng.IntN(60<<10))
				switch rng.IntN(40) {
				case 0, 1, 2, 3:
					r.append(r.m.Rotate(nil, fmt.Sprintf("binlog.%06d", r.n+1)))
					r.rotate()
				case 4:
					r.relink()
				case 5:
					r.wait()
					r.reopen()
				case 6:
					r.wait()
					if err := r.s.Close(); err != nil {
						t.Fatal(err)
					}
					r.loseIndex(rng)
					r.open()
					r.relink()
				case 7:
					r.wait()
					oldest = oldest + rng.IntN(r.n-oldest+1)
					if err := r.s.Purge(t.Context(), fmt.Sprintf("binlog.%06d", oldest)); err != nil {
						t.Fatal(err)
					}
				}
				if rng.IntN(10) == 0 {
					r.wait()
					r.checkReplica(rng.IntN(len(r.all)+1), oldest)
				}
			}
			r.wait()
			for n := range len(r.all) + 1 {
				r.checkReplica(n, oldest)
			}
			st := r.s.Status()
			if want := r.position(len(r.all)); !st.Position.Equal(want) || !st.Executed.Equal(r.m.State) {
				t.Errorf("the stream is at %q with %v, want %q with %v", st.Position, st.Executed, want, r.m.State)
			}
		})
	}
}

// loseIndex removes an index file.
func (r *mariaRig) loseIndex(rng *rand.Rand) {
	names, err := r.cfg.FS.ReadDir(filepath.Join("data", "index"))
	if err != nil {
		r.t.Fatal(err)
	}
	if len(names) == 0 {
		return
	}
	if err := r.cfg.FS.Remove(filepath.Join("data", "index", names[rng.IntN(len(names))])); err != nil {
		r.t.Fatal(err)
	}
}

// TestSeekMariaBack: if the sequence of a server goes back, a replica at the end gets nothing again, and no
// replica misses anything.
func TestSeekMariaBack(t *testing.T) {
	r := newMariaRig(t)
	r.rotate()
	for _, n := range []int64{10, 100, 50, 51, 7, 200, 60} {
		r.commit(0, 1, n, 100)
		r.wait()
		if got, _, err := r.sent(r.position(len(r.all))); err != nil || len(got) > 0 {
			t.Errorf("after %d, a replica that has everything gets %v, %v", n, got, err)
		}
	}
	r.wait()
	for n := range len(r.all) {
		got, _, err := r.sent(r.position(n))
		if err != nil || len(got) < len(r.all)-n || !slices.Equal(got[len(got)-len(r.all)+n:], r.all[n:]) {
			t.Errorf("a replica at %q gets %v, %v", r.position(n), got, err)
		}
	}
}

// TestMariaUpgrade: a stream that began before the cluster knew MariaDB's GTIDs knows them from the next
// file on.
func TestMariaUpgrade(t *testing.T) { bubble.Test(t, testMariaUpgrade) }

func testMariaUpgrade(t *testing.T) {
	r := newMariaRig(t)
	r.feed.old = appendWithoutMaria
	r.rotate()
	for n := range int64(5) {
		r.commit(0, 1, n+1, 100)
	}
	r.wait()
	if st := r.s.Status(); !st.Executed.IsEmpty() || st.Transactions != 5 {
		t.Errorf("before the upgrade: %d transactions, %v", st.Transactions, st.Executed)
	}
	if _, _, err := r.sent(gtid.Position{}); !errors.Is(err, ErrNoMariaGTIDs) {
		t.Errorf("before the upgrade: %v", err)
	}
	r.reopen()
	r.commit(0, 1, 6, 100)
	r.wait()
	if _, _, err := r.sent(r.position(6)); !errors.Is(err, ErrNoMariaGTIDs) || !r.s.Executed().IsEmpty() {
		t.Errorf("in the old file: %v, %v", err, r.s.Executed())
	}
	r.rotate()
	r.commit(0, 1, 7, 100)
	r.commit(0, 2, 8, 100)
	r.wait()
	for range 2 {
		st := r.s.Status()
		if st.Executed.String() != "0-1-7,0-2-8" || st.Purged.String() != "0-1-6" || st.Position.String() != "0-2-8" {
			t.Errorf("after the next file: %v, purged %v, at %v", st.Executed, st.Purged, st.Position)
		}
		for n := 5; n <= 8; n++ {
			if got, _, err := r.sent(r.position(n)); err != nil || !slices.Equal(got, r.all[n:]) {
				t.Errorf("a replica with %d transactions gets %v, %v", n, got, err)
			}
		}
		r.reopen()
	}
	if err := r.s.Purge(t.Context(), r.name); err != nil {
		t.Fatal(err)
	}
	if _, _, err := r.sent(r.position(5)); !errors.As(err, new(*PurgedError)) {
		t.Errorf("a replica that needs a purged file: %v", err)
	}
}

// TestOtherGTIDs: a stream keeps its kind of GTIDs.
func TestOtherGTIDs(t *testing.T) {
	r := newMariaRig(t)
	r.rotate()
	r.wait()
	other := Source{UUID: testUUID.String(), Version: "9.7.4"}
	if _, err := r.s.StartLink(t.Context(), other); err != nil {
		t.Errorf("a MySQL for a stream without transactions: %v", err)
	}
	r.relink()
	r.commit(0, 1, 1, 100)
	r.wait()
	if _, err := r.s.StartLink(t.Context(), other); !errors.Is(err, ErrOtherGTIDs) {
		t.Errorf("a MySQL for a stream of MariaDB: %v", err)
	}
	mysql := newRig(t, memfs.New(1))
	mysql.start()
	mysql.rotate()
	mysql.transactions(1, 100)
	mysql.wait()
	other = Source{Version: binlogtest.MariaVersion}
	if _, err := mysql.s.StartLink(t.Context(), other); !errors.Is(err, ErrOtherGTIDs) {
		t.Errorf("a MariaDB for a stream of MySQL: %v", err)
	}
}

// TestFindMaria finds places by GTID, by binlog state and by position.
func TestFindMaria(t *testing.T) {
	r := newMariaRig(t)
	r.rotate()
	ends := []uint64{uint64(len(r.want[r.name])) + binlog.MagicSize}
	for _, g := range [][2]int64{{1, 1}, {2, 2}, {1, 5}, {1, 6}} {
		r.commit(0, uint32(g[0]), g[1], 100)
		ends = append(ends, uint64(len(r.want[r.name]))+binlog.MagicSize)
	}
	r.wait()
	set := func(text string) gtid.Set {
		s, err := gtid.ParseAnySet(text)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	number := func(server uint32, n int64) Target {
		return Target{GTID: gtid.GTID{SID: gtid.MariaSID(0, server), GNO: n}}
	}
	for _, tc := range []struct {
		target Target
		at     int // transactions before the place
		state  string
	}{
		{number(1, 1), 0, ""},
		{number(2, 2), 1, "0-1-1"},
		{number(1, 5), 2, "0-1-1,0-2-2"},
		{number(1, 3), 2, "0-1-1,0-2-2"}, // a gap
		{number(1, 6), 3, "0-2-2,0-1-5"},
		{Target{Executed: set("0-1-1,0-2-2")}, 2, "0-1-1,0-2-2"},
		{Target{Executed: set("0-2-2,0-1-6")}, 4, "0-2-2,0-1-6"},
		{Target{Position: binlog.Position{File: r.name, Pos: ends[3]}}, 3, "0-2-2,0-1-5"},
	} {
		place, err := r.s.Find(t.Context(), tc.target)
		if err != nil || place.Position.Pos != ends[tc.at] || place.Executed.String() != tc.state {
			t.Errorf("%+v: found %v with %v, %v, want %d with %s", tc.target, place.Position, place.Executed, err,
				ends[tc.at], tc.state)
		}
	}
	if _, err := r.s.Find(t.Context(), number(2, 3)); !errors.Is(err, ErrNotYet) {
		t.Errorf("a transaction that does not exist: %v", err)
	}
}

// TestWalkerMaria: `kingbus verify` accepts summaries with MariaDB's GTIDs, and those of older releases
// without them. It finds wrong ones.
func TestWalkerMaria(t *testing.T) {
	m := binlogtest.Maria{Writer: binlogtest.Writer{ServerID: 1, Time: 1700000000, Checksum: binlog.ChecksumCRC32}}
	m.State = gtid.FromBinlogState([]gtid.GTID{gtidOf(gtid.MariaSID(0, 2), 5), gtidOf(gtid.MariaSID(0, 1), 7)})
	events := m.Transaction(m.Begin(nil, "b.000001"), gtidOf(gtid.MariaSID(0, 1), 8), 100)
	entries := logOf(t, events)
	walk := Walk{Maria: true}
	var right Summary
	if _, err := walk.Next(binlog.Types{}, events, &right); err != nil {
		t.Fatal(err)
	}
	if !right.Listed || len(right.GTIDs) != 1 || right.Previous.String() != "0-2-5,0-1-7" {
		t.Fatalf("the summary is %+v", right)
	}
	for _, tc := range []struct {
		name   string
		change func(*Summary)
		ok     bool
	}{
		{"right", func(*Summary) {}, true},
		{"of an older release", func(s *Summary) { *s = s.withoutMaria() }, true},
		{"another GTID", func(s *Summary) { s.GTIDs = []gtid.GTID{gtidOf(gtid.MariaSID(0, 1), 9)} }, false},
		{"another GTID_LIST", func(s *Summary) { s.Previous = gtid.Set{} }, false},
		{"no GTID_LIST", func(s *Summary) { s.Previous, s.Listed = gtid.Set{}, false }, false},
	} {
		sum := right
		tc.change(&sum)
		entry := slices.Clone(entries[2])
		eventsHeader{version: summaryVersion, file: 1, epoch: 1, pos: binlog.MagicSize, sourceEnd: m.Pos}.put(entry)
		var walker Walker
		var err error
		for i, p := range [][]byte{entries[0], entries[1], sum.encode(entry)} {
			if _, err = walker.Entry(uint64(i+1), p); err != nil {
				break
			}
		}
		if (err == nil) != tc.ok {
			t.Errorf("a summary that is %s: %v", tc.name, err)
		}
	}
}

// TestDeletedDomains: a node remembers deleted domains over a restart, until the source uses them
// again.
func TestDeletedDomains(t *testing.T) {
	r := newMariaRig(t)
	r.rotate()
	for _, domain := range []uint32{5, 6, 0} {
		r.commit(domain, 1, 1, 100)
	}
	for kept := 1; kept <= 2; kept++ { // first domain 5 is deleted, then domain 6
		r.m.State = gtid.FromBinlogState(r.all[kept:])
		r.rotate()
	}
	check := func(want string) {
		t.Helper()
		r.wait()
		var have gtid.Position
		have.Add(r.all[2])
		if got := r.s.Status().Deleted.Complete(have).String(); got != want {
			t.Errorf("a replica at %q counts as one at %q, want %q", have, got, want)
		}
	}
	check("0-1-1,5-1-1,6-1-1")
	r.reopen()
	check("0-1-1,5-1-1,6-1-1")
	r.commit(5, 1, 2, 100)
	check("0-1-1,6-1-1")
}

// TestReachedAfterDeletion: the numbers that a domain had before its deletion are not reached again.
func TestReachedAfterDeletion(t *testing.T) {
	r := newMariaRig(t)
	r.rotate()
	r.commit(5, 1, 9, 100)
	r.m.State = gtid.Set{}
	r.rotate()
	r.commit(5, 1, 2, 100)
	r.wait()
	for number, want := range map[int64]bool{2: true, 3: false} {
		var p gtid.Position
		p.Add(gtid.GTID{SID: gtid.MariaSID(5, 1), GNO: number})
		if got := r.s.HasReached(p); got != want {
			t.Errorf("%s is reached: %v", p, got)
		}
	}
}

// TestMariaSlowStatements: a statement of MariaDB has the time at which it began. Slow ones follow
// transactions with a later time, and each fills the space between two points of the index.
func TestMariaSlowStatements(t *testing.T) {
	need.RaceInSoak(t)
	const began, count = 1700000000, 12
	for slow := 4; slow < count-2; slow++ {
		r := newMariaRig(t)
		r.rotate()
		var want uint64
		for i := range count {
			r.m.Time = began + uint32(i)*10
			if i >= slow && i < slow+3 {
				r.m.Time = began
			}
			if i == 2 {
				want = uint64(len(r.want[r.name])) + binlog.MagicSize
			}
			r.commit(0, 1, int64(i+1), pointEvery)
			r.wait()
		}
		got, err := r.s.FindTime(t.Context(), At(time.Unix(began+15, 0)))
		if err != nil || got.Position.Pos != want {
			t.Errorf("slow from %d on: got %v, %v; want %d", slow, got.Position, err, want)
		}
	}
}
