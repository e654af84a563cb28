package mysqlctl

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"kingbus/internal/mysql/dialer"
)

// Connector runs functions with a connection to a server. A Dialer logs in for each call.
type Connector interface {
	On(ctx context.Context, s Server, f func(Conn) error) error
}

const (
	// reuseFor and lastFor are how long after its login a connection is used again. An old connection would
	// hide that the server refuses new ones.
	reuseFor = time.Second
	lastFor  = time.Minute
	// checkTime is how long an idle connection may take to respond, before a login replaces it. A lasting one
	// gets four times as long. It is also how long a call waits for a connection that is in use.
	checkTime = 250 * time.Millisecond
)

// Pool saves logins. It keeps one connection to each server, with the variables of its session. The zero value
// is ready to use, and is safe for concurrent use.
type Pool struct {
	mu    sync.Mutex
	slots map[Server]*slot
}

// slot has the connection to one server.
type slot struct {
	turn chan struct{} // has a value while a call uses the slot
	// Pool.mu guards the other fields. expiry closes idle at the time until.
	idle   Client
	until  time.Time
	expiry *time.Timer
}

// Brief returns a Connector for calls that follow each other closely.
func (p *Pool) Brief(d Dialer) Connector { return pooled{p, d, reuseFor, checkTime} }

// Lasting returns a Connector for regular work. It logs in once a minute.
func (p *Pool) Lasting(d Dialer) Connector { return pooled{p, d, lastFor, 4 * checkTime} }

type pooled struct {
	*Pool
	dial        Dialer
	life, check time.Duration
}

// On is like Dialer.On, but keeps the connection if f succeeds. After an error, a statement may still
// run or hold a lock, so the connection is closed.
func (p pooled) On(ctx context.Context, s Server, f func(Conn) error) error {
	at := p.slot(s)
	select {
	case at.turn <- struct{}{}:
		defer func() { <-at.turn }()
	case <-time.After(checkTime):
		return p.dial.On(ctx, s, f)
	}
	c, until, err := p.connect(ctx, s, at)
	if err != nil {
		return err
	}
	err = p.dial.use(ctx, s, c, f)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil || ctx.Err() != nil || p.slots[s] != at {
		_ = c.Close()
		return err
	}
	at.idle, at.until = c, until
	at.expiry = time.AfterFunc(time.Until(until), func() { p.expire(at) })
	return nil
}

// connect returns the idle connection of a slot, or a new one.
func (p pooled) connect(ctx context.Context, s Server, at *slot) (c Client, until time.Time, err error) {
	if c, until = p.take(at); c != nil {
		if ctx.Err() == nil && time.Now().Before(until) && p.responds(ctx, c) {
			return c, until, nil
		}
		Quit(c)
	}
	c, err = p.dial(ctx, s)
	until = time.Now().Add(p.life)
	if err != nil || p.life != lastFor {
		return c, until, err
	}
	_, _ = c.Exec(ctx, "SET "+quiet) // the work does not depend on it
	if (Conn{Client: c}).Scarce(ctx) {
		until = time.Now()
	}
	return c, until, nil
}

// Scarce reports whether an administrator or the link of the next leader may need this connection.
func (c Conn) Scarce(ctx context.Context) bool {
	if _, err := c.ownHost(ctx); errors.Is(err, errFull) {
		return true
	}
	query := fmt.Sprintf("SELECT @@max_user_connections BETWEEN 1 AND %d AS crowded", dialer.Quota-1)
	v, _ := c.row(ctx, query) // the next statement fails, too
	return v["crowded"] == "1"
}

// responds checks a connection with one round trip. KILL, a proxy or a restart may have ended it.
func (p pooled) responds(ctx context.Context, c Client) bool {
	ctx, cancel := context.WithTimeout(ctx, p.check)
	defer cancel()
	_, err := c.Exec(ctx, "DO 0")
	return err == nil
}

func (p *Pool) slot(s Server) *slot {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.slots == nil {
		p.slots = map[Server]*slot{}
	}
	if p.slots[s] == nil {
		p.slots[s] = &slot{turn: make(chan struct{}, 1)}
	}
	return p.slots[s]
}

// take removes the idle connection from a slot. It returns nil if there is none.
func (p *Pool) take(at *slot) (c Client, until time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c, at.idle = at.idle, nil; c != nil {
		at.expiry.Stop()
	}
	return c, at.until
}

// expire closes the idle connection of a slot, unless a newer one has replaced it.
func (p *Pool) expire(at *slot) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if at.idle != nil && !time.Now().Before(at.until) {
		Quit(at.idle)
		at.idle = nil
	}
}

// Close closes the idle connections, and the others when their calls end. The Pool can still be used.
func (p *Pool) Close() {
	p.mu.Lock()
	slots := p.slots
	p.slots = nil
	p.mu.Unlock()
	for _, at := range slots {
		if c, _ := p.take(at); c != nil {
			Quit(c)
		}
	}
}
