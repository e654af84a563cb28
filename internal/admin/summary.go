package admin

import (
	"slices"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/check"
	"kingbus/internal/admin/observe"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/health/verdict"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/replication/source"
)

// VerdictOf returns the verdict about a source. Without a configured source, only the loss is known.
func VerdictOf(s api.Source) verdict.Verdict {
	if s.Verdict != nil {
		return *s.Verdict
	}
	return verdict.Verdict{Loss: verdict.Of(factsOf(s)).Loss}
}

// factsOf returns the facts about a source. Without those of the node, only the link is known.
func factsOf(s api.Source) (f verdict.Facts) {
	if s.Facts != nil {
		return *s.Facts
	}
	if semi := semiSyncOf(s); semi != nil {
		f.Linked, f.Guarantee = true, semi.Guarantee()
	}
	f.Stopped = s.State == api.SourceStopped
	return f
}

// judge sets the verdicts of a status.
func judge(st *api.Status, events []journal.Event) {
	st.Verdict = new(verdict.Summarize(factsOf(st.Source), situationOf(*st, events)))
	st.VoterFindings = check.OfVoters(st.Voters, factsOf(st.Source), &st.Verdict.Failover)
	if st.Source.Facts != nil {
		st.Source.Verdict = &st.Verdict.Verdict
	}
}

// judgeServers sets the verdicts again, with what the managed servers have just said. The leader checks its
// candidate less often.
func (s *Server) judgeServers(st *api.Status, servers []fleet.Listed) {
	for _, l := range servers {
		replicates := l.State != nil && l.State.Replicating
		if f := st.Source.Facts; f != nil && f.Linked && f.Candidate == l.Name && !replicates {
			st.Source.Facts = new(*f)
			st.Source.Facts.Candidate = ""
		}
	}
	judge(st, s.journal())
}

func situationOf(st api.Status, events []journal.Event) verdict.Situation {
	s := verdict.Situation{
		NoSource: st.Source.Address == "", Leaderless: leaderlessOf(st.Cluster), Full: fullOf(st.Cluster),
		LinkNext: st.Source.NextStep, Since: troubleSince(st, events), Binlog: binlogOf(st),
		FullSince: fullSince(st.Cluster), Lost: st.Source.Lost, BlockedPorts: check.BlockedPorts(st.Voters),
	}
	if st.Source.State != source.StateWaiting && !st.Source.Connected { // otherwise, the error is an old one
		s.LinkError = st.Source.Error
	}
	if st.Port != nil {
		s.Unaccepted = st.Port.Unaccepted
	}
	if semi := semiSyncOf(st.Source); semi != nil {
		s.Deferred = semi.State == semisync.StateDeferred && semi.Enabled
		if semi.Enabled && semi.State == semisync.StateWaiting {
			s.Wanted, s.Acknowledging = semi.Wanted, semi.Clients
		}
		if c := semi.Chain; c != nil && c.State == semisync.ChainHolds && semi.State == semisync.StateWaiting {
			s.Held, s.Since = true, c.Since.UTC()
		}
	}
	if e := newest(events, journal.FailoverDone, journal.FailoverFailed); e.Kind != "" {
		s.Failover = &verdict.LastFailover{
			At: e.Time, Failed: e.Kind == journal.FailoverFailed, Text: observe.InRetrospect(e),
		}
	}
	return s
}

func leaderlessOf(c api.Cluster) *verdict.Leaderless {
	if !c.Stale {
		return nil
	}
	l := &verdict.Leaderless{}
	if c.Role == api.RoleWaiting {
		return l
	}
	l.Voters = c.Voters()
	for _, m := range c.Members {
		if m.Learner || m.Self || m.Up {
			continue
		}
		l.Down = append(l.Down, m.Name)
		if m.Refuses {
			l.Ended++
		}
	}
	return l
}

// fullOf returns the voters without disk space, if the others that are up are no majority.
func fullOf(c api.Cluster) (names []string) {
	storing := 0
	for _, m := range c.Members {
		switch {
		case m.Learner || !m.Up:
		case m.Full:
			names = append(names, m.Name)
		default:
			storing++
		}
	}
	if storing > c.Voters()/2 {
		return nil
	}
	return names
}

// fullSince returns when so many disks had filled up that the other voters were no majority. It returns zero
// if the majority also lacks a node that is down.
func fullSince(c api.Cluster) time.Time {
	var times []time.Time
	for _, m := range c.Members {
		if !m.Learner && m.Up && m.Full && !m.FullSince.IsZero() {
			times = append(times, m.FullSince)
		}
	}
	slices.SortFunc(times, time.Time.Compare)
	if spare := (c.Voters() - 1) / 2; spare < len(times) {
		return times[spare]
	}
	return time.Time{}
}

func binlogOf(st api.Status) (b verdict.Binlog) {
	if files := st.Stream.Files; len(files) > 0 && files[0].Created != 0 {
		b.Oldest, b.Newest = time.Unix(int64(files[0].Created), 0), st.Stream.LastEvent
	}
	if a := st.Archive; a != nil {
		b.Archive = &verdict.Archive{Oldest: a.Oldest, Newest: a.Newest, Missing: a.MissingFiles, Error: a.Error}
		if s := a.Backups; s.Any() {
			last := s.Last()
			b.Archive.Backups = &verdict.Backups{From: last.From, To: last.To, Tested: s.Tested(), Failed: s.Failed()}
		}
		if a.Upkeep {
			b.Archive.Error = ""
		}
	}
	return b
}

// newest returns the last event of some kinds, or the zero value.
func newest(events []journal.Event, kinds ...journal.Kind) journal.Event {
	for _, e := range slices.Backward(events) {
		if slices.Contains(kinds, e.Kind) {
			return e
		}
	}
	return journal.Event{}
}

// troubleSince returns when the oldest of the present causes for blocked writes began, or zero.
func troubleSince(st api.Status, events []journal.Event) (since time.Time) {
	note := func(present bool, at time.Time) {
		if present && !at.IsZero() && (since.IsZero() || at.Before(since)) {
			since = at
		}
	}
	f := factsOf(st.Source)
	note(st.Cluster.Stale, st.Cluster.StaleSince)
	link := newest(events, journal.SourceLost, journal.SourceBack)
	note(!f.Linked && link.Kind == journal.SourceLost, link.Time)
	stall := newest(events, journal.CommitsStalled, journal.CommitsResumed)
	note(f.Stalled && stall.Kind == journal.CommitsStalled, stall.Time)
	note(f.Switching, newest(events, journal.FailoverBegun, journal.SwitchoverBegun).Time)
	if f.Stopped && !f.Switching {
		for _, e := range slices.Backward(events) {
			if observe.IsStop(e) {
				note(true, e.Time)
				break
			}
		}
	}
	return since
}
