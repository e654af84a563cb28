package source

import (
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

// TestMistypedReused: GTIDs that kingbus does not have cannot be reused ones.
func TestMistypedReused(t *testing.T) { inBubble(t, testMistypedReused) }

func testMistypedReused(t *testing.T) {
	st, f := openStream(t), newFake(t, "9.7.4")
	f.files = someFiles(1, binlog.ChecksumCRC32, 3000, 3000)
	p, stop := start(t, f.config(Adapt(st)))
	defer stop()
	awaitExecuted(t, p, st, mustSet(fakeUUID+":1-2"))
	for text, refused := range map[string]bool{
		otherUUID + ":2": true, fakeUUID + ":20": true, "0-1-2": true, fakeUUID + ":2," + otherUUID + ":1": true,
		fakeUUID + ":2": false, fakeUUID + ":2-99": false,
	} {
		reused, err := gtid.ParseAnySet(text)
		if err != nil {
			t.Fatal(err)
		}
		_, err = p.Compare(t.Context(), follow.Start{}, reused)
		if got := err != nil && strings.Contains(err.Error(), "named as reused"); got != refused {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// TestMariaAfterReset: a new history has abandoned all transactions, so the stream has no GTID.
func TestMariaAfterReset(t *testing.T) {
	f := &facts{
		version: binlogtest.MariaVersion, maria: true, serverID: 2, logBin: true, gtidMode: "OFF",
		executed: mariaState("0-1-1"), files: []logFile{{"binlog.000001", 500}},
	}
	f.before = func(binlog.Position) (gtid.Position, bool, error) { return gtid.Position{}, true, nil }
	s := standing{
		transactions: 4,
		source:       stream.Source{UUID: MariaUUID(2), ServerID: 2, Version: binlogtest.MariaVersion},
		histories:    history.List{{Number: 2, Server: MariaUUID(2), Abandoned: mariaState("0-1-4")}},
	}
	if p, err := makePlan(f, s, follow.Start{}, 1<<32-1); err != nil || !p.byDomain || !p.newFiles {
		t.Errorf("got %+v, %v", p, err)
	}
}

// followReuse lets a stream follow a MariaDB that deletes the domain 1 after 1-1-2, and then writes later.
// It returns the file from after the deletion.
func followReuse(t *testing.T, st *stream.Stream, later ...string) (fakeFile, gtid.Set) {
	t.Helper()
	w := &binlogtest.Maria{Writer: binlogtest.Writer{ServerID: 1, Time: 1700000000, Checksum: binlog.ChecksumCRC32}}
	file := func(name string, gtids ...string) fakeFile {
		b := w.Begin([]byte(binlog.Magic), name)
		for _, text := range gtids {
			w.Time += 10
			b = w.Transaction(b, mariaGTID(text), 300)
		}
		return fakeFile{name, b}
	}
	old := file("binlog.000001", "1-1-1", "1-1-2", "0-1-1")
	old.data = w.Rotate(old.data, "binlog.000002")
	w.State = mariaState("0-1-1")
	again := file("binlog.000002", later...)
	followMaria(t, st, newFakeMaria(t, 1, w.State, old, again), w.State)
	return again, w.State
}

// TestCompareDomainAgain: the comparison takes the newer one of two transactions with the same GTID.
func TestCompareDomainAgain(t *testing.T) { inBubble(t, testCompareDomainAgain) }

func testCompareDomainAgain(t *testing.T) {
	st := openStream(t)
	file, state := followReuse(t, st, "1-1-1", "0-1-2")
	c, err := comparer(t, newFakeMaria(t, 2, state, file), st).Compare(t.Context(), follow.Start{}, gtid.Set{})
	if err != nil || !c.History.Abandoned.IsEmpty() {
		t.Errorf("abandoned: %s, %v", c.History.Abandoned, err)
	}
}

// TestOtherServerWithDomainAgain: another server has replicated a reuse that the stream lacks. Asked for
// what follows the old 1-1-2, it would leave out the new transactions.
func TestOtherServerWithDomainAgain(t *testing.T) { inBubble(t, testOtherServerWithDomainAgain) }

func testOtherServerWithDomainAgain(t *testing.T) {
	st := openStream(t)
	followReuse(t, st, "0-1-2")
	files, state := mariaFiles("binlog", 2, 1700005000, binlog.ChecksumCRC32, "0-1-2 | 1-1-1 1-1-2")
	p, stop := start(t, newFakeMaria(t, 2, state, files[1]).reading(st))
	defer stop()
	awaitStream(t, p, st, "a problem", func(stream.Status) bool { return p.Status().State == StateProblem })
	if text := fmt.Sprint(p.Status()); !strings.Contains(text, "such as 1-1-2") {
		t.Errorf("got %s", text)
	}
}

// TestStoredAgain: only a transaction from after the gap replaces one that kingbus has missed.
func TestStoredAgain(t *testing.T) { inBubble(t, testStoredAgain) }

func testStoredAgain(t *testing.T) {
	s := openStream(t)
	followReuse(t, s, "1-1-1", "0-1-2")
	in, st := catalogue.Catalogue{Stream: s}, s.Status()
	if !storedAgain(t.Context(), in, st, mariaGTID("1-1-1")) || storedAgain(t.Context(), in, st, mariaGTID("1-1-3")) {
		t.Error("want true for 1-1-1 only")
	}
	st.Histories = history.List{{Number: 2, End: st.End, Before: st.Executed, Base: st.Executed, Missing: st.Executed}}
	if storedAgain(t.Context(), in, st, mariaGTID("1-1-1")) {
		t.Error("a transaction from before the gap counts")
	}
}
