package source

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kingbus/internal/base/keys"
	"kingbus/internal/base/notify"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/follow"
	"kingbus/test/kit/wait"
)

// TestProbe checks which sources a probe accepts, and that it never requests the binlog.
func TestProbe(t *testing.T) { inBubble(t, testProbe) }

func testProbe(t *testing.T) {
	f, m := newFake(t, "9.7.4"), newModel(t)
	f.files = someFiles(2, binlog.ChecksumCRC32, 10)
	probe := func(change func(*Config)) error {
		t.Helper()
		cfg := f.config(m)
		if change != nil {
			change(&cfg)
		}
		p, err := New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), wait.Limit())
		defer cancel()
		return p.Probe(ctx, time.Minute)
	}
	wantProblem := func(err error, kind Kind) {
		t.Helper()
		var p *Problem
		if !errors.As(err, &p) || p.Kind != kind {
			t.Errorf("got %v, want a problem of kind %s", err, kind)
		}
	}

	if err := probe(nil); err != nil {
		t.Errorf("before the first event: %v", err)
	}
	if n := len(f.requests()); n != 0 {
		t.Errorf("%d probes asked for the binlog", n)
	}
	cfg := f.config(m)
	cfg.Heartbeat = wait.Limit() // the fake sends none
	p, stop := start(t, cfg)
	m.awaitFiles(p, f.files)
	stop()
	f.change(func() { clear(f.said) })
	if err := probe(nil); err != nil {
		t.Errorf("with all files: %v", err)
	}
	f.change(func() {
		if f.said["SHOW BINARY LOGS"] {
			t.Error("the probe asked for the list of files, which a source may lock while it waits for kingbus")
		}
	})
	wantProblem(
		probe(func(c *Config) { c.Password = func(context.Context) ([]byte, error) { return []byte("wrong"), nil } }),
		KindLogin,
	)
	f.change(func() { f.answers["SELECT @@GLOBAL.GTID_EXECUTED"] = fakeUUID + ":1" })
	wantProblem(probe(nil), KindBehind)
	f.change(func() { // without GTIDs, another server cannot take the place of the source
		f.answers["SELECT @@GLOBAL.SERVER_UUID"], f.answers["SELECT @@GLOBAL.GTID_MODE"] = otherUUID, "OFF"
	})
	wantProblem(probe(nil), KindOtherSource)

	if n := len(f.requests()); n != 1 {
		t.Errorf("the source was asked for its binlog %d times, want once, by the link", n)
	}
	_ = f.ln.Close()
	var problem *Problem
	if err := probe(nil); err == nil || errors.As(err, &problem) {
		t.Errorf("nothing listens there: got %v, want a network error", err)
	}
}

// TestRetryNow checks that RetryNow ends the delay before the next connection.
func TestRetryNow(t *testing.T) { inBubble(t, testRetryNow) }

func testRetryNow(t *testing.T) {
	f, m := newFake(t, "9.7.4"), newModel(t)
	f.files = someFiles(1, binlog.ChecksumCRC32, 10)
	f.answers["SELECT VERSION()"] = wire.Errorf(wire.ErUnknown, "not now")
	cfg := f.config(m)
	cfg.Retry = Backoff{time.Hour, time.Hour}
	p, _ := start(t, cfg)
	awaitState(t, p, StateRetrying)
	f.change(func() { f.answers["SELECT VERSION()"] = "9.7.4" })
	synctest.Wait()
	p.RetryNow()
	awaitState(t, p, StateStreaming)
	m.awaitFiles(p, f.files)
}

// TestEndSilent has a source that sends nothing more over its first connection, although that stays open.
func TestEndSilent(t *testing.T) { inBubble(t, testEndSilent) }

func testEndSilent(t *testing.T) {
	f, m := newFake(t, "9.7.4"), newModel(t)
	f.files = someFiles(1, binlog.ChecksumCRC32, 10)
	cfg := f.config(m)
	cfg.Heartbeat, cfg.Watch = time.Hour, time.Hour
	p, _ := start(t, cfg)
	m.awaitFiles(p, f.files)
	wait.For(t, "another connection", func() error {
		p.EndSilent(10 * time.Millisecond)
		return wait.That(len(f.requests()) >= 2, "status %+v", p.Status())
	})
}

// TestPinned connects to a source whose public key is not the one that the cluster remembers. The
// problem must say how to accept the key. After that, the source is followed.
func TestPinned(t *testing.T) { inBubble(t, testPinned) }

func testPinned(t *testing.T) {
	material, err := keys.New(nil, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	f, m := newFake(t, "9.7.4", func(c *wire.AcceptorConfig) {
		c.TLS = &tls.Config{Certificates: []tls.Certificate{material.Server}}
	}), newModel(t)
	f.files = someFiles(2, binlog.ChecksumCRC32, 10)
	var accepted atomic.Bool
	cfg := f.config(m)
	check := func(_ context.Context, chain []*x509.Certificate) error {
		if accepted.Load() {
			return nil
		}
		return &follow.KeyError{Remembered: "sha256:1", Shown: wire.KeyFingerprint(chain[0])}
	}
	cfg.Dialer = trusting(dialer.Trust{Mode: wire.TLSPinned, CheckKey: check})
	p, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	var problem *Problem
	accept := "--accept-key " + wire.KeyFingerprint(material.Server.Leaf)
	if err := p.Probe(t.Context(), time.Minute); !errors.As(err, &problem) || problem.Kind != KindKey ||
		!strings.Contains(problem.Action, accept) {
		t.Errorf("another key: %v", err)
	}
	accepted.Store(true)
	if err := p.Probe(t.Context(), time.Minute); err != nil {
		t.Errorf("the accepted key: %v", err)
	}
}

// TestProbeBusySource: a probe gives up soon if the source sends nothing, but not if it is only slow.
func TestProbeBusySource(t *testing.T) {
	f := newFake(t, "9.7.4")
	f.files = someFiles(2, binlog.ChecksumCRC32, 10)
	const first = time.Second
	for _, silent := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			cfg := f.config(newModel(t))
			serveBy(t, &cfg, func(_ int32, c net.Conn) { f.serve(c) })
			dial := cfg.Dial
			cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
				c, err := dial(ctx, network, address)
				return &slowConn{Conn: c, silent: silent, delay: first + first/10}, err
			}
			p, err := New(cfg)
			if err != nil {
				t.Fatal(err)
			}
			if err := p.Probe(t.Context(), first); (err != nil) != silent {
				t.Errorf("the source is silent: %v; the probe: %v", silent, err)
			}
		})
	}
}

// slowConn receives the greeting at once, unless it is silent. The second answer is late.
type slowConn struct {
	net.Conn
	silent bool
	delay  time.Duration
	reads  int
}

func (c *slowConn) Read(b []byte) (int, error) {
	c.reads++
	if c.reads == 2 || c.silent {
		time.Sleep(c.delay)
	}
	return c.Conn.Read(b)
}

// TestProbeWithSlowPassword: the time of a password command does not count as silence of the source.
func TestProbeWithSlowPassword(t *testing.T) { inBubble(t, testProbeWithSlowPassword) }

func testProbeWithSlowPassword(t *testing.T) {
	f := newFake(t, "9.7.4")
	f.files = someFiles(2, binlog.ChecksumCRC32, 10)
	cfg := f.config(newModel(t))
	cfg.Password = func(ctx context.Context) ([]byte, error) {
		notify.Pause(ctx, 9900*time.Millisecond)
		return []byte(replPassword), ctx.Err()
	}
	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		time.Sleep(time.Second)
		return f.network.Dial(ctx, network, address)
	}
	p, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Probe(t.Context(), 2*time.Second); err != nil {
		t.Errorf("the source is healthy, and the probe says: %v", err)
	}
}

// TestUnknownAccount: the errors that a server gives instead of 1045 get advice. They are no Problem, which would keep
// the leader from asking the other nodes.
func TestUnknownAccount(t *testing.T) {
	for _, code := range []uint16{wire.ErAccessDeniedNoPassword, wire.ErPluginIsNotLoaded} {
		err := loginProblem(&Config{}, wire.Errorf(code, "no"))
		if !wire.IsCode(err, code) || !strings.Contains(err.Error(), "Check the user") ||
			errors.As(err, new(*Problem)) {
			t.Errorf("error %d: %#v", code, err)
		}
	}
}

// TestStrangerInterrupted: a look that fails after the login must not vouch for the server.
func TestStrangerInterrupted(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		f := newFake(t, "9.7.4")
		f.files = someFiles(2, binlog.ChecksumCRC32, 10)
		cfg := f.config(newModel(t))
		dial := cfg.Dial
		cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			c, err := dial(ctx, network, address)
			return loginOnly{c}, err
		}
		p, err := New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		if why, err := p.Stranger(t.Context()); !errors.Is(err, net.ErrClosed) {
			t.Errorf("got %q, %v", why, err)
		}
	})
}

// loginOnly fails at the first statement of a look.
type loginOnly struct{ net.Conn }

func (c loginOnly) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte("UNIX_TIMESTAMP")) {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}
