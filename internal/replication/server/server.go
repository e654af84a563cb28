package server

import (
	"cmp"
	"context"
	"crypto/rsa"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/internal/base/budget"
	"kingbus/internal/base/logging"
	"kingbus/internal/base/loginlimit"
	"kingbus/internal/base/notify"
	"kingbus/internal/hook"
	"kingbus/internal/mysql/sql"
	"kingbus/internal/mysql/version"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/replication/readproxy"
	"kingbus/internal/replication/server/dump"
	"kingbus/internal/settings/account"
	"kingbus/internal/settings/follow"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
)

// Config defines what is served, to whom, and within which limits.
type Config struct {
	Stream   Stream
	Accounts wire.Accounts
	// RefreshAccounts brings Accounts up to date: see wire.AcceptorConfig.Refresh. It may be nil.
	RefreshAccounts func(ctx context.Context) *wire.Error
	// Users manages the accounts and their privileges. If it is nil, accounts cannot be changed,
	// and every account may do everything else.
	Users *account.Store
	// Follow manages the source that the cluster follows. If it is nil, statements cannot change
	// the source.
	Follow *follow.Store
	// NewHistory plans a new history, and begins it. If it is nil, START NEW HISTORY is refused.
	NewHistory func(context.Context, history.Request) (history.Plan, error)
	// Flush makes the source begin another binlog file. If it is nil, FLUSH BINARY LOGS is refused.
	Flush func(ctx context.Context) error
	// Source queries the current state of the source. It is called when a replica has more
	// transactions than this node. If it is nil, such replicas have to try again.
	Source func(ctx context.Context) (stream.SourceNow, error)
	// Promotes is dump.Config.Promotes.
	Promotes func(uuid string) bool
	// HiddenStatementTables returns the setting hidden-statement-tables. It may be nil.
	HiddenStatementTables func() account.TableGrants
	// AdmitPartial is dump.Config.AdmitPartial.
	AdmitPartial func(context.Context, hook.Claim) (holds func() bool, _ error)
	// Vouch refuses a time for which the source may lack transactions: see source.Witness. It may be nil.
	Vouch func(context.Context, stream.When, stream.Place) error
	// Reads has connections to the read server, which executes the reads that kingbus cannot
	// answer. If it is nil, no reads are forwarded. The caller closes it after the server.
	Reads *readproxy.Backend
	// Globals manages the variables that SET GLOBAL changes. If it is nil, there are none.
	Globals Globals
	// Slots manages the slots. If it is nil, there are none.
	Slots Slots
	// TLS is offered if it is set. RSAKey decrypts the passwords of clients without TLS. See
	// package keys.
	TLS    *tls.Config
	RSAKey *rsa.PrivateKey
	// RequireTLS refuses clients without TLS.
	RequireTLS bool
	// Compression lists the algorithms that clients may use. See wire.AcceptorConfig.
	Compression wire.Algorithms
	// AllowNative permits mysql_native_password for clients that support nothing else, if their
	// account has a verifier for it.
	AllowNative bool

	// Hostname and Port are the values of @@hostname and @@port.
	Hostname string
	Port     uint16

	// Memory limits the memory of all clients together. nil means a budget of 1 GiB.
	Memory *budget.Budget

	// MaxConnections is 1024 if 0. Further connections are refused with error 1040. Administrators
	// have some more: see reserved.
	MaxConnections int
	// MaxUserConnections limits the connections of one account, except administrators. Further ones
	// are refused with error 1203. 0 means no limit.
	MaxUserConnections int

	HandshakeTimeout time.Duration // from accept to the end of the login; 30 s if 0
	IdleTimeout      time.Duration // for sessions between commands; 8 h if 0, like MySQL's wait_timeout
	// ReadTimeout limits the wait for the rest of a command that has begun to arrive, like MySQL's
	// net_read_timeout. 30 s if 0.
	ReadTimeout time.Duration
	// WriteTimeout limits the wait for a client that reads nothing at all, like MySQL's
	// net_write_timeout. 60 s if 0.
	WriteTimeout time.Duration
	MaxPacket    int // limit for a command in bytes; 16 MiB if 0
	// CatchUp limits the wait of a replica that is ahead of this node, or that requests something
	// that only other nodes may have. After that, the replica has to try again. It also limits the
	// waits of reads. If it is 0, see defaultDumpWait and defaultCatchUp.
	CatchUp time.Duration
	// Unfit returns the reason why this node must not serve replicas, or "". A node without a
	// majority is still fit, because its binlog is committed. Unfit is called often, by several
	// goroutines. nil means that the node is always fit.
	Unfit func() string

	// Replication returns the state of the connection to the source, for SHOW REPLICA STATUS. It
	// returns nil if the cluster has no source. If Replication itself is nil, there never is one.
	Replication func() *Replication

	// Hooks observe the dumps.
	Hooks hook.Set
	// Variables returns further system variables. Status returns further status variables.
	Variables []sql.Variable
	Status    func() []sql.Variable

	// Audit may be nil.
	Audit *logging.Audit

	Log *slog.Logger     // no logs if nil
	Now func() time.Time // time.Now if nil
}

const (
	defaultMaxConnections = 1024
	// MySQL waits 10 s for each packet of a login. Java on a busy machine needs longer for all of
	// them: it loads its classes for TLS meanwhile.
	defaultHandshakeTimeout = 30 * time.Second
	defaultIdleTimeout      = 8 * time.Hour
	defaultReadTimeout      = 30 * time.Second
	defaultWriteTimeout     = 60 * time.Second
	defaultMaxPacket        = 16 << 20
	commandBuffer           = 4 << 10
	defaultCatchUp          = 5 * time.Second
	// defaultDumpWait must be clearly below the replica_net_timeout of 5 s that kingbus and its manual give
	// replicas. A dump sends nothing while it waits, and a replica that times out uses up an attempt.
	defaultDumpWait = 4 * time.Second
	// fitnessEvery is how often the server checks whether the node has become unfit.
	fitnessEvery = 500 * time.Millisecond
	// maxRejecting limits the connections that are being told that there are too many.
	maxRejecting = 64
	// firstVersion is the server version in greetings before the first contact with a source.
	firstVersion = "8.4.0-kingbus"
)

func (c Config) withDefaults() (Config, error) {
	if c.Stream == nil || c.Accounts == nil {
		return c, errors.New("server: a stream and accounts are needed")
	}
	set := func(d *time.Duration, def time.Duration) {
		if *d <= 0 {
			*d = def
		}
	}
	set(&c.HandshakeTimeout, defaultHandshakeTimeout)
	set(&c.IdleTimeout, defaultIdleTimeout)
	set(&c.ReadTimeout, defaultReadTimeout)
	set(&c.WriteTimeout, defaultWriteTimeout)
	set(&c.CatchUp, defaultCatchUp)
	if c.Compression == 0 {
		c.Compression = wire.AnyAlgorithm
	}
	if c.MaxConnections <= 0 {
		c.MaxConnections = defaultMaxConnections
	}
	if c.Memory == nil {
		c.Memory = budget.New(1 << 30)
	}
	if c.MaxPacket <= 0 {
		c.MaxPacket = defaultMaxPacket
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	return c, nil
}

// Server acts as a MySQL source. Its methods may be called concurrently.
type Server struct {
	cfg      Config
	log      *slog.Logger
	acceptor *wire.Acceptor
	logins   *loginlimit.Limiter
	turned   turnedAway
	dumps    *dump.Server

	places *places

	shows         map[sql.ShowWhat]show
	prepared      atomic.Int64  // statements of all sessions
	decompressing chan struct{} // has a token for each session that is decompressing events
	ownPasswords  recently
	started       time.Time

	ctx    context.Context // done when the server closes
	cancel context.CancelFunc

	mu struct {
		sync.Mutex
		closed    bool
		listeners map[net.Listener]struct{}
		rejecting int
		sessions  map[uint32]*session

		variables   *sql.Variables // variables of new sessions; nil before the first session
		variablesOf stream.Source  // the source of these variables
	}
	wg    sync.WaitGroup // counts the connections
	count counters
}

// counters has the fields of Counters that only grow.
type counters struct {
	connections, refused, failedLogins, dumps, queries, selects atomic.Uint64
}

// Counters count since the server started.
type Counters struct {
	Connections  uint64 // accepted connections, including refused ones
	Refused      uint64 // refused because there were too many
	FailedLogins uint64
	Dumps        uint64 // dump requests, including refused ones
	Queries      uint64 // number of statements
	Open         int    // connections that are open now
}

// Counters returns the present counts.
func (s *Server) Counters() Counters {
	c := &s.count
	return Counters{
		Connections: c.connections.Load(), Refused: c.refused.Load(), FailedLogins: c.failedLogins.Load(),
		Dumps: c.dumps.Load(), Queries: c.queries.Load(), Open: s.logins.Open(),
	}
}

// New checks the configuration. The server does nothing before Serve.
func New(cfg Config) (*Server, error) {
	dumpWait := cmp.Or(cfg.CatchUp, defaultDumpWait)
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	s := &Server{
		cfg:     cfg,
		log:     cfg.Log,
		started: cfg.Now(),
		logins: loginlimit.New(loginlimit.Config{
			Max:        cfg.MaxConnections + reserved(cfg.MaxConnections),
			MaxWaiting: int(cfg.Memory.Logins() / loginMemory),
			Now:        cfg.Now,
		}),
		places: newPlaces(cfg.MaxConnections, cfg.MaxUserConnections),
		shows:  shows(),

		decompressing: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2)),
	}
	s.dumps = dump.NewServer(dump.Config{
		Binlog: cfg.Stream, CatchUp: dumpWait, Source: cfg.Source, Refusal: s.refusal, LostSlot: s.lostSlot,
		Hooks: cfg.Hooks.Transmit, Promotes: cfg.Promotes, AdmitPartial: cfg.AdmitPartial,
	})
	s.mu.listeners = map[net.Listener]struct{}{}
	s.mu.sessions = map[uint32]*session{}
	s.acceptor, err = wire.NewAcceptor(wire.AcceptorConfig{
		Version:          firstVersion,
		VersionNow:       s.greeting,
		Accounts:         cfg.Accounts,
		Refresh:          s.refreshAccounts,
		TLS:              cfg.TLS,
		RSAKey:           cfg.RSAKey,
		RequireTLS:       cfg.RequireTLS,
		AllowNative:      cfg.AllowNative,
		Compression:      cfg.Compression,
		HandshakeTimeout: cfg.HandshakeTimeout,
		Open:             func(nc net.Conn, ws *wire.Session) error { return s.open(nc.(*clientConn), ws) },
		LoggedIn:         func(nc net.Conn) { nc.(*clientConn).login.LoggedIn() },
		Failed:           func(ctx context.Context, nc net.Conn) { nc.(*clientConn).login.Failed(ctx) },
		Refused:          s.auditRefusal,
		ReadBuffer:       commandBuffer,
		WriteBuffer:      dump.IdleBuffer,
	})
	if err != nil {
		return nil, err
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s, nil
}

// version returns the source's version. Clients derive capabilities from it, and these must be the
// same as with the source.
func (s *Server) version() string {
	v := s.cfg.Stream.SourceVersion()
	if v == "" || v[0] < '0' || v[0] > '9' {
		return firstVersion
	}
	return v
}

// greeting returns the version for greetings.
func (s *Server) greeting() string { return version.Greeting(s.version()) }

// ErrClosed is returned by Serve after Close.
var ErrClosed = errors.New("server: closed")

// Serve accepts connections until ctx is done, the server is closed, or the listener fails. It
// returns when all its connections have ended, and closes l. The error is nil if ctx has ended, and
// ErrClosed after Close.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	defer closeQuietly(l)
	s.mu.Lock()
	if s.mu.closed {
		s.mu.Unlock()
		return ErrClosed
	}
	s.mu.listeners[l] = struct{}{}
	s.mu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stopServer := context.AfterFunc(s.ctx, cancel)
	defer stopServer()
	stopListener := context.AfterFunc(ctx, func() { _ = l.Close() })
	defer stopListener()

	var mine sync.WaitGroup
	if s.cfg.Unfit != nil {
		mine.Go(func() { s.watchFitness(ctx) })
	}
	if s.cfg.Users != nil {
		mine.Go(func() { s.watchAccounts(ctx) })
	}
	err := s.acceptLoop(ctx, l, &mine)
	cancel()
	mine.Wait()
	s.mu.Lock()
	delete(s.mu.listeners, l)
	s.mu.Unlock()
	if s.ctx.Err() != nil {
		return ErrClosed
	}
	return err
}

// acceptLoop accepts connections. If the process lacks files or memory, it retries with growing
// delays, because both are temporary.
func (s *Server) acceptLoop(ctx context.Context, l net.Listener, mine *sync.WaitGroup) error {
	const maxPause = time.Second
	pause := 5 * time.Millisecond
	for {
		nc, err := l.Accept()
		if ctx.Err() != nil {
			if err == nil {
				_ = nc.Close()
			}
			return nil
		}
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return fmt.Errorf("server: accept: %w", err)
			}
			s.log.Warn("cannot accept a connection; trying again", "error", err)
			select {
			case <-time.After(pause):
			case <-ctx.Done():
			}
			pause = min(2*pause, maxPause)
			continue
		}
		pause = 5 * time.Millisecond
		s.count.connections.Add(1)
		s.admit(ctx, nc, mine)
	}
}

var errTooMany = wire.Errorf(wire.ErConCount, "Too many connections")

// admit starts a goroutine that serves the connection, or tells the client that there are too many.
func (s *Server) admit(ctx context.Context, nc net.Conn, mine *sync.WaitGroup) {
	login, _, _ := s.logins.Enter(ctx, nc) // an evicted connection notices its closed socket
	s.mu.Lock()
	if login == nil {
		s.count.refused.Add(1)
	}
	switch {
	case s.mu.closed, login == nil && s.mu.rejecting >= maxRejecting:
		s.mu.Unlock()
		if login != nil {
			_ = login.Close()
		}
		_ = nc.Close()
		return
	case login == nil:
		s.mu.rejecting++
	}
	s.wg.Add(1) // under the lock, so that Close does not miss the goroutine
	s.mu.Unlock()
	mine.Go(func() {
		defer s.wg.Done()
		if login != nil {
			s.handle(ctx, login)
			return
		}
		wire.Reject(nc, errTooMany)
		s.mu.Lock()
		s.mu.rejecting--
		s.mu.Unlock()
	})
}

// handle takes one connection from login to its end.
func (s *Server) handle(ctx context.Context, nc *loginlimit.Conn) {
	pc := newClientConn(nc, s.cfg.WriteTimeout)
	defer closeQuietly(pc)
	pc.memory = s.cfg.Memory.Client()
	defer pc.memory.Close()
	defer s.leavePlace(pc)
	defer func() {
		if pc.opened != nil { // its login may have failed since
			pc.opened.reads.Close()
		}
	}()
	ws, err := s.acceptor.Accept(nc.Context(), pc)
	if err != nil && nc.Evicted() {
		s.count.refused.Add(1)
		s.log.Debug("connection evicted before it had logged in", "from", nc.RemoteAddr().String())
		return
	}
	if err != nil {
		s.loginFailed(ctx, nc, err)
		return
	}
	defer closeQuietly(ws)
	defer func() {
		s.mu.Lock()
		delete(s.mu.sessions, ws.ID)
		s.mu.Unlock()
	}()
	for c := pc.opened; c != nil; c = c.next {
		s.mu.Lock()
		s.mu.sessions[ws.ID] = c
		s.mu.Unlock()
		c.run(ctx)
	}
}

// takePlace takes a place for the account of a session that has logged in, and the memory for its
// connection.
func (s *Server) takePlace(c *session) *wire.Error {
	name, use := c.CurrentUser(), budget.Connections
	if s.cfg.Users != nil && c.may(account.Super) == nil {
		use = budget.Administrators
	}
	refusal := s.places.take(c.ws.User, name, use == budget.Administrators)
	// A session that changes its user has the memory already.
	if refusal == nil && c.pc.opened == nil && c.pc.memory.Take(use, connectionMemory) != nil {
		s.places.leave(name)
		refusal = errTooMany
	}
	if refusal != nil {
		s.count.refused.Add(1)
		return refusal
	}
	c.pc.account = name
	c.pc.memory.SetAccount(name)
	return nil
}

// leavePlace gives back the connection's place, if it has one.
func (s *Server) leavePlace(pc *clientConn) {
	if pc.account != "" {
		s.places.leave(pc.account)
		pc.account = ""
	}
}

// refreshAccounts waits for the latest accounts. Meanwhile the connection can be evicted. Otherwise wrong
// passwords could take all places.
func (s *Server) refreshAccounts(ctx context.Context, nc net.Conn) *wire.Error {
	if s.cfg.RefreshAccounts == nil {
		return nil
	}
	nc.(*clientConn).login.Doubted()
	return s.cfg.RefreshAccounts(ctx)
}

func (s *Server) loginFailed(ctx context.Context, nc net.Conn, err error) {
	if ctx.Err() == nil {
		s.count.failedLogins.Add(1)
		s.log.Info("login failed", "from", nc.RemoteAddr().String(), "error", err)
	}
}

// refusal returns the error for clients of an unfit node, or nil if the node is fit. After error
// 1053, a replica tries again, but an attempt without an event counts as failed
// (SOURCE_RETRY_COUNT). After some failed attempts, MySQL's asynchronous connection failover uses
// the next source in its list.
func (s *Server) refusal() *wire.Error {
	if s.cfg.Unfit == nil {
		return nil
	}
	reason := s.cfg.Unfit()
	if reason == "" {
		return nil
	}
	return wire.Errorf(wire.ErServerShutdown, "kingbus: no replicas are served here now: %s; use another node",
		reason)
}

// watchFitness ends all dumps when the node becomes unfit. Dumps that wait for events would not
// notice it by themselves.
func (s *Server) watchFitness(ctx context.Context) {
	for {
		select {
		case <-time.After(notify.Next(fitnessEvery)):
		case <-ctx.Done():
			return
		}
		if refusal := s.refusal(); refusal != nil {
			for _, c := range s.list() {
				c.endDump(refusal)
			}
		}
	}
}

// Close ends all sessions and waits for them. Dumps end with EOF, as when a MySQL server shuts
// down. Close is idempotent.
func (s *Server) Close() error {
	s.mu.Lock()
	s.mu.closed = true
	s.mu.Unlock()
	s.cancel()
	s.wg.Wait()
	return nil
}
