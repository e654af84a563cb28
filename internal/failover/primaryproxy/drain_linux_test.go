package primaryproxy

import (
	"io"
	"net"
	"testing"
	"time"

	"kingbus/internal/mysql/wire"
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
	send(t, idle, idleServer, packet(0x19, 5)) // COM_STMT_CLOSE

	done := make(chan struct{})
	go func() {
		defer close(done)
		f.Drain(t.Context(), time.Hour)
	}()
	closed := func(ends ...net.Conn) {
		t.Helper()
		for _, c := range ends {
			if got, err := io.ReadAll(c); len(got) > 0 || err != nil {
				t.Fatalf("got %q, %v", got, err)
			}
		}
	}
	closed(idle, idleServer)
	if c, err := net.Dial("tcp", address); err == nil {
		_ = c.Close()
		t.Error("the port still listens")
	}
	send(t, waitingServer, waiting, ok)
	send(t, inside, insideServer, query)
	send(t, insideServer, inside, ok)
	closed(waiting, inside)
	select {
	case <-done:
	case <-time.After(wait.Limit()):
		t.Error("the drain goes on without a connection")
	}
}

// TestDrainEnds: a statement cannot delay the stop beyond the limit, and a client without a source learns why.
func TestDrainEnds(t *testing.T) {
	source, f := listen(t), forwarder(noLogin, exempt)
	f.Target(source.Addr().String())
	address, _ := serve(t, f)
	client, server := loggedIn(t, address, source)
	send(t, client, server, packet(3, 20))
	f.Drain(t.Context(), 50*time.Millisecond)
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
