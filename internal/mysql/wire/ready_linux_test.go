package wire

import (
	"runtime"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
)

// TestReadySignals: Go's scheduler sends signals to its threads, and a signal ends poll with an error.
// That says nothing about the socket.
func TestReadySignals(t *testing.T) {
	a, _ := tcpPair(t)
	c := NewConn(a, 0, 0)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	process, thread := unix.Getpid(), unix.Gettid()
	var done atomic.Bool
	go func() {
		defer done.Store(true)
		for range 200_000 {
			if err := unix.Tgkill(process, thread, unix.SIGURG); err != nil {
				t.Error(err)
				return
			}
		}
	}()
	var ready, gone bool
	for !done.Load() {
		ready, gone = ready || c.Ready(), gone || c.Gone()
	}
	if ready || gone {
		t.Errorf("an idle connection was ready: %v, and gone: %v", ready, gone)
	}
}
