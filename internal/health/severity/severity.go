// Package severity says how grave each finding, verdict and event is. The status, `kingbus check` and the webhook
// read its table, and a test compares the alerts for Prometheus with it.
package severity

import (
	"slices"
	"time"

	"kingbus/internal/health"
)

// The levels.
const (
	Info     = "info"
	Warning  = "warning"
	Critical = "critical"
)

// Row describes one code.
type Row struct {
	Code, Level string
	// Text is one sentence for a person who sees only the code and the names beside it.
	Text string
}

func find(code string, tables ...[]Row) (Row, bool) {
	for _, rows := range tables {
		if i := slices.IndexFunc(rows, func(r Row) bool { return r.Code == code }); i >= 0 {
			return rows[i], true
		}
	}
	return Row{}, false
}

// Of returns the row of a finding or a verdict. An unknown code, which a newer node may report, counts as a fault.
func Of(code string) Row {
	if r, known := find(code, clusterRows, roleRows, serverRows); known {
		return r
	}
	return Row{code, Warning, "a node with a newer version of kingbus reports a problem"}
}

// OfEvent returns the row for a kind of event. It returns false if such events are not sent.
func OfEvent(kind string) (Row, bool) { return find(kind, eventRows) }

// LevelOf returns the level in the row of a finding, or Info for a case that is mild, accepted or only a remark.
func LevelOf(f health.Finding) string {
	_, byRole := find(f.ID, roleRows)
	hindersFailover := f.Concerns(health.Failover) && !f.Concerns(health.NoLoss)
	if f.Mild || f.Accepted || f.Intended || f.Has(health.Remark) || byRole && !hindersFailover {
		return Info
	}
	return Of(f.ID).Level
}

// Delay returns how long a condition must last before it is sent.
func Delay(code, level string) time.Duration {
	switch code {
	case "backup_failed", "compare_failed", health.SuspectedCorruption, health.RowsDiffer: // none passes by itself
		return 0
	case "writes_blocked", "writes_unknown", "loss_possible", "no_leader":
		if level == Critical {
			return 30 * time.Second
		}
	}
	return 5 * time.Minute // enough for a reboot
}
