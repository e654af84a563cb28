// Package sysmon makes the monitor thread of Go's runtime wake up less often.
//
// That thread sleeps while the process is idle. The first system call wakes it, and then it polls every 70 µs
// until the process is idle again. So it wakes about seven times for each sync of the log, and takes a quarter
// of the CPU time of a commit. Go has no setting for this.
//
// Linux may end the sleep of a thread later than requested, by the thread's timer slack. A process without
// privileges cannot set the slack of one other thread. So Slow sets it for all threads, and those that run
// goroutines take it back with Exempt.
//
// The price: while as many goroutines are in system calls as there are processors, the others wait for up to
// two times the slack.
package sysmon
