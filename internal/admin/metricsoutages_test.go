package admin

import (
	"strings"
	"testing"
	"time"

	"kingbus/internal/health/verdict"
	"kingbus/internal/raftlog/journal"
)

func TestFailedAttemptsNeedFailover(t *testing.T) {
	type facts = verdict.Facts
	failed, again := &verdict.Waiting{Failed: true}, &verdict.Waiting{Error: "db2 does not respond"}
	for name, c := range map[string]struct {
		facts facts
		want  string
	}{
		"the first attempt":       {facts{Auto: true, Waiting: &verdict.Waiting{}}, "0"},
		"it has failed":           {facts{Auto: true, Waiting: failed}, "1"},
		"the next attempt":        {facts{Auto: true, Waiting: again}, "1"},
		"after its fence":         {facts{Auto: true, Waiting: again, Stopped: true, Switching: true}, "1"},
		"the source is back":      {facts{Auto: true, Waiting: again, Linked: true}, "0"},
		"an operator has stopped": {facts{Auto: true, Waiting: failed, Stopped: true}, "0"},
		"failover is off":         {facts{Waiting: failed}, "0"},
	} {
		st := sample()
		st.Node.Leader, st.Source.Facts = true, &c.facts
		page := get(newServer(t, st, exporter{}), "/metrics").Body.String()
		if !strings.Contains(page, "\nkingbus_source_needs_failover "+c.want) {
			t.Errorf("%s: the metric is not %s", name, c.want)
		}
	}
}

// TestLastFailover: neither a failed attempt nor a switchover counts.
func TestLastFailover(t *testing.T) {
	s := newServer(t, sample(), exporter{})
	s.cfg.Events = func() []journal.Event {
		return []journal.Event{
			{Kind: journal.FailoverDone, Time: time.Unix(70, 0)},
			{Kind: journal.FailoverFailed, Time: time.Unix(80, 0)},
			{Kind: journal.SwitchoverDone, Time: time.Unix(90, 0)},
		}
	}
	const want = "\nkingbus_failover_last_timestamp_seconds 70\n"
	if !strings.Contains(get(s, "/metrics").Body.String(), want) {
		t.Errorf("the metrics lack %q", want)
	}
}
