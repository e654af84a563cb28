package bench

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"unsafe"

	"golang.org/x/sys/unix"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/child"
)

// The bare proxy shows what forwarding costs in Go, with a goroutine for each direction of a connection. It
// checks nothing, and bypasses Go's scheduler for its system calls. It only works for short queries and
// responses, because it ends a connection whose socket is full.

// pingPassword is the variable of the environment that makes the bare proxy ping the server before each response.
const pingPassword = "BENCH_PING_PASSWORD"

// startBareProxy starts the bare proxy in front of a server. With the password of writerAccount, it pings. The caller
// must kill the process.
func startBareProxy(server, password string) (p *child.Process, address string, err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, "", err
	}
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return nil, "", err
	}
	defer func() { _ = l.Close() }() // the process has a copy
	socket, err := l.File()
	if err != nil {
		return nil, "", err
	}
	defer func() { _ = socket.Close() }()
	cmd := exec.Command(self, "bare-proxy", server)
	cmd.Stdin, cmd.Stderr, cmd.Env = socket, os.Stderr, append(os.Environ(), pingPassword+"="+password)
	p, err = child.Start(cmd)
	return p, l.Addr().String(), err
}

// RunBareProxy forwards connections to a server until the process is killed. Standard input is the listener.
func RunBareProxy(ctx context.Context, server string) error {
	l, err := net.FileListener(os.Stdin)
	if err != nil {
		return fmt.Errorf("standard input must be a listening socket: %w", err)
	}
	for {
		in, err := l.Accept()
		if err != nil {
			return err
		}
		out, err := new(net.Dialer).DialContext(ctx, "tcp", server)
		if err != nil {
			return err
		}
		always := func() bool { return true }
		responds := always
		if password := os.Getenv(pingPassword); password != "" {
			c, err := wire.Dial(ctx, pingConfig(server, password))
			if err != nil {
				return err
			}
			responds = func() bool { return c.Ping(ctx) == nil }
		}
		go forwardBare(in.(*net.TCPConn), out.(*net.TCPConn), responds)
		go forwardBare(out.(*net.TCPConn), in.(*net.TCPConn), always)
	}
}

// pingConfig has TLS, as the session of a node does.
func pingConfig(server, password string) wire.ClientConfig {
	cfg := (&bench{password: password}).writerConfig(server)
	cfg.TLSMode = wire.TLSRequired
	return cfg
}

// forwardBare copies until from ends or a piece may not pass, and then closes to. The client notices any error.
func forwardBare(to, from *net.TCPConn, passes func() bool) {
	defer func() { _ = to.Close() }()
	in, reading := from.SyscallConn()
	out, writing := to.SyscallConn()
	var target uintptr // valid until this function closes it
	if errors.Join(reading, writing) != nil || out.Control(func(socket uintptr) { target = socket }) != nil {
		return
	}
	_ = in.Read(func(socket uintptr) (ended bool) {
		b := chunkBuffers.Get().(*[chunkSize]byte)
		defer chunkBuffers.Put(b)
		for {
			n, _, err := unix.RawSyscall6(unix.SYS_RECVFROM, socket, uintptr(unsafe.Pointer(b)), chunkSize, 0, 0, 0)
			if err != 0 || n == 0 {
				return err != unix.EAGAIN
			}
			if !passes() {
				return true
			}
			sent, _, _ := unix.RawSyscall6(unix.SYS_SENDTO, target, uintptr(unsafe.Pointer(b)), n, 0, 0, 0)
			if sent != n {
				return true
			}
		}
	})
}
