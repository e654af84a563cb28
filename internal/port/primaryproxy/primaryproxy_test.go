package primaryproxy

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// server sends its name to each client, and then echoes what it receives.
func server(t *testing.T, name string) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				fmt.Fprintln(c, name)
				for in := bufio.NewReader(c); ; {
					line, err := in.ReadString('\n')
					if err != nil {
						return
					}
					fmt.Fprint(c, line)
				}
			}()
		}
	}()
	return l.Addr().String()
}

func forwarder(login func(context.Context, string) error, prover func(string) Prover) *Forwarder {
	return New(Config{Log: slog.New(slog.DiscardHandler), Login: login, Prover: prover})
}

// serve runs f on an address until stop is called.
func serve(t *testing.T, f *Forwarder) (address string, stop func()) {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- f.Serve(ctx, l) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	return l.Addr().String(), stop
}

// TestForward changes the target while a connection is open, and removes it for a while.
func TestForward(t *testing.T) {
	f := forwarder(noLogin, exempt)
	address, stop := serve(t, f)
	dial := func() (net.Conn, *bufio.Reader) {
		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		_ = c.SetDeadline(time.Now().Add(wait.Limit()))
		return c, bufio.NewReader(c)
	}
	expect := func(in *bufio.Reader, want string) {
		t.Helper()
		if got, err := in.ReadString('\n'); got != want+"\n" {
			t.Fatalf("got %q, %v, want %q", got, err, want)
		}
	}
	one, two := server(t, "one"), server(t, "two")
	first, in := dial() // there is no source yet
	f.Target(one)
	expect(in, "one")
	fmt.Fprintln(first, "hello")
	expect(in, "hello")
	f.Target("")
	if _, err := in.ReadString('\n'); err == nil {
		t.Error("the connection to the old source is still open")
	}
	_, in = dial()
	f.Target(two)
	expect(in, "two")
	stop()
	if _, err := in.ReadString('\n'); err == nil {
		t.Error("the connection is open after the end")
	}
}

// TestTransfer sends more data than all buffers hold. The first client resets its connection, and
// its data must not reach the second one. The second client reads everything.
func TestTransfer(t *testing.T) {
	source, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer source.Close()
	f := forwarder(noLogin, exempt)
	f.Target(source.Addr().String())
	address, _ := serve(t, f)
	connect := func() (client, server *net.TCPConn) {
		t.Helper()
		a, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = a.Close() })
		b, err := source.Accept()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = b.Close() })
		return a.(*net.TCPConn), b.(*net.TCPConn)
	}

	client, server := connect()
	_ = server.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
	if _, err := server.Write(bytes.Repeat([]byte("one"), 32<<20)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("everything is on its way to a client that reads nothing: %v", err)
	}
	_ = client.SetLinger(0)
	_ = client.Close()
	_ = server.SetWriteDeadline(time.Now().Add(wait.Limit()))
	for err == nil {
		_, err = server.Write([]byte("one"))
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal("the connection to a client that is gone stays open")
	}

	client, server = connect()
	_ = client.SetReadDeadline(time.Now().Add(wait.Limit()))
	for range 2 * sparePipes { // each one may take another pipe
		want := bytes.Repeat([]byte("two"), 8<<10) // more than a buffer holds
		got := make([]byte, len(want))
		_, _ = server.Write(want)
		if _, err := io.ReadFull(client, got); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("the second client got other data, or an error: %v", err)
		}
	}
	data := bytes.Repeat([]byte("two"), 8<<20)
	go func() {
		_, _ = server.Write(data)
		_ = server.CloseWrite()
	}()
	if got, err := io.ReadAll(client); err != nil || !bytes.Equal(got, data) {
		t.Fatalf("got %d bytes of %d, equal: %v; %v", len(got), len(data), bytes.Equal(got, data), err)
	}
}

// proofs is a Prover.
type proofs func(held bool) Proof

func (p proofs) Prove(_ context.Context, held bool) Proof { return p(held) }
func (proofs) Vouch(context.Context) bool                 { return false }
func (proofs) Close()                                     {}

func exempt(string) Prover { return proofs(func(bool) Proof { return Proof{Exempt: true} }) }

// TestHeldResponse: a client does not get a held response if the source is replaced, or is gone.
func TestHeldResponse(t *testing.T) {
	for _, gone := range []bool{false, true} {
		asked := make(chan struct{})
		ask := sync.OnceFunc(func() { close(asked) })
		f := forwarder(noLogin, func(string) Prover {
			admitted := false
			return proofs(func(held bool) Proof {
				if !held {
					return Proof{}
				}
				if !admitted { // the connection itself
					admitted = true
					return Proof{Safe: time.Now().Add(time.Nanosecond)}
				}
				ask()
				return Proof{Gone: gone}
			})
		})
		f.Target(server(t, "one"))
		address, _ := serve(t, f)
		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		<-asked
		if !gone {
			f.Target("")
		}
		_ = c.SetDeadline(time.Now().Add(wait.Limit()))
		if got, err := io.ReadAll(c); len(got) > 0 || err != nil {
			t.Errorf("gone: %v; the client got %q, %v", gone, got, err)
		}
		_ = c.Close()
	}
}

// listen returns the socket of a source.
func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// opened returns a function that checks a new connection, and closes it after the test.
func opened(t *testing.T) func(net.Conn, error) net.Conn {
	return func(c net.Conn, err error) net.Conn {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		_ = c.SetDeadline(time.Now().Add(wait.Limit()))
		return c
	}
}

// TestNoGreeting: a source without file descriptors accepts no connection, but still serves its open ones.
func TestNoGreeting(t *testing.T) {
	f := forwarder(noLogin, exempt)
	f.Target(listen(t).Addr().String())
	address, _ := serve(t, f)
	client := opened(t)(net.Dial("tcp", address))
	wait.For(t, "the connection", func() error { return wait.That(f.Status().Connections == 1, "it is not open") })
	time.Sleep(doubtTime)
	_ = client.Close()
	wait.For(t, "a reason for a probe", func() error {
		f.counts.served.Store(true)
		return wait.That(f.Traffic().Doubtful, "there is none")
	})
}

// TestNoLoginWhileHeld: no login begins while responses are held. MySQL would count each one as interrupted.
func TestNoLoginWhileHeld(t *testing.T) {
	source := listen(t)
	f := forwarder(noLogin, func(string) Prover {
		return proofs(func(bool) Proof { return Proof{Gone: true} })
	})
	f.Target(source.Addr().String())
	address, _ := serve(t, f)
	go func() {
		if c, err := source.Accept(); err == nil {
			t.Error("the source got a connection")
			_ = c.Close()
		}
	}()
	expectRefusal(t, address, ResponsesHeld)
}

// TestTargetWithFullBuffers replaces a source while neither it nor a client reads.
func TestTargetWithFullBuffers(t *testing.T) {
	source, open := listen(t), opened(t)
	f := forwarder(noLogin, exempt)
	f.Target(source.Addr().String())
	address, _ := serve(t, f)
	client := open(net.Dial("tcp", address))
	for _, c := range []net.Conn{client, open(source.Accept())} {
		for n := 1; n > 0; {
			_ = c.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
			n, _ = c.Write(make([]byte, 1<<20))
		}
	}
	replaced := make(chan struct{})
	go func() {
		defer close(replaced)
		f.Target("")
	}()
	select {
	case <-replaced:
	case <-time.After(wait.Limit()):
		t.Error("the change of the target waits for a connection")
	}
}

// expectRefusal connects with a MySQL client.
func expectRefusal(t *testing.T, address string, why Reason) {
	t.Helper()
	_, err := wire.Dial(t.Context(), wire.ClientConfig{Address: address, User: "app", ConnectTimeout: wait.Limit()})
	want := why.asError()
	if !wire.IsCode(err, want.Code) || !strings.Contains(err.Error(), want.Message) {
		t.Errorf("got %v, want %v", err, want)
	}
}

// TestErrors: each reason has a text, and a code after which Connector/J tries the next node.
func TestErrors(t *testing.T) {
	for _, why := range Reasons() {
		e := why.asError()
		if strings.Contains(e.Message, "_") || strings.HasPrefix(e.State, "08") == (why == NetworkNotAllowed) {
			t.Errorf("%s: %v", why, e)
		}
	}
}

func TestNoTarget(t *testing.T) {
	f := New(Config{Log: slog.New(slog.DiscardHandler), NoTarget: func() Reason { return NoMajority }})
	if _, _, why := f.await(t.Context(), time.Now(), true); why != NoMajority {
		t.Errorf("the reason is %q", why)
	}
}

// TestUnreachable: the client and the log learn of a failed dial.
func TestUnreachable(t *testing.T) {
	var log bytes.Buffer
	f := New(Config{Log: slog.New(slog.NewTextHandler(&log, nil)), Login: noLogin, Prover: exempt})
	source := listen(t)
	f.Target(source.Addr().String())
	address, stop := serve(t, f)
	_ = source.Close()
	expectRefusal(t, address, SourceUnreachable)
	expectRefusal(t, address, SourceUnreachable)
	stop()
	if n := strings.Count(log.String(), `WARN msg="cannot connect an application`); n != 1 {
		t.Errorf("%d warnings in:\n%s", n, &log)
	}
}
