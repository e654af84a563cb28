package mysqlctl

import (
	"context"
	"time"
)

// Connector runs functions with a connection to a server. Dialer and *Pool implement it.
type Connector interface {
	On(ctx context.Context, s Server, f func(Conn) error) error
}

const (
	// reuseFor is how long after its login a connection is used again. An old connection would hide
	// that the server refuses new ones.
	reuseFor = time.Second
	// checkTime is how long an idle connection may take to respond, before a login replaces it.
	checkTime = 250 * time.Millisecond
)

// Pool saves logins between calls that follow each other closely. It keeps one connection to each server,
// with the variables of its session. Only one goroutine may use a Pool.
type Pool struct {
	Dial Dialer
	idle map[Server]pooled
}

type pooled struct {
	Client
	login time.Time
}

// On is like Dialer.On, but keeps the connection if f succeeds. After an error, a statement may still
// run or hold a lock, so the connection is closed.
func (p *Pool) On(ctx context.Context, s Server, f func(Conn) error) error {
	c, err := p.take(ctx, s)
	if err != nil {
		return err
	}
	if err := p.Dial.use(ctx, s, c.Client, f); err != nil || ctx.Err() != nil {
		_ = c.Close()
		return err
	}
	if p.idle == nil {
		p.idle = map[Server]pooled{}
	}
	p.idle[s] = c
	return nil
}

func (p *Pool) take(ctx context.Context, s Server) (pooled, error) {
	if c, has := p.idle[s]; has {
		delete(p.idle, s)
		if ctx.Err() == nil && time.Since(c.login) < reuseFor && responds(ctx, c) {
			return c, nil
		}
		_ = c.Close()
	}
	c, err := p.Dial(ctx, s)
	return pooled{c, time.Now()}, err
}

// responds checks a connection with one round trip. KILL, a proxy or a restart may have ended it.
func responds(ctx context.Context, c Client) bool {
	ctx, cancel := context.WithTimeout(ctx, checkTime)
	defer cancel()
	_, err := c.Exec(ctx, "DO 0")
	return err == nil
}

// Close closes the idle connections. The Pool can still be used.
func (p *Pool) Close() {
	for _, c := range p.idle {
		_ = c.Close()
	}
	clear(p.idle)
}
