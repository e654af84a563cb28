package primaryproxy

import (
	"bufio"
	"context"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/wait"
)

// TestAllowed: a change of the networks refuses new clients, and marks the open connections.
func TestAllowed(t *testing.T) {
	var closed atomic.Bool
	f := forwarder(noLogin, exempt)
	f.cfg.Allowed = func(ip netip.Addr) bool { return ip.IsLoopback() && !closed.Load() }
	address, _ := serve(t, f)
	f.Target(server(t, "one"))
	greet := func() (net.Conn, string) {
		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		_ = c.SetDeadline(time.Now().Add(wait.Limit()))
		line, _ := bufio.NewReader(c).ReadString('\n')
		return c, strings.TrimSpace(line)
	}
	first, greeting := greet()
	if list := f.Connections(); greeting != "one" || len(list) != 1 || list[0].Outside ||
		list[0].Client != first.LocalAddr().String() {
		t.Fatalf("got %q, and the list %+v", greeting, list)
	}
	closed.Store(true)
	if _, greeting = greet(); greeting == "one" {
		t.Error("a client of another network has reached the source")
	}
	if list := f.Connections(); len(list) != 1 || !list[0].Outside {
		t.Errorf("got %+v", list)
	}
	if s := f.Status(); s.Connections != 1 || s.Forwarded != 1 || s.Refused[string(NetworkNotAllowed)] != 1 ||
		s.Held == 0 || s.Dropped != 0 {
		t.Errorf("got %+v", s)
	}
}

// refusing is a Prover without evidence, whose session is refused until a time.
type refusing struct{ until time.Time }

func (refusing) Close()                     {}
func (refusing) Vouch(context.Context) bool { return false }

func (r refusing) Prove(context.Context, bool) Proof {
	if time.Now().Before(r.until) {
		return Proof{Refusal: "too many connections"}
	}
	return Proof{}
}

// TestHeldAndRefused: a held response is counted. A gate without clients shows a refusal exactly as long as it lasts.
func TestHeldAndRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g, run := NewGate(slog.New(slog.DiscardHandler), refusing{time.Now().Add(3 * restTime)})
		go run()
		defer g.Close()
		lane := g.Lane()
		go func() {
			defer lane.Close()
			_ = lane.Response()
		}()
		time.Sleep(time.Second)
		if n, longest := g.holding(); n != 1 || longest != time.Second {
			t.Errorf("%d responses are held, for %s", n, longest)
		}
		time.Sleep(2 * restTime)
		c := g.counts
		if c.held.Load() != 1 || c.dropped.Load() != 1 || c.heldMicros.Load() != holdTime.Microseconds() {
			t.Errorf("%d held for %d µs, %d dropped", c.held.Load(), c.heldMicros.Load(), c.dropped.Load())
		}
		if g.Checks().Refusal == "" {
			t.Error("the gate has forgotten the refusal")
		}
		time.Sleep(restTime + idleEvery)
		if g.Checks().Refusal != "" {
			t.Error("the gate has missed the end of the refusal")
		}
	})
}

// TestRefusedAddress: the client and the log learn which address the node has seen.
func TestRefusedAddress(t *testing.T) {
	var log strings.Builder
	f := New(Config{Log: slog.New(slog.NewTextHandler(&log, nil)), Allowed: func(netip.Addr) bool { return false }})
	address, stop := serve(t, f)
	for range 2 {
		_, err := wire.Dial(t.Context(), wire.ClientConfig{Address: address, User: "app", ConnectTimeout: wait.Limit()})
		if !wire.IsCode(err, wire.ErHostNotPrivileged) || !strings.Contains(err.Error(), "networks: 127.0.0.1") {
			t.Errorf("got %v", err)
		}
	}
	stop()
	if n := strings.Count(log.String(), "client=127.0.0.1 "); n != 1 {
		t.Errorf("%d warnings in:\n%s", n, &log)
	}
}

// TestKilled: the list leaves out a connection that the source has ended, while its idle client has not noticed.
func TestKilled(t *testing.T) {
	f, source := forwarder(noLogin, exempt), listen(t)
	f.Target(source.Addr().String())
	address, _ := serve(t, f)
	client, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	session, err := source.Accept()
	if err != nil {
		t.Fatal(err)
	}
	listed := func(n int) func() error {
		return func() error { return wait.That(len(f.Connections()) == n, "got %+v", f.Connections()) }
	}
	wait.For(t, "the open connection", listed(1))
	_ = session.Close()
	wait.For(t, "an empty list", listed(0))
}
