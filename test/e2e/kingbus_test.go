package e2e

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"kingbus/internal/admin"
	"kingbus/internal/keys"
	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/wait"
)

var (
	raceBuild = flag.Bool("kingbus-race", false, "build kingbus with the race detector, too")
	keep      = flag.Bool("keep", false, "keep logs and data folders of tests that pass, too")
)

// runTests is the TestMain of a package of end-to-end tests. It does not return.
func runTests(m *testing.M) {
	goleak.VerifyTestMain(mysqltest.Pooled(m), goleak.Cleanup(func(code int) {
		if built.dir != nil {
			if err := built.dir.Remove(); err != nil {
				fmt.Fprintln(os.Stderr, err)
			}
		}
		os.Exit(code)
	}))
}

// declare declares the needs of an end-to-end test. Each test begins with it. The race detector would
// only watch the test, and not the processes that do the work.
func declare(t *testing.T) {
	t.Helper()
	need.NoRace(t)
	need.Servers(t)
}

// binaryVariable is the environment variable that names a kingbus to test instead of a new build.
const binaryVariable = "KINGBUS_TEST_BINARY"

// built has what all tests of a package share. The directory has the binaries, and keys for all nodes,
// because generating keys takes a third of a second of CPU time.
var built struct {
	once   sync.Once
	dir    *child.Folder
	binary string
	err    error
}

// program returns the path of the kingbus binary under test.
func program(t *testing.T) string {
	t.Helper()
	built.once.Do(func() { built.err = prepare() })
	if built.err != nil {
		t.Fatal(built.err)
	}
	return built.binary
}

// prepare fills built.
func prepare() error {
	root, err := findRoot()
	if err != nil {
		return err
	}
	if err := track(root, "go.mod", "go.sum", "cmd/kingbus", "internal"); err != nil {
		return err
	}
	if built.dir, err = child.NewFolder("", "kingbus-e2e-"); err != nil {
		return err
	}
	if _, err := keys.Ensure(built.dir.File("keys"), []string{"127.0.0.1"}, time.Now()); err != nil {
		return err
	}
	if built.binary = os.Getenv(binaryVariable); built.binary != "" {
		return wait.That(filepath.IsAbs(built.binary), "%s=%q: use an absolute path", binaryVariable, built.binary)
	}
	built.binary = built.dir.File("kingbus")
	return build(root, built.binary)
}

// build writes the kingbus binary of a source tree to a file. Unlike `go build`, `go run` keeps the
// binary in Go's build cache. So it is linked once for all packages and runs.
func build(tree, file string, flags ...string) error {
	cmd := exec.Command("go", "run", "-buildvcs=false", `-exec=sh -c 'cp "$0" "$KINGBUS_COPY"'`)
	cmd.Dir = tree
	cmd.Env = append(cmd.Environ(), "KINGBUS_COPY="+file)
	if *raceBuild {
		cmd.Args, cmd.Env = append(cmd.Args, "-race"), append(cmd.Env, "CGO_ENABLED=1")
	}
	cmd.Args = append(append(cmd.Args, flags...), "./cmd/kingbus")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build kingbus in %s: %w: %s", tree, err, out)
	}
	return nil
}

// findRoot returns the root directory of the repository.
func findRoot() (string, error) {
	start, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for dir := start; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
	}
	return "", fmt.Errorf("there is no go.mod above %s", start)
}

// track makes the cached result of `go test` depend on files and directory trees. Go only knows the
// files that the test itself has looked at, and not those that a child process reads.
func track(root string, paths ...string) error {
	for _, path := range paths {
		err := filepath.WalkDir(filepath.Join(root, path), func(name string, _ fs.DirEntry, err error) error {
			if err == nil {
				_, err = os.Lstat(name)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// repository returns the root directory of the repository. inputs are the files and directories in it
// that child processes of the test read. If one of them changes, `go test` does not use its cached result.
func repository(t *testing.T, inputs ...string) string {
	t.Helper()
	root, err := findRoot()
	if err == nil {
		err = track(root, inputs...)
	}
	if err != nil {
		t.Fatal(err)
	}
	return root
}

// releases has a function for each commit that builds its binary once.
var releases sync.Map

// buildRelease returns the path of the kingbus binary of a commit. Its source comes from the history of
// this repository, which a shallow clone lacks.
func buildRelease(t *testing.T, commit string) string {
	t.Helper()
	git, root := need.Program(t, "git"), repository(t)
	if out, err := exec.Command(git, "-C", root, "cat-file", "-e", commit+"^{commit}").CombinedOutput(); err != nil {
		need.Lacks(t, fmt.Sprintf("the commit %s in its clone, run `git fetch --unshallow`: %s", commit, out))
	}
	program(t) // creates the directory
	file := built.dir.File("kingbus-" + commit)
	once, _ := releases.LoadOrStore(commit, sync.OnceValue(func() error {
		tree := file + ".src"
		const unpack = `mkdir "$2" && git -C "$0" archive "$1" | tar -x -C "$2"`
		if out, err := exec.Command("sh", "-c", unpack, root, commit, tree).CombinedOutput(); err != nil {
			return fmt.Errorf("unpack %s: %w: %s", commit, err, out)
		}
		return build(tree, file, "-trimpath") // otherwise, the build cache depends on the temporary directory
	}))
	if err := once.(func() error)(); err != nil {
		t.Fatal(err)
	}
	return file
}

// pollPause and commandPause are additional pauses between two checks of a wait. A check that asks a
// node or a server takes about a millisecond of CPU time, and one that starts a process many more.
const (
	pollPause    = 30 * time.Millisecond
	commandPause = 200 * time.Millisecond
)

// paced returns a check for wait.For that sleeps before each call of check but the first.
func paced(d time.Duration, check func() error) func() error {
	called := false
	return func() error {
		if called {
			time.Sleep(d)
		}
		called = true
		return check()
	}
}

// await waits until the first value that a query returns is want. The query may fail meanwhile: a replica
// may lack the table, and kingbus ends connections when it fences a server.
func await(t *testing.T, inst *mysqltest.Instance, sql, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit())
	defer cancel()
	wait.For(t, fmt.Sprintf("%q from %s on %s", want, sql, inst.Name), paced(pollPause, func() error {
		got, err := inst.QueryValue(ctx, sql)
		return cmp.Or(err, wait.That(got == want, "got %q", got))
	}))
}

// evidence makes the folder for the logs and data folders of a test. It is removed if the test
// passes.
func evidence(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "kingbus-"+strings.ReplaceAll(t.Name(), "/", "-")+"-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() || *keep {
			t.Logf("logs and data folders are kept in %s", dir)
		} else if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// password is the password of all accounts.
const password = "s3cret-of-the-e2e-tests"

// process is a kingbus that can be killed, and started again on its data folder.
type process struct {
	t         *testing.T
	name      string
	dir       string // its data folder
	log       string // path of its log
	release   string // program of an earlier release; "" is the present one
	args      []string
	mysqlPort int
	adminPort int
	client    *http.Client
	host      *host // nil: this machine

	proc   *child.Process // nil: not started, or ended by the test
	frozen bool
	before int64 // bytes in its log when it was started

	watched atomic.Pointer[child.Process] // proc, while its end is a failure of the test
}

// freePort returns a port that no process and no other test uses.
func freePort(t *testing.T) int {
	t.Helper()
	port, err := child.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	return port
}

// newProcess prepares a kingbus that follows src. start starts it.
func newProcess(t *testing.T, dir, name string, src *mysqltest.Instance, args ...string) *process {
	t.Helper()
	p := &process{
		t:         t,
		name:      name,
		dir:       filepath.Join(dir, name+".data"),
		log:       filepath.Join(dir, name+".log"),
		mysqlPort: freePort(t),
		adminPort: freePort(t),
	}
	p.client = &http.Client{
		Transport: &http.Transport{
			DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
				return p.host.dial(ctx, network, address)
			},
		},
		Timeout: 20 * time.Second,
	}
	pw := filepath.Join(dir, name+".password")
	if err := os.WriteFile(pw, []byte(password+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	program(t) // creates the keys
	out, err := exec.Command("sh", "-c", `mkdir "$1" && cp -Rp "$0" "$1"`,
		built.dir.File("keys"), p.dir).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	p.args = append([]string{
		"serve", "--data-dir", p.dir, "--source", "mysql://repl@" + src.Addr(), "--source-password-file", pw,
		"--replica-user", "replica", "--replica-password-file", pw, "--shutdown-timeout", "2m",
		"--mysql-listen", fmt.Sprintf("127.0.0.1:%d", p.mysqlPort), "--admin-listen",
		fmt.Sprintf("127.0.0.1:%d", p.adminPort),
	}, args...)
	wait.Watch(t, p.crashed)
	t.Cleanup(func() {
		p.kill()
		p.client.CloseIdleConnections()
		text, err := os.ReadFile(p.log)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			t.Error(err)
		}
		for _, bad := range []string{"panic: ", "fatal error: ", "WARNING: DATA RACE"} {
			if _, rest, found := strings.Cut(string(text), bad); found {
				t.Errorf("%s: %s%.4000s", name, bad, rest)
			}
		}
		if t.Failed() {
			lines := strings.Split(string(text), "\n")
			t.Logf("the end of the log of %s:\n%s", name, strings.Join(lines[max(0, len(lines)-40):], "\n"))
		}
	})
	return p
}

// start starts the process.
func (p *process) start() {
	p.t.Helper()
	log, err := os.OpenFile(p.log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		p.t.Fatal(err)
	}
	defer log.Close()
	if p.before, err = log.Seek(0, io.SeekEnd); err != nil {
		p.t.Fatal(err)
	}
	cmd := child.Through(p.host.through(), exec.Command(cmp.Or(p.release, program(p.t)), p.args...))
	cmd.Stdout, cmd.Stderr = log, log
	if p.proc, err = child.Start(cmd); err != nil {
		p.t.Fatal(err)
	}
	p.watched.Store(p.proc)
	p.frozen = false
}

// crashed returns an error if the process has ended, and the test does not expect that.
func (p *process) crashed() error {
	if proc := p.watched.Load(); proc != nil && proc.Ended() && p.watched.Load() == proc {
		return fmt.Errorf("%s ended by itself: %v", p.name, proc.Cmd.ProcessState)
	}
	return nil
}

// expectEnd announces that the process will end. Otherwise, its end makes the waits of the test fail.
func (p *process) expectEnd() { p.watched.Store(nil) }

// running reports whether the process was started, and was not ended by the test.
func (p *process) running() bool { return p.proc != nil }

// died reports whether the process has ended by itself.
func (p *process) died() bool { return p.proc != nil && p.proc.Ended() }

// kill is kill -9.
func (p *process) kill() {
	if p.proc != nil {
		p.expectEnd()
		p.proc.Kill()
		p.proc = nil
	}
}

// stop sends SIGTERM. The process must then exit with code 0.
func (p *process) stop() {
	p.t.Helper()
	// Before its first log line, the process may not handle the signal yet. Then the signal would
	// kill it.
	wait.For(p.t, "the first log line of "+p.name, func() error {
		info, err := os.Stat(p.log)
		if err != nil {
			return err
		}
		return wait.That(info.Size() > p.before, "the log still has %d bytes", info.Size())
	})
	p.expectEnd()
	p.proc.Signal(syscall.SIGTERM)
	if err := p.awaitEnd(); err != nil {
		p.t.Errorf("%s stopped with %v", p.name, err)
	}
}

// awaitEnd waits until the process ends by itself, and returns its result.
func (p *process) awaitEnd() error {
	p.t.Helper()
	p.expectEnd()
	defer func() { p.proc = nil }()
	select {
	case <-p.proc.Done:
		return p.proc.Err
	case <-time.After(wait.Limit()):
		// This signal makes the process write its goroutines to its log.
		p.proc.Signal(syscall.SIGQUIT)
		select {
		case <-p.proc.Done:
		case <-time.After(20 * time.Second):
			p.proc.Kill()
		}
		return errors.New("the process did not end, and was killed; its log has the goroutines")
	}
}

// freeze stops the process until thaw, as if its machine hung.
func (p *process) freeze() {
	p.proc.Pause()
	p.frozen = true
}

// thaw lets a frozen process continue.
func (p *process) thaw() {
	if p.proc != nil {
		p.proc.Signal(syscall.SIGCONT)
	}
	p.frozen = false
}

// tokenFile returns the path of the token for the HTTP API.
func (p *process) tokenFile() string { return filepath.Join(p.dir, "keys", keys.TokenFile) }

// run runs a command of the program against this node, in the folder of the test. It returns
// standard output and standard error.
func (p *process) run(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit())
	defer cancel()
	args = append(args, "--admin-listen", fmt.Sprintf("127.0.0.1:%d", p.adminPort), "--admin-token-file", p.tokenFile())
	cmd := child.Through(p.host.through(), exec.CommandContext(ctx, program(p.t), args...))
	cmd.Dir = filepath.Dir(p.dir)
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// get copies the response of the HTTP API to a GET request.
func (p *process) get(path string, into io.Writer) error {
	client := *p.client
	if strings.HasPrefix(path, "/api/v1/binlogs/") {
		client.Timeout = wait.Limit() // wait for the whole answer
	}
	req, err := http.NewRequestWithContext(
		context.Background(), http.MethodGet, fmt.Sprintf("http://127.0.0.1:%d%s", p.adminPort, path), nil,
	)
	if err != nil {
		return err
	}
	token, err := keys.ReadToken(p.tokenFile())
	if err != nil {
		return err // the first start creates the file
	}
	admin.Authorize(req, token)
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		b, _ := io.ReadAll(resp.Body)
		return fmt.Errorf("%s: %s: %s", path, resp.Status, b)
	}
	_, err = io.Copy(into, resp.Body)
	return err
}

// status returns the status of the node.
func (p *process) status() (admin.Status, error) {
	var b bytes.Buffer
	var s admin.Status
	if err := p.get("/api/v1/status", &b); err != nil {
		return s, err
	}
	return s, json.Unmarshal(b.Bytes(), &s)
}

// await waits until ok returns true for the status, and returns this status.
func (p *process) await(what string, ok func(admin.Status) bool) admin.Status {
	p.t.Helper()
	var s admin.Status
	wait.For(p.t, what+" on "+p.name, paced(pollPause, func() (err error) {
		if s, err = p.status(); err == nil && !ok(s) {
			return unwanted{p.name, s}
		}
		return err
	}))
	return s
}

// unwanted is the error for a status that a test does not wait for.
type unwanted struct {
	node   string
	status admin.Status
}

func (u unwanted) Error() string {
	text, err := json.MarshalIndent(u.status, "", "  ")
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("the status of %s is\n%s", u.node, text)
}

// follow makes rep a replica of kingbus.
func (p *process) follow(ctx context.Context, rep *mysqltest.Instance, more string) {
	p.t.Helper()
	err := rep.Exec(
		ctx,
		fmt.Sprintf(
			"CHANGE REPLICATION SOURCE TO SOURCE_HOST='127.0.0.1', SOURCE_PORT=%d, SOURCE_USER='replica',"+
				" SOURCE_PASSWORD='%s', SOURCE_CONNECT_RETRY=1, SOURCE_RETRY_COUNT=100000, %s; START REPLICA",
			p.mysqlPort, password, more,
		),
	)
	if err != nil {
		p.t.Fatal(err)
	}
}

// startSource starts a source with an account for kingbus. If the test fails, its binlogs are kept
// in dir.
func startSource(t *testing.T, dir string, o mysqltest.Options) *mysqltest.Instance {
	t.Helper()
	src := mysqltest.Start(t, o)
	t.Cleanup(func() {
		if t.Failed() {
			if err := keepBinlogs(src, dir); err != nil {
				t.Logf("keep the source's binlogs: %v", err)
			}
		}
	})
	if err := src.CreateUser(
		context.Background(),
		mysqltest.User{Name: "repl", Password: password, Grants: "REPLICATION SLAVE, REPLICATION CLIENT"},
	); err != nil {
		t.Fatal(err)
	}
	return src
}

func keepBinlogs(src *mysqltest.Instance, dir string) error {
	files, err := filepath.Glob(filepath.Join(src.DataDir, "binlog.*"))
	if err != nil {
		return err
	}
	to := filepath.Join(dir, "source.binlogs")
	if err := os.MkdirAll(to, 0o755); err != nil {
		return err
	}
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err == nil {
			err = os.WriteFile(filepath.Join(to, filepath.Base(f)), b, 0o644)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
