package mysqlctl

import (
	"cmp"
	"io"
	"net"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/dialer"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/wait"
)

// TestResetSessions has a proxy, whose sockets stand for those of the server's machine.
func TestResetSessions(t *testing.T) {
	need.Root(t)
	inst, s := startManaged(t, mysqltest.Options{})
	s.UUID = inst.UUID
	const sleeper, idler = 0, 1
	reset := func(c *net.TCPConn) { _, _ = c.SetLinger(0), c.Close() }
	for name, tc := range map[string]struct {
		fault func(own [2]net.Conn, far [2]*net.TCPConn)
		want  verdict.Ending
	}{
		"a new kernel resets the sleeping session first": {func(own [2]net.Conn, far [2]*net.TCPConn) {
			forget(t, far[:]...)
			dialer.WatchPeer(own[sleeper], maxProbes)
		}, verdict.EndUnknown},
		"a new kernel resets the idle session first": {func(_ [2]net.Conn, far [2]*net.TCPConn) {
			forget(t, far[:]...)
		}, verdict.EndUnknown},
		"two resets at once are no crash": {func(_ [2]net.Conn, far [2]*net.TCPConn) {
			reset(far[sleeper])
			reset(far[idler])
		}, verdict.EndUnknown},
		"a shutdown keeps the idle session": {func(_ [2]net.Conn, far [2]*net.TCPConn) {
			reset(far[sleeper])
		}, verdict.EndShutdown},
	} {
		w, far := watchThroughProxy(t, s)
		v, err := Conn{Client: w.sleeper}.row(t.Context(), "SELECT CONNECTION_ID() id")
		if err != nil {
			t.Fatal(err)
		}
		ended := make(chan verdict.Ending, 1)
		go func() { ended <- w.Wait(t.Context()) }()
		awaitValue(t, inst, "SELECT state FROM information_schema.processlist WHERE id = "+v["id"], "User sleep")
		own := [2]net.Conn{w.sleeper.Conn().NetConn(), w.idler.Conn().NetConn()}
		awaitQuiet(t, own[sleeper], own[idler], far[sleeper], far[idler])
		tc.fault(own, far)
		got := <-ended
		if got == verdict.EndSession {
			got = w.Wait(t.Context())
		}
		if got != tc.want {
			t.Errorf("%s: the ending is %d, want %d", name, got, tc.want)
		}
	}
}

func control(c net.Conn, f func(fd int) error) error {
	raw, err := c.(*net.TCPConn).SyscallConn()
	if err == nil {
		_ = raw.Control(func(fd uintptr) { err = f(int(fd)) }) // the socket is open
	}
	return err
}

// awaitQuiet waits until all data are acknowledged. Otherwise, a socket would get its reset without a probe.
func awaitQuiet(t *testing.T, sockets ...net.Conn) {
	for _, c := range sockets {
		wait.For(t, "the last acknowledgement", func() error {
			return control(c, func(fd int) error {
				left, err := unix.IoctlGetInt(fd, unix.SIOCOUTQ)
				return cmp.Or(err, wait.That(left == 0, "%d bytes are left", left))
			})
		})
	}
}

// forget removes sockets without a packet, as a power loss does.
func forget(t *testing.T, sockets ...*net.TCPConn) {
	for _, c := range sockets {
		err := control(c, func(fd int) error { return unix.SetsockoptInt(fd, unix.SOL_TCP, unix.TCP_REPAIR, 1) })
		if err != nil {
			need.Lacks(t, "TCP_REPAIR: "+err.Error())
		}
		_ = c.Close()
	}
}

// watchThroughProxy returns a Watchdog that counts as direct, and the other ends of its two sessions.
func watchThroughProxy(t *testing.T, s Server) (w *Watchdog, far [2]*net.TCPConn) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	var copies sync.WaitGroup
	t.Cleanup(copies.Wait)
	address, accepted := s.Address(), make(chan *net.TCPConn, len(far))
	copies.Go(func() {
		for range far {
			client, err := l.AcceptTCP()
			if err != nil {
				return
			}
			accepted <- client
			server, err := net.Dial("tcp", address)
			if err != nil {
				_ = client.Close()
				return
			}
			copies.Go(func() { _, _ = io.Copy(client, server) })
			copies.Go(func() {
				_, _ = io.Copy(server, client)
				_, _ = server.Close(), client.Close()
			})
		}
	})
	s.Port = l.Addr().(*net.TCPAddr).AddrPort().Port()
	if w, err = Dialer(Dial).Watchdog(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.Close)
	w.Direct = true
	return w, [2]*net.TCPConn{<-accepted, <-accepted}
}
