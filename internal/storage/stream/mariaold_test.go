package stream

import (
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/bubble"
)

// upgraded returns a stream whose first file is from before format 5, and which knows the
// GTIDs of the second one. ends has the places before and after the transactions of the first file.
func upgraded(t *testing.T) (r *mariaRig, ends []binlog.Position) {
	r = newMariaRig(t)
	r.feed.old = appendWithoutMaria
	r.rotate()
	at := func() binlog.Position {
		return binlog.Position{File: r.name, Pos: uint64(len(r.want[r.name])) + binlog.MagicSize}
	}
	ends = append(ends, at())
	for _, g := range [][2]int64{{0, 1}, {0, 2}, {7, 1}, {0, 3}} {
		r.commit(uint32(g[0]), 1, g[1], 600<<10)
		ends = append(ends, at())
	}
	r.wait()
	r.reopen()
	r.relink()
	r.rotate()
	r.commit(0, 1, 4, 100)
	r.commit(7, 1, 2, 100)
	r.wait()
	return r, ends
}

// TestFindBeforeUpgrade: a place in a file from before format 5 has the right position,
// or none. A replica with a later one would miss transactions. If a domain were missing, it would
// get them twice.
func TestFindBeforeUpgrade(t *testing.T) { bubble.Test(t, testFindBeforeUpgrade) }

func testFindBeforeUpgrade(t *testing.T) {
	r, ends := upgraded(t)
	for n, at := range ends {
		place, err := r.s.FindPosition(t.Context(), at)
		if err != nil {
			t.Fatal(err)
		}
		got := place.Executed.Position()
		if place.Unknown && !got.IsEmpty() || !place.Unknown && !got.Equal(r.position(n)) {
			t.Errorf("at %v, after %q: %q, unknown: %v", at, r.position(n), got, place.Unknown)
		}
	}
	at := binlog.Position{File: r.name, Pos: binlog.MagicSize}
	if place, err := r.s.FindPosition(t.Context(), at); err != nil || place.Unknown ||
		place.Executed.String() != "0-1-3,7-1-1" {
		t.Errorf("at the first known file: %v, %v", place.Executed, err)
	}
}

// TestSeekMariaOldFile: a replica whose position is in a file of an older release gets exactly what
// it lacks. After a purge of that file, the error is final.
func TestSeekMariaOldFile(t *testing.T) { bubble.Test(t, testSeekMariaOldFile) }

func testSeekMariaOldFile(t *testing.T) {
	r, _ := upgraded(t)
	for n := range len(r.all) + 1 {
		if got, _, err := r.sent(r.position(n)); err != nil || !slices.Equal(got, r.all[n:]) {
			t.Errorf("a replica at %q gets %v, %v, want %v", r.position(n), got, err, r.all[n:])
		}
	}
	if err := r.s.Purge(t.Context(), r.name); err != nil {
		t.Fatal(err)
	}
	if _, _, err := r.sent(r.position(2)); !errors.Is(err, ErrPurged) {
		t.Errorf("after the purge: %v", err)
	}
}

// TestSeekMariaLostIndex: without an index, a replica gets nothing again from a file from before
// format 5.
func TestSeekMariaLostIndex(t *testing.T) { bubble.Test(t, testSeekMariaLostIndex) }

func testSeekMariaLostIndex(t *testing.T) {
	r, ends := upgraded(t)
	if err := r.s.Close(); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join("data", "index")
	names, err := r.cfg.FS.ReadDir(dir)
	if err != nil || len(names) == 0 {
		t.Fatalf("index files %v, %v", names, err)
	}
	for _, name := range names {
		if err := r.cfg.FS.Remove(filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	r.open()
	r.relink()
	for n := len(ends) - 1; n <= len(r.all); n++ {
		if got, _, err := r.sent(r.position(n)); err != nil || !slices.Equal(got, r.all[n:]) {
			t.Errorf("a replica at %q gets %v, %v, want %v", r.position(n), got, err, r.all[n:])
		}
		place, err := r.s.FindExecuted(t.Context(), gtid.FromBinlogState(r.all[:n]))
		if err != nil || place.Position.File != r.name {
			t.Errorf("the place of %q is %v, %v", r.position(n), place.Position, err)
		}
	}
}

// TestWalkCutList: an older release may have stored a large GTID_LIST in pieces.
func TestWalkCutList(t *testing.T) {
	m := binlogtest.Maria{Writer: binlogtest.Writer{ServerID: 1, Time: 1700000000}}
	var before []gtid.GTID
	for server := range uint32(MaxRun / 16) {
		before = append(before, gtidOf(gtid.MariaSID(0, server), 1))
	}
	m.State = gtid.FromBinlogState(before)
	events := m.Begin(nil, "b.000001")
	format, err := binlog.ParseHeader(events)
	if err != nil {
		t.Fatal(err)
	}
	walk, cut := Walk{Maria: true}, int(format.Length)
	for _, run := range [][]byte{events[:cut], events[cut:MaxRun], events[MaxRun:]} {
		if at, err := walk.Next(binlog.Types{}, run, new(Summary)); err != nil {
			t.Fatalf("at %d of %d bytes: %v", at, len(run), err)
		}
	}
}
