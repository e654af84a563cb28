package admin

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"kingbus/internal/admin/check"
	"kingbus/internal/base/formats"
	"kingbus/internal/failover/roster"
	"kingbus/internal/raftlog/meta"
)

// TestCompareTimer: a run that fails, and runs that cease, are among the findings that the webhook gets.
func TestCompareTimer(t *testing.T) {
	const day = 24 * time.Hour
	c := newComparing(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	run := func(machine, failure string, ago time.Duration) {
		outcome := roster.CompareRun{Machine: machine, Every: 156 * 3600, Error: failure}
		must(c.store.RecordCompareRun(t.Context(), outcome, time.Now().Add(-ago)))
	}
	byHand := func(ago time.Duration) {
		result := roster.Result{Source: "a", Replica: "b", Counts: roster.Counts{Full: true}}
		must(c.store.RecordComparison(t.Context(), result, time.Now().Add(-ago)))
	}
	post := func(path, body string) {
		t.Helper()
		w := send(c.server, "POST", "/api/v1/"+path, "application/json", body)
		if w.Code >= http.StatusMultipleChoices {
			t.Fatalf("%s: %d %s", path, w.Code, w.Body)
		}
	}
	has := func(when string, want ...string) {
		t.Helper()
		var got []string
		for _, f := range check.List(c.server.View().Cluster) {
			if f.ID == roster.CompareFailed || f.ID == roster.CompareOverdue {
				got = append(got, f.ID)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", when, got, want)
		}
	}
	byHand(100 * day)
	has("without a timer")
	run("db1", "", 8*day)
	has("a day late")
	run("db1", "", 9*day)
	has("after the timers have stopped", roster.CompareOverdue)
	post("comparisons/runs", `{"machine": "db1", "every": 561600, "error": "Access denied"}`)
	has("after a failure", roster.CompareFailed, roster.CompareOverdue)
	run("r1", "", 0)
	has("after a good run elsewhere", roster.CompareFailed)
	run("db1", "", 0)
	has("after the repair")
	run("db1", "Access denied", 10*day)
	run("r1", "", 0)
	has("long after the loss of that machine")
	run("db1", "Access denied", 0)
	byHand(0)
	has("after a full comparison")
	run("db1", "", 9*day)
	post("accepted-findings", `{"id": "compare_overdue"}`)
	has("after the acceptance")
	must(c.store.Update(t.Context(), func(*roster.Roster) (roster.Change, error) {
		m := roster.Maintenance{Node: "db1", Until: time.Now().Add(time.Hour)}
		return roster.Change{formats.MaintenanceKey: meta.Encode(m)}, nil
	}))
	run("r1", "unexpected EOF", 0)
	has("after a run that a maintenance has interrupted")
}
