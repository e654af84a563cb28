//go:build !linux

package primaryproxy

import (
	"net"
	"time"
)

// unacknowledged leaves dead connections to the kernel.
func unacknowledged(*net.TCPConn) (tries int, silence time.Duration) { return 0, 0 }
