package webhook

import (
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/raftlog/journal"
)

// TestMaintenance: a machine that is away for long raises nothing until its time limit, but another one does.
func TestMaintenance(t *testing.T) {
	run(t, func(w *world) {
		w.view.Maintenance = roster.Maintenance{Node: "n2", Servers: []string{"db2"}, Until: time.Now().Add(time.Hour)}
		w.nodes[2], w.view.Facts.Auto, w.view.Summary.Failover.Code = nil, true, verdict.FailoverBlocked
		down := func(server string) health.Finding { return health.Finding{ID: "not_inspected", Server: server} }
		w.view.Facts.Findings = []health.Finding{down("db2")}
		if calls := w.expect(20*time.Minute, "began maintenance"); calls["/beat"] != 20 {
			t.Errorf("got %v", calls)
		}
		w.view.Facts.Findings = append(w.view.Facts.Findings, down("db3"))
		w.expect(30*time.Minute, "began not_inspected db3")
		w.expect(20*time.Minute, "began failover_blocked", "began node_down n2", "began not_inspected db2")
		if calls := w.expect(long); calls["/beat"] > 0 {
			t.Errorf("after the time limit: got %v", calls)
		}
	})
}

// TestPlannedRestart: during a pause of the failover, only a clean stop that is short raises nothing.
func TestPlannedRestart(t *testing.T) {
	alarm := []string{"event failover_declined", "began writes_blocked"}
	for _, c := range []struct {
		ending verdict.Ending
		away   time.Duration
		want   []string
	}{
		{verdict.EndRead, 90 * time.Second, nil},
		{verdict.EndRead, 3 * time.Minute, alarm},
		{verdict.EndCrash, 90 * time.Second, alarm},
	} {
		run(t, func(w *world) {
			f, writes := &w.view.Facts, &w.view.Summary.Writes.Code
			f.Pause, f.Linked, f.Ending, *writes = time.Hour, false, c.ending, verdict.WritesBlocked
			w.record(journal.FailoverDeclined, "")
			for ; f.Ended < c.away-lookEvery; f.Ended += lookEvery {
				w.pass(lookEvery)
			}
			w.expect(0, c.want...)
			f.Pause, f.Linked, f.Ending, f.Ended, *writes = 0, true, verdict.EndUnknown, 0, verdict.WritesFree
			w.record(journal.SourceBack, "")
			if c.want == nil {
				w.expect(long)
			}
		})
	}
}

// TestNamesVariable: the operator who has just changed a variable recognizes it.
func TestNamesVariable(t *testing.T) {
	var v View
	v.Facts.Findings = []health.Finding{{ID: health.OtherSettings, Server: "r1", Variable: "sql_mode"}}
	m := newMessage(v, []Item{{Kind: began, Level: warning, Code: health.OtherSettings, Names: []string{"r1"}}}, 0)
	if !strings.Contains(m.Text, "`other_settings` `r1` `sql_mode`:") {
		t.Errorf("got %s", m.Text)
	}
}
