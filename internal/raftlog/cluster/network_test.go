package cluster

import (
	"context"
	"fmt"
	"net"
	"sync"

	"kingbus/test/kit/memnet"
)

// network connects the nodes. Links can be cut in one direction.
type network struct {
	memnet.Network

	mu    sync.Mutex
	names map[string]string // by address
	cut   map[[2]string]bool
	conns map[*tapped]struct{}
}

func newNetwork() *network {
	return &network{names: map[string]string{}, cut: map[[2]string]bool{}, conns: map[*tapped]struct{}{}}
}

// newAddress returns an address for a node that no other node has had.
func (w *network) newAddress(name string) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	address := fmt.Sprintf("10.0.0.%d:8407", len(w.names)+1)
	w.names[address] = name
	return address
}

// tapped is a connection from one node to another. While the link is cut, its bytes are dropped,
// and neither node gets an error.
type tapped struct {
	net.Conn
	w        *network
	from, to string
	once     sync.Once
}

func (w *network) isCut(from, to string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.cut[[2]string{from, to}]
}

func (c *tapped) Write(b []byte) (int, error) {
	if c.w.isCut(c.from, c.to) {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// TryWrite implements peer.TryWriter. While the link is cut, it leaves all bytes to Write.
func (c *tapped) TryWrite(parts [][]byte) int {
	if c.w.isCut(c.from, c.to) {
		return 0
	}
	return c.Conn.(*memnet.Conn).TryWrite(parts)
}

func (c *tapped) Read(b []byte) (int, error) {
	for {
		n, err := c.Conn.Read(b)
		if err != nil || !c.w.isCut(c.to, c.from) {
			return n, err
		}
	}
}

func (c *tapped) Close() error {
	c.once.Do(func() {
		c.w.mu.Lock()
		delete(c.w.conns, c)
		c.w.mu.Unlock()
	})
	return c.Conn.Close()
}

func (w *network) dialer(from string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		w.mu.Lock()
		to := w.names[address]
		blocked := w.cut[[2]string{from, to}] || w.cut[[2]string{to, from}]
		w.mu.Unlock()
		if blocked {
			return nil, fmt.Errorf("no route from %s to %s", from, to)
		}
		c, err := w.Dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		t := &tapped{Conn: c, w: w, from: from, to: to}
		w.mu.Lock()
		w.conns[t] = struct{}{}
		w.mu.Unlock()
		return t, nil
	}
}

// set cuts or restores one direction. If a connection has lost bytes, it is useless, while a TCP
// connection would continue. So restoring the link closes it.
func (w *network) set(from, to string, cut bool) {
	w.mu.Lock()
	w.cut[[2]string{from, to}] = cut
	var broken []*tapped
	for c := range w.conns {
		if !cut && (c.from == from && c.to == to || c.from == to && c.to == from) {
			broken = append(broken, c)
		}
	}
	w.mu.Unlock()
	for _, c := range broken {
		_ = c.Conn.Close()
	}
}

func (w *network) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for c := range w.conns {
		_ = c.Conn.Close()
	}
}
