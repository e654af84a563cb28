package webhook

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/check"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive/backups"
	"kingbus/test/kit/need"
)

// TestLevels: the worst level that a site gets, and whether it keeps its heartbeat.
func TestLevels(t *testing.T) {
	gaps := func(days ...int) func(*world) {
		return func(w *world) {
			a := w.view.Archive
			a.Missing = slices.Grow(a.Missing, len(days))[:len(days)]
			for i, ago := range days {
				a.Missing[i].To = time.Now().AddDate(0, 0, -ago)
			}
		}
	}
	archive := func(s backups.Summary) func(*world) { return func(w *world) { w.view.Archive.Backups = &s } }
	for name, tc := range map[string]struct {
		change func(*world)
		level  string
		beats  bool
	}{
		"no backups":       {archive(backups.Summary{}), info, true},
		"vanished backups": {archive(backups.Summary{Gone: time.Now()}), critical, false},
		"failed backup":    {archive(backups.Summary{Failures: []backups.Failure{{}}}), warning, true},
		"old gap":          {gaps(8), info, true},
		"new gap":          {gaps(8, 1), critical, true},
		"corrupt log":      {func(w *world) { w.corrupt = "n2" }, critical, false},
		"corrupt server": {func(w *world) {
			w.view.Facts.Findings = []health.Finding{{ID: health.SuspectedCorruption, Server: "db2"}}
		}, warning, true},
		"a setting during an installation": {func(w *world) {
			f := health.Finding{ID: health.OtherSettings, Server: "db2", Goals: []health.Goal{health.Failover}}
			w.view.Facts.Findings = []health.Finding{f}
		}, warning, true},
		"no failover": {func(w *world) {
			w.view.Facts.Auto, w.view.Summary.Failover.Code = true, verdict.FailoverBlocked
		}, warning, false},
		"no archiving": {func(w *world) { w.view.Archive.Error = "denied" }, warning, false},
		"no upkeep": {func(w *world) {
			w.view.Archive.Error, w.view.Archive.Upkeep = "denied", true
		}, warning, true},
		"no semi-sync": {func(w *world) {
			w.view.Facts.Auto, w.view.Acknowledges, w.view.Summary.Loss.Code = false, false, verdict.LossPossible
			for _, id := range []string{health.SemiSyncPlugin, health.SemiSyncOff, "sync_binlog"} {
				f := health.Finding{ID: id, Server: "db1", Goals: []health.Goal{health.NoLoss, health.Failover}}
				w.view.Facts.Findings = append(w.view.Facts.Findings, f)
			}
		}, info, true},
	} {
		run(t, func(w *world) {
			tc.change(w)
			w.pass(6 * time.Minute)
			n := w.nodes[0]
			if beats := time.Now().Before(
				n.beat.due.Add(lookEvery),
			); beats != tc.beats ||
				n.told.Open[0].Level != tc.level {
				t.Errorf("%s: got %v, and the heartbeat is %v", name, n.told.Open, beats)
			}
		})
	}
}

// TestCorruptLog: the check of each node shows it, also in a cluster without notifications.
func TestCorruptLog(t *testing.T) {
	run(t, func(w *world) {
		for _, n := range w.nodes {
			n.cfg.Address = new(config.Config).ReadURL
		}
		for _, w.corrupt = range []string{"n2", ""} {
			w.expect(2 * lookEvery)
			for i := range w.nodes {
				got := ""
				for _, f := range check.OfCluster(w.viewOf(i).Cluster).Warnings {
					if f.ID == logCorrupt && f.Level == critical {
						got += f.Name
					}
				}
				if got != w.corrupt {
					t.Errorf("node %d: got %q, want %q", i, got, w.corrupt)
				}
			}
		}
	})
}

// TestRowsDiffer: the finding is sent, and a server that stops answering does not end it.
func TestRowsDiffer(t *testing.T) {
	run(t, func(w *world) {
		w.view.Facts.Findings = []health.Finding{health.Difference{ID: "a"}.Finding("db2", false, false)}
		w.expect(3*lookEvery, "began rows_differ db2")
		w.view.Facts.Findings = []health.Finding{health.Unreachable("db2", "refused")}
		w.pass(long)
		differs := func(c condition) bool { return c.Code == health.RowsDiffer }
		if open := w.nodes[0].told.Open; !slices.ContainsFunc(open, differs) {
			t.Errorf("got %v", open)
		}
	})
}

// TestShortSuspicions: comparisons that end within five minutes send nothing, however many there are.
func TestShortSuspicions(t *testing.T) {
	run(t, func(w *world) {
		suspect := []health.Finding{{ID: health.SuspectTables, Server: "db2"}}
		for range 3 {
			w.view.Facts.Findings = suspect
			w.expect(5 * time.Minute)
			w.view.Facts.Findings = nil
			w.expect(3 * lookEvery)
		}
		w.view.Facts.Findings = suspect
		w.expect(6*time.Minute, "began suspect_tables db2")
	})
}

func TestNamesFromFields(t *testing.T) {
	run(t, func(w *world) {
		w.record(journal.FailoverDone, "db1 was replaced")
		w.view.Events[1].Servers = []string{"db2", "a:1", secret}
		w.expect(2*lookEvery, "event failover_done db2 db1")
	})
}

// TestLargeMessage: each item arrives once and in order, even if the leader moves between the parts.
func TestLargeMessage(t *testing.T) {
	run(t, func(w *world) {
		w.refuse(func(m Message) bool { return len(m.Items) > 3 })
		var want []string
		for i := range maxItems {
			name := fmt.Sprint("db", i)
			w.view.Names[name], want = name, append(want, "event server_rejoined "+name)
			w.record(journal.ServerRejoined, name)
		}
		w.view.Summary.Writes.Code = verdict.WritesBlocked
		w.pass(6 * lookEvery)
		w.leader = "n1"
		w.expect(long, append(want, "began writes_blocked")...)
	})
}

func TestRefusedItem(t *testing.T) {
	run(t, func(w *world) {
		w.refuse(func(m Message) bool { return strings.Contains(m.Text, "rewind_done") })
		for _, kind := range []journal.Kind{journal.FailoverDone, journal.RewindDone, journal.ServerRejoined} {
			w.record(kind, "")
		}
		w.expect(long, "event failover_done", "event server_rejoined", "began notify_fails n0")
		w.expect(long, "ended notify_fails n0")
	})
}

// TestRefusedFormat: if the chat refuses everything, the heartbeat stays off until a test is accepted.
func TestRefusedFormat(t *testing.T) {
	need.RaceInSoak(t)
	run(t, func(w *world) {
		w.refuse(func(Message) bool { return true })
		w.record(journal.FailoverDone, "")
		w.expect(long)
		if calls := w.expect(2 * long); len(calls) > 0 {
			t.Errorf("got %v", calls)
		}
		w.refuse(nil)
		if _, err := w.nodes[0].Test(w.t.Context()); err != nil {
			t.Error(err)
		}
		w.expect(long, "event test", "ended notify_fails n0")
	})
}

// TestSecondGap: a gap stays for good, and must not hide one that appears more than a week later.
func TestSecondGap(t *testing.T) {
	need.RaceInSoak(t)
	run(t, func(w *world) {
		a := w.view.Archive
		for i := range 2 {
			a.Missing = slices.Grow(a.Missing, 1)[:i+1]
			a.Missing[i].To = time.Now()
			w.expect(long, "began archive_gaps")
			a.Missing[i].To = time.Now().AddDate(0, 0, -8)
			w.expect(long)
			w.leader = "n1"
		}
	})
}
