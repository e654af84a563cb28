package primaryproxy

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// unacknowledged returns the number of retransmissions or probes without a reply, and the time since the last reply.
func unacknowledged(c *net.TCPConn) (tries int, silence time.Duration) {
	info := tcpInfo(c)
	return int(max(info.Retransmits, info.Probes)), time.Duration(info.Last_ack_recv) * time.Millisecond
}

// lastReceived returns the time since data last arrived, and whether the peer has closed or reset the connection since.
// That shows even if the data has not been read.
func lastReceived(c *net.TCPConn) (silence time.Duration, hungUp bool) {
	info := tcpInfo(c)
	return time.Duration(info.Last_data_recv) * time.Millisecond, info.State != unix.BPF_TCP_ESTABLISHED
}

// tcpInfo returns the zero value for a closed connection.
func tcpInfo(c *net.TCPConn) (info unix.TCPInfo) {
	raw, err := c.SyscallConn()
	if err != nil {
		return info
	}
	_ = raw.Control(func(socket uintptr) {
		if got, err := unix.GetsockoptTCPInfo(int(socket), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			info = *got
		}
	})
	return info
}
