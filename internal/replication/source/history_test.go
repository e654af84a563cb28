package source

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/settings/follow"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/binlogtest"
)

// lettered parses a set in which A, B and C stand for server_uuids.
func lettered(text string) gtid.Set {
	const imported = "dddddddd-1111-2222-3333-444444444444"
	return mariaState(strings.NewReplacer("A", fakeUUID, "B", otherUUID, "C", imported).Replace(text))
}

// differences are the cases of TestDifference. The stream ends in binlog.000008. Its source was A, or
// the MariaDB with server_id 1.
var differences = []struct {
	name                   string
	had, imported, deleted string // of the stream
	// The server has executed, of which gone is before its only file. applied is gtid_slave_pos.
	executed, gone, applied string
	file                    int
	// again is the stream's GTID_LIST after a deletion of the domain 1, and next that of the server's second file.
	again, next    string
	other, noGTIDs bool
	read           bool   // the stream has read that file
	differ, named  string // GTIDs of other transactions there; the value of --reused

	abandoned, reused, missing, base string
	sameNames                        bool
}{
	{name: "nothing differs", had: "A:1-9", executed: "A:1-12", file: 1, base: "A:1-9"},
	{
		name: "restored", had: "A:1-9", executed: "A:1-5,B:1", gone: "A:1-5", file: 1, other: true,
		abandoned: "A:6-9", base: "A:1-5",
	},
	{
		name: "restored, and has written on", had: "A:1-9", executed: "A:1-7", differ: "A:6-7", file: 1,
		abandoned: "A:6-9", reused: "A:6-7", base: "A:1-5",
	},
	{
		name: "reset", had: "A:1-9", executed: "A:1-12", differ: "A:1-12", file: 1,
		abandoned: "A:1-9", reused: "A:1-9",
	},
	{
		name: "the reuse may have begun in purged files", had: "A:1-9", executed: "A:1-7", gone: "A:1-3",
		differ: "A:4-7", file: 2, abandoned: "A:1-9", reused: "A:1-7", missing: "A:1-3", base: "A:1-3",
	},
	{
		name: "the reuse has begun after a file that the stream has read", had: "A:1-9", executed: "A:1-7",
		gone: "A:1-3", differ: "A:4-7", file: 2, read: true, abandoned: "A:4-9", reused: "A:4-7", base: "A:1-3",
	},
	{
		name: "named as reused", had: "A:1-9", executed: "A:1-9", named: "A:7", file: 1, other: true,
		abandoned: "A:7", reused: "A:7", base: "A:1-6:8-9",
	},
	{
		name: "purged", had: "A:1-9", executed: "A:1-20", gone: "A:1-12", file: 10,
		missing: "A:10-12", base: "A:1-12", sameNames: true,
	},
	{
		name: "another server has purged", had: "A:1-9", executed: "A:1-20", gone: "A:1-12", file: 10, other: true,
		missing: "A:10-12", base: "A:1-12",
	},
	{
		name: "an import stays", had: "A:1-9", imported: "C:1-3", executed: "A:1-5,C:1-3", gone: "C:1-3", file: 1,
		other: true, abandoned: "A:6-9", base: "A:1-5",
	},
	{
		name: "restored to before an import", had: "A:1-9", imported: "C:1-3", executed: "A:1-5", file: 1,
		other: true, abandoned: "A:6-9,C:1-3", base: "A:1-5",
	},
	{name: "without GTIDs", had: "A:1-9", file: 1, other: true, noGTIDs: true, abandoned: "A:1-9"},

	{
		name: "MariaDB that lacks the end of a domain", had: "0-1-9,1-1-4", executed: "0-1-5,0-2-6,1-1-4", file: 1,
		other: true, abandoned: "0-1-6-9", base: "0-1-5,1-1-4",
	},
	{
		name: "MariaDB from a backup", had: "0-1-9,1-1-4", applied: "0-1-5,1-1-4", file: 1, other: true,
		abandoned: "0-1-6-9", base: "0-1-5,1-1-4",
	},
	{
		name: "MariaDB from a backup that has written on", had: "0-1-9", executed: "0-2-7", applied: "0-1-5",
		file: 1, other: true, abandoned: "0-1-6-9", base: "0-1-5",
	},
	{
		name: "MariaDB from a newer backup", had: "0-1-9", applied: "0-1-12", file: 1, other: true,
		missing: "0-1-10-12", base: "0-1-12",
	},
	{
		name: "MariaDB from a backup after a switchover", had: "0-3-4,0-1-9", applied: "0-1-6", file: 1, other: true,
		abandoned: "0-1-7-9", base: "0-3-4,0-1-6",
	},
	{
		name: "MariaDB from a backup before a switchover", had: "0-3-4,0-1-9", applied: "0-3-2", file: 1, other: true,
		abandoned: "0-3-3-4,0-1-3-9", base: "0-1-2,0-3-2",
	},
	{
		name: "MariaDB that has written on", had: "0-1-9", executed: "0-1-12", differ: "0-1-6-12", file: 1,
		abandoned: "0-1-6-9", reused: "0-1-6-9", base: "0-1-5",
	},
	{
		name: "MariaDB after a reset", had: "0-1-9,1-1-4", executed: "0-1-2", differ: "0-1-2", file: 1,
		abandoned: "0-1-9,1-1-4", reused: "0-1-2",
	},
	{
		name: "MariaDB with GTIDs that are named as reused", had: "0-1-9", executed: "0-1-9", named: "0-1-6-9",
		file: 1, other: true, abandoned: "0-1-6-9", reused: "0-1-6-9", base: "0-1-5",
	},
	{
		name: "MariaDB with one GTID that is named as reused", had: "0-1-9,0-3-12", executed: "0-1-9,0-3-12",
		named: "0-1-6-6", file: 1, other: true, abandoned: "0-1-6-9,0-3-6-12", reused: "0-1-6-9,0-3-6-12",
		base: "0-3-5,0-1-5",
	},
	{
		name: "MariaDB has purged", had: "0-1-9,1-1-4", executed: "0-1-20,1-1-4", gone: "0-1-12,1-1-4", file: 10,
		missing: "0-1-10-12", base: "0-1-12,1-1-4", sameNames: true,
	},
	{
		name: "MariaDB has purged after the fork", had: "0-1-9", executed: "0-1-5,0-2-9", gone: "0-1-5,0-2-7",
		file: 10, other: true, abandoned: "0-1-6-9", missing: "0-2-6-7", base: "0-1-5,0-2-7",
	},
	{
		name: "MariaDB with a deleted domain", had: "0-1-9,1-1-4", deleted: "1-1-4", executed: "0-1-5",
		gone: "0-1-3", file: 4, other: true, abandoned: "0-1-6-9", base: "0-1-5,1-1-4",
	},
	{
		name: "MariaDB has reused a domain, and deleted it again", had: "0-1-9,1-2-4", deleted: "1-2-4",
		executed: "0-1-20", gone: "0-1-12,1-1-1", file: 10, missing: "0-1-10-12,1-1-1",
		base: "0-1-12,1-2-4,1-1-1", sameNames: true,
	},
	{
		name: "MariaDB is ahead in a reused domain", had: "0-1-9,1-1-5,1-1-2-2", executed: "0-1-8,1-1-4",
		differ: "1-1-3-4", file: 1, other: true, abandoned: "0-1-9-9", base: "0-1-8,1-1-5,1-1-2-2",
	},
	{
		name: "MariaDB has not deleted a reused domain", had: "0-1-9,1-1-5,1-1-2-2", executed: "0-1-9,1-1-5",
		gone: "0-1-1,1-1-2", file: 2, other: true, abandoned: "1-1-5,1-1-2-2", reused: "1-1-5,1-1-2-2",
		missing: "1-1-2", base: "0-1-9,1-1-2",
	},
	{
		name: "MariaDB from before the reuse of a domain", had: "0-1-9,1-1-3", executed: "0-1-9", gone: "0-1-4,1-1-3",
		again: "0-1-4", next: "0-1-4", file: 2, abandoned: "1-1-3", base: "0-1-9",
	},
	{
		name: "MariaDB inside a reused domain", had: "0-1-9,1-1-3,1-1-2-2", executed: "0-1-9,1-1-1",
		gone: "0-1-4,1-1-3", again: "0-1-4", next: "0-1-4", file: 2, abandoned: "1-1-2-3,1-1-2-2", base: "0-1-9,1-1-1",
	},
	{
		name: "MariaDB has deleted a domain twice", had: "0-1-9,1-1-3", executed: "0-1-8", gone: "0-1-7,1-1-3",
		again: "0-1-4", next: "0-1-7", file: 2, abandoned: "0-1-9-9", base: "0-1-8,1-1-3",
	},
	{
		name: "MariaDB has passed the old numbers of a reused domain", had: "0-1-9,1-2-4,1-1-5",
		executed: "0-1-9,1-2-2,1-1-5", file: 1, other: true, abandoned: "1-2-3-4", base: "0-1-9,1-2-2,1-1-5",
	},
	{
		name: "MariaDB uses a deleted domain again", had: "0-1-9,1-1-4", deleted: "1-1-4", executed: "0-1-9,1-1-4",
		differ: "1-1-4", file: 1, abandoned: "1-1-4", reused: "1-1-4", base: "0-1-9",
	},
	{
		name: "MariaDB has purged old GTIDs of a reused domain", had: "0-1-9,1-1-5,1-1-2-2", executed: "0-1-9,1-1-4",
		gone: "0-1-9,1-1-4", file: 10, missing: "1-1-4", base: "0-1-9,1-1-5,1-1-4-4", sameNames: true,
	},
}

func TestDifference(t *testing.T) {
	for _, c := range differences {
		gone, file := lettered(c.gone), fakeName(c.file-1)
		f := sane()
		f.executed, f.purged, f.files = lettered(c.executed), gone, []logFile{{file, 500}}
		f.previous = func(string) (gtid.Set, bool, error) { return gone.Subtract(lettered(c.imported)), true, nil }
		st := stream.Status{
			Executed: lettered(
				c.had,
			),
			Imported: lettered(c.imported),
			End:      binlog.Position{File: fakeName(7), Pos: 550},
			Source: stream.Source{
				UUID:      fakeUUID,
				Version:   f.version,
				Variables: map[string]string{"gtid_mode": "ON"},
			},
		}
		f.serverID = 1
		if c.other {
			f.uuid, f.serverID = otherUUID, 2
		}
		if c.noGTIDs {
			f.gtidMode = "OFF"
		}
		if st.Executed.IsMaria() {
			f.maria, f.uuid, f.version = true, "", binlogtest.MariaVersion
			f.applied = mariaPosition(c.applied)
			f.begins = func(string) (gtid.Set, error) { return gone.Clone(), nil }
			f.before = func(binlog.Position) (gtid.Position, bool, error) { return gone.Position(), true, nil }
			st.Source = stream.Source{UUID: MariaUUID(1), Version: f.version}
		}
		if c.deleted != "" {
			st.Deleted = stream.DeletedDomains{{Last: mariaPosition(c.deleted), Before: lettered("0-1-3")}}
		}
		here := standing{source: st.Source, executed: st.Executed}
		compare := func(g gtid.GTID) (gtid.GTID, bool, error) { return g, !lettered(c.differ).Contains(g), nil }
		d := difference{f: f, here: here, st: st, start: file, compare: compare}
		d.first = func(sid gtid.SID) (gtid.GTID, error) { return gtid.GTID{SID: sid, GNO: gtid.MinGNO}, nil }
		d.hasRead = func(string) (bool, error) { return c.read, nil }
		if c.again != "" {
			d.deletions = map[uint32]stream.MariaFile{1: {List: lettered(c.again)}}
			f.files = append(f.files, logFile{fakeName(c.file), 500})
			f.begins = func(name string) (gtid.Set, error) {
				if name == file {
					return gone.Clone(), nil
				}
				return lettered(c.next), nil
			}
		}
		h, err := d.history(lettered(c.named))
		got := fmt.Sprintf("%q", []gtid.Set{h.Abandoned, h.Reused, h.Missing, h.Base})
		want := fmt.Sprintf(
			"%q",
			[]gtid.Set{lettered(c.abandoned), lettered(c.reused), lettered(c.missing), lettered(c.base)},
		)
		if err != nil || got != want || h.SameNames != c.sameNames || h.WithoutGTIDs != c.noGTIDs {
			t.Errorf("%s: abandoned, reused, missing and base are\n%s, want\n%s\n%+v, %v", c.name, got, want, h, err)
		}
		if (h.Start == file) != (c.sameNames || c.noGTIDs) {
			t.Errorf("%s: starts with %q", c.name, h.Start)
		}
	}
}

// TestFirstReused tries each beginning of a reuse, in a set with holes.
func TestFirstReused(t *testing.T) {
	both := lettered("A:3-6:9:20-24")
	sid := both.SIDs()[0]
	for from := int64(1); from < 27; from++ {
		reused, common, err := firstReused(both, sid, func(g gtid.GTID) (gtid.GTID, bool, error) {
			if !both.Contains(g) {
				t.Errorf("%s was compared", g)
			}
			return g, g.GNO < from, nil
		})
		later := both.From(gtid.GTID{SID: sid, GNO: from})
		if err != nil || reused != later.First(sid) || common != both.Subtract(later).Last(sid) {
			t.Errorf("reused from %d on: got %s after %s, %v", from, reused, common, err)
		}
	}
	broken := errors.New("broken")
	for calls := range 3 {
		_, _, err := firstReused(both, sid, func(g gtid.GTID) (gtid.GTID, bool, error) {
			calls--
			if calls == -1 {
				return g, false, broken
			}
			return g, false, nil
		})
		if !errors.Is(err, broken) {
			t.Errorf("got %v, want the error of the comparison", err)
		}
	}
}

func TestSameSample(t *testing.T) {
	g := mariaGTID("0-1-5")
	stored := sample{gtid: g, began: 10, digest: 1}
	for name, c := range map[string]struct {
		theirs sample
		same   bool
	}{
		"the same":               {sample{gtid: g, began: 10, digest: 1, local: true}, true},
		"another GTID":           {sample{gtid: mariaGTID("0-1-6"), began: 10, digest: 1}, false},
		"another time":           {sample{gtid: g, began: 11, digest: 1}, false},
		"other rows":             {sample{gtid: g, began: 10, digest: 2, local: true}, false},
		"logged by a replica":    {sample{gtid: g, began: 10, digest: 2}, true},
		"skipped by an operator": {sample{gtid: g}, true},
	} {
		if c.theirs.sameAs(stored) != c.same {
			t.Errorf("%s: got %v", name, !c.same)
		}
	}
	stored.committed = 7
	if (sample{gtid: g, began: 10, digest: 1, committed: 8}).sameAs(stored) {
		t.Error("transactions with different commit times are the same")
	}
}

// FuzzSampler gives the sampler the beginnings of arbitrary events.
func FuzzSampler(f *testing.F) {
	files, _ := mariaFiles("binlog", 1, 1700000000, binlog.ChecksumCRC32, "0-1-1 0-1-2 0-1-3 0-1-4 0-1-5")
	f.Add(files[0].data[binlog.MagicSize:], true, uint8(3))
	f.Add(files[0].data[binlog.MagicSize:], true, uint8(4))
	f.Add(someFiles(1, binlog.ChecksumCRC32, 20, 5000)[0].data[binlog.MagicSize:], false, uint8(2))
	f.Fuzz(func(t *testing.T, data []byte, maria bool, number uint8) {
		s := sampler{want: gtid.GTID{SID: lettered("A:1").SIDs()[0], GNO: int64(number)}}
		if maria {
			s.want.SID = gtid.MariaSID(0, 1)
		}
		for done := false; !done; {
			h, err := binlog.ParseHeader(data)
			if err != nil {
				break
			}
			n := min(len(data), int(h.Length))
			if done, err = s.event(h, data[:min(n, sampleBytes)]); err != nil {
				return
			}
			data = data[n:]
		}
		if !s.gtid.IsZero() && (s.gtid.SID != s.want.SID || s.gtid.GNO < s.want.GNO) || s.events > sampleEvents {
			t.Fatalf("%+v", s)
		}
	})
}

// TestCompare: the source is restored, and gives two GTIDs to other transactions before it gets a new
// server_uuid. The stream then follows it in a new history.
func TestCompare(t *testing.T) { inBubble(t, testCompare) }

func testCompare(t *testing.T) {
	st := openStream(t)
	one := newFake(t, "9.7.4")
	one.files = someFiles(1, binlog.ChecksumCRC32, 100, 200, 300, 100<<10, 500, 600)
	p, stop := start(t, one.config(Adapt(st)))
	awaitExecuted(t, p, st, lettered("A:1-6"))
	stop()

	two := newFake(t, "9.7.4")
	two.files = someFiles(1, binlog.ChecksumCRC32, 100, 200, 300, 50, 60)
	two.answers["SELECT @@GLOBAL.SERVER_UUID"] = otherUUID
	two.answers["SELECT @@GLOBAL.GTID_EXECUTED"] = fakeUUID + ":1-5"
	two.answers["SHOW BINLOG EVENTS IN 'binlog.000001' LIMIT 2"] = []any{"", "", "Previous_gtids", "", "", ""}
	cfg := two.config(Adapt(st))
	cfg.Stored = catalogue.Catalogue{Stream: st}
	p, stop = start(t, cfg)
	defer stop()
	awaitStatus(t, p, "the advice", func(s Status) bool { return strings.Contains(s.NextStep, history.Command) })
	c, err := p.Compare(t.Context(), follow.Start{}, gtid.Set{})
	h := c.History
	if err != nil || c.Continues || h.Server != otherUUID || !h.Abandoned.Equal(lettered("A:4-6")) ||
		!h.Reused.Equal(lettered("A:4-5")) {
		t.Fatalf("got %+v, %v", c, err)
	}
	if err := st.BeginHistory(t.Context(), c.Source, h); err != nil {
		t.Fatal(err)
	}
	awaitExecuted(t, p, st, lettered("A:1-5"))
	if files := st.Status().Files; len(files) != 2 || files[1].Name != "binlog.100001" {
		t.Errorf("the files are %+v", files)
	}
}

// TestCompareMissed: another server has transactions that kingbus never received. Only their time can show
// that they are other ones.
func TestCompareMissed(t *testing.T) { inBubble(t, testCompareMissed) }

func testCompareMissed(t *testing.T) {
	st := openStream(t)
	one := newFake(t, "9.7.4")
	files := someFiles(3, binlog.ChecksumCRC32, 100, 200)
	one.files = files[:1]
	p, stop := start(t, one.config(Adapt(st)))
	awaitExecuted(t, p, st, lettered("A:1-2"))
	stop()
	h := history.History{
		Number: 2, Server: fakeUUID, End: st.End(), Before: lettered("A:1-2"), Missing: lettered("A:3-4"),
		Base: lettered("A:1-4"), Start: files[2].name, SameNames: true,
	}
	if err := st.BeginHistory(t.Context(), st.Status().Source, h); err != nil {
		t.Fatal(err)
	}
	one.change(func() { one.files = files })
	p, stop = start(t, one.config(Adapt(st)))
	awaitExecuted(t, p, st, lettered("A:1-6"))
	stop()

	for reused, theirs := range map[string][]fakeFile{"": files[:2], "A:3-4": laterFiles(files[0], 2)} {
		two := newFake(t, "9.7.4")
		two.files = theirs
		two.answers["SELECT @@GLOBAL.SERVER_UUID"] = otherUUID
		two.answers["SELECT @@GLOBAL.GTID_EXECUTED"] = fakeUUID + ":1-4"
		two.describe(files[0].name, "", false)
		c, err := comparer(t, two, st).Compare(t.Context(), follow.Start{}, gtid.Set{})
		if err != nil || !c.History.Reused.Equal(lettered(reused)) {
			t.Errorf("got %+v, %v, want the reused GTIDs %q", c.History, err, reused)
		}
	}
}

// laterFiles returns a file with the transactions up to A:n, and a much later file with two more.
func laterFiles(first fakeFile, n int64) []fakeFile {
	w := writerAfter(n)
	return []fakeFile{first, {fakeName(1), w.Transaction(w.Transaction(w.Begin([]byte(binlog.Magic)), 50), 50)}}
}

// writerAfter returns a writer for files after those of someFiles. It continues after A:n.
func writerAfter(n int64) *binlogtest.Writer {
	w := &binlogtest.Writer{ServerID: 11, Time: 1700005000, Checksum: binlog.ChecksumCRC32, GNO: n}
	w.UUID = lettered("A:1").SIDs()[0].UUID
	if n > 0 {
		w.Executed = lettered(fmt.Sprint("A:1-", n))
	}
	return w
}

// comparer returns a Puller that does not run.
func comparer(t *testing.T, f *fake, st *stream.Stream) *Puller {
	t.Helper()
	p, err := New(f.reading(st))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// reading is config for a Puller that can read the stream.
func (f *fake) reading(st *stream.Stream) Config {
	cfg := f.config(Adapt(st))
	cfg.Stored = catalogue.Catalogue{Stream: st}
	return cfg
}

// describe sets what SHOW BINLOG EVENTS says about the beginning of a file.
func (f *fake) describe(file, previous string, anonymous bool) {
	show, third := "SHOW BINLOG EVENTS IN '"+file+"' LIMIT ", "Gtid"
	if anonymous {
		third = "Anonymous_Gtid"
	}
	f.answers[show+"2"] = []any{"", "", "Previous_gtids", "", "", lettered(previous).String()}
	f.answers[show+"3"] = []any{"", "", third, "", "", ""}
}

// TestCompareSnapshot: the source is restored from a snapshot that lacks its first file, and reuses GTIDs. Its
// oldest file shows that the purged transactions are common, if the stream has read that very file.
func TestCompareSnapshot(t *testing.T) { inBubble(t, testCompareSnapshot) }

func testCompareSnapshot(t *testing.T) {
	st := openStream(t)
	f := newFake(t, "9.7.4")
	f.files = someFiles(2, binlog.ChecksumCRC32, 100, 200)
	p, stop := start(t, f.config(Adapt(st)))
	awaitExecuted(t, p, st, lettered("A:1-4"))
	stop()
	for reused, created := range map[string]uint32{"A:3-4": st.Status().Files[1].Created, "A:1-4": 1700005000} {
		w := writerAfter(2)
		w.Time = created
		b := w.Begin([]byte(binlog.Magic))
		w.Time += 100
		f.change(func() {
			f.files = []fakeFile{{fakeName(1), w.Transaction(w.Transaction(b, 50), 50)}}
			f.answers["SELECT @@GLOBAL.GTID_EXECUTED"] = fakeUUID + ":1-4"
			f.describe(fakeName(1), "A:1-2", false)
		})
		c, err := comparer(t, f, st).Compare(t.Context(), follow.Start{}, gtid.Set{})
		if err != nil || !c.History.Reused.Equal(lettered(reused)) {
			t.Errorf("got %+v, %v, want the reused GTIDs %q", c.History, err, reused)
		}
	}
}

func TestCheckRising(t *testing.T) {
	files := stream.Files{{Name: "a.000002"}, {Name: "b.000003"}, {Name: "c.000001"}, {Name: "c.000002"}}
	if err := checkRising(files[:2]); err != nil {
		t.Error(err)
	}
	if err := checkRising(files); err == nil || !strings.Contains(err.Error(), "TO 'c.000001'") {
		t.Errorf("got %v", err)
	}
}

// TestRepeated: a second source turns off its GTIDs before kingbus has read its binlog. It is then asked
// by position, and also sends the transactions that the stream has from the first source.
func TestRepeated(t *testing.T) { inBubble(t, testRepeated) }

func testRepeated(t *testing.T) {
	st := openStream(t)
	one := newFake(t, "9.7.4")
	one.files = someFiles(2, binlog.ChecksumCRC32, 3000, 3000, 3000, 3000)
	p, stop := start(t, one.config(Adapt(st)))
	awaitExecuted(t, p, st, lettered("A:1-8"))
	stop()
	two := secondSource(t, binlog.ChecksumCRC32, 6, 50, 200<<10, 700)
	all, files := mustSet(two.answers["SELECT @@GLOBAL.GTID_EXECUTED"].(string)), two.files
	two.files = files[:1]
	p, stop = start(t, two.config(Adapt(st)))
	awaitExecuted(t, p, st, lettered("A:1-8,B:1-3"))
	stop()
	two.change(func() {
		two.files, two.byGTID, two.answers["SELECT @@GLOBAL.GTID_MODE"] = files, false, "ON_PERMISSIVE"
		two.limit = func(n int) int { return 4000 * n * n } // also inside repeated transactions
	})
	p, stop = start(t, two.config(Adapt(st)))
	awaitExecuted(t, p, st, all)
	stop()
	checkFiles(t, st)
}
