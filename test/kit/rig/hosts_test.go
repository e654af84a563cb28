package rig

import (
	"errors"
	"net"
	"testing"

	"golang.org/x/sys/unix"
)

// TestHosts cuts one direction between two hosts, silently and with resets.
func TestHosts(t *testing.T) {
	t.Parallel()
	h := NewHosts(t, "a", "b")
	a, b := h.All["a"], h.All["b"]
	var l net.Listener
	var failed error
	if err := b.do(func() { l, failed = net.Listen("tcp", b.Address+":1000") }); err != nil || failed != nil {
		t.Fatal(err, failed)
	}
	defer l.Close()
	connect := func() (client, server net.Conn) {
		t.Helper()
		client, err := a.Dial(t.Context(), "tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = client.Close() })
		if server, err = l.Accept(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = server.Close() })
		return client, server
	}
	client, server := connect()
	h.Cut([]Way{{"a", "b"}}, false)
	send(t, client, "late")
	silent(t, server)
	send(t, server, "back")
	expect(t, client, "back")
	h.Heal()
	expect(t, server, "late")

	h.Cut([]Way{{"a", "b"}}, true)
	send(t, client, "lost")
	if n, err := client.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNRESET) {
		t.Errorf("after a reset, the client reads %d bytes: %v", n, err)
	}
	if _, err := a.Dial(t.Context(), "tcp", l.Addr().String()); !errors.Is(err, unix.ECONNREFUSED) {
		t.Errorf("a new connection: %v", err)
	}
	h.Heal()
	connect()
}
