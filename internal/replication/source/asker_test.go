package source

import (
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kingbus/internal/hook"
	"kingbus/internal/mysql/binlog"
	"kingbus/test/kit/wait"
)

// TestIdentityChanges: the link ends when the source has another gtid_mode or server_id than at its
// beginning.
func TestIdentityChanges(t *testing.T) { inBubble(t, testIdentityChanges) }

func testIdentityChanges(t *testing.T) {
	for variable, now := range map[string]string{"GTID_MODE": "ON_PERMISSIVE", "SERVER_ID": "12"} {
		f, m := newFake(t, "9.7.4"), newModel(t)
		f.files = someFiles(1, binlog.ChecksumCRC32, 10)
		cfg := f.config(m)
		cfg.Refresh = 10 * time.Millisecond
		p, stop := start(t, cfg)
		m.awaitFiles(p, f.files)
		f.change(func() { f.answers["SELECT @@GLOBAL."+variable] = now })
		awaitError(t, p, strings.ToLower(variable)+" has changed from ")
		stop()
	}
}

// TestResetIsNoticedSoon: the dump thread of a source that was reset only sends heartbeats. Commits wait
// meanwhile, so the link must end without Config.Watch.
func TestResetIsNoticedSoon(t *testing.T) { inBubble(t, testResetIsNoticedSoon) }

func testResetIsNoticedSoon(t *testing.T) {
	st, f := openStream(t), newFake(t, "9.7.4")
	f.files = someFiles(1, binlog.ChecksumCRC32, 3000)
	f.answers["SELECT @@GLOBAL.GTID_EXECUTED"] = fakeUUID + ":1"
	cfg := f.config(Adapt(st))
	cfg.Heartbeat, cfg.Watch, cfg.Refresh = time.Hour, time.Hour, time.Second
	p, stop := start(t, cfg)
	defer stop()
	awaitExecuted(t, p, st, mustSet(fakeUUID+":1"))
	time.Sleep(2 * cfg.Refresh)
	f.change(func() { f.answers["SELECT @@GLOBAL.GTID_EXECUTED"] = "" })
	time.Sleep(3 * cfg.Refresh)
	if now := p.Status(); now.State != StateStreaming {
		t.Fatalf("the link has ended, although events may be on their way: %+v", now)
	}
	p.update(func(st *Status) { st.LastHeard = time.Now() }) // as a heartbeat does
	_ = awaitProblem(t, p, KindBehind)
}

// TestLook: a question goes over the asker's connection, if there is one.
func TestLook(t *testing.T) { inBubble(t, testLook) }

func testLook(t *testing.T) {
	f, m := newFake(t, "9.7.4"), newModel(t)
	f.files = someFiles(1, binlog.ChecksumCRC32, 10)
	var connections atomic.Int32
	cfg := f.config(m)
	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		connections.Add(1)
		return f.network.Dial(ctx, network, address)
	}
	p, stop := start(t, cfg)
	look := func() (connected bool) {
		before := connections.Load()
		now, err := p.Look(t.Context())
		if err != nil || now.UUID != fakeUUID || now.GTIDMode != "ON" || now.Executed.Count() != 1000000 {
			t.Fatalf("got %+v, %v", now, err)
		}
		return connections.Load() > before
	}
	wait.For(t, "an answer over the asker's connection", func() error {
		return wait.That(!look(), "Look has made a connection; status %+v", p.Status())
	})
	stop()
	if !look() {
		t.Error("the answer came over a connection that has ended")
	}
}

// serveBy lets cfg connect within the bubble of a synctest. serve gets the connections, counted
// from 1: the first one is for the binlog, and the second one for the asker.
func serveBy(t *testing.T, cfg *Config, serve func(n int32, c net.Conn)) {
	cfg.Heartbeat, cfg.Watch = 24*time.Hour, 24*time.Hour // the fake sends no heartbeats
	var dialed atomic.Int32
	var served sync.WaitGroup
	t.Cleanup(served.Wait)
	cfg.Dial = func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		n := dialed.Add(1)
		served.Go(func() {
			defer server.Close()
			serve(n, server)
		})
		return client, nil
	}
}

// mute is a connection whose other end hears nothing more as soon as on is set.
type mute struct {
	net.Conn
	on *atomic.Bool
}

func (m mute) Write(p []byte) (int, error) {
	if m.on.Load() {
		return len(p), nil
	}
	return m.Conn.Write(p)
}

// TestLookSilent: the source answers a question even if the asker's connection is silent. A replica
// that waits for the answer gives up after four seconds.
func TestLookSilent(t *testing.T) {
	f := newFake(t, "9.7.4")
	f.files = someFiles(1, binlog.ChecksumCRC32, 10)
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t)
		cfg := f.config(m)
		var silent atomic.Bool
		serveBy(t, &cfg, func(n int32, c net.Conn) {
			if n == 2 {
				c = mute{c, &silent}
			}
			f.serve(c)
		})
		p, _ := start(t, cfg)
		m.awaitFiles(p, f.files)
		synctest.Wait()
		silent.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
		defer cancel()
		if now, err := p.Look(ctx); err != nil || now.UUID != fakeUUID {
			t.Errorf("got %+v, %v", now, err)
		}
	})
}

// TestSlowLogin: the asker also looks at a source where each login takes long, as it does while a
// name server is down.
func TestSlowLogin(t *testing.T) {
	f := newFake(t, "9.7.4")
	f.files = someFiles(1, binlog.ChecksumCRC32, 10)
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t)
		cfg := f.config(m)
		serveBy(t, &cfg, func(_ int32, c net.Conn) {
			time.Sleep(8 * time.Second)
			f.serve(c)
		})
		p, _ := start(t, cfg)
		m.awaitFiles(p, f.files)
		f.change(func() { f.answers["SELECT @@GLOBAL.SERVER_ID"] = "12" })
		awaitError(t, p, "server_id has changed from 11 to 12")
	})
}

// TestAddressMoves: the source's address now belongs to another server, but the former one still sends
// its binlog. The link ends soon after the next file has begun.
func TestAddressMoves(t *testing.T) {
	f, other := newFake(t, "9.7.4"), newFake(t, "9.7.4")
	f.files = someFiles(2, binlog.ChecksumCRC32, 10)
	other.files = f.files
	other.answers["SELECT @@GLOBAL.SERVER_ID"] = "12"
	f.edit = func(_ int, payloads [][]byte) ([][]byte, bool) {
		time.Sleep(5 * time.Second) // the files must begin after the asker's first login
		return payloads, false
	}
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t)
		cfg := f.config(m)
		serveBy(t, &cfg, func(n int32, c net.Conn) {
			if n <= 2 {
				f.serve(c)
			} else {
				other.serve(c)
			}
		})
		p, _ := start(t, cfg)
		awaitError(t, p, "server_id has changed from 11 to 12")
	})
}

// TestRefusedLogins: while the source refuses the asker's logins, new binlog files do not make them
// more frequent, because the source logs each of them.
func TestRefusedLogins(t *testing.T) {
	f := newFake(t, "9.7.4")
	synctest.Test(t, func(t *testing.T) {
		cfg := f.config(newModel(t))
		var logins atomic.Int32
		serveBy(t, &cfg, func(int32, net.Conn) { logins.Add(1) })
		p, err := New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		s := &session{p: p, cfg: &p.cfg, fileBegun: make(chan struct{}, 1)}
		done := make(chan error, 1)
		go func() { done <- (&asker{session: s, was: &facts{}}).run(ctx) }()
		for range 100 {
			time.Sleep(time.Second)
			s.fileBegun <- struct{}{}
		}
		cancel()
		if err := <-done; err != nil || logins.Load() > 15 {
			t.Errorf("%d logins in 100 seconds, %v", logins.Load(), err)
		}
	})
}

// TestRenewSilent: the asker's connection is silent when it should take the place of the other one.
// Then kingbus makes a new connection at once.
func TestRenewSilent(t *testing.T) {
	f := newFake(t, "9.7.4")
	f.files = someFiles(1, binlog.ChecksumCRC32, 10)
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t)
		cfg := f.config(m)
		k := keeper{links: make(chan *hook.Link, 2), askers: make(chan string)}
		cfg.Hooks.RelayIO = []hook.RelayIO{k}
		f.change(func() { f.answers["SELECT CONNECTION_ID()"] = "1" })
		var silent atomic.Bool
		serveBy(t, &cfg, func(n int32, c net.Conn) {
			if n == 2 {
				c = mute{c, &silent}
			}
			f.serve(c)
		})
		p, _ := start(t, cfg)
		m.awaitFiles(p, f.files)
		synctest.Wait()
		silent.Store(true)
		(<-k.links).Renew("a test")
		<-k.links
		if st := p.Status(); st.Error != "" {
			t.Errorf("got %+v", st)
		}
	})
}
