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
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"kingbus/internal/admin"
	"kingbus/internal/keys"
	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/s3test"
)

// patience is how long a test waits for an expected event. It is long because the machine may be
// slow and busy. A test that passes never waits that long.
const patience = 5 * time.Minute

var (
	raceBuild = flag.Bool("kingbus-race", false, "build kingbus with the race detector, too")
	keep      = flag.Bool("keep", false, "keep logs and data folders of tests that pass, too")
)

func TestMain(m *testing.M) {
	if order := os.Getenv(crowdVariable); order != "" {
		os.Exit(crowd(order))
	}
	for key, value := range s3test.Login() { // for all processes of the tests
		if err := os.Setenv(key, value); err != nil {
			panic(err)
		}
	}
	goleak.VerifyTestMain(m, goleak.Cleanup(func(code int) {
		if binaryDir != "" {
			_ = os.RemoveAll(binaryDir)
		}
		os.Exit(code)
	}))
}

var (
	binaryDir  string
	binaryOnce sync.Once
	binaryErr  error
)

// program returns the path of kingbus, which it builds once for all tests. It also creates keys for
// all nodes beside the program, because generating keys takes a third of a second of CPU time.
func program(t *testing.T) string {
	t.Helper()
	binaryOnce.Do(func() {
		if binaryDir, binaryErr = os.MkdirTemp("", "kingbus-e2e-"); binaryErr != nil {
			return
		}
		args := []string{"build", "-o", filepath.Join(binaryDir, "kingbus")}
		if *raceBuild {
			args = append(args, "-race")
		}
		out, err := exec.Command("go", append(args, "kingbus/cmd/kingbus")...).CombinedOutput()
		if err != nil {
			binaryErr = fmt.Errorf("%w: %s", err, out)
			return
		}
		_, binaryErr = keys.Ensure(filepath.Join(binaryDir, "keys"), []string{"127.0.0.1"}, time.Now())
	})
	if binaryErr != nil {
		t.Fatal(binaryErr)
	}
	return filepath.Join(binaryDir, "kingbus")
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
			DisableKeepAlives: true,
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
	out, err := exec.Command("sh", "-c", `mkdir "$1" && cp -Rp "$0" "$1"`,
		filepath.Join(filepath.Dir(program(t)), "keys"), p.dir).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	p.args = append([]string{
		"serve", "--data-dir", p.dir, "--source", "mysql://repl@" + src.Addr(), "--source-password-file", pw,
		"--replica-user", "replica", "--replica-password-file", pw, "--shutdown-timeout", "2m",
		"--mysql-listen", fmt.Sprintf("127.0.0.1:%d", p.mysqlPort), "--admin-listen",
		fmt.Sprintf("127.0.0.1:%d", p.adminPort),
	}, args...)
	t.Cleanup(func() {
		p.kill()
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
	p.frozen = false
}

// running reports whether the process was started, and was not ended by the test.
func (p *process) running() bool { return p.proc != nil }

// died reports whether the process has ended by itself.
func (p *process) died() bool { return p.proc != nil && p.proc.Ended() }

// kill is kill -9.
func (p *process) kill() {
	if p.proc != nil {
		p.proc.Kill()
		p.proc = nil
	}
}

// stop sends SIGTERM. The process must then exit with code 0.
func (p *process) stop() {
	p.t.Helper()
	// Before its first log line, the process may not handle the signal yet. Then the signal would
	// kill it.
	for late := time.Now().Add(patience); !p.died() && time.Now().Before(late); time.Sleep(5 * time.Millisecond) {
		if info, err := os.Stat(p.log); err == nil && info.Size() > p.before {
			break
		}
	}
	p.proc.Signal(syscall.SIGTERM)
	if err := p.awaitEnd(); err != nil {
		p.t.Errorf("%s stopped with %v", p.name, err)
	}
}

// awaitEnd waits until the process ends by itself, and returns its result.
func (p *process) awaitEnd() error {
	p.t.Helper()
	defer func() { p.proc = nil }()
	select {
	case <-p.proc.Done:
		return p.proc.Err
	case <-time.After(patience):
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
	p.proc.Signal(syscall.SIGSTOP)
	p.frozen = true
}

func (p *process) thaw() {
	if p.proc != nil {
		p.proc.Signal(syscall.SIGCONT)
	}
	p.frozen = false
}

func (p *process) tokenFile() string { return filepath.Join(p.dir, "keys", keys.TokenFile) }

// run runs a command of the program against this node, in the folder of the test. It returns
// standard output and standard error.
func (p *process) run(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	args = append(args, "--admin-listen", fmt.Sprintf("127.0.0.1:%d", p.adminPort), "--admin-token-file", p.tokenFile())
	cmd := child.Through(p.host.through(), exec.CommandContext(ctx, program(p.t), args...))
	cmd.Dir = filepath.Dir(p.dir)
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func (p *process) get(path string, into io.Writer) error {
	client := *p.client
	if strings.HasPrefix(path, "/api/v1/binlogs/") {
		client.Timeout = patience // wait for the whole answer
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
	var err error
	for late := time.Now().Add(patience); time.Now().Before(late) && !p.died(); time.Sleep(20 * time.Millisecond) {
		if s, err = p.status(); err == nil && ok(s) {
			return s
		}
	}
	if p.died() {
		p.t.Fatalf("%s: %s ended by itself: %v", what, p.name, p.proc.Err)
	}
	text, _ := json.MarshalIndent(s, "", "  ")
	p.t.Fatalf("timeout while waiting for %s on %s: %v\n%s", what, p.name, err, text)
	return s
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
