package primaryproxy

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// unacknowledged returns the number of retransmissions or probes without a reply, and the time since the last reply.
func unacknowledged(c *net.TCPConn) (tries int, silence time.Duration) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, 0
	}
	_ = raw.Control(func(socket uintptr) { // it fails for a closed connection
		if info, err := unix.GetsockoptTCPInfo(int(socket), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			tries, silence = int(max(info.Retransmits, info.Probes)), time.Duration(info.Last_ack_recv)*time.Millisecond
		}
	})
	return tries, silence
}
