package fleet

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/settings/variable"
)

// Survey is the result of one survey.
type Survey struct {
	// These are Candidate, NoCandidate and Unimported of verdict.Facts.
	Candidate, None, Unimported string
	// Findings has those of the source first.
	Findings health.Findings
	// Likely is the server that a failover would try, even if it is far behind. It may be nil.
	Likely       *Listed
	Alternatives Alternatives
}

// Survey judges all servers, and predicts the choice of a failover.
func (f *Fleet) Survey(ctx context.Context, source mysqlctl.Server) (s Survey) {
	r, ofSource, before := f.Polling(), sourceParts, f.Now()
	if link := f.Host.Link(); !link.Followed || link.Silent() { // the result must not wait for a lost source
		ofSource = 0
	}
	list, _ := r.lookAll(ctx, ofSource, replicaParts) // the leader logs the error
	r.judgeAll(ctx, list)
	r.markFiltered(ctx, list)
	f.Syncs().noteAllRelaxed(ctx, r, list)
	f.noteSettings(ctx, list)
	stamping, cancel := context.WithTimeout(ctx, CheckTime)
	_ = f.Store.StampWrong(stamping)
	cancel()
	_ = f.rememberShutOut(ctx, list, source.Name) // the next survey tries again
	f.rememberLacks(ctx, before, list)
	var replicas []Listed
	var hindered health.Findings
	for _, l := range list {
		if l.err != nil && l.Name != source.Name {
			l.Findings = health.Findings{health.Unreachable(l.Name, l.Error)}
		}
		if l.Name == source.Name { // the verdict has its own rules for a bypass
			hindered = l.Findings.With(health.ClaimFailover).Without(health.Bypass)
			s.Findings = slices.Concat(l.Findings, s.Findings)
		} else {
			replicas, s.Findings = append(replicas, l), append(s.Findings, l.Findings...)
		}
	}
	s.Unimported = r.unimported(replicas)
	candidate, err := r.best(replicas, health.Unfit)
	tried, _ := r.best(replicas, health.BlocksFailover) // "" after an error
	mode := f.Host.Variables().Failover
	for i, l := range replicas {
		if l.Name == tried && mode != variable.FailoverFollow {
			s.Likely = &replicas[i]
		}
	}
	isSuspect := func(name string) bool {
		return slices.ContainsFunc(replicas, func(l Listed) bool { return l.Name == name && f.suspicion(l) != "" })
	}
	// A failover prefers an unfit replica to a suspect one, and does not wait for the source then.
	avoided := s.Likely != nil && mode == variable.FailoverAuto && isSuspect(candidate) && !isSuspect(tried)
	var choice Choice
	if mode == variable.FailoverFollow || f.Host.Link().Refusal != "" {
		choice, _ = f.Promoted(ctx) // the leader logs the error
	}
	s.Alternatives = Alternatives{
		Others: len(replicas) > 0, ByTool: mode == variable.FailoverFollow, Replica: tried, Member: choice.member,
		Prepare: health.PrepareAgain(source.Name + "=" + source.Address()),
	}
	if len(replicas) > 0 && f.Now().Relaxed(source.UUID).ByKingbus() {
		byPriority := func(a, b Listed) int { return cmp.Compare(a.Priority.Rank(), b.Priority.Rank()) }
		absent := slices.MaxFunc(replicas, byPriority)
		s.Alternatives.Absent = absent.Name
		if absent.err == nil {
			s.Alternatives.Unready = absent.Findings.With(health.BlocksFailover).Line()
		}
	}
	switch {
	case mode == variable.FailoverFollow:
		s.None = choice.why
	case avoided, err != nil && s.Likely != nil && mode == variable.FailoverAuto:
		s.Candidate, s.None = tried, tried+": "+s.Likely.Findings.With(health.Unfit).Line()
	case err != nil:
		s.None = strings.ReplaceAll(err.Error(), "\n", "; ")
	case mode == variable.FailoverAuto && len(hindered) > 0:
		s.Candidate, s.None = candidate, source.Name+": "+hindered.Line()
	default:
		s.Candidate = candidate
	}
	return s
}

// backlogTime limits how long MeasureBacklog watches an applier.
const backlogTime = time.Second

// MeasureBacklog measures how fast a server applies what it lacks. Only a backlog shows that: an applier without
// one is as fast as the source. So a server that lacks nothing gets no query. The result is nil after an error.
func (f *Fleet) MeasureBacklog(ctx context.Context, l Listed) *verdict.Backlog {
	now := f.Stream.Status()
	report := &verdict.Backlog{Server: l.Name, Scan: l.scan}
	if l.state.Lacks(now.Executed).IsEmpty() {
		return report
	}
	lacks := func() (uint64, error) {
		st, err := f.Polling().Read(ctx, l.login, instance.GTIDs)
		return st.Lacks(now.Executed).Count(), err
	}
	left, err := lacks() // the survey may have waited for another server since
	report.Transactions = left
	began := time.Now()
	for at := backlogTime / 16; at <= backlogTime && left > 0 && err == nil; at *= 2 {
		notify.Pause(ctx, max(time.Millisecond, at-time.Since(began)))
		left, err = lacks()
		report.Rate = float64(report.Transactions-min(left, report.Transactions)) / time.Since(began).Seconds()
	}
	if err != nil {
		return nil
	}
	return report
}
