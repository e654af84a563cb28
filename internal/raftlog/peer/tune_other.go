//go:build !linux

package peer

import (
	"net"
	"syscall"
	"time"
)

// setUserTimeout does nothing outside of Linux. There a dead host is noticed later.
func setUserTimeout(*net.TCPConn, time.Duration) error { return nil }

// tryWrite writes nothing outside of Linux. Then the next write writes everything.
func tryWrite(syscall.RawConn, [][]byte) int { return 0 }
