package check

import (
	"slices"
	"time"

	"kingbus/internal/health"
)

// maintenance adds the machine that may restart now.
func (f *findings) maintenance(c Cluster) {
	if m := c.Maintenance; m.Node != "" {
		f.warn(health.Finding{
			ID: "maintenance",
			Text: "the machine of node " + m.Node + " is in maintenance since " + m.Began.UTC().Format(time.RFC3339) +
				", so it gets no role, and no other machine may restart",
			Next: "that ends once it has restarted and caught up, or with `kingbus maintenance --end` there",
		})
	}
}

// Expects reports whether a maintenance explains a finding or a verdict, so that it raises no alert. server and name
// are those of health.Finding. What concerns the data of the machine is never expected.
func (c Cluster) Expects(code, server, name string) bool {
	m := c.Maintenance
	switch {
	case m.Quiet() == 0, code == "log_corrupt", code == health.RowsDiffer, code == health.SuspectedCorruption:
		return false
	case code == "verdict_failover", code == "failover_blocked", code == "failover_unknown":
		return len(m.Servers) > 0
	}
	return name == m.Node || slices.Contains(m.Servers, server) && server != c.Facts.Source
}
