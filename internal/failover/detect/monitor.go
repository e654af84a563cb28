package detect

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/variable"
)

// Monitor collects the facts for the verdict. Each node watches how a managed source ends (watchdog.go).
// The leader also stores the source's guarantee, and checks which server could replace it (survey.go).
type Monitor struct {
	cfg    MonitorConfig
	fleet  *fleet.Fleet
	others meta.Section[*watchReport]
	// commits has the connection of watchCommits, which must not wait for other work.
	commits  mysqlctl.Pool
	surveys  *surveys
	attempts meta.Section[*AttemptReport]
	pause    *countdown
	ports    meta.Section[*portReport]
	port     atomic.Pointer[portReport] // nil without primary-listen
	hangs    meta.Section[*hangReport]
	hang     atomic.Pointer[hangReport]
	ended    atomic.Pointer[endedAt]

	// shortDoubt is why replaceShort leaves the source to an operator, or "".
	shortDoubt atomic.Pointer[string]
	// marked means that an emergency may have left marks since findEmergencies has looked.
	marked atomic.Bool

	mu       sync.Mutex
	own      watchReport
	opened   uint64    // counts the watchdogs that began after a gap
	answered time.Time // when own.Answers was set
	stall    knownStall
}

// MonitorConfig has what a Monitor needs.
type MonitorConfig struct {
	// Name is that of the node.
	Name    string
	Fleet   *fleet.Fleet
	Reports *meta.Reports
	Log     *slog.Logger
	// Attempt is what the Runner of the node reports.
	Attempt *Attempt
	// ReportNow sends this node's report to the others without delay.
	ReportNow func()
	// Watchdog opens the sessions with the source. direct is that of mysqlctl.Watchdog. Optional.
	Watchdog func(context.Context, mysqlctl.Server) (w Watchdog, direct bool, err error)
	// Every is the time between two looks at the link and the settings. Optional.
	Every time.Duration
}

// watchReport is a node's report about the source.
type watchReport struct {
	// UUID is the server_uuid of the source to which the other fields belong.
	UUID string `json:"uuid"`
	// Open means that the node has the sessions of a watchdog. Direct is that of mysqlctl.Watchdog.
	Open   bool `json:"open,omitempty"`
	Direct bool `json:"direct,omitempty"`
	// Crash and Shutdown are how these sessions have ended. Shutdown is set until the settings have it.
	Crash    bool `json:"crash,omitempty"`
	Shutdown bool `json:"shutdown,omitempty"`
	// Watched means that the node has had a watchdog since a moment at which kingbus had all confirmed commits.
	// It stays when that watchdog ends with the link. The leader also sets it in resumeCrashed.
	Watched bool `json:"watched,omitempty"`
	// Paused means that the node does not know yet what has happened before its start. It holds for any source:
	// see unwatched.go.
	Paused bool `json:"paused,omitempty"`
	// Epoch is that of the stream when the sessions ended. Crash and Watched count only until the next epoch.
	Epoch uint64 `json:"epoch,omitempty"`
	// Candidate and NoCandidate are those of verdict.Facts. Only the leader sets them.
	Candidate   string `json:"candidate,omitempty"`
	NoCandidate string `json:"no_candidate,omitempty"`
	// Unimported is that of verdict.Facts. Only the leader sets it.
	Unimported string `json:"unimported,omitempty"`
	// Stalled is that of verdict.Facts. Only the leader sets it.
	Stalled bool `json:"stalled,omitempty"`
	// StalledAt is the result of binlogEnd during that stall.
	StalledAt string `json:"stalled_at,omitempty"`
	// Silent is Link.Silent. Only the leader sets it.
	Silent bool `json:"silent,omitempty"`
	// Answers means that the source answers at its managed address, while a majority cannot follow it. Only
	// the leader sets it.
	Answers bool `json:"answers,omitempty"`
	// Syncs is NoSkipping of verdict.Facts. Only the leader sets it.
	Syncs string `json:"syncs,omitempty"`
	// Short is that of verdict.Facts. Only the leader sets it.
	Short bool `json:"short,omitempty"`
}

// NewMonitor returns a Monitor, and begins the exchange of its reports.
func NewMonitor(cfg MonitorConfig) *Monitor {
	cfg.Every = cmp.Or(cfg.Every, fleet.LinkEvery)
	if cfg.Watchdog == nil {
		cfg.Watchdog = func(ctx context.Context, s mysqlctl.Server) (Watchdog, bool, error) {
			w, err := cfg.Fleet.Dial.Watchdog(ctx, s)
			return w, err == nil && w.Direct, err
		}
	}
	m := &Monitor{
		cfg:    cfg,
		own:    watchReport{Paused: true},
		fleet:  cfg.Fleet,
		others: meta.NewSection[*watchReport](cfg.Reports, "watch"),
	}
	m.shortDoubt.Store(new(string))
	m.surveys, m.pause = newSurveys(cfg.Reports), &countdown{fleet: cfg.Fleet, log: cfg.Log}
	m.attempts = meta.NewSection[*AttemptReport](cfg.Reports, "attempt")
	m.attempts.Report(cfg.Attempt.last.Load)
	m.ports = meta.NewSection[*portReport](cfg.Reports, "port")
	m.ports.Report(m.port.Load)
	m.hangs = meta.NewSection[*hangReport](cfg.Reports, "hang")
	m.hangs.Report(m.ownHang)
	m.others.Report(m.report)
	m.others.Watch(func(_ string, r *watchReport) { m.noteStall(r) })
	return m
}

// Run collects facts until ctx ends. It begins with the first managed server, so that other clusters
// have no timers for this.
func (m *Monitor) Run(ctx context.Context) error {
	var always sync.WaitGroup
	defer always.Wait()
	always.Go(func() { m.pause.countPause(ctx) })
	always.Go(func() { m.resumeUnmanaged(ctx) })
	if !m.fleet.AwaitManaged(ctx) {
		return nil
	}
	defer m.fleet.Close()
	var group sync.WaitGroup
	defer group.Wait()
	group.Go(func() { m.watch(ctx) })
	group.Go(func() { m.watchHang(ctx) })
	group.Go(func() { m.timeEnding(ctx) })
	group.Go(func() { m.fleet.Lag.NoteProgress(ctx, m.fleet.Stream) })
	group.Go(func() { m.resumeWatch(ctx) })
	for _, work := range []func(context.Context){
		m.keepGuarantee, m.noteDrained, m.findEmergencies, m.settleCauses, m.survey, m.watchCommits, m.replaceStalled,
		m.noteHeard, m.replaceShort, m.resumeCrashed,
	} {
		group.Go(func() { fleet.WhileLeading(ctx, m.fleet.Stream, work) })
	}
	return nil
}

func (m *Monitor) report() *watchReport {
	m.mu.Lock()
	defer m.mu.Unlock()
	own := m.own
	own.Answers = own.Answers && time.Since(m.answered) < fleet.SlowTime
	if own != (watchReport{UUID: own.UUID}) {
		return &own
	}
	return nil
}

// update changes this node's report about a source.
func (m *Monitor) update(uuid string, change func(*watchReport)) {
	m.mu.Lock()
	was := m.own
	if m.own.UUID != uuid {
		m.own = watchReport{UUID: uuid, Paused: was.Paused}
	}
	change(&m.own)
	changed := m.own != was
	m.mu.Unlock()
	if changed {
		m.cfg.ReportNow()
	}
}

// NoteSyncs reports why a source must sync its binlog, or "" if it need not. Only the leader calls it.
func (m *Monitor) NoteSyncs(uuid, why string) {
	m.update(uuid, func(r *watchReport) { r.Syncs = roster.Clip(why) })
}

// ForgetSyncs ends that report, because this node no longer leads.
func (m *Monitor) ForgetSyncs() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.own.Syncs = ""
}

// seen combines the reports of all nodes about a source.
func (m *Monitor) seen(uuid string) (all watchReport) {
	epoch := m.fleet.Stream.Status().Epoch
	add := func(r *watchReport) {
		all.Paused = all.Paused || r != nil && r.Paused
		if r == nil || r.UUID != uuid {
			return
		}
		all.Watched = all.Watched || r.Watched && (r.Open || r.Epoch >= epoch)
		all.Open, all.Direct = all.Open || r.Open, all.Direct || r.Open && r.Direct
		all.Crash, all.Shutdown = all.Crash || r.Crash && r.Epoch >= epoch, all.Shutdown || r.Shutdown
		all.Stalled, all.Answers = all.Stalled || r.Stalled && r.Open, all.Answers || r.Answers
		all.Silent, all.Short = all.Silent || r.Silent, all.Short || r.Short
		all.Unimported, all.Syncs = cmp.Or(r.Unimported, all.Unimported), cmp.Or(r.Syncs, all.Syncs)
		if r.Candidate != "" || r.NoCandidate != "" {
			all.Candidate, all.NoCandidate = r.Candidate, r.NoCandidate
		}
	}
	for _, r := range m.others.All() {
		add(r)
	}
	add(m.report()) // last, because the report of an old leader stays for a while
	return all
}

// linked reports whether the leader has a link on which something arrives.
func linked(link fleet.Link, seen watchReport) bool {
	return link.Followed && !link.Silent() && (!seen.Silent || !link.Heard.IsZero())
}

// Verdict returns the verdict from what this node knows now.
func (m *Monitor) Verdict() verdict.Verdict { return verdict.Of(m.Facts()) }

// Objection returns why kingbus must not replace the source by itself, now that it is lost. The error has
// the next step.
func (m *Monitor) Objection() error {
	if last := m.fleet.Now().Last(); forStall(last) && !last.Ended() {
		return m.stallObjection()
	}
	f := m.Facts()
	f.Linked, f.Stalled, f.Promoting = false, false, false
	f.NoCandidate, f.AnswersAt = "", "" // the failover checks the servers again, and alive has just asked the source
	if v := verdict.Of(f).Failover; v.Code != verdict.FailoverReady {
		why := cmp.Or(v.Obstacle, v.Text)
		return fmt.Errorf("the source is lost, and kingbus does not replace it by itself: %s. To go on: %s", why,
			cmp.Or(v.Next, "`kingbus failover"+f.DespiteFlag()+"`"))
	}
	return nil
}

// Facts returns the facts behind Verdict.
func (m *Monitor) Facts() verdict.Facts {
	link, values := m.fleet.Host.Link(), m.fleet.Host.Variables()
	source, managed := m.fleet.LastSource()
	seen := m.seen(source.UUID) // before the settings: a shutdown leaves the reports when it is stored
	now, st := m.fleet.Now(), m.fleet.Stream.Status()
	last, _ := now.Unattended() // the leader logs the error
	f := verdict.Facts{
		Auto: values.Failover == variable.FailoverAuto, Follow: values.Failover == variable.FailoverFollow,
		AcceptCrash: values.FailoverAfterCrash, AcceptLoss: values.FailoverAcceptLoss,
		Linked: linked(link, seen), Stopped: link.Stopped,
		Switching: last != nil && last.Fenced(), Managed: managed, MariaDB: st.Executed.IsMaria(),
		Guarantee: link.Guarantee, Witnessed: seen.Direct, Delay: values.FailoverDelay, Pause: m.pause.pauseLeft(now),
		Replaced: now.LimitReached(values.FailoverLimit, time.Now()), Limit: values.FailoverLimit,
		Candidate: seen.Candidate, NoCandidate: seen.NoCandidate, Stalled: seen.Stalled,
		Imported: !st.Imported.IsEmpty(), Unimported: seen.Unimported,
		Findings: m.surveys.knownFindings(), Accepted: now.Accepted,
		WantsSkipping: values.SourceSyncs == variable.SyncsInnoDB, NoSkipping: seen.Syncs,
	}
	if last != nil && last.Failover && last.Step != roster.StepFailed {
		f.Former = last.From
	}
	f.Promoting = f.Switching && last.Step != roster.StepUndo
	f.Unanswered = m.unanswered(now.Last())
	if !managed {
		return f
	}
	f.Source = source.Name
	f.Waiting = m.waiting(now, st.Epoch, f.Linked)
	f.Backlog, f.Detection = m.surveys.knownBacklog(st.Epoch), closedAfter
	m.addStall(&f, now, values)
	f.CrashedRelaxed, f.Relaxed = now.RelaxedServers(source.Name, f.Linked)
	doubted := now.Doubted(source, f.Candidate)
	f.Differing, f.Suspect, f.SuspectSpares = doubted.Differing, doubted.Suspect, doubted.SuspectSpares
	f.LastResort = doubted.LastResort
	f.SkipsBinlogSync, f.Short = now.Relaxed(source.UUID).Own, seen.Short && !f.Linked
	f.Emergency = now.Source.Emergency
	f.Unguarded = now.Unguarded(source)
	f.Unwatched = seen.unwatched() && m.needsWatchdog(source)
	if seen.Answers {
		f.AnswersAt = source.Address()
	}
	f.Guarantee, f.PromotedStrict = fleet.GuaranteeOf(now, source.UUID, link), promotedStrict(now, source)
	scarce := ""
	if link.User == source.User { // the findings are about the managing account
		scarce = textOf(f.Findings, health.LowQuota, source.Name)
	}
	f.PortWindow = m.portWindow()
	f.Ports, f.ShutOut = m.uncheckedPorts(scarce), textOf(f.Findings, health.NoAccount, source.Name)
	f.LeftBehind = textOf(f.Findings, health.LeftBehind, source.Name)
	f.Awaited, f.Certificate = now.Pause.Awaited(source.Name), textOf(f.Findings, health.NoCertificate, source.Name)
	f.Ending, f.Ended = endingOf(seen, now, source.UUID), m.endedFor(source.UUID)
	return f
}
