package primaryproxy

import (
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/audittest"
	"kingbus/test/kit/wait"
)

// TestDrain: silent connections end at once. A statement and a transaction may finish.
func TestDrain(t *testing.T) {
	source, f := listen(t), forwarder(noLogin, exempt)
	f.Target(source.Addr().String())
	address, _ := serve(t, f)
	query, ok, begun := packet(3, 20), packet(okPacket, 7), packet(okPacket, 7)
	begun[packetHeader+3] = byte(wire.StatusInTransaction)
	waiting, waitingServer := loggedIn(t, address, source)
	send(t, waiting, waitingServer, query)
	inside, insideServer := loggedIn(t, address, source)
	send(t, inside, insideServer, query)
	send(t, insideServer, inside, begun)
	idle, idleServer := loggedIn(t, address, source)
	send(t, idle, idleServer, append(packet(0x19, 5), packet(0x19, 5)...)) // COM_STMT_CLOSE, twice

	done := make(chan struct{})
	go func() {
		defer close(done)
		f.Drain(t.Context(), time.Hour)
	}()
	closed(t, idle, idleServer) // this client has all its responses, so it need not wait for the source's close
	if c, err := net.Dial("tcp", address); err == nil {
		_ = c.Close()
		t.Error("the port still listens")
	}
	send(t, waitingServer, waiting, ok)
	send(t, inside, insideServer, query)
	send(t, insideServer, inside, ok)
	closed(t, waitingServer, waiting, insideServer, inside)
	select {
	case <-done:
	case <-time.After(wait.Limit()):
		t.Error("the drain goes on without a connection")
	}
}

// TestDrainOfCommit: a stop waits once more for a COMMIT that a stall has delayed beyond the limit.
func TestDrainOfCommit(t *testing.T) {
	log := audittest.New()
	source, f := listen(t), New(Config{Log: slog.New(slog.NewTextHandler(log, nil)), Login: noLogin, Prover: exempt})
	f.Target(source.Addr().String())
	address, _ := serve(t, f)
	client, server := loggedIn(t, address, source)
	send(t, client, server, packet(3, 1+len("COMMIT")))
	f.Drain(t.Context(), 50*time.Millisecond)
	log.Want(t, "commits are still open", "connections=1")
}

// TestDrainEnds: a statement cannot delay the stop beyond the limit, and a client without a source learns why.
func TestDrainEnds(t *testing.T) {
	log := audittest.New()
	source, f := listen(t), New(Config{Log: slog.New(slog.NewTextHandler(log, nil)), Login: noLogin, Prover: exempt})
	f.Target(source.Addr().String())
	address, _ := serve(t, f)
	client, server := loggedIn(t, address, source)
	send(t, client, server, packet(3, 20))
	f.Drain(t.Context(), 50*time.Millisecond)
	log.Want(t, "they may still commit", "connections=1 connection_ids=[")
	send(t, server, client, packet(okPacket, 7))

	f = forwarder(noLogin, exempt)
	address, _ = serve(t, f)
	refused := make(chan struct{})
	go func() {
		defer close(refused)
		expectRefusal(t, address, Draining)
	}()
	wait.For(t, "the client", func() error { return wait.That(f.arriving.Load() == 1, "it has not arrived") })
	f.Drain(t.Context(), time.Hour)
	<-refused
}

// closed expects the end of the input at each of some sockets, and closes it as a server would.
func closed(t *testing.T, ends ...net.Conn) {
	t.Helper()
	for _, c := range ends {
		if got, err := io.ReadAll(c); len(got) > 0 || err != nil {
			t.Fatalf("got %q, %v", got, err)
		}
		_ = c.Close()
	}
}

// TestPause: a request and its response pass completely, but neither the next request nor the source's farewell does.
func TestPause(t *testing.T) {
	source, f := listen(t), forwarder(noLogin, exempt)
	f.Target(source.Addr().String())
	address, _ := serve(t, f)
	client, server := loggedIn(t, address, source)
	long, longServer := loggedIn(t, address, source)
	query, ok, farewell := packet(3, 20), packet(okPacket, 7), packet(errorPacket, 51)
	copy(farewell[packetHeader+1:], "\x86\x04#08S01")
	send(t, client, server, query[:10])
	send(t, long, longServer, query)
	f.Pause()
	late := opened(t)(net.Dial("tcp", address))
	if left := f.Await(t.Context(), pauseSchedule.patience+pauseSchedule.search); len(left.Sessions) != 2 {
		t.Fatalf("unfinished: %+v", left)
	}
	if why := f.Probe(t.Context()); why != "" {
		t.Errorf("the pause makes a probe fail: %s", why)
	}
	send(t, client, server, query[10:])
	send(t, server, client, packet(1, 1))
	_, _ = client.Write(packet(3, 100_000))
	if got, err := io.ReadAll(server); len(got) > 0 || err != nil {
		t.Fatalf("a sealed connection has passed %d bytes: %v", len(got), err)
	}
	send(t, server, client, packet(1, 1000))
	_, _ = server.Write(farewell)
	closed(t, server, client)
	if n := f.Status().Forwarded; n != 2 {
		t.Errorf("%d connections have reached the source", n)
	}

	f.Resume()
	send(t, opened(t)(source.Accept()), late, packet(10, 74))
	send(t, longServer, long, ok)
	send(t, long, longServer, query)
	f.SealAll()
	closed(t, longServer, long)
}

// TestDrainLogin: a login may finish, so the source counts no interrupted one.
func TestDrainLogin(t *testing.T) {
	source, f := listen(t), forwarder(noLogin, exempt)
	f.Target(source.Addr().String())
	address, _ := serve(t, f)
	client, server := opened(t)(net.Dial("tcp", address)), opened(t)(source.Accept())
	send(t, server, client, packet(10, 74))
	f.paused.Store(&drain{schedule{grace: time.Hour}, time.Now()})
	f.Await(t.Context(), 0)
	send(t, client, server, packet(1, 100))
	send(t, server, client, packet(okPacket, 7))
	_, _ = client.Write(packet(3, 20))
	closed(t, server, client)
}
