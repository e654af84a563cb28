package detect

import (
	"context"
	"sync/atomic"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/raftlog/meta"
)

// surveyEvery is the time between two checks of the servers that could replace the source. A change of
// the settings causes one within a second.
const surveyEvery = 10 * time.Second

// survey runs on the leader. It reports the findings of the servers, and which one a failover would choose. With
// kingbus_failover=follow, it reports why kingbus follows none of the servers that accept writes.
func (m *Monitor) survey(ctx context.Context) {
	var source mysqlctl.Server
	set := func(s fleet.Survey) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.surveys.findings.Store(new(reported(s.Findings)))
		m.surveys.alternatives.Store(&s.Alternatives)
		if s.Likely == nil {
			m.surveys.backlog.Store(nil)
		}
		if m.own.UUID == source.UUID {
			m.own.Unimported, m.own.Candidate, m.own.NoCandidate = s.Unimported, s.Candidate, roster.Clip(s.None)
		}
	}
	defer set(fleet.Survey{})
	var revision uint64
	var next time.Time
	var wasRefused bool
	for notify.Pause(ctx, notify.Next(time.Second)) {
		now, managed := m.fleet.Now(), false
		refused := m.fleet.Host.Link().Refusal != "" // the advice for a refusal depends on the other servers
		if now.Unchanged(revision) && refused == wasRefused && time.Now().Before(next) {
			continue
		}
		revision, wasRefused, next = now.Revision, refused, time.Now().Add(surveyEvery)
		if source, managed = m.fleet.LastSource(); !managed || now.Switching() {
			set(fleet.Survey{})
			continue
		}
		s := m.fleet.Survey(ctx, source)
		set(s)
		m.fleet.EndWait(ctx, now, source, s.Likely)
		if s.Likely != nil {
			m.surveys.noteBacklog(ctx, m.fleet, *s.Likely)
		}
		if s.None != "" || !m.fleet.Host.Link().Followed { // a new replica needs a moment to connect
			next = time.Now().Add(surveyEvery / 5)
		}
	}
}

// Alternatives returns those of the last survey if this node leads.
func (m *Monitor) Alternatives() fleet.Alternatives {
	a := *m.surveys.alternatives.Load()
	f := m.Facts()
	a.Automatic, a.Manual = verdict.ShortSource(f, *m.shortDoubt.Load())
	a.Despite = f.DespiteFlag()
	return a
}

// reportedFinding is a health.Finding in the leader's report. It has no fix.
type reportedFinding struct {
	ID      string        `json:"id"`
	Server  string        `json:"server"`
	Goals   []health.Goal `json:"goals,omitempty"`
	Text    string        `json:"text"`
	Unknown bool          `json:"unknown,omitempty"`
	// Variable is the one that differs in health.OtherSettings.
	Variable string `json:"variable,omitempty"`
}

// maxReported limits the findings in a report.
const maxReported = 48

func reported(findings health.Findings) (out []reportedFinding) {
	for _, f := range findings.Open().Without(health.Remark) {
		out = append(out, reportedFinding{f.ID, f.Server, f.Goals, roster.Clip(f.Text), f.Unknown, f.Variable})
	}
	return out[:min(len(out), maxReported)]
}

// surveys has the results of the leader's last survey, on each node.
type surveys struct {
	leaders  meta.Section[[]reportedFinding]
	backlogs meta.Section[*backlogReport]
	// These are set while this node leads.
	findings     atomic.Pointer[[]reportedFinding]
	backlog      atomic.Pointer[backlogReport]
	alternatives atomic.Pointer[fleet.Alternatives]
}

func newSurveys(reports *meta.Reports) *surveys {
	s := &surveys{
		leaders:  meta.NewSection[[]reportedFinding](reports, "findings"),
		backlogs: meta.NewSection[*backlogReport](reports, "backlog"),
	}
	s.findings.Store(new([]reportedFinding))
	s.alternatives.Store(new(fleet.Alternatives))
	s.leaders.Report(s.ownFindings)
	s.backlogs.Report(s.backlog.Load)
	return s
}

func (s *surveys) ownFindings() []reportedFinding { return *s.findings.Load() }

// knownFindings returns the findings of the leader's last survey.
func (s *surveys) knownFindings() (out []health.Finding) {
	list := s.ownFindings()
	for _, other := range s.leaders.All() {
		if list == nil { // the report of an old leader stays for a while
			list = other
		}
	}
	for _, f := range list {
		out = append(out, health.Finding{
			ID: f.ID, Server: f.Server, Goals: f.Goals, Text: f.Text, Unknown: f.Unknown, Variable: f.Variable,
		})
	}
	return out
}
