package mysqltest

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"kingbus/test/kit/child"
	"kingbus/test/kit/wait"
)

// Options say what to start. The zero value is a MySQL 9.7 with row-based binlog on.
type Options struct {
	Flavour Flavour // MySQL97 if empty
	Name    string  // for messages and the name of a kept log; the flavour if empty
	// Args are more options of mysqld, such as "--gtid-mode=OFF". They override those of this
	// package, but must not change port, socket or datadir.
	Args []string
	Port int      // TCP port; one that is free on 127.0.0.1 if zero
	UUID string   // server uuid; a new one if empty (MariaDB has none)
	Env  []string // more variables of mysqld's environment
	// Through is a command that runs mysqld on another host of the test, such as `ip netns exec NAME`.
	// Host is the address of that host; 127.0.0.1 if empty.
	Through []string
	Host    string
	// Dial opens the TCP connections of this package to such a host.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Compressed makes this package's own connections use compression, for a server that refuses
	// all others.
	Compressed bool
	// Copy is a stopped instance of the same or an older flavour. The new one begins with a copy of its data
	// folder, its server id and its uuid. So several tests can use what one server has recorded.
	Copy *Instance
	// DataDir is a new or empty directory for the data, as on another disk. It needs Own. Close does not remove it.
	DataDir string
	// Own makes Start launch a server that no other test has used or will use: see Pooled.
	Own bool
	// Persist makes each start apply what SET PERSIST has stored, as servers do outside of tests.
	Persist bool
	// ResolveNames makes the server look up the names of clients. Only then does it count their
	// interrupted logins, and block them.
	ResolveNames bool
	Progress     Progress // told about a fetch and other long steps; may be nil

	// StartTimeout limits the wait until a started server answers; 4 minutes if zero.
	StartTimeout time.Duration

	forTest bool // set by Start
}

// Instance is one server with a data folder, socket, port and uuid of its own. Its methods may be
// used from several goroutines; the exported fields do not change after Launch.
type Instance struct {
	Server   *Server
	Name     string
	Dir      string // folder of the instance, removed by Close
	DataDir  string // data folder, usually in Dir
	Socket   string // unix socket; root logs in there without password
	Host     string // the address on which it listens, usually 127.0.0.1
	Port     int    // TCP port on Host
	ServerID uint32 // default server id, unique on this machine; --server-id in Options.Args wins
	UUID     string // server uuid; empty for MariaDB, which has none
	ErrorLog string // path of the error log, which is appended to over restarts

	timeout    time.Duration
	compressed bool
	persist    bool
	resolve    bool
	forTest    bool
	through    []string
	dial       func(ctx context.Context, network, address string) (net.Conn, error)
	folder     *child.Folder

	mu     sync.Mutex // serialises starting and stopping
	args   []string
	env    []string
	proc   *child.Process // nil when stopped
	paused bool
	doomed bool // see ExpectCrash
	closed bool

	logFrom int64 // length of the error log when the server was last started
}

// maxDir bounds the length of the temporary folder's path, because the path of a unix socket has at
// most 107 bytes.
const maxDir = 70

// stopGrace is how long a server may take to shut down cleanly before it is killed.
const stopGrace = 3 * time.Minute

// Launch finds or fetches the server, makes a new instance of it and starts it. The caller owns the
// instance and has to Close it. If it cannot be had, the error wraps ErrUnavailable.
func Launch(ctx context.Context, opts Options) (*Instance, error) {
	server, err := Find(ctx, opts.Flavour, opts.Progress)
	if err != nil {
		return nil, err
	}
	inst, err := newInstance(ctx, server, opts)
	if err != nil {
		return nil, fmt.Errorf("mysqltest: new %s: %w", server.Flavour, err)
	}
	if err := inst.Start(ctx); err != nil {
		return nil, errors.Join(err, inst.Close())
	}
	return inst, nil
}

func newInstance(ctx context.Context, server *Server, opts Options) (*Instance, error) {
	tmp := os.TempDir()
	if len(tmp) > maxDir {
		tmp = "/tmp"
	}
	folder, err := child.NewFolder(tmp, "kingbus-mysql-")
	if err != nil {
		return nil, err
	}
	dir := folder.Path
	inst := &Instance{
		Server:     server,
		Name:       opts.Name,
		Dir:        dir,
		DataDir:    cmp.Or(opts.DataDir, filepath.Join(dir, "data")),
		Socket:     filepath.Join(dir, "mysql.sock"),
		ErrorLog:   filepath.Join(dir, "error.log"),
		Host:       cmp.Or(opts.Host, "127.0.0.1"),
		Port:       opts.Port,
		UUID:       opts.UUID,
		timeout:    opts.StartTimeout,
		compressed: opts.Compressed,
		persist:    opts.Persist,
		resolve:    opts.ResolveNames,
		forTest:    opts.forTest,
		through:    opts.Through,
		dial:       opts.Dial,
		args:       append([]string(nil), opts.Args...),
		env:        opts.Env,
		folder:     folder,
	}
	if inst.Name == "" {
		inst.Name = string(server.Flavour)
	}
	if inst.timeout == 0 {
		inst.timeout = 4 * time.Minute
	}
	if err := inst.fill(ctx, opts); err != nil {
		return nil, errors.Join(err, inst.folder.Remove())
	}
	return inst, nil
}

// fill makes the data folder and the other files of the instance.
func (i *Instance) fill(ctx context.Context, opts Options) (err error) {
	if i.Port == 0 {
		if i.Port, err = child.FreePort(); err != nil {
			return err
		}
	}
	i.ServerID = uint32(i.Port)
	if err := os.Mkdir(filepath.Join(i.Dir, "tmp"), 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(i.emptyFile(), nil, 0o600); err != nil {
		return err
	}
	if i.Server.Flavour == MariaDB118 {
		if err := writeCertificate(i.certificate()); err != nil {
			return err
		}
	}
	if from := opts.Copy; from != nil {
		i.ServerID, i.UUID = from.ServerID, from.UUID
		return copyTree(ctx, from.DataDir, i.DataDir)
	}
	template, err := i.Server.template(ctx, opts.Progress)
	if err != nil {
		return err
	}
	if err := copyTree(ctx, template, i.DataDir); err != nil {
		return err
	}
	if i.Server.Flavour.MariaDB() {
		return nil
	}
	if i.UUID == "" {
		i.UUID = newUUID()
	}
	return os.WriteFile(filepath.Join(i.DataDir, "auto.cnf"), []byte("[auto]\nserver-uuid="+i.UUID+"\n"), 0o600)
}

func (i *Instance) emptyFile() string   { return filepath.Join(i.Dir, "empty.cnf") }
func (i *Instance) certificate() string { return filepath.Join(i.Dir, "server.pem") }

func newUUID() string {
	var b [16]byte
	rand.Read(b[:]) // never fails (crypto/rand)
	b[6], b[8] = b[6]&0x0f|0x40, b[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// options returns the options of mysqld for a small, fast server. It syncs nothing to disk. Data
// then survives SIGKILL of the server, and only a crash of the machine loses it.
func (i *Instance) options() []string {
	f := i.Server.Flavour
	defaults := "--no-defaults" // ignores persisted variables, too
	if i.persist {
		defaults = "--defaults-file=" + i.emptyFile()
	}
	opts := append([]string{defaults}, asRoot()...)
	opts = append(opts,
		"--datadir="+i.DataDir, "--socket="+i.Socket, "--port="+strconv.Itoa(i.Port), "--bind-address="+i.Host,
		"--pid-file="+filepath.Join(i.Dir, "mysqld.pid"), "--tmpdir="+filepath.Join(i.Dir, "tmp"),
		"--secure-file-priv=",
		"--server-id="+strconv.FormatUint(uint64(i.ServerID), 10), "--log-bin=binlog", "--relay-log=relay",
		"--sync-binlog=0", "--innodb-flush-log-at-trx-commit=2", "--innodb-flush-method=nosync",
		"--innodb-buffer-pool-size=64M",
	)
	if !i.resolve {
		opts = append(opts, "--skip-name-resolve")
	}
	if f.Since80() {
		// The defaults of 9.7, for older servers.
		opts = append(opts, "--gtid-mode=ON", "--enforce-gtid-consistency=ON", "--character-set-server=utf8mb4",
			"--collation-server=utf8mb4_0900_ai_ci")
		opts = append(opts, "--mysqlx=0", "--innodb-redo-log-capacity=64M", "--log-error-verbosity=3",
			"--innodb-doublewrite=OFF", "--innodb-buffer-pool-dump-at-shutdown=OFF")
		// While a server waits for its last clients to end, the thread for events uses a whole processor.
		opts = append(opts, "--event-scheduler=OFF")
		// The default sizes of these buffers cost 200 MB of memory, which a start has to clear.
		opts = append(opts, "--innodb-log-buffer-size=4M", "--performance-schema-digests-size=100",
			"--performance-schema-error-size=0", "--performance-schema-max-digest-length=0",
			"--performance-schema-max-sql-text-length=0", smallDoublewrite)
		for _, kind := range []string{"stages", "statements", "transactions", "waits"} {
			history := "--performance-schema-events-" + kind + "-history"
			opts = append(opts, history+"-size=0", history+"-long-size=0")
		}
		for _, class := range []string{"cond", "file", "memory", "mutex", "rwlock", "socket", "stage", "statement"} {
			opts = append(opts, "--performance-schema-max-"+class+"-classes=0") // measure nothing
		}
	} else {
		opts = append(opts, "--binlog-format=ROW")
	}
	if f == MySQL56 {
		// By default, each start clears 400 MB for these measurements.
		for _, size := range []string{
			"max-cond-classes", "max-file-classes", "max-mutex-classes", "max-rwlock-classes", "max-socket-classes",
			"max-stage-classes", "max-statement-classes", "max-table-instances", "max-table-handles", "digests-size",
			"events-stages-history-long-size", "events-statements-history-long-size", "events-waits-history-long-size",
		} {
			opts = append(opts, "--performance-schema-"+size+"=0")
		}
	}
	if i.forTest {
		// kill -9 can tear a page that InnoDB is writing. Without its copy, the server would not start again.
		opts = append(opts, "--innodb-doublewrite=ON")
		// The default of fs.aio-max-nr is enough for only about 25 servers on a machine.
		opts = append(opts, "--innodb-use-native-aio=OFF")
		// With few CPUs, a thread that spins only delays the one for which it waits.
		opts = append(opts, "--innodb-sync-spin-loops=0", "--loose-innodb-log-spin-cpu-abs-lwm=4294967295")
	}
	if f == MariaDB118 {
		opts = append(opts, "--ssl-cert="+i.certificate(), "--ssl-key="+i.certificate())
	}
	return append(opts, i.args...)
}

// Durable returns some options, and those with which a server syncs each commit. Without them, kingbus distrusts
// a managed server after Kill.
func Durable(args ...string) []string {
	return append([]string{"--sync-binlog=1", "--innodb-flush-log-at-trx-commit=1"}, args...)
}

// SetArgs replaces the additional options of mysqld from the next start on.
func (i *Instance) SetArgs(args ...string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.args = append([]string(nil), args...)
}

// Start starts a stopped instance on its old data folder and port, and returns once it answers. It
// does nothing if the server is running. If the server ends instead, the error has the errors and
// the last lines of the server's log.
func (i *Instance) Start(ctx context.Context) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.start(ctx)
}

func (i *Instance) start(ctx context.Context) error {
	if i.closed {
		return fmt.Errorf("mysqltest: start %s: it was closed", i.Name)
	}
	if i.running() {
		return nil
	}
	log, err := os.OpenFile(i.ErrorLog, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return fmt.Errorf("mysqltest: start %s: %w", i.Name, err)
	}
	defer func() { _ = log.Close() }() // the server has its own descriptor
	if st, err := log.Stat(); err == nil {
		i.logFrom = st.Size()
	}
	_ = os.Remove(i.Socket) // left by a killed server
	// The server outlives ctx, which limits only the start.
	cmd := child.Through(i.through, i.Server.command(context.WithoutCancel(ctx), i.options()...))
	cmd.Dir, cmd.Env = i.Dir, append(cmd.Env, i.env...)
	cmd.Stdout, cmd.Stderr = log, log
	i.paused, i.doomed = false, false
	if i.proc, err = child.Start(cmd); err != nil {
		return fmt.Errorf("mysqltest: start %s: %w", i.Name, err)
	}
	if err := i.awaitReady(ctx); err != nil {
		i.proc.Kill()
		i.proc = nil
		return fmt.Errorf("mysqltest: start %s: %w; from its error log:\n%s", i.Name, err, i.logTail())
	}
	return nil
}

// awaitReady returns nil once the server executes statements.
func (i *Instance) awaitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, i.timeout)
	defer cancel()
	return wait.Until(ctx, func() error {
		if i.proc.Ended() {
			return wait.Abort(fmt.Errorf("the server ended: %w", exitErr(i.proc.Err)))
		}
		return i.Exec(ctx, "SELECT 1")
	})
}

// died returns an error if the server has crashed. A server that ends with exit status 0 was told to, for
// example by SHUTDOWN or CLONE.
func (i *Instance) died() error {
	if !i.mu.TryLock() { // it is being started or stopped
		return nil
	}
	defer i.mu.Unlock()
	if i.proc == nil || !i.proc.Ended() || i.proc.Err == nil || i.doomed {
		return nil
	}
	return fmt.Errorf("the server %s has died: %w; from its error log:\n%s", i.Name, i.proc.Err, i.logTail())
}

// ExpectCrash announces that the server may crash before its next start. Otherwise, a crash makes the waits
// of the test fail.
func (i *Instance) ExpectCrash() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.doomed = true
}

func exitErr(err error) error {
	if err == nil {
		return errors.New("exit status 0")
	}
	return err
}

func (i *Instance) running() bool { return i.proc != nil && !i.proc.Ended() }

// Running reports whether the server process runs.
func (i *Instance) Running() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.running()
}

// Stop shuts the server down cleanly and waits for its end. It does nothing if the server is not
// running.
func (i *Instance) Stop() error {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.stop()
}

func (i *Instance) stop() error {
	if i.proc == nil {
		return nil
	}
	err := i.proc.Stop(stopGrace)
	i.proc = nil
	if err != nil {
		return fmt.Errorf("mysqltest: stop %s: %w; from its error log:\n%s", i.Name, err, i.logTail())
	}
	return nil
}

// Kill kills the server (SIGKILL) and waits for its end. The data folder stays for the next Start,
// which recovers it.
func (i *Instance) Kill() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.kill()
}

func (i *Instance) kill() {
	if i.proc == nil {
		return
	}
	i.proc.Kill()
	i.proc = nil
}

// Terminate sends SIGTERM, and does not wait. A paused server gets the signal after Resume.
func (i *Instance) Terminate() {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.running() {
		i.proc.Signal(syscall.SIGTERM)
	}
}

// Pause stops the server's threads without ending it (SIGSTOP), as if the machine hung. When it
// returns, all of them stand still. Resume continues them.
func (i *Instance) Pause() {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.running() {
		i.proc.Pause()
		i.paused = true
	}
}

// Resume undoes Pause.
func (i *Instance) Resume() {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.running() {
		i.proc.Signal(syscall.SIGCONT)
		i.paused = false
	}
}

// Restart stops the server cleanly, if it runs, and starts it on the same data folder and port.
func (i *Instance) Restart(ctx context.Context) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	if err := i.stop(); err != nil {
		return err
	}
	return i.start(ctx)
}

// Close kills the server and removes its folder, logs included. It is idempotent.
func (i *Instance) Close() error {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.closed {
		return nil
	}
	i.closed = true
	i.kill()
	if err := i.folder.Remove(); err != nil {
		return fmt.Errorf("mysqltest: remove %s: %w", i.Dir, err)
	}
	return nil
}

// Addr returns host:port for TCP clients.
func (i *Instance) Addr() string { return net.JoinHostPort(i.Host, strconv.Itoa(i.Port)) }

// KeepLog copies the error log to where Close does not remove it, and returns that path.
func (i *Instance) KeepLog() (string, error) {
	text, err := os.ReadFile(i.ErrorLog)
	if err != nil {
		return "", fmt.Errorf("mysqltest: keep the log of %s: %w", i.Name, err)
	}
	f, err := os.CreateTemp("", "kingbus-"+unsafeRE.ReplaceAllString(i.Name, "_")+"-*.log")
	if err != nil {
		return "", fmt.Errorf("mysqltest: keep the log of %s: %w", i.Name, err)
	}
	_, err = f.Write(text)
	return f.Name(), errors.Join(err, f.Close())
}

// logTail returns the errors and the last lines of the error log since the last start.
func (i *Instance) logTail() string {
	text, err := os.ReadFile(i.ErrorLog)
	if err != nil {
		return err.Error()
	}
	text = text[min(i.logFrom, int64(len(text))):]
	last := lastLines(string(text), 5)
	var failures strings.Builder
	for line := range strings.Lines(strings.TrimSuffix(string(text), last)) {
		if strings.Contains(line, "[ERROR]") {
			failures.WriteString(line)
		}
	}
	return lastLines(failures.String()+last, 15)
}
