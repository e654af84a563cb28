package webhook

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/check"
	"kingbus/internal/health"
	"kingbus/internal/health/severity"
	"kingbus/internal/health/verdict"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/journal"
)

// View is what a node knows at one moment.
type View struct {
	check.Cluster
	ID    uint64 // of the cluster
	Leads bool
	// Joining means that the node waits for its cluster or fetches the log, so it needs no leader yet.
	Joining bool
	Events  []journal.Numbered
	// Names has the name of each managed server, by its name and by its address.
	Names map[string]string
	// Disk and Certificates are those of this node.
	Disk         api.Disk
	Certificates []api.Certificate
}

// sourceName returns "" without a leader, because other nodes may have replaced the source.
func (v View) sourceName() string {
	if v.Leaderless {
		return ""
	}
	return cmp.Or(v.Names[v.Source], v.Source)
}

// nextEvent returns the number that the next event gets.
func (v View) nextEvent() uint64 {
	if len(v.Events) == 0 {
		return 0
	}
	return v.Events[len(v.Events)-1].Number + 1
}

// subject identifies a finding, or a part of the verdict.
type subject struct {
	Code   string `json:"code"`
	Server string `json:"server,omitempty"`
	Name   string `json:"name,omitempty"` // of a node or a slot
}

type condition struct {
	subject
	Level string `json:"level"`
}

const (
	noLeader        = "no_leader"
	logCorrupt      = "log_corrupt"
	diskLow         = "node_disk_low"
	certificateEnds = "node_certificate_expires"
)

// The limits for what runs out. The first two are those of the alerts for Prometheus.
const (
	certificateNotice = 21 * 24 * time.Hour
	lowReserves       = 4
	enoughSpace       = 50 << 30 // even if it is less than a tenth of the disk
)

// ofNode returns a condition of this node.
func (v View) ofNode(code string) condition {
	return condition{subject{Code: code, Name: v.Node}, severity.Of(code).Level}
}

// runningOut returns what will stop this node, unless an operator acts in time.
func (v View) runningOut() (out []condition) {
	if d := v.Disk; d.Error == "" && d.Free < max(min(d.Total/10, enoughSpace), lowReserves*d.Reserve) {
		out = append(out, v.ofNode(diskLow))
	}
	endsSoon := func(c api.Certificate) bool { return time.Until(c.NotAfter) < certificateNotice }
	if slices.ContainsFunc(v.Certificates, endsSoon) {
		out = append(out, v.ofNode(certificateEnds))
	}
	return out
}

// conditions returns what is wrong now.
func (v View) conditions() (out []condition) {
	if v.Joining {
		return nil
	}
	if v.Leaderless {
		return []condition{v.ofNode(noLeader)}
	}
	out = v.verdicts()
	for _, f := range append(check.List(v.Cluster), v.Facts.Findings...) {
		if isSent(f) {
			out = append(out, condition{subject{f.ID, f.Server, f.Name}, severity.LevelOf(f)})
		}
	}
	// Of several findings with one subject, such as an old gap and a new one, the first one counts.
	slices.SortStableFunc(out, func(a, b condition) int { return rank(b.Level) - rank(a.Level) })
	return append(out, v.runningOut()...)
}

// verdicts returns the conditions that are no findings. A cluster without a source has none.
func (v View) verdicts() (out []condition) {
	if v.Source == "" {
		return nil
	}
	add := func(present bool, code string) {
		if present {
			out = append(out, condition{subject{Code: code}, severity.Of(code).Level})
		}
	}
	s := v.Summary
	add(s.Loss.Code == verdict.LossPossible || s.Loss.Code == verdict.LossUnknown, "loss_"+string(s.Loss.Code))
	if len(out) > 0 && (!v.Facts.Auto || v.Facts.AcceptLoss) { // such a cluster may be asynchronous on purpose
		out[0].Level = info
	}
	add(s.Writes.Code != verdict.WritesFree, "writes_"+string(s.Writes.Code))
	add(v.Facts.Auto && v.Facts.Pause == 0 && s.Failover.Code != verdict.FailoverReady,
		"failover_"+string(s.Failover.Code))
	add(v.Archive != nil && v.Archive.Backups != nil && !v.Archive.Backups.Any(), "no_backup")
	return out
}

// outage returns the code of a lasting condition that stops the heartbeat, or "". A heartbeat that has stopped cannot
// report the next outage, so it goes on while the site does all that its operator has turned on.
func (v View) outage(open []condition) string {
	lost := v.verdicts()
	for _, f := range check.Losses(v.Cluster) {
		lost = append(lost, condition{subject{f.ID, f.Server, f.Name}, severity.LevelOf(f)})
	}
	for _, c := range open {
		if i := index(lost, c.subject); c.Level != info && i >= 0 && lost[i].Level != info {
			return c.Code
		}
	}
	return ""
}

// isSent reports whether the webhook gets a finding.
func isSent(f health.Finding) bool {
	inVerdict := f.ID == "writes_blocked" || f.ID == "verdict_failover"
	onlyCDC := f.About == "" && slices.Equal(f.Goals, []health.Goal{health.CDC}) // most clusters have no such client
	return !f.Unknown && !inVerdict && !onlyCDC
}

// passing reports whether a condition is due to suspect tables, whose comparison usually ends it by itself.
func (v View) passing(s subject) bool {
	return s.Code == health.SuspectTables || s.Code == health.UnverifiedCopy ||
		s.Code == "loss_unknown" && v.Facts.Linked && len(v.Facts.Suspect) > 0
}

// hides reports whether the node cannot see a condition now. Its absence is then not its end.
func (v View) hides(s subject) bool {
	down := func(m cluster.MemberStatus) bool { return m.Name == s.Name && !m.Self && !m.Up }
	unread := func(f health.Finding) bool {
		return f.Server == s.Server && (f.ID == "not_inspected" || f.ID == s.Code)
	}
	switch {
	case v.Leaderless, v.Joining, slices.ContainsFunc(v.Members, down):
		return true
	case s.Server != "":
		return !v.Facts.Linked || v.Facts.Unseen || v.SwitchStep != "" || slices.ContainsFunc(v.Facts.Findings, unread)
	case s.Code == "writes_blocked":
		return v.Summary.Writes.Code == verdict.WritesUnknown
	case s.Code == "loss_possible":
		return v.Summary.Loss.Code == verdict.LossUnknown
	case s.Code == "failover_blocked":
		return v.Facts.Auto && v.Summary.Failover.Code != verdict.FailoverReady
	case s.Code == "no_backup", s.Code == "backups_gone", strings.HasPrefix(s.Code, "backup_"):
		return v.Archive != nil && v.Archive.Backups == nil
	}
	return false
}
