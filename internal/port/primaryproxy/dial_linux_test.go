package primaryproxy

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"kingbus/test/kit/need"
	"kingbus/test/kit/wait"
)

// loggedIn returns both ends of a new connection through the port, after a login without TLS.
func loggedIn(t *testing.T, address string, source net.Listener) (client, server *net.TCPConn) {
	t.Helper()
	open := opened(t)
	sharing := net.Dialer{Control: sharePort} // Linux may give a client the same port as the node
	client, server = open(sharing.Dial("tcp", address)).(*net.TCPConn), open(source.Accept()).(*net.TCPConn)
	send(t, server, client, packet(10, 74))
	send(t, client, server, packet(1, 100))
	send(t, server, client, packet(okPacket, 7))
	return client, server
}

func send(t *testing.T, from, to net.Conn, data []byte) {
	t.Helper()
	_, _ = from.Write(data) // the read fails, too
	got := make([]byte, len(data))
	if _, err := io.ReadFull(to, got); err != nil || !bytes.Equal(got, data) {
		t.Fatalf("got other data, or an error: %v", err)
	}
}

// timeWaits counts the sockets in TIME_WAIT that were connected to an address.
func timeWaits(t *testing.T, to net.Addr) int {
	t.Helper()
	table, err := os.ReadFile("/proc/net/tcp")
	if err != nil {
		t.Fatal(err)
	}
	return strings.Count(string(table), fmt.Sprintf(":%04X 06 ", to.(*net.TCPAddr).Port))
}

// TestShortConnections: short connections keep few local ports of the node, even if the node closes first.
func TestShortConnections(t *testing.T) {
	if !need.OwnNetwork(t) { // the node cannot name a port that a socket of another program has, too
		return
	}
	for _, quit := range []bool{true, false} {
		source, f := listen(t), forwarder(noLogin, exempt)
		f.Target(source.Addr().String())
		address, stop := serve(t, f)
		const rounds, atOnce = 10, 50
		for range rounds {
			var servers []net.Conn
			for range atOnce {
				client, server := loggedIn(t, address, source)
				_ = client.Close()
				if quit {
					time.Sleep(time.Millisecond) // the node would have closed its end by now
					_ = server.Close()
				} else {
					servers = append(servers, server)
				}
			}
			for _, server := range servers {
				if _, err := io.ReadAll(server); err != nil {
					t.Fatal(err)
				}
				_ = server.Close()
			}
			wait.For(t, "the end of the connections", func() error {
				f.mu.Lock()
				defer f.mu.Unlock()
				return wait.That(len(f.open) == 0, "%d are open", len(f.open))
			})
		}
		stop()
		if n := timeWaits(t, source.Addr()); n > sparedPorts+2*atOnce {
			t.Errorf("quit: %v; %d of %d connections keep their port", quit, n, rounds*atOnce)
		}
	}
}

// TestHalfClosed: a client that has closed only its sending side gets the whole response.
func TestHalfClosed(t *testing.T) {
	source, f := listen(t), forwarder(noLogin, exempt)
	f.Target(source.Addr().String())
	address, _ := serve(t, f)
	client, server := loggedIn(t, address, source)
	send(t, client, server, packet(3, 20))
	send(t, server, client, packet(1, 1))
	_ = client.CloseWrite()
	if _, err := io.ReadAll(server); err != nil {
		t.Fatal(err)
	}
	data := bytes.Repeat([]byte("row"), 4<<20)
	go func() {
		_, _ = server.Write(data)
		_ = server.Close()
	}()
	if got, err := io.ReadAll(client); err != nil || !bytes.Equal(got, data) {
		t.Errorf("got %d bytes of %d: %v", len(got), len(data), err)
	}
}
