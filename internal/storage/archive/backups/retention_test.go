package backups

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
)

func day(n int) time.Time   { return time.Date(2026, 12, n, 0, 0, 0, 0, time.UTC) }
func idOf(n int) string     { return day(n).Format(idTime) + "aaaaaa" }
func fileOf(n int) string   { return fmt.Sprintf("b.%06d", n) }
func set(s string) gtid.Set { return must(gtid.ParseSet(uuid + ":" + s)) }

// week is an archive at noon of day 9. Each day before has a file. Days 2, 4, 6 and 8 begin with a backup.
type week struct {
	Listing
	Binlog
	Policy
}

func newWeek() *week {
	now := day(9).Add(12 * time.Hour)
	w := &week{Policy: Policy{archive.Retention{Age: 48 * time.Hour}, now, now}, Binlog: Binlog{Keys: []string{"a"}}}
	for n := 1; n <= 8; n++ {
		end := day(n + 1).Add(-time.Second)
		w.Head = append(w.Head,
			archive.File{Name: fileOf(n), Size: 900, StoredSize: 100, Created: day(n), Written: end, Ended: end})
		if n%2 == 0 {
			w.Backups = append(w.Backups, Backup{Manifest: Manifest{
				ID: idOf(n), Began: day(n), Ended: day(n), Committed: day(n), GTIDs: set(fmt.Sprint("1-", n)),
				History: 1, Position: binlog.Position{File: fileOf(n), Pos: 400},
			}})
		}
	}
	return w
}

func (w *week) on(n int) *Backup { return &w.Backups[n/2-1] }

func (w *week) test(n int, failure string) {
	w.on(n).Tests = []Result{{Backup: idOf(n), Restored: idOf(n - 2), Ended: day(n), Failure: failure}}
}

// String returns the days of the ranges, the backups that go, and the number of files that go.
func (w *week) String() string {
	v := w.Judge(w.Binlog)
	plan := v.Plan(w.Policy, w.Head)
	var words []string
	for _, r := range v.Summary(w.Now).Ranges {
		to := "now"
		if !r.Present() {
			to = fmt.Sprint(r.To.Day())
		}
		words = append(words, fmt.Sprint(r.From.Day(), "-", to))
	}
	words = append(words, "|")
	for _, id := range append(plan.Backups, plan.Remains...) {
		words = append(words, id[7:8])
	}
	return fmt.Sprint(strings.Join(words, " "), " | ", len(plan.Files))
}

func TestRangesAndRetention(t *testing.T) {
	second := func(w *week, abandoned, missing gtid.Set) {
		end := binlog.Position{File: fileOf(6), Pos: 900}
		w.Histories = history.List{{Number: 2, End: end, Abandoned: abandoned, Missing: missing}}
		w.on(8).History = 2
	}
	first := func(idle time.Duration) func(*week) {
		at := newWeek().Now.Add(-idle)
		return func(w *week) { w.Listing = Listing{Unfinished: []Unfinished{{ID: idOf(8), Written: at}}} }
	}
	for _, tc := range []struct {
		name, want string
		change     func(*week)
	}{
		{"no backups", "| | 6", func(w *week) { w.Backups = nil }},
		{"no limit", "2-now | | 0", func(w *week) { w.Age = 0 }},
		{"age", "2-now | 2 4 | 5", func(*week) {}},
		{"idle before it", "2-now | 2 4 | 3", func(w *week) { w.Head[3].Added, w.Head[5].Added = set("6"), set("7") }},
		{"busy before it", "2-now | 2 4 | 5", func(w *week) { w.Head[3].Added, w.Head[5].Added = set("5"), set("6") }},
		{"size", "2-now | 2 | 3", func(w *week) { w.Retention = archive.Retention{Bytes: 400} }},
		{"backups have stopped", "2-now | | 1", func(w *week) { w.Backups, w.Bytes = w.Backups[:1], 1 }},
		{"tests have stopped", "2-now | | 1", func(w *week) { w.test(4, "") }},
		{"proven again", "2-now | 2 4 | 5", func(w *week) { w.test(4, ""); w.test(8, "") }},
		{"failed", "2-6 8-now | 2 | 3", func(w *week) { w.test(8, "tables differ") }},
		{"being restored", "2-now | 4 | 1", func(w *week) { w.on(2).InUse = w.Now.Add(-holdEvery) }},
		{"was restored", "2-now | 2 4 | 5", func(w *week) { w.on(2).InUse = w.Now.Add(-holdFor) }},
		{"the first is being made", "| | 0", first(holdEvery)},
		{"interrupted", "| | 6", first(holdFor)},
		{"abandoned", "| 8 | 6", first(abandoned)},
		{"pinned", "2-now | 4 | 5", func(w *week) { w.on(2).Pinned = true }},
		{"pinned, in the oldest file", "2-now | 2 | 3", func(w *week) {
			w.Head[3].Added, w.Head[5].Added = set("4"), set("5-6")
			w.on(4).Pinned, w.on(4).Position = true, binlog.Position{File: fileOf(6), Pos: 4}
		}},
		{"pinned and corrupt", "2-now | 2 4 | 5", func(w *week) { w.Damaged = []Damage{{ID: idOf(3), Pinned: true}} }},
		{"pinned without manifest", "2-now | 2 4 | 5", func(w *week) {
			w.Unfinished = []Unfinished{{ID: idOf(1), Pinned: true}}
		}},
		{"lost piece", "2-now | 2 6 | 3", func(w *week) { w.on(6).Missing = []string{"x"} }},
		{"all lack a piece", "| | 1", func(w *week) { w.Backups, w.on(2).Missing = w.Backups[:1], []string{"x"} }},
		{"all are corrupt", "| | 0", func(w *week) { w.Listing = Listing{Damaged: []Damage{{ID: idOf(3)}}} }},
		{"corrupt", "2-now | 2 4 3 | 5", func(w *week) { w.Damaged = []Damage{{ID: idOf(3)}, {ID: idOf(7)}} }},
		{"locked", "4-now | 2 | 3", func(w *week) { w.on(2).Keys, w.on(6).Keys = []string{"b"}, []string{"b"} }},
		{"gap", "8-now | 2 4 | 5", func(w *week) { w.Unusable = fileOf(6) }},
		{"lost beginning", "4-now | 2 4 | 3", func(w *week) { w.Head = w.Head[2:] }},
		{"lost end", "| 2 4 | 0", func(w *week) { w.Head = w.Head[:1] }},
		{"older cluster", "2-now | 2 | 3", func(w *week) { w.Executed = set("1-5") }},
		{"abandoned transactions", "2-now | 2 | 3", func(w *week) { second(w, set("6"), gtid.Set{}) }},
		{"missing transactions", "2-6 8-now | 2 4 | 5", func(w *week) { second(w, gtid.Set{}, set("7")) }},
		{"import", "2-4 6-now | 2 4 | 5", func(w *week) {
			w.Imports, w.Imported = stream.Imports{{GTIDs: set("5"), Noticed: day(5)}}, set("5")
		}},
	} {
		w := newWeek()
		tc.change(w)
		if got := w.String(); got != tc.want {
			t.Errorf("%s: got %q, want %q", tc.name, got, tc.want)
		}
	}
}

// TestFailedTestLeavesGap: the next night's test does not prove the day whose replay has failed.
func TestFailedTestLeavesGap(t *testing.T) {
	w := newWeek()
	w.test(6, "the replay failed")
	w.test(8, "")
	if got := w.String(); !strings.HasPrefix(got, "2-4 6-now |") {
		t.Errorf("got %s", got)
	}
	w.on(6).Tests = append(w.on(6).Tests, Result{Backup: idOf(6), Restored: idOf(4), Ended: day(9)})
	if got := w.String(); !strings.HasPrefix(got, "2-now |") {
		t.Errorf("after another test: %s", got)
	}
}

func TestSummary(t *testing.T) {
	w := newWeek()
	w.test(6, "")
	for n, want := range map[int]string{8: "false false", 9: "false true", 11: "true true"} {
		if s := w.Judge(w.Binlog).Summary(day(n)); fmt.Sprint(s.Old, s.Untested) != want || s.Failed() {
			t.Errorf("day %d: %+v", n, s)
		}
	}
	weekly := w.Judge(w.Binlog)
	weekly.Overdue = 8 * 24 * time.Hour
	for n, want := range map[int]string{14: "false false", 15: "false true", 17: "true true"} {
		if s := weekly.Summary(day(n)); fmt.Sprint(s.Old, s.Untested) != want {
			t.Errorf("weekly, day %d: %+v", n, s)
		}
	}
	w.Damaged = []Damage{{ID: idOf(9), Tests: []Result{{Ended: day(9), Failure: "it is corrupt"}}}}
	if s := w.Judge(w.Binlog).Summary(w.Now); !s.Failed() || s.Damaged != 1 || s.Limit != "" || s.Proven != day(6) {
		t.Errorf("got %+v", s)
	}
}

// TestStalledReplica: copies of the same old data are fresh only if the source is idle.
func TestStalledReplica(t *testing.T) {
	for next, stalled := range map[time.Time]bool{{}: false, day(3): true} {
		w := newWeek()
		w.Age = 4 * 24 * time.Hour
		for n := 4; n <= 8; n += 2 {
			w.on(n).Committed, w.on(n).Position, w.on(n).Next = day(2), w.on(2).Position, next
		}
		v := w.Judge(w.Binlog)
		s, stays := v.Summary(w.Now), v.Plan(w.Policy, w.Head).Stays
		if s.Old != stalled || s.Newest.Equal(next) != stalled || (stays[idOf(6)] == nil) != stalled ||
			stays[idOf(8)] == nil {
			t.Errorf("stalled %t: got %+v and %v", stalled, s, stays)
		}
	}
}

// TestCorruptBackupHasNoRange: the next backup has passed its test alone.
func TestCorruptBackupHasNoRange(t *testing.T) {
	for restored, want := range map[int]string{8: "2-4 8-now |", 6: "2-4 6-now |"} {
		w := newWeek()
		w.test(6, "corrupt")
		w.test(8, "")
		w.on(6).Tests[0].Corrupt, w.on(8).Tests[0].Restored = true, idOf(restored)
		if got := w.String(); !strings.HasPrefix(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
