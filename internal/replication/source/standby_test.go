package source

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/wait"
)

// crowd is a follower with a source that can run out of connections.
type crowd struct {
	*fake
	m   *model
	cfg Config
	// refusals is the number of further logins that get refusal, which is error 1040 at first.
	refusals atomic.Int32
	refusal  atomic.Pointer[wire.Error]
	full     atomic.Bool // the disk of the node
	// voter and followed are what the node tells its Standby.
	voter, followed atomic.Bool
	muted           atomic.Bool                   // the connections that exist send nothing any more
	dropped         atomic.Bool                   // new connections get no reply
	hangs           atomic.Pointer[chan struct{}] // see held
	dials           atomic.Int32
}

const always = 1 << 30

// newCrowd returns a node that has followed the source, and no longer leads.
func newCrowd(t *testing.T) *crowd {
	c := &crowd{fake: newFake(t, "9.7.4"), m: newModel(t)}
	c.files = someFiles(1, binlog.ChecksumCRC32, 10)
	c.cfg = c.config(c.m)
	c.cfg.Heartbeat = 24 * time.Hour // the fake sends none
	p, stop := start(t, c.cfg)
	c.m.awaitFiles(p, c.files)
	stop()
	over, cancel := context.WithCancel(t.Context())
	cancel()
	c.m.setLead(over)
	c.voter.Store(true)
	c.followed.Store(true)
	standby := NewStandby(func() (bool, bool) { return c.voter.Load(), c.followed.Load() })
	var group sync.WaitGroup
	group.Go(func() { _ = standby.Run(t.Context()) })
	t.Cleanup(group.Wait)
	c.cfg.Standby, c.cfg.Stream = standby, fillable{c.m, &c.full}
	c.refusal.Store(wire.Errorf(wire.ErConCount, "Too many connections"))
	c.cfg.Dial = c.dial
	c.change(func() { clear(c.said) })
	return c
}

func (c *crowd) dial(ctx context.Context, network, address string) (net.Conn, error) {
	c.dials.Add(1)
	if c.dropped.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if c.refusals.Add(-1) >= 0 {
		client, server := net.Pipe()
		go wire.Reject(server, c.refusal.Load())
		return client, nil
	}
	conn, err := c.network.Dial(ctx, network, address)
	if err != nil || c.muted.Load() {
		return conn, err
	}
	return mute{held{conn, &c.hangs}, &c.muted}, nil
}

// fillable is a stream whose disk can be full.
type fillable struct {
	Stream
	full *atomic.Bool
}

func (f fillable) Status() stream.Status {
	st := f.Stream.Status()
	st.Node.Full, st.Node.Format = f.full.Load(), formats.Newest
	return st
}

// held is a connection whose reads wait for a channel.
type held struct {
	net.Conn
	until *atomic.Pointer[chan struct{}]
}

func (h held) Read(p []byte) (int, error) {
	if until := h.until.Load(); until != nil {
		<-*until
	}
	return h.Conn.Read(p)
}

// sessions returns the number of connections after the standby has had time to act.
func (c *crowd) sessions() (n int) {
	time.Sleep(5 * time.Second)
	synctest.Wait()
	c.change(func() { n = len(c.conns) })
	return n
}

func (c *crowd) start(sessions int) *Puller {
	c.t.Helper()
	p, _ := start(c.t, c.cfg)
	if got := c.sessions(); got != sessions {
		c.t.Fatalf("%d sessions, want %d", got, sessions)
	}
	return p
}

// lead makes the node the leader, and waits for its link.
func (c *crowd) lead(p *Puller) {
	c.t.Helper()
	c.followed.Store(false)
	c.m.setLead(context.Background())
	c.awaitRequests(p, 2)
	if st := p.Status(); st.Error != "" {
		c.t.Errorf("an attempt has failed: %s", st.Error)
	}
}

// TestFullSource: a new leader follows a source that has no free connection.
func TestFullSource(t *testing.T) {
	runBubble(t, "standby session", func(t *testing.T) {
		c := newCrowd(t)
		p := c.start(1)
		c.refusals.Store(always)
		if err := p.Probe(t.Context(), time.Second); err != nil {
			t.Errorf("the node could follow the source, and the probe says: %v", err)
		}
		c.lead(p)
		c.change(func() {
			if c.said["SHOW BINARY LOGS"] || !c.said[standbyTimeout] {
				t.Errorf("statements: %v", c.said)
			}
		})
	})
	runBubble(t, "after the source has hung", func(t *testing.T) {
		c := newCrowd(t)
		p := c.start(1)
		runs := make(chan struct{})
		c.hangs.Store(&runs)
		c.followed.Store(false)
		time.Sleep(time.Hour)
		c.refusals.Store(always)
		close(runs)
		synctest.Wait()
		c.lead(p)
	})
	runBubble(t, "reserved connection", func(t *testing.T) {
		c := newCrowd(t)
		c.followed.Store(false)
		c.cfg.User = "nobody"
		c.cfg.Administrator = func() *Administrator {
			return &Administrator{
				Host: c.cfg.Host, Port: c.cfg.Port, User: replUser, Password: replPassword,
			}
		}
		p := c.start(0)
		c.refusals.Store(3) // other logins occupy the connection at first
		c.lead(p)
	})
	runBubble(t, "neither", func(t *testing.T) {
		c := newCrowd(t)
		p := c.start(1)
		c.muted.Store(true)
		c.refusals.Store(always)
		c.m.setLead(context.Background())
		awaitError(t, p, "SET GLOBAL max_connections")
		c.sessions()
		if err := p.Probe(t.Context(), time.Second); !IsFull(err) {
			t.Errorf("the probe with a dead session: %v", err)
		}
	})
}

// TestDeadStandby: a session that is silent does not delay the link, and is replaced.
func TestDeadStandby(t *testing.T) {
	runBubble(t, "link", func(t *testing.T) {
		c := newCrowd(t)
		p := c.start(1)
		c.muted.Store(true)
		c.m.setLead(context.Background())
		synctest.Wait()
		if len(c.requests()) != 2 {
			t.Errorf("the link waits: %+v", p.Status())
		}
	})
	runBubble(t, "replaced after a new link", func(t *testing.T) {
		c := newCrowd(t)
		c.start(1)
		c.muted.Store(true)
		time.Sleep(2 * standbyFresh)
		c.cfg.Standby.Wake()
		time.Sleep(standbyFresh + standbyPing)
		if !c.cfg.Standby.Alive() {
			t.Error("no session")
		}
	})
	runBubble(t, "replaced while links keep starting", func(t *testing.T) {
		c := newCrowd(t)
		c.start(1)
		c.muted.Store(true)
		for range 30 {
			time.Sleep(standbyFresh - standbyPing)
			c.cfg.Standby.Wake()
		}
		if !c.cfg.Standby.Alive() {
			t.Error("no session")
		}
	})
	runBubble(t, "replaced", func(t *testing.T) {
		c := newCrowd(t)
		p := c.start(1)
		c.muted.Store(true)
		time.Sleep(time.Minute)
		c.refusals.Store(always)
		c.lead(p)
	})
}

// TestStandbyAtNewSource: nothing that has happened at a lost source delays the session with the next one.
func TestStandbyAtNewSource(t *testing.T) {
	for name, lose := range map[string]func(*crowd){
		"the old source replies": func(*crowd) {},
		"a ping hangs":           func(c *crowd) { c.muted.Store(true) },
		"a login hangs": func(c *crowd) {
			c.dropped.Store(true)
			c.hangUp()
		},
		"logins have failed": func(c *crowd) {
			c.refusals.Store(always)
			c.hangUp()
		},
	} {
		runBubble(t, name, func(t *testing.T) {
			c := newCrowd(t)
			c.start(1)
			lose(c)
			time.Sleep(3500 * time.Millisecond)
			c.dropped.Store(false)
			c.refusals.Store(0)
			c.change(func() { c.answers["SELECT @@GLOBAL.SERVER_ID"] = "12" })
			c.m.mu.Lock()
			c.m.source.ServerID = 12
			c.m.mu.Unlock()
			p, _ := start(t, c.cfg)
			synctest.Wait()
			if p.StandbyReplied().IsZero() {
				t.Error("no session with the new source")
			}
		})
	}
}

// TestStandbyEnds checks when a node gives up its session, and when it opens the next one.
func TestStandbyEnds(t *testing.T) {
	for name, change := range map[string]func(*crowd){
		"no voter": func(c *crowd) { c.voter.Store(false) },
		"the leader follows another server": func(c *crowd) {
			c.m.mu.Lock()
			defer c.m.mu.Unlock()
			c.m.source.ServerID = 12
		},
		"the address leads to a server with the same server_id": func(c *crowd) {
			c.change(func() { c.answers["SELECT @@GLOBAL.SERVER_UUID"] = "b" + fakeUUID[1:] })
			c.hangUp()
		},
		"killed while the leader has no link": func(c *crowd) {
			c.followed.Store(false)
			c.hangUp()
		},
		"few connections for the account": func(c *crowd) {
			c.change(func() { c.answers["SELECT @@max_user_connections"] = "3" })
			c.hangUp()
		},
	} {
		runBubble(t, name, func(t *testing.T) {
			c := newCrowd(t)
			c.start(1)
			change(c)
			time.Sleep(time.Hour)
			if sessions, dials := c.sessions(), c.dials.Load(); sessions != 0 || dials > 20 {
				t.Errorf("%d sessions after %d logins", sessions, dials)
			}
		})
	}
}

// TestStandbyLeavesReserved: the session must not occupy the connection of the administrators.
func TestStandbyLeavesReserved(t *testing.T) { inBubble(t, testStandbyLeavesReserved) }

func testStandbyLeavesReserved(t *testing.T) {
	c := newCrowd(t)
	c.change(func() { c.answers["SELECT @@GLOBAL.max_connections"] = "1" })
	other, err := c.network.Dial(t.Context(), "tcp", "127.0.0.1:3306")
	if err != nil {
		t.Fatal(err)
	}
	p := c.start(1)
	if p.cfg.Standby.Alive() {
		t.Error("the session has the reserved connection")
	}
	_ = other.Close()
	wait.For(t, "a session", func() error { return wait.That(p.cfg.Standby.Alive(), "there is none") })
}
