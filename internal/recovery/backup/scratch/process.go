package scratch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"
)

// Command is a program that runs without root, and ends with this process.
type Command struct {
	Path  string
	Args  []string
	Owner Owner
	// Writable are the only directories in which the program can change files. It runs in the first one.
	Writable []string
	// Ports are the only TCP ports to which it can connect.
	Ports []uint16
	// Sockets lets it connect to the Unix sockets of other programs.
	Sockets bool
	// Stdin and Stdout may be nil. The output then goes to the log.
	Stdin  io.Reader
	Stdout io.Writer

	env []string // more variables of its environment
}

// Run runs the program to its end, or kills it when ctx ends. An error quotes its output.
func (c Command) Run(ctx context.Context) error {
	p, err := c.start()
	if err != nil {
		return err
	}
	defer p.kill()
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-p.done:
	}
	if p.err != nil {
		return p.failure()
	}
	return nil
}

// process is a Command that has started.
type process struct {
	name string
	pid  int
	log  logTail
	done chan struct{} // closed at the end, when err is set
	err  error
	// kill ends the process with its children, and waits for that. It is idempotent.
	kill func()
}

// guardScript leads the process group of a Command. It kills the group when its input ends, which the
// death of this process causes. PR_SET_PDEATHSIG would miss the children of a wrapper script, and the kernel
// clears it when a program enters an AppArmor profile.
const guardScript = "trap '' HUP INT TERM; read line; kill -s KILL 0"

func (c Command) start() (*process, error) {
	if os.Geteuid() == 0 && c.Owner.UID == 0 {
		return nil, fmt.Errorf("%s must not run as root", c.Path)
	}
	if _, err := RaiseOpenFiles(); err != nil {
		return nil, err
	}
	guard := exec.Command("/bin/sh", "-c", guardScript)
	guard.Dir, guard.Env, guard.SysProcAttr = "/", environment(), &syscall.SysProcAttr{Setpgid: true}
	alive, err := guard.StdinPipe()
	if err == nil {
		err = guard.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("start the guard of %s: %w", c.Path, err)
	}
	p := &process{name: filepath.Base(c.Path), done: make(chan struct{})}
	p.kill = sync.OnceFunc(func() {
		_ = syscall.Kill(-guard.Process.Pid, syscall.SIGKILL) // the id is ours until Wait
		<-p.done
		_ = alive.Close()
		_ = guard.Wait()
	})
	// With a full disk, a server waits for ever, also in its shutdown.
	p.log.full = func() { _ = syscall.Kill(-guard.Process.Pid, syscall.SIGKILL) }
	cmd := exec.Command(c.Path, c.Args...)
	cmd.Dir, cmd.Env = c.Writable[0], slices.Concat(environment(), c.env, []string{"TMPDIR=" + c.Writable[0]})
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &p.log, &p.log, time.Minute
	cmd.Stdin = c.Stdin
	if c.Stdout != nil {
		cmd.Stdout = c.Stdout
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: guard.Process.Pid, Credential: c.Owner.credential()}
	started := make(chan error)
	go func() {
		defer close(p.done)
		// The child inherits the confinement of this thread. The thread stays locked, so it is never reused.
		runtime.LockOSThread()
		err := c.confine(cmd.SysProcAttr)
		if err == nil {
			err = cmd.Start()
		}
		started <- err
		if err == nil {
			p.err = cmd.Wait()
		}
	}()
	if err = <-started; err == nil {
		p.pid = cmd.Process.Pid
		return p, nil
	}
	p.kill()
	if errors.Is(err, fs.ErrPermission) {
		err = fmt.Errorf("%w. Install the program where that user can run it, or name another user with --run-as", err)
	}
	return nil, fmt.Errorf("start %s as the user %s: %w", p.name, c.Owner.Name, err)
}

// RaiseOpenFiles lets all later programs open as many files as the hard limit allows, and returns that number. Go
// would give them the original soft limit, which is often 1,024. A server that asks for more than the hard limit
// keeps the soft one.
func RaiseOpenFiles() (uint64, error) {
	const most = 1 << 20 // some programs allocate memory for each possible file
	var limit syscall.Rlimit
	err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit)
	if err == nil && runtime.GOOS == "linux" { // other systems refuse the hard limit
		limit.Cur = min(limit.Max, most)
		err = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)
	}
	return limit.Cur, os.NewSyscallError("setrlimit", err)
}

// environment leaves out the credentials of the archive, and the variables that MySQL's programs read.
func environment() []string {
	env := []string{"LC_ALL=C"}
	for _, name := range []string{"PATH", "TZ", "LD_LIBRARY_PATH"} {
		if value, set := os.LookupEnv(name); set {
			env = append(env, name+"="+value)
		}
	}
	return env
}

// endsWithin reports whether the process has ended after at most that time.
func (p *process) endsWithin(limit time.Duration) bool {
	select {
	case <-p.done:
		return true
	case <-time.After(limit):
		return false
	}
}

// ErrDiskFull means that a program could not write.
var ErrDiskFull = errors.New("a disk is full")

// ErrCorruptPage means that a program has reported a corrupt page of InnoDB.
var ErrCorruptPage = errors.New("a page is corrupt")

// ErrEnded means that a program has failed or was killed, and has reported neither of the causes above.
var ErrEnded = errors.New("has ended")

const freeSpace = "Free some space, or choose a directory on another disk"

// failure describes a process that has ended.
func (p *process) failure() error {
	switch {
	case p.log.matches(diskFull):
		return fmt.Errorf("%w, so %s cannot continue. %s. Its log says:%s", ErrDiskFull, p.name, freeSpace,
			p.log.quote())
	case p.log.unapplied.Load():
		return fmt.Errorf("%s has ended: %w", p.name, p.log.checkRedo())
	case p.log.corrupt.Load():
		return fmt.Errorf("%w, and %s has ended. Its log says:%s", ErrCorruptPage, p.name, p.log.quote())
	case p.err == nil:
		return fmt.Errorf("%s has ended. Its log says:%s", p.name, p.log.quote())
	}
	return fmt.Errorf("%s %w (%w). Its log says:%s", p.name, ErrEnded, p.err, p.log.quote())
}

// said reports whether the end of the output has a text. p may be nil.
func (p *process) said(text string) bool {
	return p != nil && p.log.matches(regexp.MustCompile(regexp.QuoteMeta(text)))
}
