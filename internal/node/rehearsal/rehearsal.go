// Package rehearsal finds out whether a node could log in at the servers. Open connections hide that a server
// refuses new ones. So each voter rehearses the logins that it needs as the leader, and reports the results. No
// failover depends on these reports. A learner with primary-listen does the same, because the source may block it.
package rehearsal

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/internal/admin/check"
	"kingbus/internal/base/lookup"
	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/logins"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/failover/trust"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/replication/source"
	"kingbus/internal/settings/account"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/follow"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/stream"
)

const (
	// rehearseEvery is the time between two logins at a server.
	rehearseEvery = time.Minute
	// rehearseSoon is the first pause after a failure that may pass.
	rehearseSoon = 2 * time.Second
	// deniedPause is the first pause after a password that no voter can use. Failed logins can lock an account.
	deniedPause = 15 * time.Minute
	// blockedPause is the pause while a server blocks this node. It does not count such a refusal as an error.
	blockedPause = 5 * time.Second
	// askTime limits how long a check waits for new logins.
	askTime = 5 * time.Second
)

// Report is the section "voter" of the reports.
type Report struct {
	check.Voter
	// Asks changes when this node wants new logins. Answered has the last Asks of each node that these
	// results answer.
	Asks     int64            `json:"asks,omitempty"`
	Answered map[string]int64 `json:"answered,omitempty"`
}

// loginInputs are the settings on which a login depends. Other inputs get a new trial at once.
type loginInputs struct {
	server   mysqlctl.Server // zero for a login that only the link uses
	link     follow.Setting
	password string // of the link, unless a command prints it
	keys     follow.Keys
}

// trial is the state of one login.
type trial struct {
	check.Login
	inputs   loginInputs
	at       time.Time
	failures int
	others   opinion // at the last login
}

// opinion is what the other voters report about a login.
type opinion struct{ works, fails bool }

// due reports whether to log in now. own means that this node checks, and asked that another one does.
func (t *trial) due(age time.Duration, others opinion, own, asked bool) bool {
	if !t.Tried || own {
		return true
	}
	if t.Works() {
		return asked || age >= rehearseEvery || others.fails && !t.others.fails
	}
	doublings := min(t.failures-1, 5)
	pause := rehearseEvery
	switch {
	case t.Code == check.VoterPassword && !others.works: // any success resets the server's count of failures
		return age >= min(deniedPause<<doublings, time.Hour)
	case t.Code == check.VoterUnreachable:
		pause = rehearseSoon
	case t.Code == check.VoterBlocked:
		pause = blockedPause
	case t.Code == check.VoterLogin:
		pause = min(rehearseSoon<<doublings, rehearseEvery)
	}
	return asked || age >= pause || others.works && !t.others.works
}

// Config has what a Rehearsal needs.
type Config struct {
	Settings  *config.Config
	Stream    *stream.Stream
	Variables *variable.Store
	Users     *account.Store
	Follow    *follow.Store
	Fleet     *fleet.Fleet
	Logins    *logins.Logins
	Trust     *trust.Verifier
	Dialer    *dialer.Dialer
	Route     *lookup.Route
	Reports   *meta.Reports
	// AvoidsLoopback is lookup.Route.Avoid.
	AvoidsLoopback func() bool
	// PortClosed returns check.Voter.Closed. Only Run calls it.
	PortClosed func() bool
}

// Rehearsal tries the logins and looks for the hook.
type Rehearsal struct {
	Config
	section meta.Section[*Report]
	report  atomic.Pointer[Report]
	// wants is the last request to this node itself, and asks the last one to the others.
	wants, asks atomic.Int64
	wake        chan struct{}
	trials      map[loginInputs]*trial // owned by Run
}

// New returns a Rehearsal, and begins the exchange of its reports.
func New(cfg Config) *Rehearsal {
	r := &Rehearsal{Config: cfg, section: meta.NewSection[*Report](cfg.Reports, "voter"), wake: make(chan struct{}, 1)}
	r.report.Store(&Report{Voter: r.ownVoter()})
	r.section.Report(func() *Report {
		report := *r.report.Load()
		report.Asks = r.asks.Load()
		return &report
	})
	r.section.Watch(func(node string, other *Report) {
		if other != nil && other.Asks != r.report.Load().Answered[node] {
			r.nudge()
		}
	})
	return r
}

func (r *Rehearsal) nudge() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// Run makes the logins until ctx ends.
func (r *Rehearsal) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.wake:
		case <-time.After(notify.Next(time.Second)):
		}
		r.round(ctx)
	}
}

// round makes the logins that are due, and publishes the report.
func (r *Rehearsal) round(ctx context.Context) {
	last, others := r.report.Load(), r.section.All()
	next := &Report{Voter: r.ownVoter(), Answered: map[string]int64{}}
	next.Answered[next.Name] = r.wants.Load()
	own, asked := next.Answered[next.Name] != last.Answered[next.Name], false
	for name, other := range others {
		next.Answered[name] = other.Asks
		asked = asked || other.Asks != last.Answered[name]
	}
	// The fence of a switchover waits until the old source has no new clients.
	sw, _ := r.Fleet.Store.Switch() // the runner logs the error
	switching := sw != nil && sw.Fenced() && sw.Step != roster.StepUndo
	trials := r.plan(ctx)
	var group sync.WaitGroup
	for _, t := range trials {
		var now opinion
		for _, other := range others {
			theirs := other.Like(t.Login)
			now = opinion{now.works || theirs.Works(), now.fails || theirs.Code != ""}
		}
		// Another login of this node may have met a block first.
		blocked := t.Code != check.VoterBlocked && r.Dialer.BlockedSince(t.Address, t.at)
		if !switching && (blocked || t.due(time.Since(t.at), now, own, asked)) {
			t.others = now
			group.Go(func() { r.try(dialer.NoWait(ctx), t) })
		}
	}
	group.Wait()
	if ctx.Err() != nil {
		return
	}
	for _, t := range trials {
		next.Logins = append(next.Logins, t.Login)
	}
	next.Closed = r.PortClosed()
	if !r.Variables.AvoidsLoopback() && !r.AvoidsLoopback() {
		next.Loopback = r.loopbackServers(next.Logins)
	}
	r.report.Store(next)
	if !slices.Equal(next.Logins, last.Logins) || !maps.Equal(next.Answered, last.Answered) {
		r.Stream.ReportToAll()
	}
}

// plan returns the trials for the present settings. The link has none of its own if a managed server has
// the same login.
func (r *Rehearsal) plan(ctx context.Context) (trials []*trial) {
	old := r.trials
	r.trials = map[loginInputs]*trial{}
	if !r.Stream.Cluster().Status().Voter && r.Settings.PrimaryListen == "" {
		return nil
	}
	add := func(l check.Login, in loginInputs) {
		in.keys, _ = r.Follow.Keys(l.Address) // the login reports the error
		t := old[in]
		if t == nil {
			t = &trial{Login: l, inputs: in}
		}
		t.Source, t.Link = l.Source, l.Link
		r.trials[in], trials = t, append(trials, t)
	}
	f := r.Logins.LinkFor("")
	link, needsLink := loginInputs{link: f.Setting}, f.Configured() && !f.Setting.Stopped
	if needsLink && (r.Settings.Source.PasswordCommand == "" || f.Setting.Password != "") {
		password, _ := r.Logins.SourcePassword(ctx, f) // the login reports the error
		link.password = string(password)
	}
	servers, _ := r.Fleet.Store.Servers() // the runner logs the error
	current, _ := r.Fleet.Source()
	for _, s := range servers {
		same := needsLink && s.Address() == f.Source.Addr() && s.User == f.Source.User && s.Password == link.password
		needsLink = needsLink && !same
		add(check.Login{Server: s.Name, Address: s.Address(), Source: s.Name == current.Name, Link: same},
			loginInputs{server: s, link: f.Setting})
	}
	if needsLink {
		add(check.Login{Address: f.Source.Addr(), Source: true, Link: true}, link)
	}
	return trials
}

// try logs in, and records the result.
func (r *Rehearsal) try(ctx context.Context, t *trial) {
	err := r.login(ctx, t)
	if t.Code == "" && codeOfLogin(err) == check.VoterLogin && notify.Pause(ctx, rand.N(time.Second/2)) {
		err = r.login(ctx, t) // the other voters may just have used the account's last connection
	}
	t.Tried, t.at, t.Code, t.Error, t.Key = true, time.Now(), codeOfLogin(err), "", ""
	if err == nil {
		t.failures = 0
		return
	}
	t.failures++
	if key, ok := errors.AsType[*follow.KeyError](err); ok {
		err, t.Key = key, key.Shown
	} else if refusal, ok := errors.AsType[*wire.Error](err); ok && t.Code != check.VoterLogin {
		err = refusal // the finding has the advice
	}
	t.Error = roster.Clip(err.Error())
}

func (r *Rehearsal) login(ctx context.Context, t *trial) error {
	if t.Server == "" {
		return r.Logins.TryLink(ctx, t.inputs.link)
	}
	if err := r.Logins.TryServer(ctx, t.inputs.server); err != nil {
		return err
	}
	return r.Trust.RefusalOfLink(t.Address)
}

// codeOfLogin returns the check.Login.Code for the result of a login.
func codeOfLogin(err error) string {
	const (
		mustChangePassword, mustChangeAtLogin = 1820, 1862
		locked, lockedAfterFailures           = 3118, 3955
		mariaBlocked, mariaLocked             = 4150, 4151
	)
	switch {
	case err == nil:
		return ""
	case errors.As(err, new(*follow.KeyError)):
		return check.VoterKey
	case wire.IsCode(err, wire.ErHostIsBlocked):
		return check.VoterBlocked
	case wire.IsCode(err, wire.ErAccessDenied, wire.ErAccessDeniedNoPassword):
		return check.VoterPassword
	case wire.IsCode(err, mustChangePassword, mustChangeAtLogin):
		return check.VoterExpired
	case wire.IsCode(err, locked, lockedAfterFailures, mariaBlocked, mariaLocked):
		return check.VoterLocked
	case source.IsCertificate(err), errors.Is(err, wire.ErrTLSRequired):
		return check.VoterCertificate
	case wire.Alive(err), errors.As(err, new(*source.Problem)), errors.Is(err, dialer.ErrPolicy),
		errors.Is(err, wire.ErrInsecurePassword), errors.Is(err, wire.ErrAuthUnsupported):
		return check.VoterLogin
	}
	return check.VoterUnreachable
}

// Ask makes the voters log in now, and waits for their reports. This node goes first, because the others
// repeat a refused password only if it works somewhere.
func (r *Rehearsal) Ask(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	name, request := r.Settings.Peers.Name, time.Now().UnixNano()
	await := func(latest *atomic.Int64, report func() *Report) {
		for got := report(); got != nil; got = report() {
			answered := got.Answered[name]
			if answered == request || answered == latest.Load() || !notify.Pause(ctx, 10*time.Millisecond) {
				return
			}
		}
	}
	r.wants.Store(request)
	r.nudge()
	await(&r.wants, r.report.Load)
	r.asks.Store(request)
	r.Stream.ReportToAll()
	for _, v := range r.Voters() {
		await(&r.asks, func() *Report {
			report, _ := r.section.Of(v.Name) // nil for this node, and for an older one
			return report
		})
	}
}

// Voters returns the reports of the voters that are up, and of the learners that the source blocks.
func (r *Rehearsal) Voters() (out []check.Voter) {
	for _, m := range r.Stream.Cluster().Members() {
		switch report, ok := r.section.Of(m.Name); {
		case m.Learner:
			if m.Self {
				report = r.report.Load()
			}
			if report != nil && (m.Self || m.Up) {
				out = append(out, report.AsLearner()...)
			}
		case m.Self:
			out = append(out, r.report.Load().Voter)
		case !m.Up || m.Error != "":
		case ok && report != nil:
			out = append(out, report.Voter)
		default:
			out = append(out, check.Voter{Name: m.Name, Silent: true})
		}
	}
	return out
}

// ownVoter returns this node's report, without the logins. The hook is not run, because it may change things.
func (r *Rehearsal) ownVoter() check.Voter {
	own := r.Settings
	v := check.Voter{Name: own.Peers.Name, Hook: own.Source.SwitchHook != "", Forwards: own.PrimaryListen != ""}
	if v.Hook {
		if _, err := exec.LookPath(own.Source.SwitchHook); err != nil {
			v.HookError = roster.Clip(err.Error())
		}
	}
	return v
}

// loopbackServers returns the servers that would take this node's clients for local ones, unless it AvoidsLoopback.
func (r *Rehearsal) loopbackServers(tried []check.Login) (addresses []string) {
	from := r.Variables.Values().ReadsFrom
	reads := r.Settings.Reads.User != "" || len(r.Users.Table().ReadsUsers()) > 0
	if reads && r.Route.Loops(from) {
		addresses = append(addresses, from)
	}
	for _, l := range tried {
		if (r.Settings.PrimaryListen != "" || reads && from == "") && r.Route.Loops(l.Address) {
			addresses = append(addresses, l.Address)
		}
	}
	slices.Sort(addresses)
	return slices.Compact(addresses)
}

// LoginFails reports whether the source was unreachable for the last login of the link, or has blocked it.
func (r *Rehearsal) LoginFails() bool {
	return slices.ContainsFunc(r.report.Load().Logins, func(l check.Login) bool {
		return l.Link && (l.Code == check.VoterUnreachable || l.Code == check.VoterBlocked)
	})
}

// CheckLeader returns why a voter could not replace this node as the leader, or nil. A server that is down for
// this node, too, does not count. Unless it is urgent, it first asks for new logins.
func (r *Rehearsal) CheckLeader(ctx context.Context, voter string, urgent bool) error {
	if !urgent {
		r.Ask(ctx)
	}
	theirs, _ := r.section.Of(voter)
	if theirs == nil || !urgent && theirs.Answered[r.Settings.Peers.Name] != r.asks.Load() {
		return errors.New(voter + " has not shown that it can log in at the source")
	}
	return theirs.Replaces(r.report.Load().Voter)
}
