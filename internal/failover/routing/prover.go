package routing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/port/primaryproxy"
)

// ProverConfig has what the prover for a source needs.
type ProverConfig struct {
	// Address is that of the source. Dial logs in there.
	Address string
	Dial    func(context.Context) (mysqlctl.Conn, error)
	// Leader returns what the leader has. This node may lag, or have a full disk.
	Leader func(context.Context) (fleet.Stored, error)
	// Has reports whether this node has stored some transactions.
	Has func(gtid.Set) bool
	// Watch makes this node learn of each commit at once, until its result is called. Optional.
	Watch func() (end func())
	// Emergency is that of the node. Optional.
	Emergency *Emergency
	Log       *slog.Logger
}

const (
	// sampleTime limits the statements of one proof, and a login.
	sampleTime = 4 * time.Second
	// leaderTime limits a request to the leader, which may hang.
	leaderTime = 500 * time.Millisecond
	// refusedRetry is the pause after the source has refused a session.
	refusedRetry = 5 * time.Second
)

// Prover returns the source of proofs for the port of applications.
func (r *Router) Prover(cfg ProverConfig) primaryproxy.Prover {
	return &prover{cfg: cfg, router: r, fleet: r.fleet, session: make(chan struct{}, 1)}
}

type prover struct {
	cfg       ProverConfig
	router    *Router
	fleet     *fleet.Fleet
	questions questions
	// loggedIn lasts from a login until the next call of Prove. By then, the Gate has got Proof.LoggedIn.
	loggedIn atomic.Bool

	// session has a value while a goroutine uses conn, excused or endWatch: see takeSession.
	session chan struct{}
	conn    mysqlctl.Conn // has no Client without a session
	// excused are the GTIDs of the source that the last sample did not demand.
	excused  gtid.Set
	endWatch func()

	// The goroutine that calls Prove owns the rest.
	refused time.Time // when the source last refused a session; zero after a login
	refusal string    // its error
	// pending is an earlier sample with commits that kingbus lacked. Under load, that is true of each new one.
	pending sample
	proof   primaryproxy.Proof
	// inherited is Commits.Foreign of the first sample, which precedes the first client. kingbus may never get these
	// GTIDs, so they must not hold a response.
	inherited *gtid.Set
}

// sample has all commits of the source before a time.
type sample struct {
	instance.Commits
	at time.Time
}

// takeSession waits until no other goroutine uses the session. The caller must give it back within seconds.
func (p *prover) takeSession() (giveBack func()) {
	p.session <- struct{}{}
	return func() { <-p.session }
}

// hangUp ends the session, which the caller has taken.
func (p *prover) hangUp() {
	if p.conn.Client != nil {
		_ = p.conn.Close()
	}
	if p.endWatch != nil {
		p.endWatch()
	}
	p.conn, p.endWatch = mysqlctl.Conn{}, nil
	p.questions.overdue.Store(nil) // a restarted server may have lost them
}

// forget is Close for a caller that has taken the session.
func (p *prover) forget() {
	p.hangUp()
	p.pending, p.proof = sample{}, primaryproxy.Proof{}
}

// Close implements primaryproxy.Prover.
func (p *prover) Close() {
	defer p.takeSession()()
	p.forget()
}

// Prove implements primaryproxy.Prover.
func (p *prover) Prove(ctx context.Context, held bool) primaryproxy.Proof {
	p.loggedIn.Store(false)
	proof := p.prove(ctx, held)
	proof.Refusal, proof.LoggedIn = p.refusal, p.loggedIn.Load()
	return proof
}

func (p *prover) prove(ctx context.Context, held bool) primaryproxy.Proof {
	changed := p.fleet.Stream.SettingsChanged()
	strict := p.fleet.Strict() // first, because the settings of the next source say nothing about this one
	if !p.current() {
		return primaryproxy.Proof{Gone: true}
	}
	if !strict || p.cfg.Emergency.Open() {
		p.Close()
		p.refused, p.refusal = time.Time{}, ""
		return primaryproxy.Proof{Exempt: true, Revoked: changed}
	}
	now, err := p.sample(ctx, held)
	link := p.fleet.Host.Link()
	linked := link.Followed && !link.Stopped
	switch {
	case errors.Is(err, errNoSession) && linked: // otherwise, a busy source would stop all applications
		return p.waive(ctx)
	case err != nil:
		return primaryproxy.Proof{Gone: fleet.Refused(err)}
	}
	if !p.compare(fleet.StoredIn(p.fleet.Stream.Status()), now) && held && !p.compareLeader(ctx, now) {
		if p.semiSyncOff(ctx) {
			return p.waive(ctx)
		}
		p.await(usableEvery, func() bool { return p.compare(fleet.StoredIn(p.fleet.Stream.Status()), now) })
	}
	if !p.pending.at.After(p.proof.Flow) || time.Since(p.pending.at) > sampleTime {
		p.pending = now
	}
	if !linked || !p.fleet.Host.Variables().PrimaryAcceptWindow {
		return primaryproxy.Proof{Safe: p.proof.Safe}
	}
	return p.proof
}

// current reports whether the server is still the source in this node's settings.
func (p *prover) current() bool { return p.router.LastKnown() == p.cfg.Address }

// waive lets responses pass without a proof. It asks a majority whether the server is still the source,
// because kingbus itself turns semi-sync off at a replaced one.
func (p *prover) waive(ctx context.Context) primaryproxy.Proof {
	ctx, cancel := context.WithTimeout(ctx, leaderTime)
	defer cancel()
	now := time.Now()
	if p.fleet.Stream.CatchUp(ctx) != nil || !p.current() {
		return primaryproxy.Proof{}
	}
	return primaryproxy.Proof{Safe: now, Flow: now}
}

// compare adds to the proof. It reports whether all responses before the sample may pass.
func (p *prover) compare(has fleet.Stored, now sample) bool {
	for _, s := range []sample{now, p.pending} {
		if s.at.After(p.proof.Safe) && has.HasCompleted(s.Commits) {
			p.proof.Safe = s.at
		}
		if s.at.After(p.proof.Flow) && has.HasWritten(s.Commits) {
			p.proof.Flow = s.at
		}
	}
	return p.proof.Safe.Equal(now.at)
}

func (p *prover) compareLeader(ctx context.Context, now sample) bool {
	ctx, cancel := context.WithTimeout(ctx, leaderTime)
	defer cancel()
	has, err := p.cfg.Leader(ctx)
	return err == nil && p.compare(has, now)
}

// await waits up to a limit for this node to get commits. It returns the last result of has.
func (p *prover) await(limit time.Duration, has func() bool) bool {
	for late := time.After(limit); ; {
		changed := p.fleet.Stream.Changed()
		if has() {
			return true
		}
		select {
		case <-changed:
		case <-late:
			return false
		}
	}
}

// semiSyncOff reports whether an operator may have turned semi-sync off. With full disks, the leader cannot
// store that.
func (p *prover) semiSyncOff(ctx context.Context) bool {
	defer p.takeSession()()
	if p.conn.Client == nil { // a question has failed since the sample
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, sampleTime)
	defer cancel()
	on, err := instance.SemiSyncEnabled(ctx, p.conn)
	if err != nil {
		p.forget()
	}
	return err == nil && !on
}

var (
	errNoSession = errors.New("the source refuses a session")
	errNotAsked  = errors.New("no response needs a session")
	errScarce    = fmt.Errorf("max_connections is reached, or max_user_connections is below %d", dialer.Quota)
)

// sample asks the source for its commits. It logs in only for a held response, or to notice the end of a refusal.
func (p *prover) sample(ctx context.Context, held bool) (s sample, err error) {
	defer p.takeSession()()
	if p.conn.Client != nil {
		if s, err = p.read(ctx); err == nil {
			return s, nil
		}
	}
	p.forget()
	switch {
	case time.Since(p.refused) < refusedRetry:
		return s, errNoSession
	case !held && p.refused.IsZero():
		return s, errNotAsked
	}
	if err = p.login(ctx); err == nil {
		s, err = p.read(ctx)
	}
	if err == nil {
		p.refused, p.refusal = time.Time{}, ""
		p.loggedIn.Store(true)
		if p.cfg.Watch != nil {
			p.endWatch = p.cfg.Watch()
		}
		return s, nil
	}
	p.forget()
	if ctx.Err() != nil || wire.Interrupted(err) {
		return s, err
	}
	if p.refused.IsZero() {
		p.cfg.Log.Warn("cannot check the responses of the source; they pass only while the leader has a link",
			"error", err, "next_step", "allow the account of the link one more connection from this node")
	}
	p.refused, p.refusal = time.Now(), err.Error()
	return s, errNoSession
}

func (p *prover) login(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, sampleTime)
	defer cancel()
	if p.conn, err = p.cfg.Dial(ctx); err == nil && p.conn.Scarce(ctx) {
		err = errScarce
	}
	return errors.Join(err, ctx.Err())
}

func (p *prover) read(ctx context.Context) (s sample, err error) {
	ctx, cancel := context.WithTimeout(ctx, sampleTime)
	defer cancel()
	s.at = time.Now()
	s.Commits, err = instance.ReadCommits(ctx, p.conn)
	if err = errors.Join(err, ctx.Err()); err != nil {
		return s, err
	}
	p.inherited = cmp.Or(p.inherited, new(s.Foreign))
	foreign := s.Foreign.Subtract(*p.inherited)
	s.Written.AddSet(foreign)
	s.Completed.AddSet(foreign)
	p.excused = s.Unlogged.Clone()
	p.excused.AddSet(*p.inherited)
	return s, nil
}
