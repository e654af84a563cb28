package readproxy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/budget"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/readonly"
	"kingbus/internal/mysql/sql"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/account"
	"kingbus/internal/storage/stream"
)

// Client is the client session whose reads are forwarded.
type Client interface {
	// Account returns the account as it is now. It is zero if it was dropped.
	Account() account.Account
	// NoDatabase returns the error for a database that the account may not use.
	NoDatabase(name string) error
	// Interruptible returns a context that KILL cancels. Call done after the statement.
	Interruptible(ctx context.Context) (_ context.Context, done func())
	// UseResult asks for the memory of a result. The client gives it back at the end of the
	// statement.
	UseResult(bytes int) error
	// WaitExecuted waits until this node has all transactions of a set. See sql.Env.
	WaitExecuted(set gtid.Set, timeout time.Duration) (bool, error)
}

// Binlog is kingbus's own binlog, in which a client gets the position that matches its data.
type Binlog interface {
	Status() stream.Status
	SourceVariables() map[string]string
	Changed() <-chan struct{}
	FindExecuted(ctx context.Context, set gtid.Set) (stream.Place, error)
	FindPosition(ctx context.Context, at binlog.Position) (stream.Place, error)
}

// SessionConfig describes the client session.
type SessionConfig struct {
	Client    Client
	Wire      *wire.Session  // the client's connection, which gets the answers
	SQL       *sql.Session   // has the settings that the read server adopts
	Memory    *budget.Client // counts the connection to the read server
	Binlog    Binlog
	Databases []string      // the databases that kingbus has itself; information_schema comes first
	CatchUp   time.Duration // limits the wait for a read server that is behind this node
}

// Session has the forwarded reads of one client session. Only the session's goroutine may use it.
type Session struct {
	cfg     SessionConfig
	backend *Backend

	state
	next     string            // SET TRANSACTION, for the next transaction
	promised string            // the last GTID set that the client got as a position
	charsets map[string]string // variables that the login of the client has set
	ended    bool              // the client has lost a transaction or a lock
}

// state is what ends with the connection to the read server.
type state struct {
	conn     *conn // nil before the first forwarded statement
	locked   bool  // the session may hold a read lock on the read server
	prepared int   // number of statements that are prepared on the read server
	snapshot *seen // the data that the open transaction sees; nil without a transaction, or before its first read
	unsure   bool  // the connection may be writable: for a lock, or by a function that a view has called
}

// Session returns the forwarded reads of a client that has just logged in. Close them at its end.
func (b *Backend) Session(cfg SessionConfig) *Session {
	r := &Session{cfg: cfg, backend: b}
	r.charsets = r.settings().Variables
	maps.DeleteFunc(r.charsets, func(name, _ string) bool { // the login does not set the others
		return !strings.HasPrefix(name, "character_set_") && name != "collation_connection"
	})
	return r
}

// Result says what the client got for a forwarded statement.
type Result struct {
	Refusal error // the client got no answer yet, and must get this error
	Failed  bool  // the client got an error of the read server
}

// Connected reports whether the session has a connection to the read server.
func (r *Session) Connected() bool { return r.conn != nil }

// InTransaction reports whether a transaction is open on the read server.
func (r *Session) InTransaction() bool { return r.conn != nil && r.conn.InTransaction() }

// Prepared returns the number of statements that are prepared on the read server.
func (r *Session) Prepared() int { return r.prepared }

// Ended reports whether the client session must end. Otherwise, the client would not notice that it
// has lost a transaction, a lock or its prepared statements.
func (r *Session) Ended() bool { return r.ended }

// KeepOpen keeps the connection to the read server open until stop is called, as long as the
// account may read. Otherwise, the server closes it after Config.Silence.
func (r *Session) KeepOpen(ctx context.Context) (stop func()) {
	if r.conn == nil {
		return func() {}
	}
	conn := r.conn
	return conn.KeepOpen(ctx, func() bool { return r.may(anyRead) == nil && conn.suits(r.cfg.Client.Account()) })
}

// holds reports whether the session would lose any state with its connection.
func (r *Session) holds() bool {
	return r.locked || r.prepared > 0 || r.InTransaction() || r.snapshot != nil
}

// connect is open, but refuses a server that must get no reads.
func (r *Session) connect(ctx context.Context) error {
	if err := r.open(ctx); err != nil {
		return err
	}
	if err := r.conn.readable(ctx); err != nil {
		r.lose()
		return away(err)
	}
	return nil
}

// open opens a connection to the read server if there is none, and applies the session's
// settings. It also replaces a connection that is broken or belongs to another server, unless the
// session would lose state.
func (r *Session) open(ctx context.Context) error {
	if err := context.Cause(ctx); err != nil { // the statement was killed before; the connection is sound
		return away(err)
	}
	a := r.cfg.Client.Account()
	if err := r.dropUnsuited(a); err != nil {
		return err
	}
	if r.conn != nil && !r.conn.Current() {
		if r.prepared > 0 && !r.InTransaction() && !r.locked {
			r.ended = true
			return away(
				errors.New("reads are now forwarded to another server, which does not have this session's prepared " +
					"statements: connect again"),
			)
		}
		if !r.holds() {
			r.Close()
		}
	}
	if r.conn != nil && r.conn.Gone() {
		r.lose()
		if r.ended {
			return away(errors.New("it has closed the connection"))
		}
	}
	if r.conn != nil {
		err := r.adopt(ctx)
		if err == nil || wireError(err) != nil {
			return err
		}
		r.lose()
		if r.ended {
			return away(err)
		}
	}
	if err := allows(a, anyRead); err != nil { // a dropped account must not get the shared login
		return err
	}
	if err := r.cfg.Memory.Take(budget.Reads, Memory); err != nil {
		return err
	}
	conn, err := r.backend.open(ctx, r.cfg.Wire.User+"@"+r.cfg.Wire.AccountHost, a, r.cfg.Wire.Collation)
	if err != nil {
		_ = r.cfg.Memory.Take(budget.Reads, -Memory) // never refused
		return away(err)
	}
	conn.LoggedIn(r.charsets)
	r.state = state{conn: conn}
	if err := r.awaitPromised(ctx); err != nil {
		r.Close()
		return err
	}
	return r.adopt(ctx)
}

// ready connects for a statement. If connect has opened a new connection, the statement was parsed
// for the version of another server. The new server may lack a function, and would call a stored
// function instead. So ready parses the statement again.
func (r *Session) ready(ctx context.Context, read *readonly.Statement) error {
	parsed := r.Dialect().Server
	err := r.connect(ctx)
	d := r.Dialect()
	if err == nil && d.Server != parsed && (read.Kind == readonly.Data || read.Kind == readonly.Definitions) {
		limits := read.Limits
		*read, err = readonly.Parse(read.Text, d)
		read.Limits = limits
	}
	if err == nil && d.Database != "" && d.Database != r.conn.Database() && slices.Contains(read.Schemas, d.Database) {
		err = r.cfg.Client.NoDatabase(d.Database)
	}
	return err
}

// wireError returns the error if it is an answer of the read server, and the server is not shutting
// down.
func wireError(err error) *wire.Error {
	var refusal *wire.Error
	if errors.As(err, &refusal) && refusal.Code != wire.ErServerShutdown {
		return refusal
	}
	return nil
}

// away returns the error for a read server that does not answer. For clients, it means that the
// connection is broken.
func away(err error) error {
	switch {
	case errors.Is(err, ErrOff):
		return wire.Errorf(wire.ErNotSupportedYet, "%v", err)
	case wire.IsCode(err, wire.ErQueryInterrupted):
		return errInterrupted
	case errors.Is(err, errTooMany):
		return wire.Errorf(wire.ErConCount, "kingbus: %v", err)
	}
	return wire.Errorf(
		wire.ErServerShutdown,
		"kingbus: the MySQL server that answers reads cannot be used now: %v",
		err,
	)
}

var errInterrupted = wire.Errorf(wire.ErQueryInterrupted, "Query execution was interrupted")

// Close closes the connection to the read server, which also ends its transaction and its locks. A
// later statement opens another one.
func (r *Session) Close() {
	if r.conn != nil {
		r.conn.Close()
		// After COM_CHANGE_USER, the next session may have a connection, too. So not all is
		// released.
		_ = r.cfg.Memory.Take(budget.Reads, -Memory)
	}
	r.state = state{}
}

// Reset is Close for COM_RESET_CONNECTION, after which the session has its first settings again.
func (r *Session) Reset() {
	r.Close()
	r.next = ""
}

// lose closes a connection that failed. If the client has lost a transaction or a lock, its session
// ends too. Otherwise the client would not notice the loss.
func (r *Session) lose() {
	r.ended = r.ended || r.holds()
	if r.conn != nil {
		r.conn.Abandon()
	}
	r.Close()
}

// broken returns the error for the client after one of kingbus's own statements has failed.
func (r *Session) broken(err error) error {
	if refusal := wireError(err); refusal != nil {
		return refusal
	}
	r.lose()
	return away(err)
}

// Postpone keeps a SET TRANSACTION until the next transaction begins. Otherwise, one of kingbus's
// own statements could begin that transaction. It returns false for other statements.
func (r *Session) Postpone(read readonly.Statement) bool {
	if !strings.HasPrefix(read.Text, "SET TRANSACTION") || r.InTransaction() {
		return false
	}
	r.next = read.Text
	return true
}

// Query sends a statement to the read server, and its answer to the client. more means that another
// statement of the same query follows. An error is one of the client's connection.
func (r *Session) Query(ctx context.Context, read readonly.Statement, more bool) (Result, error) {
	ctx, done := r.cfg.Client.Interruptible(ctx)
	defer done()
	if err := r.begin(ctx, &read); err != nil {
		return Result{Refusal: err}, nil
	}
	res, err := r.relay(ctx, append([]byte{wire.ComQuery}, read.Limited()...), more)
	if res != (Result{}) || err != nil {
		return res, err
	}
	switch {
	case read.Snapshot:
		r.askSnapshot(ctx)
	case read.Text == "UNLOCK TABLES": // UNLOCK INSTANCE keeps the locks of tables
		r.locked = false
		r.hold()
	case strings.HasPrefix(read.Text, "LOCK TABLES `"), strings.HasPrefix(read.Text, "FLUSH LOCAL TABLES"):
		// The statement has ended the transaction. With autocommit=0, another one may have begun.
		r.snapshot = nil
		r.hold()
	}
	return res, err
}

// Fields forwards COM_FIELD_LIST. read is a statement that reads the same.
func (r *Session) Fields(ctx context.Context, read readonly.Statement, payload []byte) (Result, error) {
	ctx, done := r.cfg.Client.Interruptible(ctx)
	defer done()
	if err := r.begin(ctx, &read); err != nil {
		return Result{Refusal: err}, nil
	}
	return r.relay(ctx, append([]byte{wire.ComFieldList}, payload...), false)
}

// begin connects for a statement that runs at once, and prepares the connection.
func (r *Session) begin(ctx context.Context, read *readonly.Statement) error {
	if err := r.ready(ctx, read); err != nil {
		return err
	}
	return r.prepareFor(ctx, *read)
}

// prepareFor prepares the connection for a statement. It stores what a new snapshot will see, and
// sets the user variables that the statement reads.
func (r *Session) prepareFor(ctx context.Context, read readonly.Statement) error {
	if err := r.noteSnapshot(ctx, read); err != nil {
		return r.broken(err)
	}
	// A statement without tables cannot write. It may ask for FOUND_ROWS() of the previous one,
	// which any statement in between would change.
	if read.Kind == readonly.Definitions && read.Tables && !r.conn.Locked() && r.snapshot == nil {
		if err := r.awaitDefinitions(ctx); err != nil {
			return err
		}
	}
	if r.unsure && !r.InTransaction() && read.Tables {
		if err := r.conn.ReadOnly(ctx); err != nil {
			return r.broken(err)
		}
		r.unsure = false
	}
	r.unsure = r.unsure || read.Kind == readonly.Data
	if strings.HasPrefix(read.Text, "FLUSH LOCAL TABLES `") { // MySQL refuses it in a read-only session
		r.unsure = true
		if err := r.conn.Exec(ctx, "SET SESSION TRANSACTION READ WRITE"); err != nil {
			return r.broken(err)
		}
	}
	for _, name := range read.UserVariables {
		text := "SET @" + lexer.QuoteName(name) + " = " + literal(r.cfg.SQL.UserVariable(name))
		if err := r.conn.Exec(ctx, text); err != nil {
			return r.broken(err)
		}
	}
	if r.next != "" && read.Kind != readonly.Lock && read.Kind != readonly.Unlock {
		if !r.InTransaction() { // with autocommit=0, a lock has begun the transaction, as in MySQL
			if err := r.conn.Exec(ctx, r.next); err != nil {
				return r.broken(err)
			}
		}
		r.next = ""
	}
	if read.Kind == readonly.Lock && read.Text != "FLUSH LOCAL TABLES" {
		r.locked = true // set this first, because the connection may fail after the server has locked the tables
	}
	r.hold()
	return nil
}

// literal returns a value as SQL that has the same meaning with every sql_mode.
func literal(v sql.Value) string {
	switch v.Kind() {
	case sql.KindNull:
		return "NULL"
	case sql.KindInt, sql.KindUint, sql.KindDouble:
		return v.Text()
	}
	if v.Text() == "" {
		return "''"
	}
	return fmt.Sprintf("_utf8mb4 0x%x", v.Text())
}

// relay sends a command to the read server, and its answer to the client.
func (r *Session) relay(ctx context.Context, command []byte, more bool) (Result, error) {
	a, err := r.conn.relay(ctx, command, wire.Relay{To: r.cfg.Wire, More: more, Silent: func() error {
		if r.cfg.Wire.Gone() {
			return errInterrupted
		}
		return nil
	}})
	var lost *wire.LostError
	switch {
	case errors.As(err, &lost):
		r.lose()
		if lost.Within {
			return Result{}, err
		}
		return Result{Refusal: away(err)}, nil
	case err != nil: // an error of the client's connection
		r.lose()
		return Result{}, err
	case a.Refusal != nil && (r.InTransaction() || r.snapshot != nil):
		// The error may have ended the transaction, as after a deadlock, or with autocommit=0, the
		// refused statement may have begun one. Only the next answer says so.
		if err := r.conn.Ping(ctx); err != nil {
			r.lose()
			return Result{Failed: true}, nil
		}
	}
	if !r.InTransaction() {
		r.snapshot = nil
	}
	r.hold()
	return Result{Failed: a.Refusal != nil}, nil
}
