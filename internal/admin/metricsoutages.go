package admin

import (
	"kingbus/internal/admin/api"
	"kingbus/internal/raftlog/journal"
)

// outages sends the metrics of past changes of the source and the leader.
func (m *scrape) outages() {
	m.gauges("failover_last_timestamp_seconds",
		"When a failover last replaced the source; 0 if `kingbus events` lists none.", nil,
		func(give giver) { give(unix(newest(m.s.journal(), journal.FailoverDone).Time)) })
	var unplanned uint64
	if count := m.s.cfg.Unplanned; count != nil {
		unplanned = count()
	}
	m.counter("raft_unplanned_leaderships_total", "How often this node became the leader because of a fault. "+
		"Transfers by an operator, by the placement, or at a stop do not count.", float64(unplanned))
}

// needsFailover reports whether this node leads, and may not or cannot replace a lost source. Later attempts keep
// the last error, so the result stays the same during an outage.
func needsFailover(st api.Status) bool {
	f := factsOf(st.Source)
	failed := f.Waiting != nil && (f.Waiting.Failed || f.Waiting.Error != "")
	lost := !f.Linked && (!f.Stopped || f.Switching)
	return st.Source.NeedsFailover || st.Node.Leader && f.Auto && lost && failed
}
