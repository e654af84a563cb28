package rig

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// Gate is the only connection from kingbus to a MySQL server. While it is shut, it holds back the
// data of both sides, like a network that loses packets. When it opens, the data arrives late.
type Gate struct {
	t        *testing.T
	address  string
	listener net.Listener // nil while the gate refuses connections; guarded by mu
	behind   string
	host     *Host // nil: this machine
	running  sync.WaitGroup

	mu    sync.Mutex
	open  chan struct{} // closed while the gate is open
	conns map[net.Conn]struct{}
	ended chan struct{}
	// pid is a process that is cut off alone, until healed is closed.
	pid    int
	healed chan struct{}
}

// NewGate starts an open gate in front of an address. It ends with the test.
func NewGate(t *testing.T, behind string) *Gate {
	t.Helper()
	return newGate(t, nil, fmt.Sprintf("127.0.0.1:%d", FreePort(t)), behind)
}

// NewGateOn is NewGate on the host of the server. The server sees its connections as those of localhost, and so
// counts no interrupted logins for them.
func NewGateOn(t *testing.T, h *Host, behind string) *Gate {
	t.Helper()
	return newGate(t, h, h.Address+":6033", behind)
}

func newGate(t *testing.T, h *Host, address, behind string) *Gate {
	t.Helper()
	g := &Gate{t: t, host: h, address: address, behind: behind, open: make(chan struct{}),
		conns: map[net.Conn]struct{}{}, ended: make(chan struct{})}
	close(g.open)
	g.listen()
	t.Cleanup(g.close)
	return g
}

// Addr returns the address on which the gate listens.
func (g *Gate) Addr() string { return g.address }

// listen accepts connections, unless the gate does that already.
func (g *Gate) listen() {
	g.t.Helper()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.listener != nil {
		return
	}
	l, err := inHost(g.host, func() (net.Listener, error) { return net.Listen("tcp", g.address) })
	if err != nil {
		g.t.Fatal(err)
	}
	g.listener = l
	g.running.Go(func() { g.accept(l) })
}

// Refuse closes all connections and refuses new ones, like a proxy that has died. The returned function
// starts the proxy again.
func (g *Gate) Refuse() (heal func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.listener != nil {
		_ = g.listener.Close()
		g.listener = nil
	}
	for c := range g.conns {
		_ = c.Close()
	}
	return g.listen
}

func (g *Gate) accept(l net.Listener) {
	for {
		c, err := l.Accept()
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
			s, err := g.dial()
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

func (g *Gate) dial() (net.Conn, error) {
	var d net.Dialer
	if g.host != nil {
		d.LocalAddr = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}
	}
	return inHost(g.host, func() (net.Conn, error) { return d.Dial("tcp", g.behind) })
}

// pump copies from one side to the other until either ends, and closes both.
func (g *Gate) pump(to, from net.Conn) {
	defer func() { _ = to.Close() }()
	defer func() { _ = from.Close() }()
	b := make([]byte, 32<<10)
	for {
		n, err := from.Read(b)
		g.await()
		if _, failed := to.Write(b[:n]); err != nil || failed != nil {
			return
		}
	}
}

func (g *Gate) await() {
	g.mu.Lock()
	open := g.open
	g.mu.Unlock()
	select {
	case <-open:
	case <-g.ended:
	}
}

// Shut holds everything back until the returned function is called.
func (g *Gate) Shut() (heal func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	closed := make(chan struct{})
	g.open = closed
	return sync.OnceFunc(func() { close(closed) })
}

// ShutFor cuts off one process until the returned function is called. The other processes must connect
// again.
func (g *Gate) ShutFor(pid int) (heal func()) {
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
func (g *Gate) awaitProcess(c net.Conn) {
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

func (g *Gate) add(c net.Conn) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.listener == nil {
		return false
	}
	g.conns[c] = struct{}{}
	return true
}

func (g *Gate) drop(c net.Conn) {
	_ = c.Close()
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.conns, c)
}

// close ends all connections.
func (g *Gate) close() {
	g.Refuse()
	close(g.ended)
	g.running.Wait()
}
