package memnet

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"kingbus/test/kit/bubble"
	"kingbus/test/kit/seed"
)

const address = "10.0.0.1:8407"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expect(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// pair returns both ends of a connection.
func pair(t *testing.T) (client, server net.Conn) {
	t.Helper()
	var w Network
	l, err := w.Listen(address)
	must(t, err)
	client, err = w.Dial(t.Context(), "tcp", address)
	must(t, err)
	server, err = l.Accept()
	must(t, errors.Join(err, l.Close()))
	t.Cleanup(func() { must(t, errors.Join(client.Close(), server.Close())) })
	return client, server
}

func read(c net.Conn) error {
	_, err := c.Read(make([]byte, 1))
	return err
}

// overfill writes more than the buffer holds.
func overfill(c net.Conn) error {
	_, err := c.Write(make([]byte, bufferSize+1))
	return err
}

// blocked starts a call that must block. The channel receives its result.
func blocked(t *testing.T, call func() error) <-chan error {
	t.Helper()
	done := make(chan error, 1)
	go func() { done <- call() }()
	synctest.Wait()
	if len(done) > 0 {
		t.Fatalf("the call does not block: %v", <-done)
	}
	return done
}

func TestListen(t *testing.T) { bubble.Test(t, testListen) }

func testListen(t *testing.T) {
	var w Network
	dial := func() error {
		_, err := w.Dial(t.Context(), "tcp", address)
		return err
	}
	expect(t, "dial without a listener", dial(), syscall.ECONNREFUSED)
	l, err := w.Listen(address)
	must(t, err)
	if got := l.Addr().String(); got != address {
		t.Errorf("listens on %s, want %s", got, address)
	}
	_, err = w.Listen(address)
	expect(t, "second listener", err, syscall.EADDRINUSE)
	accepted := blocked(t, func() error {
		_, err := l.Accept()
		return err
	})
	must(t, l.Close())
	expect(t, "Accept after Close", <-accepted, net.ErrClosed)
	expect(t, "dial after Close", dial(), syscall.ECONNREFUSED)

	next, err := w.Listen(address)
	must(t, err)
	expect(t, "second Close", l.Close(), net.ErrClosed) // it must not affect the next listener
	c, err := w.Dial(t.Context(), "tcp", address)
	must(t, errors.Join(err, next.Close()))
	expect(t, "a connection that was never accepted", read(c), io.EOF)
}

// TestTransfer: bytes arrive in order in both directions, also those that were written before Close.
func TestTransfer(t *testing.T) { bubble.Test(t, testTransfer) }

func testTransfer(t *testing.T) {
	rng := seed.Rand(t)
	want := make([]byte, 3*bufferSize+rng.IntN(bufferSize))
	for i := range want {
		want[i] = byte(rng.Uint32())
	}
	client, server := pair(t)
	written := blocked(t, func() error {
		_, err := client.Write(want)
		return err
	})
	echoed := blocked(t, func() error {
		_, err := io.CopyN(server, server, int64(len(want)))
		return errors.Join(err, server.Close())
	})
	got, err := io.ReadAll(client)
	must(t, errors.Join(err, <-written, <-echoed))
	if !bytes.Equal(got, want) {
		t.Errorf("%d bytes came back, which differ from the %d that were sent", len(got), len(want))
	}
}

// TestClose: Close ends the blocked calls of both ends.
func TestClose(t *testing.T) { bubble.Test(t, testClose) }

func testClose(t *testing.T) {
	for _, tc := range []struct {
		name      string
		call      func(net.Conn) error
		own, peer error
	}{
		{"read", read, net.ErrClosed, io.EOF},
		{"write", overfill, net.ErrClosed, syscall.EPIPE},
	} {
		client, server := pair(t)
		own := blocked(t, func() error { return tc.call(client) })
		peer := blocked(t, func() error { return tc.call(server) })
		must(t, client.Close())
		expect(t, tc.name+" at the closed end", <-own, tc.own)
		expect(t, tc.name+" at the other end", <-peer, tc.peer)
	}
}

// TestDeadlines: a blocked call ends at the deadline that was set last. The connection stays usable.
func TestDeadlines(t *testing.T) { bubble.Test(t, testDeadlines) }

func testDeadlines(t *testing.T) {
	for name, call := range map[string]func(net.Conn) error{"read": read, "write": overfill} {
		for _, limit := range []time.Duration{time.Second, time.Hour} {
			client, server := pair(t)
			began := time.Now()
			must(t, client.SetDeadline(began.Add(time.Minute)))
			done := blocked(t, func() error { return call(client) })
			must(t, client.SetDeadline(began.Add(limit)))
			expect(t, name, <-done, os.ErrDeadlineExceeded)
			if took := time.Since(began); took != limit {
				t.Errorf("%s ends after %s, want %s", name, took, limit)
			}
			must(t, client.SetDeadline(time.Time{}))
			_, err := server.Write([]byte{1})
			must(t, errors.Join(err, read(client)))
		}
	}
}

// TestTryWrite: TryWrite writes what fits, and never blocks.
func TestTryWrite(t *testing.T) { bubble.Test(t, testTryWrite) }

func testTryWrite(t *testing.T) {
	client, server := pair(t)
	try := func(what string, want int, parts ...[]byte) {
		t.Helper()
		if got := client.(*Conn).TryWrite(parts); got != want {
			t.Errorf("%s: wrote %d bytes, want %d", what, got, want)
		}
	}
	try("two parts", bufferSize-1, make([]byte, bufferSize-3), []byte("ab"))
	try("room for one byte", 1, []byte("cd"), []byte("e"))
	try("a full buffer", 0, []byte("f"))
	got := make([]byte, bufferSize)
	if _, err := io.ReadFull(server, got); err != nil || !bytes.HasSuffix(got, []byte("abc")) {
		t.Errorf("the data ends with %q: %v", got[bufferSize-3:], err)
	}
	must(t, server.Close())
	try("the reader is gone", 0, []byte("g"))
}
