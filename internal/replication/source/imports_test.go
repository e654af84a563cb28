package source

import (
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/settings/follow"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/mysqltest"
)

const dumped = "11111111-1111-1111-1111-111111111111:1-3"

// TestImportPlan: GTIDs in gtid_purged count as imported only if the binlog continues by position.
func TestImportPlan(t *testing.T) {
	all := mustSet(fakeUUID + ":1-60," + dumped)
	removed := func(f *facts, _ *standing) { f.files = []logFile{{"binlog.000010", 1000}} }
	other := func(f *facts, _ *standing) { f.uuid = otherUUID }
	renamed := func(f *facts, _ *standing) { f.files, f.purged = []logFile{{"new.000001", 1000}}, all }
	for name, tc := range map[string]struct {
		change func(*facts, *standing)
		adopts bool // otherwise, the import must be known already
	}{
		"the same file":      {func(*facts, *standing) {}, true},
		"the list is locked": {func(f *facts, _ *standing) { f.files, f.locked = nil, true }, true},
		"the file is purged": {removed, false},
		"another server":     {other, false},
		"other names":        {renamed, false},
		"a shorter file":     {func(f *facts, _ *standing) { f.files[1].size, f.purged = 300, all }, false},
		"a replaced file":    {func(f *facts, s *standing) { s.replaced, f.purged = s.at, all }, false},
		"an empty file":      {func(_ *facts, s *standing) { s.at.Pos = binlog.MagicSize }, false},
	} {
		f := sane()
		f.executed.AddSet(mustSet(dumped))
		f.purged.AddSet(mustSet(dumped))
		s := standing{
			source: stream.Source{UUID: fakeUUID, Variables: map[string]string{"gtid_mode": "ON"}},
			at:     binlog.Position{File: "binlog.000008", Pos: 550}, executed: mustSet(fakeUUID + ":1-60"),
		}
		tc.change(f, &s)
		p, err := makePlan(f, s, follow.Start{}, 1<<32-1)
		if tc.adopts && (err != nil || p.imported.String() != dumped) ||
			!tc.adopts && kindOf(err) != KindLostHistory {
			t.Errorf("%s: got %+v, %v", name, p, err)
		}
		s.imported = mustSet(dumped)
		p, err = makePlan(f, s, follow.Start{}, 1<<32-1)
		if err != nil || !p.imported.IsEmpty() || p.set.Equal(all) != p.newFiles {
			t.Errorf("%s, with a known import: got %+v, %v", name, p, err)
		}
	}
}

// importInto gives a fake the GTIDs of a dump.
func importInto(f *fake) {
	f.change(func() {
		f.answers["SELECT @@GLOBAL.GTID_PURGED"] = dumped
		f.answers["SELECT @@GLOBAL.GTID_EXECUTED"] = fakeUUID + ":1-1000000," + dumped
	})
}

func awaitImported(t *testing.T, p *Puller, st *stream.Stream, want string) {
	t.Helper()
	awaitStream(
		t,
		p,
		st,
		"the imported GTIDs "+want,
		func(st stream.Status) bool { return st.Imported.String() == want },
	)
}

// TestImport: kingbus adopts GTIDs while it streams. They count only while the source has them.
func TestImport(t *testing.T) { inBubble(t, testImport) }

func testImport(t *testing.T) {
	st, f := openStream(t), newFake(t, "9.7.4")
	f.files = someFiles(2, binlog.ChecksumCRC32, 3000, 3000, 3000, 3000)
	logged := mustSet(fakeUUID + ":1-8")
	p, stop := start(t, f.config(Adapt(st)))
	awaitExecuted(t, p, st, logged)
	importInto(f)
	awaitImported(t, p, st, dumped)
	if now := st.Status(); !now.Executed.Equal(logged) || !st.HasExecuted(now.WithImported()) {
		t.Errorf("the stream has %s", now.Executed)
	}
	stop()

	p, stop = start(t, secondSource(t, binlog.ChecksumCRC32, 8, 3000).config(Adapt(st)))
	awaitImported(t, p, st, "")
	awaitExecuted(t, p, st, mustSet(fakeUUID+":1-24,"+secondUUID+":1-3"))
	stop()
	if list := st.Status().Imports; len(list) != 1 || st.HasExecuted(mustSet(dumped)) {
		t.Errorf("the imports are %+v", list)
	}

	// The third server has had them in a file that it has removed.
	uuid, err := gtid.ParseUUID(otherUUID)
	if err != nil {
		t.Fatal(err)
	}
	w := &binlogtest.Writer{UUID: uuid, ServerID: 11, Time: 1700002000, Checksum: binlog.ChecksumCRC32}
	w.Executed = st.Executed()
	w.Executed.AddSet(mustSet(dumped))
	third := newFake(t, "9.7.4")
	third.answers["SELECT @@GLOBAL.SERVER_UUID"] = otherUUID
	third.answers["SELECT @@GLOBAL.GTID_PURGED"] = w.Executed.String()
	third.files = []fakeFile{{"third.000002", w.Transaction(w.Begin([]byte(binlog.Magic)), 100)}}
	third.answers["SELECT @@GLOBAL.GTID_EXECUTED"] = w.Executed.String()
	p, stop = start(t, third.config(Adapt(st)))
	defer stop()
	awaitExecuted(t, p, st, w.Executed.Subtract(mustSet(dumped)))
	awaitImported(t, p, st, dumped)
	checkFiles(t, st)
}

// TestImportAfterReset: a restored source has a file with the same name and more bytes. Its gtid_purged
// is a gap.
func TestImportAfterReset(t *testing.T) { inBubble(t, testImportAfterReset) }

func testImportAfterReset(t *testing.T) {
	st, f := openStream(t), newFake(t, "9.7.4")
	f.files = someFiles(1, binlog.ChecksumCRC32, 3000)
	p, stop := start(t, f.config(Adapt(st)))
	awaitExecuted(t, p, st, mustSet(fakeUUID+":1"))
	stop()
	importInto(f)
	f.change(func() { f.files = []fakeFile{{fakeName(0), someFiles(2, binlog.ChecksumCRC32, 3000, 3000)[1].data}} })
	p, stop = start(t, f.config(Adapt(st)))
	defer stop()
	_ = awaitProblem(t, p, KindLostHistory)
	if list := st.Status().Imports; len(list) > 0 {
		t.Errorf("the imports are %+v", list)
	}
}

// TestRealImport loads GTIDs while kingbus streams, and while it is stopped. Then the source removes
// binlog that kingbus lacks.
func TestRealImport(t *testing.T) {
	r := newRig(t, mysqltest.Options{}, nil).start()
	r.exec("CREATE DATABASE a")
	r.caughtUp() // an empty stream would begin with the GTIDs
	r.exec("SET GLOBAL gtid_purged = '+" + dumped + "'; CREATE DATABASE b")
	awaitImported(t, r.p, r.st, dumped)
	r.stop()
	r.exec("SET GLOBAL gtid_purged = '+" + otherUUID + ":7'; FLUSH BINARY LOGS; CREATE DATABASE c")
	text, err := r.inst.GTIDExecuted(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	all, err := gtid.ParseSet(text)
	if err != nil {
		t.Fatal(err)
	}
	r.start()
	awaitStream(t, r.p, r.st, "all GTIDs", func(st stream.Status) bool { return st.WithImported().Equal(all) })
	r.stop()
	r.exec("CREATE DATABASE d; FLUSH BINARY LOGS")
	r.purge("binlog.000003")
	r.start()
	_ = awaitProblem(t, r.p, KindLostHistory)
}
