package peer

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"kingbus/test/kit/seed"
	"kingbus/test/kit/wait"
)

// TestCloseWhileServeBlocks: Serve waits for the end of its context, for a read, or for a write.
func TestCloseWhileServeBlocks(t *testing.T) {
	var ended atomic.Int32
	served := make(chan struct{})
	s, addr := start(t, Config{}, &node{serve: func(ctx context.Context, c *Conn, h Hello) {
		defer ended.Add(1)
		served <- struct{}{}
		switch h.Kind {
		case KindControl:
			<-ctx.Done()
		case KindData:
			if _, err := c.ReadFrame(); !errors.Is(err, net.ErrClosed) || ctx.Err() == nil {
				t.Errorf("read: got %v, ctx %v", err, ctx.Err())
			}
		case KindFetch:
			for block := make([]byte, 1<<20); ; {
				if err := c.WriteFrame(nil, block); err != nil {
					return
				}
			}
		}
	}})
	for _, k := range []Kind{KindControl, KindData, KindFetch} {
		c, _, err := Dial(testContext(t), Config{}, addr, Hello{Kind: k})
		if err != nil {
			t.Fatal(err)
		}
		closeAtEnd(t, c)
		<-served
	}
	within(t, "Close", func() {
		var both sync.WaitGroup
		for range 2 {
			both.Go(func() {
				if err := s.Close(); err != nil || ended.Load() != 3 {
					t.Errorf("got %v, and %d of 3 have ended", err, ended.Load())
				}
			})
		}
		both.Wait()
	})
	if _, _, err := Dial(testContext(t), Config{}, addr, hello); err == nil {
		t.Error("a closed server answers")
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Serve(l); err != nil {
		t.Errorf("Serve after Close: %v", err)
	}
	if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Serve after Close leaves its listener open: %v", err)
	}
}

// TestCloseDuringHandshake: Close does not wait for the timeout of the handshake.
func TestCloseDuringHandshake(t *testing.T) {
	s, addr := start(t, Config{HandshakeTimeout: time.Hour}, &node{})
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	closeAtEnd(t, nc)
	wait.For(t, "it is accepted", func() error {
		open := s.open()
		return wait.That(open == 1, "%d connections are open", open)
	})
	within(t, "Close", func() { _ = s.Close() })
}

func (s *Server) open() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.mu.handshaking.taken) + len(s.mu.accepted.taken)
}

// crowdedServer starts a server with few places.
func crowdedServer(t *testing.T, cfg Config, handshaking, accepted int) (s *Server, addr string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s = NewServer(cfg, &node{})
	s.mu.handshaking.limit, s.mu.accepted.limit = handshaking, accepted
	serve(t, s, l)
	return s, l.Addr().String()
}

// echoes fails the test unless the peer answers.
func echoes(t *testing.T, c *Conn) {
	t.Helper()
	if err := c.WriteFrame([]byte("x")); err != nil {
		t.Error(err)
	}
	if b, err := c.ReadFrame(); err != nil || string(b) != "x" {
		t.Errorf("got %q, %v", b, err)
	}
}

// dialFrom connects from a given loopback address, as if from another host.
func dialFrom(from string) func(ctx context.Context, network, address string) (net.Conn, error) {
	return (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}).DialContext
}

// TestSilentStrangers: silent connections keep no peer out, however many there are, and whether
// they come from the peer's own host or from others. They end no connection that works.
func TestSilentStrangers(t *testing.T) {
	for name, hosts := range map[string][]string{
		"one other host": {"127.0.0.2"},
		"the same host":  {"127.0.0.1"},
		"many hosts":     {"127.0.0.2", "127.0.0.3", "127.0.0.4", "127.0.0.5", "127.0.0.6"},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := Config{TLS: mutual(t, newAuthority(t, "CA")), HandshakeTimeout: time.Hour}
			_, addr := start(t, cfg, &node{})
			before, _, err := Dial(testContext(t), cfg, addr, hello)
			if err != nil {
				t.Fatal(err)
			}
			closeAtEnd(t, before)
			for i := range 300 {
				c, err := dialFrom(hosts[i%len(hosts)])(testContext(t), "tcp", addr)
				if err != nil {
					t.Fatal(err)
				}
				closeAtEnd(t, c)
			}
			ctx := testContext(t) // it ends long before a handshake times out
			for range 4 {
				c, _, err := Dial(ctx, cfg, addr, hello)
				if err != nil {
					t.Fatalf("a member is kept out: %v", err)
				}
				closeAtEnd(t, c)
				echoes(t, c)
			}
			echoes(t, before)
		})
	}
}

// TestKnownHostKeepsItsPlace: a connection from a known host stays in the handshake while other
// hosts open and close many connections.
func TestKnownHostKeepsItsPlace(t *testing.T) {
	cfg := Config{TLS: mutual(t, newAuthority(t, "CA")), HandshakeTimeout: time.Hour, Known: &KnownHosts{}}
	s, addr := crowdedServer(t, cfg, 3, 10)
	wrong := cfg // a failed attempt is enough to make the host known
	wrong.TLS = mutual(t, newAuthority(t, "another CA"))
	if _, _, err := Dial(testContext(t), wrong, addr, hello); err == nil {
		t.Fatal("a peer of another CA is accepted")
	}
	slow, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	closeAtEnd(t, slow)
	wait.For(t, "the slow one is accepted", func() error {
		return wait.That(s.greets(slow), "it is not among the %d open connections", s.open())
	})
	var last net.Conn
	for i := range 30 {
		if last, err = dialFrom("127.0.0."+strconv.Itoa(2+i))(testContext(t), "tcp", addr); err != nil {
			t.Fatal(err)
		}
		closeAtEnd(t, last)
	}
	wait.For(t, "the last one is accepted", func() error {
		return wait.That(s.greets(last), "it is not among the %d open connections", s.open())
	})
	if !s.greets(slow) {
		t.Error("the connection of the known host was closed")
	}
}

// greets reports whether the other end of a client's connection has a place in the handshake.
func (s *Server) greets(client net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.mu.handshaking.taken, func(p place) bool {
		return p.conn.RemoteAddr().String() == client.LocalAddr().String()
	})
}

// TestTooManyAccepted: without TLS every client is accepted. One host that takes all places must
// not keep other hosts out, and must not end older connections.
func TestTooManyAccepted(t *testing.T) {
	var log rec
	_, addr := crowdedServer(t, Config{Log: log.logger()}, 10, 3)
	before, _, err := Dial(testContext(t), Config{}, addr, hello)
	if err != nil {
		t.Fatal(err)
	}
	closeAtEnd(t, before)
	greedy := Config{Dial: dialFrom("127.0.0.2")}
	for i := range 5 {
		c, _, err := Dial(testContext(t), greedy, addr, hello)
		if err == nil {
			closeAtEnd(t, c)
		}
		if (err == nil) != (i < 2) {
			t.Errorf("connection %d of the greedy host: %v", i, err)
		}
		if err != nil && !strings.Contains(err.Error(), errTooMany.Error()) {
			t.Errorf("it is refused without the reason: %v", err)
		}
	}
	if !log.has("level=WARN") {
		t.Error("it was not logged")
	}
	other, _, err := Dial(testContext(t), Config{Dial: dialFrom("127.0.0.3")}, addr, hello)
	if err != nil {
		t.Fatalf("another host is kept out: %v", err)
	}
	closeAtEnd(t, other)
	echoes(t, other)
	echoes(t, before)
}

// moody is a listener that returns the given errors before it accepts connections.
type moody struct {
	net.Listener
	errs chan error
}

func (l *moody) Accept() (net.Conn, error) {
	select {
	case err := <-l.errs:
		return nil, &net.OpError{Op: "accept", Net: "tcp", Err: os.NewSyscallError("accept4", err)}
	default:
		return l.Listener.Accept()
	}
}

func TestAcceptErrors(t *testing.T) {
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := &moody{inner, make(chan error, 9)}
	for _, e := range []error{syscall.EMFILE, syscall.ECONNABORTED, syscall.ENOBUFS} {
		l.errs <- e
	}
	var log rec
	s := NewServer(Config{Log: log.logger()}, &node{})
	closeAtEnd(t, s)
	done := make(chan error, 1)
	go func() { done <- s.Serve(l) }()
	c, _, err := Dial(testContext(t), Config{}, inner.Addr().String(), hello)
	if err != nil {
		t.Fatal(err)
	}
	closeAtEnd(t, c)
	if !log.has("too many open files") {
		t.Error("it was not logged")
	}
	l.errs <- syscall.EINVAL
	other, _, err := Dial(testContext(t), Config{}, inner.Addr().String(), hello) // makes Accept return
	if err == nil {
		closeAtEnd(t, other)
	}
	if err := <-done; !errors.Is(err, syscall.EINVAL) {
		t.Errorf("got %v", err)
	}
	if err := c.WriteFrame([]byte("x")); err != nil {
		t.Error(err)
	}
	if _, err := c.ReadFrame(); err != nil {
		t.Errorf("a connection that was there before: %v", err)
	}
}

// exhausted is the listener of a process without free file descriptors.
type exhausted struct{}

func (exhausted) Accept() (net.Conn, error) { return nil, syscall.EMFILE }
func (exhausted) Close() error              { return nil }
func (exhausted) Addr() net.Addr            { return nil }

// TestCloseDuringBackoff: the server retries slowly, and Close does not wait for the next attempt.
func TestCloseDuringBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log rec
		s := NewServer(Config{Log: log.logger()}, &node{})
		done := make(chan error, 1)
		go func() { done <- s.Serve(exhausted{}) }()
		time.Sleep(time.Minute + 1) // in synctest's time
		if n := log.count("too many open files"); n < 60 || n > 80 {
			t.Errorf("%d attempts in a minute", n)
		}
		begin := time.Now()
		_ = s.Close()
		if err := <-done; err != nil || time.Since(begin) != 0 {
			t.Errorf("got %v after %v", err, time.Since(begin))
		}
	})
}

// TestGarbageFlood: many clients send garbage at the same time. A proper client is still served,
// and no connection of the others remains.
func TestGarbageFlood(t *testing.T) {
	a := newAuthority(t, "CA")
	for name, cfg := range map[string]Config{"clear": {}, "TLS": {TLS: mutual(t, a)}} {
		t.Run(name, func(t *testing.T) {
			s, addr := start(t, cfg, &node{serve: func(_ context.Context, c *Conn, h Hello) {
				for {
					b, err := c.ReadFrame()
					if err != nil || h.From != hello.From || c.WriteFrame(b) != nil {
						return
					}
				}
			}})
			good, _, err := Dial(testContext(t), cfg, addr, hello)
			if err != nil {
				t.Fatal(err)
			}
			closeAtEnd(t, good)
			var flood sync.WaitGroup
			first := seed.Of(t)
			for i := range 16 {
				flood.Go(func() {
					r := rand.New(rand.NewPCG(first, uint64(i)))
					for range 20 {
						garbage(t, addr, r)
					}
				})
			}
			for range 200 {
				if err := good.WriteFrame([]byte("good")); err != nil {
					t.Fatal(err)
				}
				if b, err := good.ReadFrame(); err != nil || string(b) != "good" {
					t.Fatalf("got %q, %v", b, err)
				}
			}
			flood.Wait()
			wait.For(t, "only the good one is left", func() error {
				open := s.open()
				return wait.That(open == 1, "%d connections are open", open)
			})
		})
	}
}

// garbage makes one connection of the flood. Half of them begin with a valid message.
func garbage(t *testing.T, addr string, r *rand.Rand) {
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		t.Error(err)
		return
	}
	defer func() { _ = nc.Close() }()
	b := random(r.Uint64(), r.IntN(200_000))
	switch r.IntN(4) {
	case 0:
		b = append(appendPreamble(nil), b...)
	case 1:
		b = append(handshakeMessage([]byte(`{"kind":1}`)), b...)
	}
	_, _ = nc.Write(b) // the server may have closed the connection
	_ = nc.(*net.TCPConn).CloseWrite()
	_, _ = io.Copy(io.Discard, nc)
}
