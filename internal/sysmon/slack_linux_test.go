//go:build !cgo

package sysmon

import (
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"kingbus/test/kit/need"
)

func TestSlack(t *testing.T) {
	need.NoRace(t)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	check := func(when string, want time.Duration) {
		t.Helper()
		if got, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0); time.Duration(got) != want {
			t.Errorf("%s: the timer slack is %v (%v), want %v", when, time.Duration(got), err, want)
		}
	}
	Exempt()
	Slow()
	check("on one processor", normalSlack)
	runtime.GOMAXPROCS(2)
	Slow()
	check("after Slow", longSlack)
	Exempt()
	check("after Exempt", normalSlack)
}
