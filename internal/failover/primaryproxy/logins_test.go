package primaryproxy

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kingbus/test/kit/wait"
)

func noLogin(context.Context) error { return nil }

// packet returns a MySQL packet of n bytes, without TLS.
func packet(n int) []byte {
	return append([]byte{byte(n), byte(n >> 8), byte(n >> 16), 1}, bytes.Repeat([]byte{'x'}, n)...)
}

func record(kind byte, n int) []byte {
	return append([]byte{kind, 3, 3, byte(n >> 8), byte(n)}, make([]byte, n)...)
}

func TestSentLogin(t *testing.T) {
	login := packet(180)
	tlsBegins := bytes.Join([][]byte{packet(sslRequest), record(22, 1700)}, nil)
	finished := bytes.Join([][]byte{tlsBegins, record(20, 1), record(applicationData, maxFinished)}, nil)
	for name, c := range map[string]struct {
		sent []byte
		want bool
	}{
		"nothing":                {nil, false},
		"half a header":          {login[:3], false},
		"half a login":           {login[:100], false},
		"login":                  {login, true},
		"request for TLS":        {packet(sslRequest), false},
		"half a request for TLS": {packet(sslRequest)[:20], false},
		"TLS begins":             {tlsBegins, false},
		"TLS fails":              {append(bytes.Clone(tlsBegins), record(21, 2)...), false},
		"no login after TLS":     {finished, false},
		"login with TLS":         {append(bytes.Clone(finished), record(applicationData, 200)...), true},
		"half a login with TLS":  {append(bytes.Clone(finished), record(applicationData, 200)[:150]...), false},
		"no MySQL client":        {bytes.Repeat([]byte{0xff}, maxLogin), true},
	} {
		if got := sentLogin(c.sent); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// TestFinishedIsShorter completes a real TLS handshake. Nothing of it may look like a login.
func TestFinishedIsShorter(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		c, err := net.Dial("tcp", server.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		sent := bytes.NewBuffer(packet(sslRequest))
		secure := tls.Client(tee{c, sent}, &tls.Config{InsecureSkipVerify: true, MaxVersion: version})
		if err := secure.Handshake(); err != nil || sentLogin(sent.Bytes()) {
			t.Errorf("%s: %v; the client has not logged in", tls.VersionName(version), err)
		}
		if _, err := secure.Write(packet(100)); err != nil || !sentLogin(sent.Bytes()) {
			t.Errorf("%s: %v; the client has sent its login", tls.VersionName(version), err)
		}
	}
}

type tee struct {
	net.Conn
	sent io.Writer
}

func (c tee) Write(b []byte) (int, error) {
	_, _ = c.sent.Write(b)
	return c.Conn.Write(b)
}

// TestInterruptedLogins interrupts a thousand logins. The server counts them as MySQL does.
func TestInterruptedLogins(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var interrupted, most, resets atomic.Int64
	var group sync.WaitGroup
	defer group.Wait()
	defer l.Close()
	group.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			group.Go(func() {
				defer c.Close()
				_, _ = c.Write([]byte("greeting"))
				if _, err := io.ReadFull(c, make([]byte, 40)); err == nil {
					_, _ = c.Write([]byte("welcome!"))
					return
				}
				if n := interrupted.Add(1); n > most.Load() {
					most.Store(n)
				}
			})
		}
	})
	f := forwarder(func(context.Context) error {
		time.Sleep(time.Millisecond)
		interrupted.Store(0)
		resets.Add(1)
		return nil
	}, exempt)
	f.Target(l.Addr().String())
	address, stop := serve(t, f)
	connect := func(login bool) {
		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Error(err)
			return
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(wait.Limit()))
		greeting := make([]byte, 8)
		_, err = io.ReadFull(c, greeting)
		if login && err == nil {
			_, _ = c.Write(packet(36))
			_, err = io.ReadFull(c, greeting)
		}
		if err != nil {
			t.Error(err)
		}
	}
	for range 20 {
		connect(true)
	}
	if n := resets.Load(); n != 0 {
		t.Errorf("%d logins of the node, although no client has interrupted a login", n)
	}
	var clients sync.WaitGroup
	for range 10 {
		clients.Go(func() {
			for range 100 {
				connect(false)
			}
		})
	}
	clients.Wait()
	stop()
	if n := most.Load(); n > 100 || n == 0 || resets.Load() == 0 {
		t.Errorf("%d logins were interrupted without a successful one in between", n)
	}
}
