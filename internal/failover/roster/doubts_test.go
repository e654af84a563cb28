package roster

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/health"
	"kingbus/internal/health/distrust"
	"kingbus/internal/storage/archive/backups"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/need"
	"kingbus/test/kit/seed"
)

// TestDoubtsFollowRows walks random sequences of differences, renames, comparisons, backups, repairs and switches.
// After each step, it restores each backup. No wrong table may lack a doubt, and no backup test may blame a healthy
// server. In the end, the printed way out must lead to a backup without a doubt.
func TestDoubtsFollowRows(t *testing.T) {
	first := seed.Of(t)
	for n := range need.More[uint64](t, 60, 3000) {
		bubble.Run(t, fmt.Sprint(n), func(t *testing.T) {
			servers := []string{"a", "b", "c"}[:2+n/2%2]
			w := walk{newTrueSite(t, formats.Oldest+uint16(n%2), servers...), rand.New(rand.NewPCG(first, n))}
			for range 25 {
				w.next()
				w.checkRestores()
				w.checkTest()
			}
			w.takeWayOut()
		})
	}
}

type walk struct {
	*trueSite
	rand *rand.Rand
}

// next takes a random step, if the site allows it.
func (w walk) next() {
	all, replicas := slices.Sorted(maps.Keys(w.data)), w.replicas()
	server, table := pick(w.rand, all), pick(w.rand, w.names())
	if !w.store.Now().Manages(server) {
		w.add(server)
		return
	}
	// A change must be one that a comparison can tell from the earlier ones.
	complete := len(replicas) == len(all)-1
	quiet := complete && !slices.ContainsFunc(w.store.Now().Wrong.Records, func(r distrust.Record) bool {
		return r.Open() && r.Has(table)
	})
	replica := server != w.source
	switch n := w.rand.IntN(16); {
	case n < 3 && quiet:
		w.hide(server, table, w.fresh())
	case n < 3 && complete && replica: // the operator repairs either server without the binlog
		pair, i := []string{server, w.source}, w.rand.IntN(2)
		if !w.equal(w.data[server][table], w.data[w.source][table]) {
			w.hide(pair[i], table, w.data[pair[1-i]][table])
		}
	case n == 3 && quiet:
		w.migrate(table, w.rand.IntN(2) == 0)
	case n == 4:
		w.rename(table)
	case n == 5:
		w.copyTable(table)
	case n == 6 && len(w.findings(server)) > 0:
		w.accept(server)
	case n == 7 && replica:
		w.compare(server)
	case n == 8 && replica:
		w.rebuild(server)
		for _, name := range replicas { // the leader compares suspect tables at once
			if len(w.store.Now().suspects(name)) > 0 {
				w.compare(name)
			}
		}
	case n == 9 && replica:
		w.reload(server)
	case n == 10 && replica:
		w.remove(server)
	case n == 11 && replica, n == 12 && replica:
		w.switchTo(server)
	default:
		w.backUp(server)
	}
}

// hide changes a table without the binlog. Backups and renames can come before the comparisons that find that.
func (w walk) hide(server, table string, r rows) {
	w.write(server, table, r)
	for range w.rand.IntN(3) {
		if w.rand.IntN(3) == 0 {
			w.rename(pick(w.rand, w.names()))
		} else {
			w.backUp(pick(w.rand, slices.Sorted(maps.Keys(w.data))))
		}
	}
	for _, name := range w.replicas() {
		w.compare(name)
	}
}

// checkRestores restores each backup to the latest moment, and to an earlier one. Rows are right if the source has had
// them at that moment or since.
func (w walk) checkRestores() {
	w.step()
	w.steps = w.steps[:len(w.steps)-1]
	in := w.archived()
	for _, b := range w.backups {
		earlier := b.Began.Add(time.Duration(w.rand.Int64N(int64(time.Since(b.Began)))))
		for _, moment := range []time.Time{time.Now(), earlier} {
			doubts := w.doubtsIn(in, b, moment)
			for table, got := range w.restore(b, moment) {
				right := got == replayed || w.original[got]
				for r, served := range w.served {
					right = right || w.equal(got, r) && !served.Before(moment)
				}
				if !right && !slices.ContainsFunc(doubts, func(d backups.RowsDoubt) bool { return d.Has(table) }) {
					w.fail("backup %s gives %s the wrong rows %d at %s, with the doubts %+v", b.ID, table, got,
						moment.UTC().Format(time.TimeOnly), doubts)
				}
			}
		}
	}
}

// checkTest compares the newest backup with each earlier one that a test may choose, if it was made in the last step.
func (w walk) checkTest() {
	if len(w.backups) < 2 || !strings.Contains(w.steps[len(w.steps)-1], "back up") {
		return
	}
	in, newest := w.archived(), w.backups[len(w.backups)-1]
	for _, from := range w.backups[:len(w.backups)-1] {
		different := w.different(w.restore(from, newest.Began), newest.data)
		l := backups.Listing{Backups: []backups.Backup{from.Backup, newest.Backup}}
		if marked, _ := in.Mark(l.Backups); len(different) == 0 || marked[0].Lacks(marked[1]) {
			continue
		}
		l.Backups[1].Tests = []backups.Result{{
			Backup: newest.ID, Restored: from.ID, Ended: time.Now(), Failure: "tables differ", Different: different,
			Tables: len(newest.data), Equal: len(newest.data) - len(different),
		}}
		drifts, _ := in.Learn(l, nil, time.Now())
		for _, d := range drifts {
			original := func(table string) bool { return w.original[from.data[table]] }
			healthy := len(w.different(w.data[d.UUID], w.data[w.source])) == 0
			if healthy && !slices.ContainsFunc(slices.Collect(maps.Keys(from.data)), original) {
				w.fail("the test from %s blames %s for %v", from.ID, d.UUID, different)
			}
		}
	}
}

// takeWayOut does what the doubts and the findings say.
func (w walk) takeWayOut() {
	for _, b := range w.backups {
		for _, d := range w.doubts(b, backups.Latest) {
			if !strings.Contains(d.Text, "A later backup of the source does not have this doubt") {
				w.fail("no way out: %s", d.Text)
			}
		}
	}
	for _, d := range w.doubts(w.backUp(w.source), backups.Latest) {
		if !strings.Contains(d.Text, "once `kingbus check` no longer shows that finding") {
			w.fail("a later backup has the doubt: %s", d.Text)
		}
	}
	for _, name := range append(w.replicas(), w.source) {
		for found := w.findings(name); len(found) > 0; found = w.findings(name) {
			if f := found[0]; f.ID == health.RowsDiffer && !strings.Contains(f.Next, f.AcceptCommand()) {
				w.fail("no way out: %s", f.Line())
			}
			w.accept(name)
		}
	}
	w.wantDoubts(w.backUp(w.source), false)
}

func (s *trueSite) wantDoubts(b trueBackup, want bool) {
	s.Helper()
	if got := s.doubts(b, backups.Latest); len(got) > 0 != want {
		s.fail("backup %s has the doubts %+v", b.ID, got)
	}
}

// TestSourceInDispute: the source is backed up while it differs from the replica. Only a repair from the source ends
// the doubt of that backup. After each end of the difference, the next backup is clean.
func TestSourceInDispute(t *testing.T) {
	for name, tc := range map[string]struct {
		end   func(*trueSite)
		stays bool
	}{
		"rebuild":   {func(s *trueSite) { s.rebuild("r") }, false},
		"restore":   {func(s *trueSite) { s.reload("r") }, false},
		"one table": {func(s *trueSite) { s.copyTable("d.a"); s.compare("r") }, false},
		"renamed":   {func(s *trueSite) { s.rename("d.a"); s.rebuild("r") }, false},
		"new UUID": {func(s *trueSite) {
			s.must(s.store.Renew(s.Context(), "r:3306", "new"))
			s.must(s.store.ChangeWrong(s.Context(), func(_ *Roster, t distrust.Table, now time.Time) distrust.Table {
				return t.Rebuilt("new", distrust.Copying{Donor: "s", Source: true, Began: now}, now)
			}))
			s.must(s.store.SwapDifference(s.Context(), s.store.Now().Differences("new")[0], Difference{}))
		}, false},
		"switch":          {func(s *trueSite) { s.switchTo("r"); s.rebuild("s") }, true},
		"source repaired": {func(s *trueSite) { s.write("s", "d.a", 1); s.compare("r") }, true},
		"acceptance":      {func(s *trueSite) { s.accept("r") }, true},
		"removal":         {func(s *trueSite) { s.remove("r") }, true},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			s := newTrueSite(t, formats.Newest, "s", "r")
			s.write("s", "d.a", s.fresh())
			s.compare("r")
			during := s.backUp("s")
			s.wantDoubts(during, true)
			tc.end(s)
			s.wantDoubts(during, tc.stays)
			for _, x := range s.store.Now().Managed() {
				if x.Name == x.UUID {
					s.wantDoubts(s.backUp(x.Name), false)
				}
			}
		})
	}
}

// TestLoggedCause: a statement that gives each server its own values doubts only the replica.
func TestLoggedCause(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newTrueSite(t, formats.Newest, "s", "r")
		s.migrate("d.a", true)
		before := s.backUp("s")
		s.compare("r")
		s.wantDoubts(before, false)
		s.wantDoubts(s.backUp("s"), false)
		s.wantDoubts(s.backUp("r"), true)
	})
}

// TestRecordWritesLittle: a further record does not write the earlier ones to the log again.
func TestRecordWritesLittle(t *testing.T) {
	need.NoRace(t)
	bubble.Test(t, func(t *testing.T) {
		s := newTrueSite(t, formats.Newest, "s", "r")
		for i := range 320 {
			before := s.settings.written
			s.migrate("d.stage", false)
			s.ddl("d.stage", "", false)
			if got := s.settings.written - before; got > 1500 {
				t.Fatalf("run %d has written %d bytes", i, got)
			}
		}
	})
}

// TestDoubtOutlastsFailedCopy: the doubts about the old data end when the copy has arrived, and the doubt about that
// copy does not.
func TestDoubtOutlastsFailedCopy(t *testing.T) {
	for _, tc := range []struct {
		arrived           bool
		ofCopy, remaining string
	}{{false, "", "old d.myisam"}, {true, "", ""}, {true, "new", "new"}, {false, "new", "new d.myisam"}} {
		bubble.Test(t, func(t *testing.T) {
			s := newTrueSite(t, formats.Oldest, "s", "r")
			s.must(s.store.Put(t.Context(), UnverifiedPrefix+"r", []byte(`"old"`)))
			s.must(s.store.Put(t.Context(), CrashedPrefix+"r", []byte(`"d.myisam"`)))
			s.step("rebuild")
			s.must(s.store.NoteCopying(t.Context(), s.server("r"), Copying{Rebuild: Rebuild{Copy: "copy"}}))
			if tc.ofCopy != "" {
				s.must(s.store.NoteUnverified(t.Context(), s.server("r"), tc.ofCopy))
			}
			s.step("end")
			s.must(s.store.EndCopying(t.Context(), s.server("r"), s.store.Now().Of("r").Copying, tc.arrived))
			now := s.store.Now()
			got := strings.TrimSpace(now.Of("r").Unverified + " " + now.Of("r").Crashed)
			if got != tc.remaining || len(now.Wrong.Open("r")) != len(strings.Fields(got)) {
				t.Errorf("%+v: got %q and %+v", tc, got, now.Wrong.Open("r"))
			}
		})
	}
}
