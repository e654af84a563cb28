package switchover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/failover/routing"
	"kingbus/internal/settings/variable"
)

// A server announces its stop, and only then looks for a switch. So a switch to it either sees the announcement,
// or is seen. The server's node keeps running meanwhile. So the two ends of a switch keep a majority of three nodes,
// even if all machines stop together.

// The time limits of a handover.
const (
	electionTime    = 5 * time.Second  // without a majority
	handoverSeconds = 10               // Switch.Seconds
	handoverCheck   = 30 * time.Second // for StepCheck, with its hook
	repeatTime      = time.Minute      // for a comparison, and for the switchovers that cut nothing off
	repeatEvery     = 2 * time.Second  // between them, because each drain closes connections
	cutOffTime      = time.Minute      // for the rollback of the writes that are cut off
	handoverTime    = 3 * time.Minute  // for everything before the sessions end
)

// switchError is the error of a switchover that has left the source in its role.
type switchError struct {
	error
	// passes means that it has changed no server, or that a comparison can end its cause.
	passes bool
}

// HandOver prepares the stop of a server. "" names the one on this node's machine. If switchPatiently fails, HandOver
// cuts off the writes, and tries one more switchover. If the server stays the source, HandOver ends the sessions of its
// applications. After an error, a stop may confirm commits that kingbus lacks.
func (m *Commands) HandOver(ctx context.Context, name string) (roster.Handover, error) {
	s, err := m.namedOrLocal(ctx, name)
	if err != nil {
		return roster.Handover{}, err
	}
	out := roster.Handover{Server: s.Name}
	if s.Unguarded != "" || m.fleet.Host.Variables().Failover == variable.FailoverFollow {
		out.Reason = "kingbus only follows it"
		return out, nil
	}
	limited, cancel := context.WithTimeout(ctx, handoverTime)
	defer cancel()
	before := m.fleet.Now()
	announceErr := m.announce(limited, s)
	settleErr := m.settle(limited, s) // also after a failure, because a running switch decides who is the source
	err = cmp.Or(announceErr, settleErr)
	if err == nil && m.mayWrite(s) {
		err = m.switchPatiently(limited, s)
	}
	if errors.As(err, new(switchError)) && m.fleet.Host.Link().Followed { // without a link, commits would not end
		err = m.switchAway(limited, s, func() error {
			out.CutOff = true
			out.Statements = m.drainPorts(limited)
			return m.cutOff(limited, s)
		}, cutOffCode, roster.MigrationCode)
	}
	if errors.Is(err, fleet.ErrNoSuccessor) || errors.As(err, new(switchError)) {
		err = m.fleet.BeginWait(limited, s, err)
	}
	if err != nil {
		out.Reason = err.Error()
	}
	if m.mayWrite(s) {
		out.Statements = max(out.Statements, m.drainPorts(ctx))
	}
	if m.mayWrite(s) || m.fleet.Now().Of(s.Name).Unfenced { // commits can also wait at a replaced source
		out.SessionsEnded = true
		err := m.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) error { return c.BeforeStop(ctx) })
		if err != nil {
			return out, fmt.Errorf("no handover (%s), and the sessions have not ended: %w", out.Reason, err)
		}
	} else if now := m.fleet.Now(); !now.Same(before, roster.SwitchKey) && now.Last() != nil &&
		now.Last().From == s.Name {
		out.To = now.Last().To
	}
	return out, nil
}

// mayWrite reports whether a server is the source, or an end of a switch that is not decided.
func (m *Commands) mayWrite(s mysqlctl.Server) bool {
	sw := m.fleet.Now().Last()
	source, _ := m.fleet.LastSource()
	return source.Name == s.Name || sw != nil && sw.Fenced() && (sw.From == s.Name || sw.To == s.Name)
}

func (m *Commands) announce(ctx context.Context, s mysqlctl.Server) error {
	if err := acrossElection(ctx, func(ctx context.Context) error { return m.fleet.AnnounceStop(ctx, s) }); err != nil {
		return fmt.Errorf("the cluster has not recorded the stop: %w", err)
	}
	return nil
}

// drainPorts lets the statements at the ports finish, and returns how many have not. The server stops anyway, so
// this cannot wait for a long write.
func (m *Commands) drainPorts(ctx context.Context) int {
	if m.ports == nil {
		return 0
	}
	left, _ := m.ports.Drain(ctx, routing.DrainFor(m.fleet.Now()))
	return len(left.Sessions)
}

// cutOff does before a second switchover what the stop would do anyway. So no long write can refuse or cancel that
// switchover, not even one that an application repeats at once. It also lets a replica catch up.
func (m *Commands) cutOff(ctx context.Context, s mysqlctl.Server) error {
	ctx, cancel := context.WithTimeout(ctx, cutOffTime)
	defer cancel()
	if err := m.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) error { return c.CutOff(ctx) }); err != nil {
		return fmt.Errorf("a switchover has failed, and the writes have not ended for a second one: %w", err)
	}
	return nil
}

// switchPatiently repeats a switchover for repeatTime while it fails before its fence. A stall, a long write or a
// migration usually ends by then, and applications keep writing meanwhile. It also waits that long for the comparison
// of a suspect replica. That wait begins no switch, because the leader does not compare during one.
func (m *Commands) switchPatiently(ctx context.Context, s mysqlctl.Server) error {
	for late := time.Now().Add(repeatTime); ; {
		err := m.switchAway(ctx, s, func() error { return nil })
		failed, _ := errors.AsType[switchError](err)
		passes := failed.passes || errors.As(err, new(fleet.Unsettled))
		if !passes || !m.fleet.Host.Link().Followed || time.Until(late) < repeatEvery ||
			!notify.Pause(ctx, repeatEvery) {
			return err
		}
		if err := m.settle(ctx, s); err != nil || !m.mayWrite(s) { // another switch may have begun in the pause
			return err
		}
	}
}

// switchAway begins a switchover, and waits for its end. It calls prepare once it has found a replica.
func (m *Commands) switchAway(ctx context.Context, s mysqlctl.Server, prepare func() error, despite ...string) error {
	seen := m.fleet.Now()
	allowed := func(now *roster.Roster) error {
		switch {
		case m.fleet.Host.Variables().Failover != variable.FailoverAuto:
			return errors.New("failover is not auto")
		case now.PausedByOperator():
			return errors.New("automatic failover is paused")
		case !now.Same(seen, roster.SwitchKey):
			return roster.ErrBusy
		case m.fleet.Host.Link().Stopped:
			return errors.New("replication from the source is stopped")
		}
		return nil
	}
	if err := allowed(seen); err != nil {
		return err
	}
	to, err := m.fleet.Successor(ctx, s)
	if err == nil {
		err = prepare()
	}
	if err != nil {
		return err
	}
	want := roster.Switch{To: to, Seconds: handoverSeconds, Despite: despite}
	err = acrossElection(ctx, func(ctx context.Context) error {
		_, err := m.fleet.Store.While(allowed).Begin(ctx, want, time.Now())
		return err
	})
	if err := cmp.Or(m.settle(ctx, s), err); err != nil { // it may have begun despite an error
		return err
	}
	switch sw := m.fleet.Now().Last(); {
	case sw == nil || sw.Error == "":
		return nil
	case sw.Step == roster.StepFailed && sw.To == want.To:
		passes := len(sw.Took) == 1 || cancelledInDrain(sw) || leadsToSuspect(m.fleet.Now(), sw)
		return switchError{errors.New(sw.Error), passes}
	default:
		return errors.New(sw.Error)
	}
}

// MoveAway switches the source over to the best replica, and waits for the end. Unlike a handover, it is the word of an
// operator, so it does not depend on automatic failover. It cuts nothing off.
func (m *Commands) MoveAway(ctx context.Context, s mysqlctl.Server) (to string, err error) {
	if to, err = m.fleet.Successor(ctx, s); err != nil {
		return "", err
	}
	started, err := m.Start(ctx, roster.Switch{To: to, Seconds: handoverSeconds}, time.Now())
	if err := cmp.Or(err, m.settle(ctx, s)); err != nil {
		return "", err
	}
	if sw := m.fleet.Now().Last(); sw != nil && sw.ID == started.ID && sw.Error != "" {
		return "", errors.New(sw.Error)
	}
	return to, nil
}

// settle waits until no switch is in progress. It cancels one that has changed nothing yet, if that leads to the
// server, or keeps it waiting as the source. The later steps have time limits of their own.
func (m *Commands) settle(ctx context.Context, s mysqlctl.Server) error {
	for began := time.Now(); ; {
		if err := acrossElection(ctx, m.fleet.Stream.CatchUp); err != nil {
			return fmt.Errorf("no majority of the nodes responds: %w", err)
		}
		sw, err := m.fleet.Store.Switch()
		if err != nil || sw == nil || sw.Ended() {
			return err
		}
		late := time.Since(began) > handoverCheck && !sw.Failover && m.mayWrite(s)
		if sw.Tentative() && sw.To == s.Name || sw.Step == roster.StepCheck && late {
			failed := sw.Next(fmt.Errorf("the switch was cancelled, because %s stops", s.Name), time.Since(began))
			// The next round shows the result.
			_ = acrossElection(ctx, func(ctx context.Context) error { return m.fleet.Store.Save(ctx, sw.Step, failed) })
		}
		if !notify.Pause(ctx, 50*time.Millisecond) {
			return fmt.Errorf("the switch is still in the step %q", sw.Step)
		}
	}
}

// acrossElection repeats a request for as long as a change of the leader may take.
func acrossElection(ctx context.Context, request func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, electionTime)
	defer cancel()
	for {
		if err := request(ctx); err == nil || !notify.Pause(ctx, 100*time.Millisecond) {
			return err
		}
	}
}

// namedOrLocal returns the server with a name or, for "", the only one with an address of this machine.
func (m *Commands) namedOrLocal(ctx context.Context, name string) (mysqlctl.Server, error) {
	if name != "" {
		return m.fleet.Store.Server(name)
	}
	local := m.fleet.Local(ctx)
	if len(local) != 1 {
		return mysqlctl.Server{}, fmt.Errorf("%d managed servers have an address of this machine: name the server",
			len(local))
	}
	return local[0], nil
}
