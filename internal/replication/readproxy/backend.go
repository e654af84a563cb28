package readproxy

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/account"
)

var (
	// ErrOff is the error of Config.Address if kingbus forwards no reads. It names the settings
	// that change this.
	ErrOff = errors.New("kingbus has no tables, and forwards no reads to a MySQL server: " +
		"start all nodes with --reads-user and --reads-password-file")
	// errTooMany is the error if all connections are in use, or all that one account may use.
	errTooMany = errors.New("too many connections for forwarded reads")
	errClosed  = errors.New("this node is shutting down")
)

const (
	connectTime = 5 * time.Second
	// answerTime is the timeout for the answers to kingbus's own statements.
	answerTime = 30 * time.Second
	// silentTime is the interval at which a relay checks whether its client is still connected.
	silentTime = time.Second
	readBuffer = 32 << 10
	// Memory is the memory of a connection, in bytes: its buffers, TLS, and a part of a large row.
	Memory = 128 << 10
)

// Config selects the read server.
type Config struct {
	// Address returns host:port of the present read server. It is called for each statement.
	// Clients see its error. The error is ErrOff if no account is configured.
	Address func() (string, error)
	// Unreadable returns why a server must get no reads now. It is called for each statement, and may be nil.
	Unreadable func(ctx context.Context, address string, uuid func() (string, error)) error
	// CutOff reports that this node may have missed changes of the accounts. It may be nil.
	CutOff func() bool
	// Login returns the shared account for that server.
	Login func(address string) (wire.ClientConfig, error)
	// NoShared means that only accounts with a login of their own can read.
	NoShared bool
	// Dialer is that of the node. It may be nil.
	Dialer *dialer.Dialer
	// Source returns the variables of the source, by lower-case name. It may be nil.
	Source func() map[string]string
	Max    int          // largest number of connections; 0: DefaultMax
	Log    *slog.Logger // nil: no logs
	// Silence is how long the server keeps a connection on which nothing happens; 0:
	// DefaultSilence. If this node is lost without a word, the server then releases the locks of
	// its clients.
	Silence time.Duration
}

// Defaults of Config.
const (
	DefaultMax     = 64
	DefaultSilence = time.Minute
)

// Backend manages the connections to the read server. Its methods may be called concurrently.
type Backend struct {
	cfg     Config
	lacking lacking
	kept    dialer.Kept    // the connection of Recheck
	wait    sync.WaitGroup // for goroutines that end statements

	mu          sync.Mutex
	held        map[*conn]holding // see Conn.Hold
	connections int
	by          map[string]int // open connections by the account of the client
	refused     uint64
	checked     Status // result of the last check
	keptFor     keptFor
	closed      bool
}

// New returns a Backend. Close it after all of its sessions.
func New(cfg Config) *Backend {
	if cfg.Max <= 0 {
		cfg.Max = DefaultMax
	}
	if cfg.Silence <= 0 {
		cfg.Silence = DefaultSilence
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	b := &Backend{cfg: cfg, held: map[*conn]holding{}, by: map[string]int{}}
	b.kept.Open()
	return b
}

// Enabled reports whether reads are forwarded with the shared login.
func (b *Backend) Enabled() bool {
	if b == nil || b.cfg.NoShared {
		return false
	}
	_, err := b.cfg.Address()
	return !errors.Is(err, ErrOff)
}

// open connects to the server for a session of a client's account, with the collation of the
// client's own login.
func (b *Backend) open(ctx context.Context, name string, a account.Account, collation uint16) (*conn, error) {
	if b == nil {
		return nil, ErrOff
	}
	if err := b.enter(name); err != nil {
		return nil, err
	}
	c, err := b.connect(ctx, name, a, collation)
	if err != nil && b.release(name) { // the server of the other sessions is away
		c, err = b.connect(ctx, name, a, collation)
	}
	if err != nil {
		b.leave(name)
		return nil, err
	}
	return c, nil
}

func (b *Backend) connect(ctx context.Context, name string, a account.Account, collation uint16) (*conn, error) {
	address, err := b.address(name)
	if err != nil {
		return nil, err
	}
	login, err := b.loginOf(a, address)
	if err != nil {
		return nil, err
	}
	login.Collation = collation
	c, err := b.dial(ctx, login)
	if err == nil {
		c.account, c.own = name, a.ReadsLogin.User
	}
	return c, err
}

// address returns the server for the sessions of an account. A tool may take a snapshot in several
// sessions, with the position from one of them. So while one session has a transaction or a read
// lock, the others use the same server, even if another one is the read server now.
func (b *Backend) address(account string) (string, error) {
	if c := b.holder(account, holdsSnapshot); c != nil {
		return c.login.Address, nil
	}
	return b.cfg.Address()
}

// holder returns a connection of an account that holds at least this, or nil.
func (b *Backend) holder(account string, least holding) *conn {
	b.mu.Lock()
	defer b.mu.Unlock()
	for c, held := range b.held {
		if c.account == account && held >= least {
			return c
		}
	}
	return nil
}

// release lets the account's next sessions use the present read server. It returns false if they do
// so already.
func (b *Backend) release(account string) bool {
	now, err := b.cfg.Address()
	b.mu.Lock()
	defer b.mu.Unlock()
	before := len(b.held)
	maps.DeleteFunc(b.held, func(c *conn, _ holding) bool {
		return c.account == account && err == nil && c.login.Address != now
	})
	return len(b.held) < before
}

func (b *Backend) login(address string) (wire.ClientConfig, error) {
	login, err := b.cfg.Login(address)
	login.Address = address
	return login, err
}

// enter counts a connection, or returns an error. An account may have three quarters of all
// connections, so that it cannot block the others.
func (b *Backend) enter(account string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	each := b.cfg.Max - b.cfg.Max/4
	switch {
	case b.closed:
		return errClosed
	case b.connections >= b.cfg.Max:
		b.refused++
		return fmt.Errorf("%w: all of --reads-connections=%d are in use", errTooMany, b.cfg.Max)
	case b.by[account] >= each:
		b.refused++
		return fmt.Errorf("%w: this account may have %d of --reads-connections=%d", errTooMany, each, b.cfg.Max)
	}
	b.connections++
	b.by[account]++
	return nil
}

func (b *Backend) leave(account string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.connections--
	b.by[account]--
	if b.by[account] == 0 {
		delete(b.by, account)
	}
}

func (b *Backend) dial(ctx context.Context, login wire.ClientConfig) (*conn, error) {
	login.ConnectTimeout = connectTime
	login.ReadTimeout, login.WriteTimeout, login.ReadBuffer = answerTime, answerTime, readBuffer
	login.Attributes = map[string]string{"program_name": "kingbus", "_client_name": "kingbus"}
	client, err := b.cfg.Dialer.Dial(ctx, login)
	if err != nil {
		return nil, err
	}
	c := &conn{backend: b, client: client, login: login}
	if err := c.begin(ctx); err != nil {
		_ = client.Close()
		return nil, fmt.Errorf("prepare the connection to %s: %w", login.Address, err)
	}
	return c, nil
}

// end kills a connection on the read server, whose statement would otherwise continue.
func (b *Backend) end(login wire.ClientConfig, id uint32) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return
	}
	b.wait.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), connectTime)
		defer cancel()
		client, err := b.cfg.Dialer.Dial(ctx, login)
		if err == nil {
			_, err = client.Exec(ctx, fmt.Sprintf("KILL %d", id))
			_ = client.Close()
		}
		const noSuchThread = 1094
		if err != nil && !wire.IsCode(err, noSuchThread) {
			b.cfg.Log.Debug("cannot end a forwarded statement at the server", "server", login.Address, "error", err)
		}
	})
}

// Close waits until all goroutines of the Backend have ended. It is idempotent.
func (b *Backend) Close() {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
	b.kept.Close()
	b.wait.Wait()
}
