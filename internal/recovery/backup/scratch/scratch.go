// Package scratch runs a private MySQL or MariaDB server on a copy of a data directory. It uses the
// server of the machine's own installation. Only commands do that, and never a node.
//
// A copy still has the channels, events and paths of its original. Three things keep it away from them:
//
//   - The server reads no option file, no persisted variable, and no keyring of the installation. It has no
//     port, starts no channel and no event, and loads no engine for remote tables.
//   - Inspect refuses a directory whose files lead elsewhere.
//   - Landlock limits where the server can write and connect, as far as the kernel can. See Unconfined.
//
// The server must replay whatever the original has accepted. So it has the original's Inherited variables and local
// plugins, no password policy, and the keys in its data directory: see Keyring.
//
// Room keeps a copy from filling a disk that servers or nodes need.
//
// The server never runs as root, and ends with this process, also after kill -9.
package scratch

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// usableLandlock is the first version that lets a server move a table to another database.
const usableLandlock = 2

// Unconfined returns a warning if the kernel cannot keep a server inside its directories, or else "".
func Unconfined() string {
	if landlock() >= usableLandlock {
		return ""
	}
	return "this system lacks Landlock (Linux 5.19 or later), so the scratch server can write wherever its user can"
}

// Config describes a scratch server.
type Config struct {
	Program Program
	Owner   Owner
	// DataDir is changed, and given to Owner.
	DataDir string
	// TempDir is the parent of the server's temporary files, which can be as large as a table. The default is
	// the parent of DataDir if that is a Dir, or else DefaultParent.
	TempDir string
	// Options are variables of the original. Only those in Inherited count.
	Options map[string]string
	// Plugins are those of the original. The server loads the Needed ones that the installation has.
	Plugins instance.Libraries
	// Args are more options of the server.
	Args []string
	// Binlog is the base name of binlog files in DataDir that crash recovery needs. "" turns the binlog off.
	Binlog string
	// RollBack is for a copy of mariadb-backup. Its position has none of the transactions that were waiting for
	// their commit, as the workers of a replica do. They are rolled back, and prepared XA transactions stay.
	RollBack bool
	// Recipient is set for an empty MySQL that runs CLONE. Start then creates DataDir.
	Recipient *Recipient
}

// Recipient is what a server may reach for CLONE.
type Recipient struct {
	// Dir is the parent of the copy, and has the keyring if the server needs one. Port is that of the donor.
	Dir  string
	Port uint16
}

// account is the temporary account. Its name is fixed, so a start replaces the account of a killed server.
const (
	userName = "kingbus_scratch"
	account  = userName + "@localhost"
)

// Server is a running scratch server. Restart, Stop and Close must not run at the same time as other methods.
type Server struct {
	cfg       Config
	run, temp *Dir // run has a short path, for the socket
	port      *net.TCPListener
	password  string
	command   Command // of process
	process   *process
}

// Start starts a server, and removes its channels. It waits as long as crash recovery takes. Call Close
// unless there is an error.
func Start(ctx context.Context, cfg Config) (*Server, error) {
	s := &Server{cfg: cfg, password: rand.Text() + "-aZ9"} // the copy may have a password policy
	err := s.prepare()
	if err == nil {
		err = s.start(ctx)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start the scratch server: %w", err), s.Close())
	}
	return s, nil
}

func (s *Server) socket() string   { return filepath.Join(s.run.Path, "socket") }
func (s *Server) initFile() string { return filepath.Join(s.run.Path, "init.sql") }

// prepare creates the directories and the files of the server, and reserves its port.
func (s *Server) prepare() (err error) {
	cfg := &s.cfg
	if cfg.DataDir, err = filepath.Abs(cfg.DataDir); err != nil {
		return err
	}
	if path := cfg.Options["innodb_data_file_path"]; strings.Contains(path, "/") {
		return fmt.Errorf("innodb_data_file_path=%s names a file outside of the data directory", path)
	}
	if cfg.Recipient != nil {
		err = os.Mkdir(cfg.DataDir, 0o700)
	} else {
		err = Inspect(cfg.DataDir)
	}
	if err != nil {
		return err
	}
	if err = errors.Join(RemoveFiles(cfg.DataDir, identityFiles...), cfg.Owner.Take(cfg.DataDir)); err != nil {
		return err
	}
	if err = cfg.Owner.Enters(cfg.DataDir); err != nil {
		return err
	}
	if parent := filepath.Dir(cfg.DataDir); cfg.TempDir == "" && dirName.MatchString(filepath.Base(parent)) {
		cfg.TempDir = parent
	}
	if s.temp, err = NewDir(cfg.TempDir, cfg.Owner); err != nil {
		return err
	}
	const longest = 60 // the path of a socket has about 100 bytes
	short := os.TempDir()
	if len(short) > longest || cfg.Owner.Enters(short) != nil {
		short = "/tmp"
	}
	if s.run, err = NewDir(short, cfg.Owner); err != nil {
		return err
	}
	if s.port, err = net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}); err != nil {
		return err
	}
	return cfg.Owner.WriteFile(s.initFile(), "SET sql_log_bin = 0;\nDROP USER IF EXISTS "+account+";\n"+
		"CREATE USER "+account+" IDENTIFIED BY '"+s.password+"';\n"+
		"GRANT ALL ON *.* TO "+account+" WITH GRANT OPTION;\n")
}

func (s *Server) start(ctx context.Context) (err error) {
	c := Command{
		Path: s.cfg.Program.Path, Owner: s.cfg.Owner, Writable: []string{s.temp.Path, s.run.Path, s.cfg.DataDir},
		Ports: []uint16{s.Target().Port},
	}
	here, err := s.cfg.Program.installation(ctx, s.cfg.Owner, s.temp.Path)
	if err != nil {
		return err
	}
	with, err := s.isolate(here)
	if err != nil {
		return err
	}
	if r := s.cfg.Recipient; r != nil {
		c.Writable = append(c.Writable, r.Dir)
		args := append(s.common(), "--initialize-insecure", "--innodb-flush-method=nosync", "--innodb-doublewrite=OFF",
			"--innodb-flush-log-at-trx-commit=0", "--innodb-log-writer-threads=OFF")
		if err := with(c, args).Run(ctx); err != nil {
			return err
		}
		const dns = 53 // the resolver may also need a Unix socket
		c.Ports, c.Sockets = []uint16{r.Port, dns}, true
	}
	c = with(c, s.options(here))
	if err = s.launch(ctx, c); err == nil || !s.cfg.RollBack || !s.process.said(" prepared transactions!") {
		return err
	}
	s.process.kill()
	once := c
	once.Args = append(slices.Clip(c.Args), "--tc-heuristic-recover=ROLLBACK")
	err = s.launch(ctx, once)
	if !s.process.said("restart without --tc-heuristic-recover") { // it always ends
		return fmt.Errorf("roll back the unfinished transactions: %w", err)
	}
	s.process.kill()
	return s.launch(ctx, c)
}

// launch starts the process of the server, and waits until it accepts connections.
func (s *Server) launch(ctx context.Context, c Command) error {
	p, err := c.start()
	if err != nil {
		return err
	}
	s.command, s.process = c, p
	for {
		err := mysqlctl.Dialer(s.Dial).On(ctx, s.Target(), func(mysqlctl.Conn) error { return nil })
		switch {
		case err == nil:
			return s.On(ctx, func(c mysqlctl.Conn) error { return errors.Join(s.checkKeyring(ctx, c), detach(ctx, c)) })
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case s.process.endsWithin(50 * time.Millisecond):
			return s.process.failure()
		case wire.Alive(err):
			return fmt.Errorf("%w. Its log says:%s", err, s.process.log.quote())
		}
	}
}

// Restart kills the server, and starts it with more options.
func (s *Server) Restart(ctx context.Context, args ...string) error {
	s.process.kill()
	c := s.command
	c.Args = slices.Concat(c.Args, args)
	return s.launch(ctx, c)
}

// detach removes the channels of a MySQL. Those of a MariaDB are in identityFiles.
func detach(ctx context.Context, c mysqlctl.Conn) error {
	if c.MariaDB() {
		return c.ExecAll(ctx, "SET sql_log_bin = 0", "STOP ALL SLAVES", "SET GLOBAL read_only = OFF")
	}
	return c.ExecAll(ctx, "SET sql_log_bin = 0", "STOP REPLICA", "SET GLOBAL read_only = OFF", "RESET REPLICA ALL",
		"DELETE FROM mysql.replication_asynchronous_connection_failover",
		"DELETE FROM mysql.replication_asynchronous_connection_failover_managed")
}

// Target returns the name of the server and its temporary account. Only Dial reaches the server: the
// address is that of Listen, so that no mistake can lead to another server.
func (s *Server) Target() mysqlctl.Server {
	return mysqlctl.Server{
		Name: "the scratch server", Host: "127.0.0.1", Port: uint16(s.port.Addr().(*net.TCPAddr).Port),
		User: userName, Password: s.password,
	}
}

// Connect returns a connection without time limits and without session settings.
func (s *Server) Connect(ctx context.Context) (*wire.Client, error) {
	return (*dialer.Dialer)(nil).Dial(ctx, wire.ClientConfig{
		Network: "unix", Address: s.socket(), User: userName, Password: []byte(s.password),
		ConnectTimeout: time.Minute, MaxResult: 1 << 30,
	})
}

// Dial is a mysqlctl.Dialer that always connects to this server. Statements have no time limit.
func (s *Server) Dial(ctx context.Context, _ mysqlctl.Server) (mysqlctl.Client, error) {
	c, err := s.Connect(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := c.Exec(ctx, "SET NAMES utf8mb4, SESSION sql_mode = '', SESSION wait_timeout = 31536000"); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return mysqlctl.Over(c).Client, nil
}

// On calls f with a new connection, and explains its error.
func (s *Server) On(ctx context.Context, f func(mysqlctl.Conn) error) error {
	return s.Explain(mysqlctl.Dialer(s.Dial).On(ctx, s.Target(), f))
}

// Listen returns a listener at the only TCP port to which the server may connect. The caller closes it.
func (s *Server) Listen() (net.Listener, error) {
	f, err := s.port.File()
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	return net.FileListener(f)
}

// Explain adds the server's log to an error if the server has died. It also recognizes a full disk. If the server
// has not applied its redo log, the result is an error even for nil.
func (s *Server) Explain(err error) error {
	var told explained
	const noSpace, tableFull, noTablespace = 1021, 1114, 3675
	switch redo := s.process.log.checkRedo(); {
	case errors.As(err, &told):
	case redo != nil:
		return explained{errors.Join(err, redo)}
	case err == nil:
	case s.process.endsWithin(200 * time.Millisecond):
		failure := s.process.failure()
		if errors.Is(failure, ErrDiskFull) { // err is only its consequence
			return explained{failure}
		}
		return explained{fmt.Errorf("%w: %w", err, failure)}
	case s.process.log.corrupt.Load():
		return explained{fmt.Errorf("%w: %w. The log says:%s", err, ErrCorruptPage, s.process.log.quote())}
	case wire.IsCode(err, noSpace, tableFull, noTablespace): // the log may not name the cause
		return explained{fmt.Errorf("%w. Probably %w. %s", err, ErrDiskFull, freeSpace)}
	}
	return err
}

// explained is a result of Explain.
type explained struct{ error }

func (e explained) Unwrap() error { return e.error }

// Stop removes the channels and the temporary account, and shuts the server down cleanly. The data
// directory can then be stored or started. It has no UUID.
func (s *Server) Stop(ctx context.Context) error {
	err := s.On(ctx, func(c mysqlctl.Conn) error {
		if err := detach(ctx, c); err != nil {
			return err
		}
		if _, err := c.Exec(ctx, "DROP USER "+account); err != nil {
			return err
		}
		// The session keeps its privileges. The server may close it before the reply.
		if _, err := c.Exec(ctx, "SHUTDOWN"); err != nil && !s.process.endsWithin(time.Minute) {
			return err
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("shut down: %w", err)
	}
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-s.process.done:
	}
	if s.process.err != nil {
		return fmt.Errorf("shut down the scratch server: %w", s.process.failure())
	}
	return errors.Join(s.Explain(nil), RemoveFiles(s.cfg.DataDir, identityFiles...), s.Close())
}

// Close kills the server if it runs, and leaves its data directory. It is idempotent, and s may be nil.
func (s *Server) Close() error {
	if s == nil {
		return nil
	}
	if s.process != nil {
		s.process.kill()
	}
	if s.port != nil {
		_ = s.port.Close() // it fails only the second time
	}
	return errors.Join(s.run.Remove(), s.temp.Remove())
}
