package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/keys"
	"kingbus/test/kit/launch"
	"kingbus/test/kit/wait"
)

const (
	// restartDelay is the time between the end of a node and its restart. In a cluster, it is long
	// enough to watch the other nodes continue.
	restartDelay, restartDelayCluster = time.Second, 5 * time.Second
	// The demo gives up if a node ends by itself within quick of its start, maxQuick times in a
	// row.
	quick    = 3 * time.Second
	maxQuick = 5
)

// kingbus is a node: a data folder and fixed addresses. It outlives its processes.
type kingbus struct {
	name    string // "kingbus", or the node's in a cluster
	path    string
	args    []string
	data    string // its data folder
	log     string // file for the output of the processes
	mysql   string // host:port
	admin   string // host:port
	primary string // host:port, where applications reach the source
	peer    string // host:port; "" without peers
	notice  func(format string, args ...any)
	delay   time.Duration // time between the end of a process and the next start
	version string        // known after awaitReady

	mu      sync.Mutex
	running *os.Process // nil while no process runs
	state   process
	leads   bool // whether the node leads, as far as is known; used with several nodes
	killed  bool // the demo has killed the process, and has said so
}

// process describes the current or last process of a node.
type process struct {
	alive        bool
	pid          int       // the pid of the running process, or of the last one
	starts       int       // number of starts
	began, ended time.Time // times of the last start and of the last end
}

// run keeps kingbus running until ctx ends, and then stops it. It restarts a process that has died.
func (k *kingbus) run(ctx context.Context) error {
	for failures := 0; ; {
		err := k.runOnce(ctx)
		if ctx.Err() != nil {
			return nil
		}
		var exit *exec.ExitError
		if err != nil && !errors.As(err, &exit) {
			return fmt.Errorf("start %s: %w", k.name, err)
		}
		p := k.process()
		killed := exit != nil &&
			exit.Sys().(syscall.WaitStatus).Signal() == syscall.SIGKILL // the demo invites people to kill nodes
		failures++
		if killed || p.ended.Sub(p.began) > quick {
			failures = 0
		}
		if failures == maxQuick {
			return fmt.Errorf("%s keeps ending (%s); its log says:\n%s", k.name, how(exit), launch.Tail(k.log, 5))
		}
		if !k.killedByDemo() {
			role := ""
			if k.led() {
				role = ", the leader,"
			}
			k.notice("%s%s ended: %s; it is started again in %v", k.name, role, how(exit), k.delay)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(k.delay):
		}
	}
}

// how describes how a process ended. nil means without an error.
func how(exit *exec.ExitError) string {
	if exit == nil {
		return "exit status 0"
	}
	return exit.Error()
}

// runOnce runs one process until it ends, and stops it when ctx ends. An *exec.ExitError says how
// the process ended. Any other error means that it did not start.
func (k *kingbus) runOnce(ctx context.Context) error {
	p, err := launch.Start(launch.Node{Binary: k.path, Args: k.args, Log: k.log})
	if err != nil {
		return err
	}
	k.started(p.Cmd.Process)
	select {
	case <-p.Done:
	case <-ctx.Done():
		_ = p.Stop(stopGrace) // p.Err says how it ended
	}
	k.died()
	return p.Err
}

func (k *kingbus) started(p *os.Process) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.running, k.killed = p, false
	k.state.alive, k.state.pid, k.state.began = true, p.Pid, time.Now()
	k.state.starts++
}

func (k *kingbus) died() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.running = nil
	k.state.alive, k.state.ended = false, time.Now()
}

// setLed stores whether the node leads, as of the last sample. led returns it.
func (k *kingbus) setLed(leads bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.leads = leads
}

func (k *kingbus) led() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.leads
}

// killedByDemo reports whether the demo has killed the last process.
func (k *kingbus) killedByDemo() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.killed
}

func (k *kingbus) process() process {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.state
}

// kill kills the running process. It returns false if none runs.
func (k *kingbus) kill() (bool, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.running == nil {
		return false, nil
	}
	if err := k.running.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return false, err
	}
	k.killed = true
	return true, nil
}

// command runs the program as an operator of the node does. The error has the output.
func (k *kingbus) command(ctx context.Context, args ...string) error {
	_, err := k.output(ctx, args...)
	return err
}

// output is like command, and returns the output.
func (k *kingbus) output(ctx context.Context, args ...string) (string, error) {
	args = append(args, "--admin-listen", k.admin, "--data-dir", k.data)
	out, err := launch.Command(ctx, k.path, args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("kingbus %s: %w:\n%s", args[0], err, indent(strings.TrimSpace(string(out))))
	}
	return string(out), nil
}

// awaitReady returns once the node is ready.
func (k *kingbus) awaitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	err := wait.Until(ctx, func() error {
		st, err := k.status(ctx)
		if err != nil {
			return err
		}
		if !st.Ready {
			return errors.New(strings.Join(st.Reasons, "; "))
		}
		k.version = st.Version
		return nil
	})
	if err != nil {
		return fmt.Errorf("%s does not answer at %s: %w; its log says:\n%s", k.name, k.admin, err,
			launch.Tail(k.log, 5))
	}
	return nil
}

// status asks the running process.
func (k *kingbus) status(ctx context.Context) (api.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	return api.OpGetStatus.Call(ctx, k.client())
}

func (k *kingbus) client() *api.Client {
	token, _ := keys.ReadToken(filepath.Join(k.data, "keys", keys.TokenFile)) // the first start creates the file
	return api.NewClient(api.Config{URL: "http://" + k.admin, Token: token})
}

// memory returns the anonymous memory of the process in bytes, or 0 if it is not known.
func (k *kingbus) memory() int64 {
	text, err := os.ReadFile("/proc/" + strconv.Itoa(k.process().pid) + "/status")
	if err != nil {
		return 0 // the process has ended, or this is not Linux
	}
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, "RssAnon:"); ok {
			if f := strings.Fields(rest); len(f) == 2 {
				kib, _ := strconv.ParseInt(f[0], 10, 64)
				return kib << 10
			}
		}
	}
	return 0
}
