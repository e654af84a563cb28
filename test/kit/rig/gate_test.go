package rig

import (
	"net"
	"os"
	"testing"
	"time"

	"kingbus/test/kit/wait"
)

// TestGate cuts off another process, and then this one.
func TestGate(t *testing.T) {
	behind, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer behind.Close()
	g := NewGate(t, behind.Addr().String())
	dial := func() net.Conn {
		t.Helper()
		c, err := net.Dial("tcp", g.Addr())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	serve := func() {
		t.Helper()
		s, err := behind.Accept()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = s.Close() })
		send(t, s, "hello")
	}
	g.ShutFor(os.Getppid())
	first := dial()
	serve()
	expect(t, first, "hello")

	heal := g.ShutFor(os.Getpid())
	closed(t, first)
	second := dial()
	silent(t, second)
	_ = behind.(*net.TCPListener).SetDeadline(time.Now().Add(50 * time.Millisecond))
	if c, err := behind.Accept(); err == nil {
		t.Fatalf("the server got a connection from %s", c.RemoteAddr())
	}
	_ = behind.(*net.TCPListener).SetDeadline(time.Now().Add(wait.Limit()))
	heal()
	serve()
	expect(t, second, "hello")
}
