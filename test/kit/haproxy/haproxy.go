// Package haproxy runs HAProxy for tests and for the benchmark.
package haproxy

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"

	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

// Binary is the command that runs HAProxy.
type Binary []string

// Find returns HAProxy from the cache, from the Debian archive, or else from PATH.
func Find(ctx context.Context, progress mysqltest.Progress) (Binary, error) {
	command, err := mysqltest.FindHAProxy(ctx, progress)
	if err == nil {
		return command, nil
	}
	if _, missing := exec.LookPath("haproxy"); missing != nil {
		return nil, fmt.Errorf("%w; install the package haproxy", err)
	}
	return Binary{"haproxy"}, nil
}

// Options define one process.
type Options struct {
	Dir         string // gets the configuration and the log
	Config      string
	Connections int // the most at the same time
	// Through is the command that runs HAProxy on another test host. Optional.
	Through []string
	// Replaces makes the start a reload: that process stops listening, and keeps its connections. Optional.
	Replaces *Proxy
}

// Forward returns the configuration for TCP mode in front of one server.
func Forward(listen, server string) string {
	return fmt.Sprintf(`listen source
  mode tcp
  bind %s
  timeout connect 10s
  timeout client 8h
  timeout server 8h
  server source %s
`, listen, server)
}

// Proxy is a running HAProxy.
type Proxy struct {
	*child.Process
	log string
}

// Start does not wait until HAProxy listens. The caller must kill the process.
func (b Binary) Start(o Options) (*Proxy, error) {
	log, err := os.CreateTemp(o.Dir, "haproxy-*.log")
	if err != nil {
		return nil, err
	}
	defer func() { _ = log.Close() }() // the process has a copy
	config := log.Name() + ".cfg"
	if err := os.WriteFile(config, []byte(o.Config), 0o600); err != nil {
		return nil, err
	}
	args := slices.Concat(b[1:], []string{"-db", "-n", strconv.Itoa(o.Connections), "-f", config})
	if o.Replaces != nil {
		args = append(args, "-sf", strconv.Itoa(o.Replaces.PID()))
	}
	cmd := exec.Command(b[0], args...)
	cmd.Stdout, cmd.Stderr = log, log
	process, err := child.Start(child.Through(o.Through, cmd))
	if err != nil {
		return nil, fmt.Errorf("start HAProxy: %w", err)
	}
	return &Proxy{process, log.Name()}, nil
}

// Await waits until HAProxy accepts connections at an address.
func (p *Proxy) Await(ctx context.Context, address string) error {
	return wait.Until(ctx, func() error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err == nil {
			return conn.Close()
		}
		if p.Ended() {
			return wait.Abort(fmt.Errorf("HAProxy has ended:\n%s", p.Log()))
		}
		return err
	})
}

// Log returns what HAProxy has printed, or why that cannot be read.
func (p *Proxy) Log() string {
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// PID returns the ID of the process.
func (p *Proxy) PID() int { return p.Cmd.Process.Pid }
