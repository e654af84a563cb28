package e2e

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kingbus/test/kit/wait"
)

// gate is the only connection from kingbus to a MySQL server. While it is shut, it holds back the
// data of both sides, like a network that loses packets. When it opens, the data arrives late.
type gate struct {
	listener net.Listener
	behind   string
	running  sync.WaitGroup

	mu    sync.Mutex
	open  chan struct{} // closed while the gate is open
	conns map[net.Conn]struct{}
	ended chan struct{}
	// pid is a process that is cut off alone, until healed is closed.
	pid    int
	healed chan struct{}
}

// newGate starts an open gate in front of an address. It ends with the test.
func newGate(t *testing.T, behind string) *gate {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	g := &gate{listener: l, behind: behind, open: make(chan struct{}), conns: map[net.Conn]struct{}{},
		ended: make(chan struct{})}
	close(g.open)
	g.running.Go(g.accept)
	t.Cleanup(g.close)
	return g
}

// addr returns the address on which the gate listens.
func (g *gate) addr() string { return g.listener.Addr().String() }

func (g *gate) accept() {
	for {
		c, err := g.listener.Accept()
		if err != nil {
			return
		}
		g.running.Go(func() {
			defer g.drop(c)
			if !g.add(c) {
				return
			}
			g.await()
			g.awaitProcess(c)
			s, err := net.Dial("tcp", g.behind)
			if err != nil {
				return
			}
			defer g.drop(s)
			if !g.add(s) {
				return
			}
			g.running.Go(func() { g.pump(c, s) })
			g.pump(s, c)
		})
	}
}

// pump copies from one side to the other until either ends, and closes both.
func (g *gate) pump(to, from net.Conn) {
	defer to.Close()
	defer from.Close()
	b := make([]byte, 32<<10)
	for {
		n, err := from.Read(b)
		g.await()
		if _, failed := to.Write(b[:n]); err != nil || failed != nil {
			return
		}
	}
}

func (g *gate) await() {
	g.mu.Lock()
	open := g.open
	g.mu.Unlock()
	select {
	case <-open:
	case <-g.ended:
	}
}

// shut holds everything back until the returned function is called.
func (g *gate) shut() (heal func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	closed := make(chan struct{})
	g.open = closed
	return sync.OnceFunc(func() { close(closed) })
}

// shutFor cuts off one process until the returned function is called. The other processes must connect
// again.
func (g *gate) shutFor(pid int) (heal func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	healed := make(chan struct{})
	g.pid, g.healed = pid, healed
	for c := range g.conns {
		_ = c.Close()
	}
	return sync.OnceFunc(func() { close(healed) })
}

// awaitProcess waits while the process at the other end of a new connection is cut off.
func (g *gate) awaitProcess(c net.Conn) {
	g.mu.Lock()
	pid, healed := g.pid, g.healed
	g.mu.Unlock()
	select {
	case <-healed:
		return
	default: // looking for the process takes long
	}
	if pid == 0 || !connectedBy(pid, c) {
		return
	}
	select {
	case <-healed:
	case <-g.ended:
	}
}

// connectedBy reports whether a process on this machine has the other end of a connection. The
// kernel lists the inode of each socket with its address, and the inodes of each process.
func connectedBy(pid int, c net.Conn) bool {
	port := fmt.Sprintf(":%04X", c.RemoteAddr().(*net.TCPAddr).Port)
	table, _ := os.ReadFile("/proc/net/tcp")
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	for line := range strings.Lines(string(table)) {
		columns := strings.Fields(line)
		if !strings.HasSuffix(columns[1], port) {
			continue
		}
		socket := "socket:[" + columns[9] + "]"
		if slices.ContainsFunc(files, func(f string) bool { to, _ := os.Readlink(f); return to == socket }) {
			return true
		}
	}
	return false
}

func (g *gate) add(c net.Conn) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	select {
	case <-g.ended:
		return false
	default:
		g.conns[c] = struct{}{}
		return true
	}
}

func (g *gate) drop(c net.Conn) {
	_ = c.Close()
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.conns, c)
}

// close ends all connections.
func (g *gate) close() {
	_ = g.listener.Close()
	g.mu.Lock()
	close(g.ended)
	for c := range g.conns {
		_ = c.Close()
	}
	g.mu.Unlock()
	g.running.Wait()
}

// TestGate cuts off another process, and then this one.
func TestGate(t *testing.T) {
	behind, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer behind.Close()
	g := newGate(t, behind.Addr().String())
	dial := func() net.Conn {
		t.Helper()
		c, err := net.Dial("tcp", g.addr())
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
	g.shutFor(os.Getppid())
	first := dial()
	serve()
	expect(t, first, "hello")

	heal := g.shutFor(os.Getpid())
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
