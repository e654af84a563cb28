package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kingbus/internal/admin"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

// detour is a network path to a MySQL server. The server sees all connections as coming from
// another host, for which it counts interrupted logins. It never does that for 127.0.0.1.
type detour struct {
	net.Listener
	to      atomic.Pointer[string]
	running sync.WaitGroup
}

// newDetour starts a detour to an address. It ends with the test.
func newDetour(t *testing.T, to string) *detour {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	d := &detour{Listener: l}
	d.to.Store(&to)
	d.running.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			d.running.Go(func() { d.pass(c) })
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		d.running.Wait()
	})
	return d
}

// redirect sends new connections to another address.
func (d *detour) redirect(to string) { d.to.Store(&to) }

func (d *detour) pass(c net.Conn) {
	defer func() { _ = c.Close() }()
	from := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 9)}}
	s, err := from.Dial("tcp", *d.to.Load())
	if err != nil {
		return
	}
	defer s.Close()
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _ = io.Copy(c, s)
		_ = c.Close()
	}()
	_, _ = io.Copy(s, c)
	_ = s.Close()
	<-done
}

// startForwarding starts a node that reaches src through a detour, and forwards applications to it.
func startForwarding(t *testing.T, src *mysqltest.Instance, more ...string) (p *process, d *detour, address string) {
	t.Helper()
	d, address = newDetour(t, src.Addr()), fmt.Sprintf("127.0.0.1:%d", freePort(t))
	p = newProcess(t, evidence(t), "kingbus", src,
		append([]string{"--source", "mysql://repl@" + d.Addr().String(), "--primary-listen", address}, more...)...)
	p.start()
	p.await("it follows the source", func(s admin.Status) bool { return s.Source.Connected })
	return p, d, address
}

// greet connects, and returns the first bytes that the server sends.
func greet(address string) (string, error) {
	c, err := net.Dial("tcp", address)
	if err != nil {
		return "", err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	b := make([]byte, 200)
	n, err := c.Read(b)
	return string(b[:n]), err
}

// TestHealthChecks connects to the source through kingbus without a login, more often than MySQL
// allows a host to do that. The source must still accept applications, and kingbus itself.
func TestHealthChecks(t *testing.T) {
	declare(t)
	t.Parallel()
	src := startSource(t, evidence(t), mysqltest.Options{Name: "source", ResolveNames: true})
	p, d, address := startForwarding(t, src)
	for range 250 {
		if got, err := greet(address); err != nil || strings.Contains(got, "blocked") {
			t.Fatalf("%q, %v", got, err)
		}
	}
	_, port, _ := net.SplitHostPort(address)
	out, err := src.Tool(t.Context(), "mysql", "--host=127.0.0.1", "--port="+port, "--user=repl",
		"--password="+password, "-e", "SELECT USER()").CombinedOutput()
	if err != nil || !strings.Contains(string(out), "repl@127.0.0.9") {
		t.Errorf("an application: %v: %s", err, out)
	}
	// Without kingbus, the same connections have the host blocked.
	for range 250 {
		if _, err := greet(d.Addr().String()); err != nil {
			t.Fatal(err)
		}
	}
	execute(t, src, "SET @id = (SELECT id FROM performance_schema.processlist WHERE command LIKE 'Binlog Dump%'); "+
		"SET @kill = CONCAT('KILL ', @id); PREPARE s FROM @kill; EXECUTE s")
	p.await("the advice for a blocked host", func(s admin.Status) bool {
		return strings.Contains(s.Source.NextStep, "host_cache")
	})
}

// TestImpostor replaces the source by another server, which has another key. With
// --source-tls=pinned, kingbus must not forward applications to it.
func TestImpostor(t *testing.T) {
	declare(t)
	t.Parallel()
	src := startSource(t, evidence(t), mysqltest.Options{Name: "source"})
	other := startSource(t, evidence(t), mysqltest.Options{Name: "impostor", Flavour: mysqltest.MariaDB118})
	p, d, address := startForwarding(t, src, "--source-tls=pinned")
	isPrimary := func() bool {
		resp, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d/primary/%s", p.adminPort, d.Addr()))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		return resp.StatusCode == http.StatusOK
	}
	wait.For(t, "applications to reach the source", func() error {
		return wait.That(isPrimary(), "/primary does not accept %s", d.Addr())
	})
	if _, err := greet(address); err != nil {
		t.Error(err)
	}
	d.redirect(other.Addr())
	src.Kill()
	p.await("kingbus refuses the impostor", func(s admin.Status) bool {
		return strings.Contains(s.Source.Error, "impostor")
	})
	wait.For(t, "the impostor not to be the source", func() error {
		return wait.That(!isPrimary(), "/primary accepts %s", d.Addr())
	})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
		if isPrimary() {
			t.Fatal("kingbus forwards applications to the impostor")
		}
	}
	if got, err := greet(address); err == nil {
		t.Errorf("an application gets the greeting of the impostor: %q", got)
	}
}
