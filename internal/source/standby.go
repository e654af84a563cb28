package source

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"kingbus/internal/mysql/wire"
	"kingbus/internal/notify"
	"kingbus/internal/stream"
)

const (
	// standbyPing is the time between two pings. MySQL's shutdown waits for idle sessions, and ends each
	// at its next command.
	standbyPing = time.Second
	// standbyFresh is how old the last reply to a ping may be for a session that counts as alive.
	standbyFresh = 3 * standbyPing
	// standbyPatience is how long the link waits for the reply to a ping.
	standbyPatience = time.Second
	// standbyRetry is the longest pause after failed logins.
	standbyRetry = 10 * time.Minute
	// standbyTimeout replaces the source's wait_timeout. It also frees the connection of a lost node.
	standbyTimeout = "SET SESSION wait_timeout = 60"
	// standbyQuota is the lowest max_user_connections that leaves room for the sessions of all voters,
	// beside those of the leader.
	standbyQuota = 10
)

// errCrowded is returned if a session has got the connection that the source reserves for administrators.
var errCrowded = errors.New("the source has reached max_connections")

// standby keeps an idle session with the source. The session becomes the link if the source has no
// free connection: see Puller.connect.
type standby struct {
	p        *Puller
	requests chan standbyRequest
	heard    atomic.Pointer[time.Time] // the last reply to a ping; nil without a session
}

// standbyRequest asks for the session. The receiver of session owns it.
type standbyRequest struct {
	session chan<- *wire.Client
	expired <-chan struct{}
}

// alive reports whether there is a session that has just replied.
func (b *standby) alive() bool {
	heard := b.heard.Load()
	return heard != nil && time.Since(*heard) < standbyFresh
}

// take returns the session if it replies now, or nil.
func (b *standby) take(ctx context.Context) *wire.Client {
	if !b.alive() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, standbyPatience)
	defer cancel()
	session := make(chan *wire.Client)
	for requests := b.requests; ; requests = nil {
		select {
		case requests <- standbyRequest{session, ctx.Done()}:
		case c := <-session:
			return c
		case <-ctx.Done():
			return nil
		}
	}
}

// run keeps one session after another until ctx ends.
func (b *standby) run(ctx context.Context) {
	var next time.Time
	failures := 0
	for notify.Pause(ctx, notify.Next(standbyPing)) {
		if keep, open := b.p.cfg.Standby(); !keep || !open {
			next, failures = time.Time{}, 0 // the next link may be to a server that has restarted
			continue
		}
		if time.Now().Before(next) {
			continue
		}
		source := b.p.cfg.Stream.Status().Source
		c, err := b.open(ctx, source)
		if err == nil {
			failures = 0
			err = b.hold(ctx, c, source)
			b.p.log.Debug("the standby session has ended", "error", err)
			continue
		}
		retry := Backoff{standbyPing, standbyRetry}
		if IsFull(err) || errors.Is(err, errCrowded) { // that can change at any moment
			retry.Max = lookSlowly
		}
		next = time.Now().Add(retry.delay(failures, 0))
		failures++
		stopping := ctx.Err() != nil || errors.Is(err, syscall.ECONNREFUSED) // the link outlives MySQL's port
		if failures == blindAfter && !stopping {
			b.p.log.Warn("no standby session with the source, so this node needs a free connection to follow it",
				"error", err)
		}
	}
}

// open logs in to the server that the cluster follows.
func (b *standby) open(ctx context.Context, source stream.Source) (*wire.Client, error) {
	c, err := dial(ctx, &b.p.cfg)
	if err != nil {
		return nil, err
	}
	if err := (&talk{ctx: ctx, c: c, cfg: &b.p.cfg}).prepareStandby(source.ServerID); err != nil {
		_ = c.Quit()
		return nil, err
	}
	return c, nil
}

// prepareStandby returns an error if the session is with another server, or if others need its
// connection more.
func (t *talk) prepareStandby(serverID uint32) error {
	var id, quota, limit uint64
	for _, v := range []struct {
		name string
		to   *uint64
	}{{"GLOBAL.SERVER_ID", &id}, {"max_user_connections", &quota}, {"GLOBAL.max_connections", &limit}} {
		text, unknown, err := t.value("SELECT @@" + v.name)
		if err == nil && !unknown {
			*v.to, err = strconv.ParseUint(text, 10, 64)
		}
		if err != nil {
			return err
		}
	}
	if id != uint64(serverID) {
		return fmt.Errorf("this node reaches the server with server_id %d, and the leader that with %d", id, serverID)
	}
	if quota > 0 && quota < standbyQuota {
		return fmt.Errorf("max_user_connections of the account is %d: raise it to %d", quota, standbyQuota)
	}
	const showConnected = "SHOW GLOBAL STATUS LIKE 'Threads_connected'"
	rows, err := query(t.ctx, t.c, showConnected)
	if err != nil {
		return fmt.Errorf("%s: %w", showConnected, err)
	}
	if len(rows) == 1 && len(rows[0]) == 2 && limit > 0 {
		if connected, err := strconv.ParseUint(string(rows[0][1]), 10, 64); err == nil && connected > limit {
			return errCrowded
		}
	}
	return t.set(standbyTimeout)
}

// hold pings the source until the session is taken, fails, or is of no use any more.
func (b *standby) hold(ctx context.Context, c *wire.Client, source stream.Source) error {
	defer b.heard.Store(nil)
	c.Conn().SetTimeouts(0, queryTimeout) // see ping
	for request := (standbyRequest{}); ; {
		if err := b.ping(ctx, c); err != nil {
			_ = c.Close()
			return err
		}
		now := b.p.cfg.Stream.Status().Source
		if keep, _ := b.p.cfg.Standby(); !keep || now.UUID != source.UUID || now.ServerID != source.ServerID {
			return c.Quit()
		}
		b.heard.Store(new(time.Now()))
		if request.session != nil {
			c.Conn().SetTimeouts(queryTimeout, queryTimeout)
			select {
			case request.session <- c:
				return nil
			case <-request.expired:
			}
			c.Conn().SetTimeouts(0, queryTimeout)
		}
		select {
		case <-ctx.Done():
			return c.Quit()
		case request = <-b.requests:
		case <-time.After(notify.Next(standbyPing)):
			request = standbyRequest{}
		}
	}
}

// ping waits for the reply as long as no new session could replace this one. So the session outlasts
// a source that hangs, whose connections fill up as soon as it runs again.
func (b *standby) ping(ctx context.Context, c *wire.Client) error {
	done := make(chan error, 1)
	go func() { done <- c.Ping(ctx) }()
	for {
		select {
		case err := <-done:
			return err
		case <-time.After(queryTimeout):
			if keep, open := b.p.cfg.Standby(); open || !keep {
				_ = c.Close()
			}
		}
	}
}
