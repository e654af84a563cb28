package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"kingbus/internal/keys"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/stream"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/streamtest"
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
		os.Exit(
			run(context.Background(), os.Args[1:],
				process{os.Stdin, os.Stdout, os.Stderr, os.Environ(), os.Getenv(testSettings)}),
		)
	}
	code := m.Run()
	if sharedKeys != "" {
		_ = os.RemoveAll(sharedKeys)
	}
	os.Exit(code)
}

// sharedKeys is the folder with the keys of all nodes. To generate keys with the race detector takes
// more CPU time than the rest of a start. TestSlowLog starts a node without them.
var (
	sharedKeys string
	makeKeys   = sync.OnceValue(func() (err error) {
		if sharedKeys, err = os.MkdirTemp("", "kingbus-keys-"); err == nil {
			_, err = keys.Ensure(filepath.Join(sharedKeys, "keys"), nil, time.Now())
		}
		return err
	})
)

// giveKeys puts the shared keys into a data folder that has none.
func giveKeys(t *testing.T, dir string) {
	t.Helper()
	err := makeKeys()
	if _, missing := os.Stat(filepath.Join(dir, "keys")); err == nil && missing != nil {
		err = exec.Command(
			"sh",
			"-c",
			`mkdir -p "$1" && cp -Rp "$0" "$1"`,
			filepath.Join(sharedKeys, "keys"),
			dir,
		).Run()
	}
	if err != nil {
		t.Fatal(err)
	}
}

// secret is the password of all accounts in these tests. No output may contain it.
const secret = "hunter2-never-shown"

// patience is how long a test waits for an expected event. It is long because the machine may be
// slow and busy. A test that passes never waits that long.
const patience = 5 * time.Minute

// eventually waits until ok returns true.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for late := time.Now().Add(patience); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(late) {
			t.Fatalf("timeout while waiting for %s", what)
		}
	}
}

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
	cmd := exec.CommandContext(ctx, os.Args[0], args...)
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
	ctx, cancel := context.WithTimeout(t.Context(), patience)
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
		code = run(ctx, args, process{stdin, &out, &errs, append(environ(), env...), settings})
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
	cmd          *exec.Cmd
	log          output
	dir          string
	mysql, admin string // addresses
	exited       chan struct{}
}

// serveNode starts `kingbus serve` on free ports and waits until it is ready.
func serveNode(t *testing.T, dir string, args ...string) *daemon {
	t.Helper()
	giveKeys(t, dir)
	return serveProgram(t, os.Args[0], dir, args...)
}

// serveProgram is serveNode for the program of any release.
func serveProgram(t *testing.T, program, dir string, args ...string) *daemon {
	t.Helper()
	d := &daemon{t: t, dir: dir, exited: make(chan struct{})}
	d.cmd = kingbus(
		context.Background(),
		append(
			[]string{
				"serve",
				"--data-dir",
				dir,
				"--mysql-listen",
				"127.0.0.1:0",
				"--admin-listen",
				"127.0.0.1:0",
				"--log-format",
				"json",
				"--log-level",
				"debug",
			},
			args...)...)
	d.cmd.Path = program
	r, w := io.Pipe()
	d.cmd.Stderr = io.MultiWriter(&d.log, w)
	if err := d.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = d.cmd.Process.Kill()
		<-d.exited
		if strings.Contains(d.log.String(), secret) {
			t.Error("the log shows a password")
		}
		if t.Failed() {
			t.Logf("log of the node:\n%s", d.log.String())
		}
	})
	ready := make(chan struct{})
	go func() {
		scanner := bufio.NewScanner(r)
		for scanner.Scan() {
			var line struct{ Msg, MySQL, Admin string }
			if json.Unmarshal(scanner.Bytes(), &line) == nil && line.Msg == "ready" {
				d.mysql, d.admin = line.MySQL, line.Admin[strings.Index(line.Admin, "://")+3:]
				close(ready)
				break
			}
		}
		_, _ = io.Copy(io.Discard, r)
	}()
	go func() {
		_ = d.cmd.Wait()
		_ = w.Close()
		close(d.exited)
	}()
	select {
	case <-ready:
	case <-d.exited:
		t.Fatalf("kingbus serve ended with %v:\n%s", d.cmd.ProcessState, d.log.String())
	case <-time.After(patience):
		t.Fatalf("kingbus serve does not get ready:\n%s", d.log.String())
	}
	return d
}

// tokenFile returns the path of the node's token.
func (d *daemon) tokenFile() string { return filepath.Join(d.dir, "keys", keys.TokenFile) }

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

// client returns an API client for the node.
func (d *daemon) client() *client {
	d.t.Helper()
	token, err := keys.ReadToken(d.tokenFile())
	if err != nil {
		d.t.Fatal(err)
	}
	return newClient("http://"+d.admin, token, nil)
}

// stop sends SIGTERM and returns the exit code.
func (d *daemon) stop() int {
	d.t.Helper()
	if err := d.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		d.t.Fatal(err)
	}
	return d.wait()
}

// kill kills the process.
func (d *daemon) kill() {
	d.t.Helper()
	if err := d.cmd.Process.Kill(); err != nil {
		d.t.Fatal(err)
	}
	d.wait()
}

// wait waits until the process has ended, and returns its exit code.
func (d *daemon) wait() int {
	d.t.Helper()
	select {
	case <-d.exited:
	case <-time.After(patience):
		d.t.Fatalf("kingbus did not end:\n%s", d.log.String())
	}
	return d.cmd.ProcessState.ExitCode()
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

// makeFolder creates a data folder with two binlog files, and returns their contents by name.
func makeFolder(t *testing.T) (dir string, files map[string][]byte) {
	t.Helper()
	dir, files = t.TempDir(), map[string][]byte{}
	ctx := t.Context()
	s, err := stream.Open(stream.Config{Dir: dir, Cluster: cluster.Config{SegmentBytes: 64 << 10}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Lead(ctx); err != nil {
		t.Fatal(err)
	}
	uuid, err := gtid.ParseUUID("11111111-2222-3333-4444-555555555555")
	if err != nil {
		t.Fatal(err)
	}
	l, err := s.StartLink(
		ctx,
		stream.Source{UUID: uuid.String(), ServerID: 7, Version: "9.7.4", Host: "db", Port: 3306},
	)
	if err != nil {
		t.Fatal(err)
	}
	feed, err := streamtest.NewFeed(l)
	if err != nil {
		t.Fatal(err)
	}
	w := binlogtest.Writer{UUID: uuid, ServerID: 7, Time: 1700000000, Checksum: binlog.ChecksumCRC32}
	var want binlog.Position
	for _, name := range []string{"binlog.000001", "binlog.000002"} {
		if err := feed.Rotate(ctx, name); err != nil {
			t.Fatal(err)
		}
		content := []byte(binlog.Magic)
		for i := range 300 {
			var run []byte
			if i == 0 {
				run = w.Begin(nil)
			}
			run = w.Transaction(run, 400)
			content = append(content, run...)
			if err := feed.Append(ctx, append(make([]byte, stream.RunHeader), run...)); err != nil {
				t.Fatal(err)
			}
		}
		files[name] = content
		want = binlog.Position{File: name, Pos: uint64(len(content))}
	}
	for {
		changed := s.Changed()
		if s.Status().End == want {
			break
		}
		select {
		case <-changed:
		case <-time.After(patience):
			t.Fatalf("the stream ends at %v, not at %v", s.Status().End, want)
		}
	}
	for began := time.Now(); ; time.Sleep(time.Millisecond) { // checkpoints are saved in the background
		saved, err := filepath.Glob(filepath.Join(dir, "*.checkpoint"))
		if err != nil || time.Since(began) > patience {
			t.Fatalf("no checkpoint of the written log: %v, %v", saved, err)
		}
		if len(saved) > 0 && filepath.Base(saved[len(saved)-1]) > "00000000000000000001.checkpoint" {
			break
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	return dir, files
}

// eventOf returns bytes from the middle of an event in the first file that makeFolder creates.
func eventOf(files map[string][]byte) []byte {
	file := files["binlog.000001"]
	return file[len(file)/2:][:64]
}
