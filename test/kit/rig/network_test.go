package rig

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"kingbus/test/kit/wait"
)

// TestNetwork: cuts of the network have the effects that TestChaos needs.
func TestNetwork(t *testing.T) {
	behind, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer behind.Close()
	n := newNetwork(t)
	address := n.front(t, "b", behind.Addr().String())

	// dial connects a with b, and returns both ends.
	dial := func() (a, b net.Conn) {
		t.Helper()
		a, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = a.Close() })
		hello := hello("a")
		send(t, a, string(hello))
		if b, err = behind.Accept(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = b.Close() })
		expect(t, b, string(hello))
		return a, b
	}
	ab, ba := Way{"a", "b"}, Way{"b", "a"}

	a, b := dial()
	send(t, a, "one")
	expect(t, b, "one")
	send(t, b, "two")
	expect(t, a, "two")

	heal := n.Cut(Stall, ab)
	send(t, a, "three")
	send(t, b, "four")
	expect(t, a, "four") // the other direction still works
	silent(t, b)
	heal()
	expect(t, b, "three")

	heal, other := n.Cut(Lose, ab), n.Cut(Stall, ab)
	send(t, a, "five")
	silent(t, b)
	other() // one of two
	silent(t, b)
	heal()
	closed(t, a)
	closed(t, b)

	a, b = dial()
	heal = n.Cut(Refuse, ab, ba)
	closed(t, a)
	closed(t, b)
	if a, err = net.Dial("tcp", address); err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	send(t, a, string(hello("a")))
	closed(t, a)
	heal()
	a, b = dial()

	heal = n.Cut(Stall, ab)
	_ = a.Close() // which the other end cannot notice during a cut
	silent(t, b)
	heal()
	closed(t, b)
}

// hello is the beginning of a node's first message, as far as the network reads it.
func hello(name string) []byte {
	body := `{"name":"` + name + `"}`
	b := append([]byte("KBPEER"), 1, 0)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(body)))
	return append(append(b, 0, 0, 0, 0), body...)
}

func send(t *testing.T, c net.Conn, s string) {
	t.Helper()
	if _, err := io.WriteString(c, s); err != nil {
		t.Fatal(err)
	}
}

func expect(t *testing.T, c net.Conn, s string) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(wait.Limit()))
	got := make([]byte, len(s))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != s {
		t.Fatalf("got %q, %v, want %q", got, err, s)
	}
}

// silent checks that nothing arrives for a moment.
func silent(t *testing.T, c net.Conn) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	var got [1]byte
	if k, err := c.Read(got[:]); k > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("got %q, %v, want silence", got[:k], err)
	}
}

// closed waits until the connection is closed. Nothing may arrive before.
func closed(t *testing.T, c net.Conn) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(wait.Limit()))
	rest, err := io.ReadAll(c)
	if len(rest) > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("got %q, %v, want the end", rest, err)
	}
}
