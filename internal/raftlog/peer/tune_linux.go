package peer

import (
	"errors"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

func setUserTimeout(c *net.TCPConn, d time.Duration) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	var set error
	err = raw.Control(func(fd uintptr) {
		set = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(d.Milliseconds()))
	})
	if err != nil {
		return err
	}
	return set
}

// tryWrite writes what fits into the socket's buffer, and returns the number of bytes.
func tryWrite(c syscall.RawConn, b [][]byte) (n int) {
	_ = c.Control(func(fd uintptr) {
		var err error
		for n, err = unix.Writev(int(fd), b); errors.Is(err, unix.EINTR); {
			n, err = unix.Writev(int(fd), b)
		}
	})
	return max(n, 0)
}
