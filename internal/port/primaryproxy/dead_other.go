//go:build !linux

package primaryproxy

import (
	"net"
	"time"
)

// unacknowledged leaves dead connections to the kernel.
func unacknowledged(*net.TCPConn) (tries int, silence time.Duration) { return 0, 0 }

// lastReceived knows of no delay before the request was read.
func lastReceived(*net.TCPConn) (silence time.Duration, hungUp bool) { return 0, false }
