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
	"runtime"
	"strings"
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
		_ = alive.Close()
		_ = guard.Wait()
		<-p.done
	})
	cmd := exec.Command(c.Path, c.Args...)
	cmd.Dir, cmd.Env = c.Writable[0], append(environment(), "TMPDIR="+c.Writable[0])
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
		return p, nil
	}
	p.kill()
	if errors.Is(err, fs.ErrPermission) {
		err = fmt.Errorf("%w. Install the program where that user can run it, or name another user with --run-as", err)
	}
	return nil, fmt.Errorf("start %s as the user %s: %w", p.name, c.Owner.Name, err)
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

// failure describes a process that has ended.
func (p *process) failure() error {
	if p.err == nil {
		return fmt.Errorf("%s has ended. Its log says:%s", p.name, p.log.quote())
	}
	return fmt.Errorf("%s has ended (%w). Its log says:%s", p.name, p.err, p.log.quote())
}

// logTail keeps the end of a program's output.
type logTail struct {
	mu   sync.Mutex
	text []byte
}

func (l *logTail) Write(p []byte) (int, error) {
	const kept = 64 << 10
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text = append(l.text, p...)
	l.text = l.text[max(0, len(l.text)-kept):]
	return len(p), nil
}

// quote returns the last errors and the last lines, each on a new line.
func (l *logTail) quote() string {
	const last, most = 4, 14
	l.mu.Lock()
	defer l.mu.Unlock()
	var shown []string
	lines := strings.Split(strings.TrimSpace(string(l.text)), "\n")
	for i, line := range lines {
		if i >= len(lines)-last || strings.Contains(strings.ToLower(line), "error") {
			line, _, _ = strings.Cut(line, " IDENTIFIED ")
			shown = append(shown, fmt.Sprintf("\n  %.400s", line))
		}
	}
	return strings.Join(shown[max(0, len(shown)-most):], "")
}
