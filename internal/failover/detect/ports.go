package detect

import (
	"maps"
	"slices"

	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/port/primaryproxy"
)

// portReport is the report of a node that has primary-listen.
type portReport struct {
	// Checks means that no response passes unchecked. That includes a node that forwards nothing.
	Checks bool `json:"checks"`
	// Exact means that the checks include quick responses: see verdict.Facts.PortWindow.
	Exact bool `json:"exact,omitempty"`
	// Refusal is why the source refuses the session for the checks.
	Refusal string `json:"refusal,omitempty"`
}

// NotePort reports the state of this node's primary-listen. The node must call it at its start, after each change
// of the settings, and at an interval. emergency means that it forwards in an emergency.
func (m *Monitor) NotePort(state primaryproxy.Checks, emergency bool) {
	last, next := m.port.Load(), portReport{Checks: true}
	switch {
	case !state.Forwards:
		if last != nil && last.Refusal != "" { // a failover may lose what has passed before
			return
		}
	case state.Exempt || emergency || !m.fleet.Strict(): // an idle port has no proof that would show the last two
		next = portReport{}
	case state.Refusal != "":
		next = portReport{Refusal: roster.Clip(state.Refusal)}
	}
	next.Exact = !m.fleet.Host.Variables().PrimaryAcceptWindow
	if last == nil || *last != next {
		m.port.Store(&next)
		m.cfg.ReportNow()
	}
}

// portWindow returns verdict.Facts.PortWindow.
func (m *Monitor) portWindow() bool {
	for node, r := range m.ports.All() {
		if r != nil && !r.Exact && node != m.cfg.Name {
			return true
		}
	}
	return m.fleet.Host.Variables().PrimaryAcceptWindow
}

// uncheckedPorts returns verdict.Facts.Ports. A node without a fresh report is down, or has no majority. So it
// forwards nothing. scarce is why the source will refuse the session that a port opens for its first client.
func (m *Monitor) uncheckedPorts(scarce string) (unchecked []verdict.Port) {
	all := m.ports.All()
	if own := m.port.Load(); own != nil {
		all[m.cfg.Name] = own
	}
	strict := len(all) > 0 && m.fleet.Strict() // otherwise, a port that opens now checks nothing
	for _, node := range slices.Sorted(maps.Keys(all)) {
		switch r := all[node]; {
		case r == nil:
		case scarce != "" && strict:
			unchecked = append(unchecked, verdict.Port{Node: node, Refusal: scarce})
		case !r.Checks || !strict:
			unchecked = append(unchecked, verdict.Port{Node: node, Refusal: r.Refusal})
		}
	}
	return unchecked
}

// textOf returns the text of a server's first finding with a code, or "".
func textOf(findings []health.Finding, id, server string) string {
	for _, f := range findings {
		if f.ID == id && f.Server == server {
			return f.Text
		}
	}
	return ""
}
