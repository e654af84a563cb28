// Package child starts processes, creates temporary folders and finds free ports, for the tests,
// the demo and the benchmark. Processes and folders disappear when this process ends.
package child

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Process is a running program that ends with this process.
type Process struct {
	Cmd  *exec.Cmd
	Done chan struct{} // closed when the program has ended and been waited for
	Err  error         // how the program ended; valid once Done is closed
}

// Through makes another command run a program, for example on another host of a test: `ip netns exec
// NAME`. The command must replace itself by the program. Without a command, the program runs as usual.
func Through(command []string, program *exec.Cmd) *exec.Cmd {
	if len(command) > 0 {
		outer := exec.Command(command[0])
		program.Path, program.Err = outer.Path, errors.Join(program.Err, outer.Err)
		program.Args = append(slices.Clone(command), program.Args...)
	}
	return program
}

// Start starts a program. The kernel kills the program when this process ends, for whatever reason.
// Linux does this when the thread that started the program ends, and Go may end any thread. So one
// goroutine keeps its thread until the program has ended. The program gets its own process group,
// so Ctrl-C on the terminal reaches only this process.
func Start(cmd *exec.Cmd) (*Process, error) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	p := &Process{Cmd: cmd, Done: make(chan struct{})}
	started := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err != nil {
			return
		}
		p.Err = cmd.Wait()
		close(p.Done)
	}()
	if err := <-started; err != nil {
		return nil, err
	}
	return p, nil
}

// Signal sends a signal. It does nothing if the program has ended.
func (p *Process) Signal(sig os.Signal) { _ = p.Cmd.Process.Signal(sig) }

// Kill kills the program and waits for its end.
func (p *Process) Kill() {
	p.Signal(syscall.SIGKILL)
	<-p.Done
}

// Pause stops all threads of the program. It returns when all of them have stopped, or the program
// has ended. SIGCONT continues them.
func (p *Process) Pause() {
	p.Signal(syscall.SIGSTOP)
	for {
		// The kernel reports the stop after the last thread has stopped. With WNOWAIT, Wait can
		// still see the end of the program.
		err := unix.Waitid(unix.P_PID, p.Cmd.Process.Pid, nil, unix.WSTOPPED|unix.WEXITED|unix.WNOWAIT, nil)
		if !errors.Is(err, unix.EINTR) {
			return
		}
	}
}

// Ended reports whether the program has ended.
func (p *Process) Ended() bool {
	select {
	case <-p.Done:
		return true
	default:
		return false
	}
}

// Stop asks the program to end. If the program still runs after the grace time, Stop kills it.
func (p *Process) Stop(grace time.Duration) error {
	p.Signal(syscall.SIGTERM)
	p.Signal(syscall.SIGCONT) // a paused program gets the signal only after this
	timer := time.NewTimer(grace)
	defer timer.Stop()
	select {
	case <-p.Done:
		return p.Err
	case <-timer.C:
		p.Kill()
		return fmt.Errorf("did not stop within %v and was killed", grace)
	}
}
