package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/base/keys"
	"kingbus/test/kit/child"
	"kingbus/test/kit/launch"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/s3test"
	"kingbus/test/kit/wait"
)

// The tests run `kingbus serve` in separate processes. They start this test binary, which acts as
// kingbus if the variable is set. All other commands run in the process of the tests, because with
// the race detector, the start of a process takes more CPU time than most commands.
const beKingbus = "KINGBUS_TEST_BE_KINGBUS"

// testSettings is the variable that names a file to use instead of the package's settings, because
// the machine may have those.
const testSettings = "KINGBUS_TEST_SETTINGS"

func TestMain(m *testing.M) {
	if os.Getenv(beKingbus) != "" {
		os.Exit(run(context.Background(), os.Args[1:], thisProcess(os.Getenv(testSettings))))
	}
	code, err := runTests(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

// runTests prepares what all tests share, and runs them.
func runTests(m *testing.M) (code int, err error) {
	// Neither this process nor a node may look for a login at the metadata address of a cloud.
	for name, value := range s3test.Login() {
		if err := os.Setenv(name, value); err != nil {
			return 0, err
		}
	}
	// Most tests wait for the timers of nodes, so at least four of them run at once.
	// The command line is parsed later, and overrides this value.
	if err := flag.Set("test.parallel", strconv.Itoa(max(4, runtime.GOMAXPROCS(0)))); err != nil {
		return 0, err
	}
	if shared, err = os.MkdirTemp("", "kingbus-shared-"); err != nil {
		return 0, err
	}
	code = mysqltest.Pooled(m).Run()
	return code, os.RemoveAll(shared)
}

// secret is the password of all accounts in these tests. No output may contain it.
const secret = "hunter2-never-shown"

// output collects what a process prints.
type output struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.String()
}

// environ returns this process's environment without settings of kingbus.
func environ() []string {
	return slices.DeleteFunc(os.Environ(), func(kv string) bool { return strings.HasPrefix(kv, "KINGBUS_") })
}

func kingbus(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, os.Args[0], launch.Override(args)...)
	cmd.Env = append(environ(), beKingbus+"=1")
	return cmd
}

// result has the exit code and the output of a finished process.
type result struct {
	code   int
	stdout string
	stderr string
}

// call runs kingbus until it ends.
func call(t *testing.T, env []string, args ...string) result {
	t.Helper()
	return callWith(t, nil, env, args...)
}

// callWith is call with a standard input, which may be nil.
func callWith(t *testing.T, stdin io.Reader, env []string, args ...string) result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit())
	defer cancel()
	if stdin == nil {
		stdin = strings.NewReader("")
	}
	var out, errs bytes.Buffer
	var code int
	if len(args) > 0 && args[0] == "serve" {
		cmd := kingbus(ctx, args...)
		cmd.Env = append(cmd.Env, env...)
		cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, &out, &errs
		err := cmd.Run()
		if exit := (*exec.ExitError)(nil); err != nil && !errors.As(err, &exit) {
			t.Fatal(err)
		}
		code = cmd.ProcessState.ExitCode()
	} else {
		settings := ""
		for _, kv := range env {
			if file, is := strings.CutPrefix(kv, testSettings+"="); is {
				settings = file
			}
		}
		code = run(ctx, launch.Override(args), cli.Process{
			Stdin: stdin, Stdout: &out, Stderr: &errs, Environ: append(environ(), env...), Settings: settings,
		})
	}
	if ctx.Err() != nil {
		t.Fatalf("kingbus %s did not end:\n%s", strings.Join(args, " "), errs.String())
	}
	r := result{code, out.String(), errs.String()}
	if strings.Contains(r.stdout+r.stderr, secret) {
		t.Errorf("kingbus %s prints a password:\n%s%s", args[0], r.stdout, r.stderr)
	}
	return r
}

// daemon is a running `kingbus serve`.
type daemon struct {
	t            *testing.T
	process      *child.Process
	ending       atomic.Bool // the test expects the process to end
	log          output
	dir          string
	mysql, admin string // addresses
	ownToken     string // the file of a token that replaces the shared one
}

// serveNode starts `kingbus serve` on free ports and waits until it is ready.
func serveNode(t *testing.T, dir string, args ...string) *daemon {
	t.Helper()
	return serveProgram(t, os.Args[0], dir, args...)
}

// serveProgram is serveNode for the program of any release.
func serveProgram(t *testing.T, program, dir string, args ...string) *daemon {
	t.Helper()
	giveKeys(t, dir)
	d := &daemon{t: t, dir: dir}
	cmd := kingbus(context.Background(), append([]string{
		"serve", "--data-dir", dir, "--mysql-listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0",
		"--log-format", "json", "--log-level", "debug",
	}, args...)...)
	cmd.Path, cmd.Stderr = program, &d.log
	if program == os.Args[0] {
		cmd.Env = append(cmd.Env, launch.PlainArchive(args)...)
	}
	d.launch(cmd)
	ready := d.awaitLogged("ready")[0]
	d.mysql = fmt.Sprint(ready["mysql"])
	_, d.admin, _ = strings.Cut(fmt.Sprint(ready["admin"]), "://")
	return d
}

// launch starts the process. If it ends unexpectedly, each wait of the test fails at once.
func (d *daemon) launch(cmd *exec.Cmd) {
	t := d.t
	t.Helper()
	var err error
	if d.process, err = child.Start(cmd); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		d.process.Kill()
		if strings.Contains(d.log.String(), secret) {
			t.Error("the log shows a password")
		}
		if strings.Contains(d.log.String(), "WARNING: DATA RACE") { // a killed node has no exit code for it
			t.Error("the node has a data race")
		}
		if t.Failed() {
			t.Logf("log of the node:\n%s", d.log.String())
		}
	})
	wait.Watch(t, func() error {
		if d.process.Ended() && !d.ending.Load() {
			return fmt.Errorf("the node in %s ended with %v", d.dir, cmd.ProcessState)
		}
		return nil
	})
}

// logged returns the log lines with the given message.
func (d *daemon) logged(message string) (out []map[string]any) {
	for line := range strings.Lines(d.log.String()) {
		var m map[string]any
		if strings.Contains(line, message) && json.Unmarshal([]byte(line), &m) == nil && m["msg"] == message {
			out = append(out, m)
		}
	}
	return out
}

// awaitLogged waits for a log line with one of the messages, and returns all such lines. A line may
// arrive after the status has shown the event.
func (d *daemon) awaitLogged(messages ...string) (lines []map[string]any) {
	d.t.Helper()
	wait.For(d.t, "the log of the node in "+d.dir, func() error {
		for _, message := range messages {
			lines = append(lines, d.logged(message)...)
		}
		return wait.That(len(lines) > 0, "no line has the message %q", messages)
	})
	return lines
}

// tokenFile returns the path of the node's token.
func (d *daemon) tokenFile() string {
	return cmp.Or(d.ownToken, filepath.Join(d.dir, "keys", keys.TokenFile))
}

// env returns the environment in which a command finds the node and its token.
func (d *daemon) env() []string {
	return []string{"KINGBUS_ADMIN_LISTEN=" + d.admin, "KINGBUS_ADMIN_TOKEN_FILE=" + d.tokenFile()}
}

// call runs a command that uses this node.
func (d *daemon) call(args ...string) result {
	d.t.Helper()
	return call(d.t, d.env(), args...)
}

// want runs a command that uses this node, and checks its exit code and output.
func (d *daemon) want(code int, texts []string, args ...string) result {
	d.t.Helper()
	r := d.call(args...)
	if r.code != code {
		d.t.Errorf("kingbus %s, of %s: exit code %d, want %d: %s%s", strings.Join(args, " "), d.dir, r.code, code,
			r.stdout, r.stderr)
	}
	for _, text := range texts {
		if !strings.Contains(r.stdout+r.stderr, text) {
			d.t.Errorf("kingbus %s, of %s: no %q in\n%s%s", strings.Join(args, " "), d.dir, text, r.stdout, r.stderr)
		}
	}
	return r
}

// awaitSuccess repeats a command that uses this node until it succeeds.
func (d *daemon) awaitSuccess(args ...string) {
	d.t.Helper()
	wait.For(d.t, "kingbus "+strings.Join(args, " "), func() error {
		r := d.call(args...)
		return wait.That(r.code == 0, "exit code %d: %s%s", r.code, r.stdout, r.stderr)
	})
}

// client returns an API client for the node.
func (d *daemon) client() *cli.Client { return cli.NewClient("http://"+d.admin, d.token(), nil) }

func (d *daemon) token() string {
	d.t.Helper()
	token, err := keys.ReadToken(d.tokenFile())
	if err != nil {
		d.t.Fatal(err)
	}
	return token
}

// signal sends a signal that ends the process, and returns the exit code.
func (d *daemon) signal(sig os.Signal) int {
	d.t.Helper()
	d.ending.Store(true)
	if err := d.process.Cmd.Process.Signal(sig); err != nil {
		d.t.Fatal(err)
	}
	return d.wait()
}

// stop sends SIGTERM and returns the exit code.
func (d *daemon) stop() int {
	d.t.Helper()
	return d.signal(syscall.SIGTERM)
}

// kill kills the process.
func (d *daemon) kill() {
	d.t.Helper()
	d.signal(syscall.SIGKILL)
}

// wait waits until the process has ended, and returns its exit code.
func (d *daemon) wait() int {
	d.t.Helper()
	d.ending.Store(true)
	wait.For(d.t, "the end of the node in "+d.dir, func() error { return wait.That(d.process.Ended(), "it runs") })
	return d.process.Cmd.ProcessState.ExitCode()
}

// writeFile writes a file that only its owner may read.
func writeFile(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func read(t *testing.T, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
