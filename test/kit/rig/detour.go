package rig

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
)

// Detour is a network path to a MySQL server. The server sees all connections as coming from
// another host, for which it counts interrupted logins. It never does that for 127.0.0.1.
type Detour struct {
	net.Listener
	to      atomic.Pointer[string]
	running sync.WaitGroup
}

// NewDetour starts a detour to an address. It ends with the test.
func NewDetour(t *testing.T, to string) *Detour {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	d := &Detour{Listener: l}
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

// Redirect sends new connections to another address.
func (d *Detour) Redirect(to string) { d.to.Store(&to) }

func (d *Detour) pass(c net.Conn) {
	defer func() { _ = c.Close() }()
	from := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 9)}}
	s, err := from.Dial("tcp", *d.to.Load())
	if err != nil {
		return
	}
	defer func() { _ = s.Close() }()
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
