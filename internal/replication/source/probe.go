package source

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"kingbus/internal/mysql/wire"
)

// probeTime limits a Probe of a busy source.
const probeTime = 10 * time.Second

// Probe checks whether this node could follow the source now. It logs in over its own connection
// and compares the source with the stream, as a link does, but requests no binlog. It returns nil
// if the source can be followed, a *Problem if the source answers but cannot be followed, and any
// other error if it cannot be reached. first limits the wait for the first bytes of the source. A
// busy source may take probeTime in all. The time of Config.Password counts for neither limit. Probe
// may be called while Run runs, and also when it does not.
func (p *Puller) Probe(ctx context.Context, first time.Duration) error {
	password, err := p.cfg.password(ctx)
	if err != nil {
		return err
	}
	late := fmt.Errorf("the source did not complete its answer within %s", probeTime)
	ctx, stop := context.WithTimeoutCause(ctx, probeTime, late)
	defer stop()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silent := time.AfterFunc(first, func() { cancel(fmt.Errorf("the source did not answer within %s", first)) })
	defer silent.Stop()
	cfg := p.cfg
	cfg.Password = func(context.Context) ([]byte, error) { return password, nil }
	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := p.cfg.Dial(ctx, network, address)
		return firstRead{c, silent}, err
	}
	here := standingOf(p.cfg.Stream.Status())
	c, err := dial(ctx, &cfg)
	if IsFull(err) && p.cfg.Standby.Alive() { // its session is with the server that the stream follows
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = c.Quit() }() // the result does not depend on it
	// Only an empty stream needs the list of files, which a busy source may have locked.
	f, err := factsOver(ctx, c, &cfg, !here.fresh)
	if err != nil {
		return err
	}
	f.quick = !here.other(f) // a source that reads a large file would seem to be lost
	if here.fresh {          // nothing is stored yet that could be compared
		return checkServer(f, here)
	}
	_, err = makePlan(f, here, p.cfg.Start, p.cfg.maxAsk)
	return err
}

// Stranger returns why the server at the source's address is not the one that the stream has followed, as the rest of
// a sentence. It returns "" for the same server. After an error, that is unknown. Like Probe, it works on any node.
func (p *Puller) Stranger(ctx context.Context) (why string, err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTime)
	defer cancel()
	var refusal *Problem
	here := standingOf(p.cfg.Stream.Status()) // first, so that the source has all of it
	c, err := dial(ctx, &p.cfg)
	if errors.As(err, &refusal) && refusal.Kind == KindKey {
		return "has not shown its pinned key", nil
	} else if err != nil {
		return "", err
	}
	defer func() { _ = c.Quit() }() // the result does not depend on it
	f, err := factsOver(ctx, c, &p.cfg, true)
	if err == nil && here.other(f) {
		return "is not the one that kingbus has followed", nil
	}
	// The list of files can delay commits. So ask for it only if the GTIDs leave a doubt that it can settle.
	if err == nil && (here.executed.IsEmpty() || f.maria && !f.lacks(here).IsEmpty()) {
		f, err = factsOver(ctx, c, &p.cfg, false)
	}
	if err == nil {
		f.quick = true
		_, err = makePlan(f, here, p.cfg.Start, p.cfg.maxAsk)
	}
	if !errors.As(err, &refusal) {
		return "", err
	}
	if refusal.Kind == KindBehind || refusal.Kind == KindReset {
		return "lacks binlog that kingbus has, as after a restore or a reset", nil
	}
	return "", nil // it only has a fault, such as purged files
}

// firstRead stops a timer when the other end has sent something.
type firstRead struct {
	net.Conn
	timer *time.Timer
}

// NetConn returns the socket, whose options dialer.Dialer sets.
func (c firstRead) NetConn() net.Conn { return c.Conn }

func (c firstRead) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.timer.Stop()
	}
	return n, err
}

// Login logs in to the source. The caller owns the connection.
func (p *Puller) Login(ctx context.Context) (*wire.Client, error) { return dial(ctx, &p.cfg) }

// RetryNow ends the delay before the next connection. It reports whether there was one.
func (p *Puller) RetryNow() bool {
	select {
	case p.retry <- struct{}{}:
		return true
	default:
		return false
	}
}

// EndSilent ends the connection over which events arrive, unless the source sends something within limit.
// It is for a source that answers a Probe, but is silent on this connection: it may have lost its end of
// the connection. EndSilent does nothing before the first new event or heartbeat, because the source may
// still look for the place where to begin.
func (p *Puller) EndSilent(limit time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if p.live == nil || p.status.Since.IsZero() || now.Before(p.ends.Add(limit)) {
		return
	}
	p.ends = now.Add(limit)
	_ = p.live.NetConn().SetReadDeadline(p.ends) // the next read has a deadline of its own
}
