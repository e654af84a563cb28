package switchover

import (
	"context"
	"strings"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/settings/variable"
)

// surveyEvery is the time between two checks of the servers that could replace the source. A change of
// the settings causes one within a second.
const surveyEvery = 10 * time.Second

// survey runs on the leader. It reports the findings of the servers, and which one a failover would choose. With
// kingbus_failover=follow, it reports why kingbus follows none of the servers that accept writes.
func (m *Monitor) survey(ctx context.Context) {
	var source mysqlctl.Server
	set := func(s surveyed) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.findings = s.findings
		if s.likely == nil {
			m.backlog.Store(nil)
		}
		if m.own.UUID == source.UUID {
			m.own.Unimported, m.own.Candidate, m.own.NoCandidate = s.unimported, s.candidate, clip(s.none)
		}
	}
	defer set(surveyed{})
	var revision uint64
	var next time.Time
	for notify.Pause(ctx, notify.Next(time.Second)) {
		now, managed := m.fleet.Now(), false
		if now.Revision == revision && time.Now().Before(next) {
			continue
		}
		revision, next = now.Revision, time.Now().Add(surveyEvery)
		if source, managed = m.fleet.LastSource(); !managed || now.Switching() {
			set(surveyed{})
			continue
		}
		s := m.fleet.survey(ctx, source)
		set(s)
		if s.likely != nil {
			m.backlog.Store(m.fleet.measureBacklog(ctx, *s.likely))
		}
		if s.none != "" || !m.fleet.Host.Link().Followed { // a new replica needs a moment to connect
			next = time.Now().Add(surveyEvery / 5)
		}
	}
}

// surveyed is the result of one survey. watchReport describes the fields.
type surveyed struct {
	candidate, none, unimported string
	findings                    []reportedFinding
	// likely is the server that a failover would try, even if it is far behind. It may be nil.
	likely *Listed
}

func (f *Fleet) survey(ctx context.Context, source mysqlctl.Server) (s surveyed) {
	r, ofSource := f.polling(), sourceParts
	if link := f.Host.Link(); !link.Followed || link.silent() { // the result must not wait for a lost source
		ofSource = 0
	}
	list, _ := r.lookAll(ctx, ofSource, replicaParts) // the Runner logs the error
	r.judgeAll(ctx, list)
	_ = r.rememberShutOut(ctx, list, source.Name) // the next survey tries again
	var replicas []Listed
	var hindered health.Findings
	for _, l := range list {
		if l.err != nil && l.Name != source.Name {
			l.Findings = health.Findings{health.Unreachable(l.Name, l.Error)}
		}
		if l.Name == source.Name { // the verdict has its own rules for a bypass
			hindered = l.Findings.With(health.ClaimFailover).Without(health.Bypass)
			s.findings = append(reported(l.Findings), s.findings...)
		} else {
			replicas, s.findings = append(replicas, l), append(s.findings, reported(l.Findings)...)
		}
	}
	s.unimported, s.findings = r.unimported(replicas), s.findings[:min(len(s.findings), maxReported)]
	candidate, err := r.best(replicas, health.Unfit)
	tried, _ := r.best(replicas, health.BlocksFailover) // "" after an error
	mode := f.Host.Variables().Failover
	for i, l := range replicas {
		if l.Name == tried && mode != variable.FailoverFollow {
			s.likely = &replicas[i]
		}
	}
	switch {
	case mode == variable.FailoverFollow:
		_, s.none, _ = f.promoted(ctx) // the Runner logs the error
	case err != nil:
		s.none = strings.ReplaceAll(err.Error(), "\n", "; ")
		if s.likely != nil && mode == variable.FailoverAuto {
			s.candidate, s.none = tried, tried+": "+s.likely.Findings.With(health.Unfit).Line()
		}
	case mode == variable.FailoverAuto && len(hindered) > 0:
		s.candidate, s.none = candidate, source.Name+": "+hindered.Line()
	default:
		s.candidate = candidate
	}
	return s
}

// reportedFinding is a health.Finding in the leader's report. It has no fix.
type reportedFinding struct {
	ID      string        `json:"id"`
	Server  string        `json:"server"`
	Goals   []health.Goal `json:"goals,omitempty"`
	Text    string        `json:"text"`
	Unknown bool          `json:"unknown,omitempty"`
}

// maxReported limits the findings in a report.
const maxReported = 48

func reported(findings health.Findings) (out []reportedFinding) {
	for _, f := range findings.Open().Without(health.Remark) {
		out = append(out, reportedFinding{f.ID, f.Server, f.Goals, clip(f.Text), f.Unknown})
	}
	return out
}

func (m *Monitor) ownFindings() []reportedFinding {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.findings
}

// knownFindings returns the findings of the leader's last survey.
func (m *Monitor) knownFindings() (out []health.Finding) {
	list := m.ownFindings()
	for _, other := range m.leaders.All() {
		if list == nil { // the report of an old leader stays for a while
			list = other
		}
	}
	for _, f := range list {
		out = append(out, health.Finding{ID: f.ID, Server: f.Server, Goals: f.Goals, Text: f.Text, Unknown: f.Unknown})
	}
	return out
}
