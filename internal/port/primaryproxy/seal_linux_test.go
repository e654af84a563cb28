package primaryproxy

import (
	"io"
	"slices"
	"testing"
	"time"

	"kingbus/internal/mysql/wire"
)

// TestDrainAfterLockingRead: without autocommit, a transaction can begin with SELECT … FOR UPDATE. Only the end of
// the result shows that. It has 5 bytes, or 7 for a client with CLIENT_DEPRECATE_EOF.
func TestDrainAfterLockingRead(t *testing.T) {
	for _, size := range []int{5, 7} {
		source, f := listen(t), forwarder(noLogin, exempt)
		f.Target(source.Addr().String())
		address, _ := serve(t, f)
		client, server := loggedIn(t, address, source)
		query, end := packet(3, 20), packet(0xfe, size)
		end[packetHeader+3] = byte(wire.StatusInTransaction)
		send(t, client, server, query)
		send(t, server, client, slices.Concat(packet(1, 1), packet(3, 30), packet(1, 2), end))
		f.paused.Store(&drain{schedule{grace: time.Hour}, time.Now()})
		send(t, client, server, query)
		send(t, server, client, packet(okPacket, 7))
		_, _ = client.Write(query)
		closed(t, server, client)
	}
}

// TestFarewellBehindResponse: a CALL is sealed after its first result, so its end and the farewell come together.
func TestFarewellBehindResponse(t *testing.T) {
	source, f := listen(t), forwarder(noLogin, exempt)
	f.Target(source.Addr().String())
	address, _ := serve(t, f)
	client, server := loggedIn(t, address, source)
	ok, farewell := packet(okPacket, 7), packet(errorPacket, 51)
	copy(farewell[packetHeader+1:], "\x86\x04#08S01")
	send(t, client, server, packet(3, 20))
	f.SealAll()
	_, _ = server.Write(slices.Concat(ok, farewell))
	closed(t, server)
	if got, err := io.ReadAll(client); err != nil || !slices.Equal(got, ok) {
		t.Errorf("got %q, %v", got, err)
	}
}
