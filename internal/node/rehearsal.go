package node

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/internal/admin/check"
	"kingbus/internal/base/notify"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/replication/source"
	"kingbus/internal/settings/follow"
)

// Open connections hide that a server refuses new ones. So each voter rehearses the logins that it needs as
// the leader, and reports the results. No failover depends on these reports. A learner with primary-listen
// does the same, because the source may block it.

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

// voterReport is the section "voter" of the reports.
type voterReport struct {
	check.Voter
	// Asks changes when this node wants new logins. Answered has the last Asks of each node that these
	// results answer.
	Asks     int64            `json:"asks,omitempty"`
	Answered map[string]int64 `json:"answered,omitempty"`
	// Avoids means that only the setting loopback-clients keeps Loopback empty.
	Avoids bool `json:"avoids,omitempty"`
}

// rehearsal tries the logins and looks for the hook.
type rehearsal struct {
	n       *Node
	section meta.Section[*voterReport]
	report  atomic.Pointer[voterReport]
	// wants is the last request to this node itself, and asks the last one to the others.
	wants, asks atomic.Int64
	wake        chan struct{}
	trials      map[loginInputs]*trial // owned by run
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

func (n *Node) startRehearsal() error {
	r := &rehearsal{n: n, section: meta.NewSection[*voterReport](&n.reports, "voter"), wake: make(chan struct{}, 1)}
	r.report.Store(&voterReport{Voter: n.ownVoter()})
	r.section.Report(func() *voterReport {
		report := *r.report.Load()
		report.Asks = r.asks.Load()
		return &report
	})
	r.section.Watch(func(node string, other *voterReport) {
		if other != nil && other.Asks != r.report.Load().Answered[node] {
			r.nudge()
		}
	})
	n.rehearsal.Store(r)
	n.background("logins for the next leader", r.run)
	return nil
}

func (r *rehearsal) nudge() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

func (r *rehearsal) run(ctx context.Context) error {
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
func (r *rehearsal) round(ctx context.Context) {
	last, others := r.report.Load(), r.section.All()
	next := &voterReport{Voter: r.n.ownVoter(), Answered: map[string]int64{}}
	next.Answered[next.Name] = r.wants.Load()
	own, asked := next.Answered[next.Name] != last.Answered[next.Name], false
	for name, other := range others {
		next.Answered[name] = other.Asks
		asked = asked || other.Asks != last.Answered[name]
	}
	// The fence of a switchover waits until the old source has no new clients.
	sw, _ := r.n.roster.Switch() // the runner logs the error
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
		blocked := t.Code != check.VoterBlocked && r.n.dialer.BlockedSince(t.Address, t.at)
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
	local := r.n.loopbackServers(next.Logins)
	if r.n.variables.AvoidsLoopback() {
		next.Avoids = len(local) > 0
	} else if !r.n.avoidsLoopback() {
		next.Loopback = local
	}
	r.report.Store(next)
	if !slices.Equal(next.Logins, last.Logins) || !maps.Equal(next.Answered, last.Answered) {
		r.n.stream.ReportToAll()
	}
}

// plan returns the trials for the present settings. The link has none of its own if a managed server has
// the same login.
func (r *rehearsal) plan(ctx context.Context) (trials []*trial) {
	n, old := r.n, r.trials
	r.trials = map[loginInputs]*trial{}
	if !n.stream.Cluster().Status().Voter && n.cfg.PrimaryListen == "" {
		return nil
	}
	add := func(l check.Login, in loginInputs) {
		in.keys, _ = n.follow.Keys(l.Address) // the login reports the error
		t := old[in]
		if t == nil {
			t = &trial{Login: l, inputs: in}
		}
		t.Source, t.Link = l.Source, l.Link
		r.trials[in], trials = t, append(trials, t)
	}
	f := n.linkFor("")
	link, needsLink := loginInputs{link: f.setting}, f.configured() && !f.setting.Stopped
	if needsLink && (n.cfg.Source.PasswordCommand == "" || f.setting.Password != "") {
		password, _ := n.sourcePassword(ctx, f) // the login reports the error
		link.password = string(password)
	}
	servers, _ := n.roster.Servers() // the runner logs the error
	current, _ := n.servers.Source()
	for _, s := range servers {
		same := needsLink && s.Address() == f.source.Addr() && s.User == f.source.User && s.Password == link.password
		needsLink = needsLink && !same
		add(check.Login{Server: s.Name, Address: s.Address(), Source: s.Name == current.Name, Link: same},
			loginInputs{server: s, link: f.setting})
	}
	if needsLink {
		add(check.Login{Address: f.source.Addr(), Source: true, Link: true}, link)
	}
	return trials
}

// try logs in, and records the result.
func (r *rehearsal) try(ctx context.Context, t *trial) {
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
	t.Error = clip(err.Error())
}

func (r *rehearsal) login(ctx context.Context, t *trial) error {
	if t.Server == "" {
		return r.n.tryLink(ctx, t.inputs.link)
	}
	if err := r.n.tryServer(ctx, t.inputs.server); err != nil {
		return err
	}
	return r.n.trust.refusalOfLink(t.Address)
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

// ask makes the voters log in now, and waits for their reports. This node goes first, because the others
// repeat a refused password only if it works somewhere.
func (r *rehearsal) ask(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	name, request := r.n.cfg.Peers.Name, time.Now().UnixNano()
	await := func(latest *atomic.Int64, report func() *voterReport) {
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
	r.n.stream.ReportToAll()
	for _, v := range r.n.voters() {
		await(&r.asks, func() *voterReport {
			report, _ := r.section.Of(v.Name) // nil for this node, and for an older one
			return report
		})
	}
}

// voters returns the reports of the voters that are up, and of the learners that the source blocks.
func (n *Node) voters() (out []check.Voter) {
	r := n.rehearsal.Load()
	if r == nil {
		return nil
	}
	for _, m := range n.stream.Cluster().Members() {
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
