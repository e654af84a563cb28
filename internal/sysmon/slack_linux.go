package sysmon

import (
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	longSlack   = 2 * time.Millisecond
	normalSlack = 50 * time.Microsecond // the default of Linux
)

// Slow gives all threads a long timer slack. It does nothing on one processor, where each sync would stop all
// goroutines for that long. It cannot work in a program that uses cgo.
func Slow() {
	if runtime.GOMAXPROCS(0) > 1 {
		_, _, _ = syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(longSlack), 0)
	}
}

// Exempt gives the calling thread the normal timer slack. A thread with a long one is late when it takes over a
// goroutine from a busy thread. Call Exempt regularly from the goroutines that must not wait, because new threads
// inherit the slack. It costs one short system call.
func Exempt() {
	_, _, _ = syscall.RawSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(normalSlack), 0)
}
