package rig

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/keys"
	"kingbus/test/kit/child"
	"kingbus/test/kit/launch"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

// Process is a kingbus that can be killed, and started again on its data folder.
type Process struct {
	T         *testing.T
	Name      string
	Dir       string   // its data folder
	Log       string   // path of its log
	Release   string   // program of an earlier release; "" is the present one
	Args      []string // of its next start
	Env       []string // more variables for its next start
	Config    string   // the settings file that init or join has written, or ""
	MySQLPort int
	AdminPort int
	Client    *http.Client // connects from Host
	Host      *Host        // nil: this machine

	Proc   *child.Process // nil: not started, or ended by the test
	Frozen bool
	// Defaults means that the node gets no setting but those of the test: see openDoors.
	Defaults bool

	watched atomic.Pointer[child.Process] // Proc, while its end is a failure of the test
}

// NewProcess prepares a kingbus that follows src. Start starts it.
func NewProcess(t *testing.T, dir, name string, src *mysqltest.Instance, args ...string) *Process {
	t.Helper()
	p := newProcess(t, dir, name)
	pw := filepath.Join(dir, name+".password")
	if err := os.WriteFile(pw, []byte(Password+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	program(t) // creates the keys
	out, err := exec.Command("sh", "-c", `mkdir -p "$1" && cp -Rp "$0" "$1"`,
		built.dir.File("keys"), p.Dir).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	p.Args = append([]string{
		"serve", "--data-dir", p.Dir, "--source", "mysql://repl@" + src.Addr(), "--source-password-file", pw,
		"--replica-user", "replica", "--replica-password-file", pw, "--shutdown-timeout", "2m",
		"--mysql-listen", fmt.Sprintf("127.0.0.1:%d", p.MySQLPort), "--admin-listen",
		fmt.Sprintf("127.0.0.1:%d", p.AdminPort),
	}, args...)
	return p
}

// newProcess returns a process without arguments. It ends with the test.
func newProcess(t *testing.T, dir, name string) *Process {
	t.Helper()
	p := &Process{
		T:         t,
		Name:      name,
		Dir:       filepath.Join(dir, name+".data"),
		Log:       filepath.Join(dir, name+".log"),
		MySQLPort: FreePort(t),
		AdminPort: FreePort(t),
	}
	p.Client = &http.Client{
		Transport: &http.Transport{
			DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
				return p.Host.Dial(ctx, network, address)
			},
		},
		Timeout: 20 * time.Second,
	}
	wait.Watch(t, p.crashed)
	t.Cleanup(func() {
		p.Kill()
		p.Client.CloseIdleConnections()
		text, err := os.ReadFile(p.Log)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			t.Error(err)
		}
		for _, bad := range []string{"panic: ", "fatal error: ", "WARNING: DATA RACE"} {
			if _, rest, found := strings.Cut(string(text), bad); found {
				t.Errorf("%s: %s%.4000s", name, bad, rest)
			}
		}
		if t.Failed() {
			t.Logf("the end of the log of %s:\n%s", name, launch.Tail(p.Log, 40))
		}
	})
	return p
}

// openDoors returns the variables that ask for a plain archive and, on a Host, for a plain link and an open port.
// Most tests are not about these, and their own flags override them.
func (p *Process) openDoors() []string {
	if p.Defaults || p.Config != "" {
		return nil
	}
	env := launch.PlainArchive(p.Args)
	if p.Host != nil {
		env = append(env, "KINGBUS_SOURCE_TLS=preferred", "KINGBUS_PRIMARY_NETWORKS=0.0.0.0/0,::/0")
	}
	return env
}

// Start starts the process, and waits until it accepts connections and signals, or has ended. The node may
// still lack a leader and a source then.
func (p *Process) Start() {
	p.T.Helper()
	p.StartUntil(" msg=ready ")
}

// StartUntil starts the process, and waits until it has logged a text, or has ended.
func (p *Process) StartUntil(logged string) {
	p.T.Helper()
	var before int64
	info, err := os.Stat(p.Log)
	if err == nil { // the first start creates the file
		before = info.Size()
	}
	p.Proc, err = launch.Start(launch.Node{
		Binary: cmp.Or(p.Release, program(p.T)), Args: p.Args, Env: append(p.openDoors(), p.Env...), Log: p.Log,
		Through: p.Host.Through(),
	})
	if err != nil {
		p.T.Fatal(err)
	}
	p.watched.Store(p.Proc)
	p.Frozen = false
	proc := p.Proc
	wait.For(p.T, "the start of "+p.Name, func() error {
		text, err := os.ReadFile(p.Log)
		if err != nil || proc.Ended() {
			return err
		}
		return wait.That(bytes.Contains(text[before:], []byte(logged)), "its log has %q", text[before:])
	})
}

// crashed returns an error if the process has ended, and the test does not expect that.
func (p *Process) crashed() error {
	if proc := p.watched.Load(); proc != nil && proc.Ended() && p.watched.Load() == proc {
		return fmt.Errorf("%s ended by itself: %v", p.Name, proc.Cmd.ProcessState)
	}
	return nil
}

// ExpectEnd announces that the process will end. Otherwise, its end makes the waits of the test fail.
func (p *Process) ExpectEnd() { p.watched.Store(nil) }

// Running reports whether the process was started, and was not ended by the test.
func (p *Process) Running() bool { return p.Proc != nil }

// Died reports whether the process has ended by itself.
func (p *Process) Died() bool { return p.Proc != nil && p.Proc.Ended() }

// Kill is kill -9.
func (p *Process) Kill() {
	if p.Proc != nil {
		p.ExpectEnd()
		p.Proc.Kill()
		p.Proc = nil
	}
}

// Stop sends SIGTERM. The process must then exit with code 0.
func (p *Process) Stop() {
	p.T.Helper()
	p.ExpectEnd()
	p.Proc.Signal(syscall.SIGTERM)
	if err := p.AwaitEnd(); err != nil {
		p.T.Errorf("%s stopped with %v", p.Name, err)
	}
}

// AwaitEnd waits until the process ends by itself, and returns its result.
func (p *Process) AwaitEnd() error {
	p.T.Helper()
	p.ExpectEnd()
	defer func() { p.Proc = nil }()
	select {
	case <-p.Proc.Done:
		return p.Proc.Err
	case <-time.After(wait.Limit()):
		// This signal makes the process write its goroutines to its log.
		p.Proc.Signal(syscall.SIGQUIT)
		select {
		case <-p.Proc.Done:
		case <-time.After(20 * time.Second):
			p.Proc.Kill()
		}
		return errors.New("the process did not end, and was killed; its log has the goroutines")
	}
}

// Freeze stops the process until Thaw, as if its machine hung.
func (p *Process) Freeze() {
	p.Proc.Pause()
	p.Frozen = true
}

// Thaw lets a frozen process continue.
func (p *Process) Thaw() {
	if p.Proc != nil {
		p.Proc.Signal(syscall.SIGCONT)
	}
	p.Frozen = false
}

// TokenFile returns the path of the token for the HTTP API.
func (p *Process) TokenFile() string { return p.KeyFile(keys.TokenFile) }

// KeyFile returns the path of a key or a secret of the node.
func (p *Process) KeyFile(name string) string {
	if p.Config != "" {
		return filepath.Join(filepath.Dir(p.Config), "keys", name)
	}
	return filepath.Join(p.Dir, "keys", name)
}

// api returns the URL of the HTTP API, and the flags with which a command finds it.
func (p *Process) api() (url string, flags []string) {
	address := fmt.Sprintf("127.0.0.1:%d", p.AdminPort)
	if p.Config != "" {
		return "https://" + address, []string{"--config", p.Config}
	}
	return "http://" + address, []string{"--admin-listen", address, "--admin-token-file", p.TokenFile()}
}

// ForLatest returns the variables with which a restore to the latest moment asks this node for an upload, as it does on
// the node's machine. Otherwise, it would wait for half a minute. It returns nil for the arguments of other commands,
// or without a node.
func (p *Process) ForLatest(args []string) []string {
	if p == nil || !slices.Contains(args, "latest") && !slices.Contains(args, "--to=latest") {
		return nil
	}
	return []string{
		fmt.Sprint("KINGBUS_ADMIN_LISTEN=127.0.0.1:", p.AdminPort), "KINGBUS_ADMIN_TOKEN_FILE=" + p.TokenFile(),
	}
}

// Run runs a command of the program against this node, in the folder of the test. It returns
// standard output and standard error.
func (p *Process) Run(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit())
	defer cancel()
	_, flags := p.api()
	args = append(args, flags...)
	cmd := child.Through(p.Host.Through(), Command(ctx, p.T, args...))
	cmd.Dir = filepath.Dir(p.Dir)
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// API returns a client for the HTTP API of the node, with its present token.
func (p *Process) API() *api.Client {
	token, _ := keys.ReadToken(p.TokenFile()) // the first start creates the file, before the node listens
	url, _ := p.api()
	return api.NewClient(api.Config{URL: url, Token: token, Transport: p.Client.Transport, Patience: p.Client.Timeout})
}

// Text returns a response that has no schema, such as the metrics.
func (p *Process) Text(op api.Raw, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit())
	defer cancel()
	text, err := op.Call(ctx, p.API(), args...)
	return string(text), err
}

// Status returns the status of the node.
func (p *Process) Status() (api.Status, error) {
	return api.OpGetStatus.Call(context.Background(), p.API())
}

// Await waits until ok returns true for the status, and returns this status.
func (p *Process) Await(what string, ok func(api.Status) bool) api.Status {
	p.T.Helper()
	var s api.Status
	wait.For(p.T, what+" on "+p.Name, Paced(PollPause, func() (err error) {
		if s, err = p.Status(); err == nil && !ok(s) {
			return unwanted{p.Name, s}
		}
		return err
	}))
	return s
}

// unwanted is the error for a status that a test does not wait for.
type unwanted struct {
	node   string
	status api.Status
}

func (u unwanted) Error() string {
	text, err := json.MarshalIndent(u.status, "", "  ")
	if err != nil {
		return err.Error()
	}
	source := u.status.Source // the summary of a run has only the first line
	return fmt.Sprintf("%s has the source %s (%s, next step %q, failover %q), and this status:\n%s",
		u.node, source.Address, source.State, source.NextStep, source.Verdict.Failover.Text, text)
}

// forwarding is the log line with the address of --primary-listen.
var forwarding = regexp.MustCompile(`msg="forwarding connections of applications .* address=(127\.0\.0\.1:\d+)`)

// Primary returns the address on which the node has last forwarded connections to the source. Before
// the first time, it returns "", which cannot be dialed. It may be called from any goroutine.
func (p *Process) Primary() string {
	log, _ := os.ReadFile(p.Log) // the first start creates the file
	found := forwarding.FindAllSubmatch(log, -1)
	if found == nil {
		return ""
	}
	return string(found[len(found)-1][1])
}

// Follow makes rep a replica of kingbus.
func (p *Process) Follow(ctx context.Context, rep *mysqltest.Instance, more string) {
	p.T.Helper()
	err := rep.Exec(
		ctx,
		fmt.Sprintf(
			"CHANGE REPLICATION SOURCE TO SOURCE_HOST='127.0.0.1', SOURCE_PORT=%d, SOURCE_USER='replica',"+
				" SOURCE_PASSWORD='%s', SOURCE_CONNECT_RETRY=1, SOURCE_RETRY_COUNT=100000, %s; START REPLICA",
			p.MySQLPort, Password, more,
		),
	)
	if err != nil {
		p.T.Fatal(err)
	}
}

// export returns a binlog file from `kingbus export`.
func (p *Process) export(file string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit())
	defer cancel()
	var out, complaints bytes.Buffer
	_, flags := p.api()
	cmd := Command(ctx, p.T, append([]string{"export", "--file", file, "--out", "-"}, flags...)...)
	cmd.Stdout, cmd.Stderr = &out, &complaints
	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("%w: %s", err, strings.TrimSpace(complaints.String()))
	}
	return out.Bytes(), nil
}
