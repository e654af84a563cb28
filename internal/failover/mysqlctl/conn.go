package mysqlctl

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"time"

	"kingbus/internal/base/neterr"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/passwordsql"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/replication/source"
)

// Time limits of connections to managed servers.
const (
	connectTime = 3 * time.Second
	answerTime  = 10 * time.Second
)

// Client is a connection to a managed server.
type Client interface {
	Query(ctx context.Context, sql string) (*wire.Result, error)
	Exec(ctx context.Context, sql string) (wire.OK, error)
	ExecAll(ctx context.Context, statements ...string) error
	// CopyTransactions writes transactions from the binlog to w, as a binlog file. The file is complete
	// only if the error is nil or ErrTorn. The connection cannot be used afterwards.
	CopyTransactions(ctx context.Context, want gtid.Set, w io.Writer) error
	// StartedWith and FirstBeyond are those of the package source. The connection cannot be used afterwards.
	StartedWith(ctx context.Context, file string) (bool, error)
	FirstBeyond(ctx context.Context, from binlog.Position, known gtid.Set) (gtid.GTID, error)
	// MariaDB reports whether the server is a MariaDB, which needs other statements.
	MariaDB() bool
	Close() error
}

// binlogClient is a *wire.Client that can read the binlog.
type binlogClient struct {
	*wire.Client
	// login is nil for a connection that this package has not opened.
	login *login
}

// login is how a connection was opened.
type login struct {
	dialer *dialer.Dialer
	target dialer.Target
	cfg    wire.ClientConfig
}

// Exec keeps the password of a statement out of the server's query logs.
func (c binlogClient) Exec(ctx context.Context, sql string) (wire.OK, error) {
	if err := passwordsql.Hide(ctx, c.Client, sql); err != nil {
		return wire.OK{}, err
	}
	return c.Client.Exec(ctx, sql)
}

// ExecAll does the same for several statements.
func (c binlogClient) ExecAll(ctx context.Context, statements ...string) error {
	if err := passwordsql.Hide(ctx, c.Client, statements...); err != nil {
		return err
	}
	return c.Client.ExecAll(ctx, statements...)
}

// CollationAfterLogin implements instance.Relogin.
func (c binlogClient) CollationAfterLogin(ctx context.Context, id uint16) (string, error) {
	if c.login == nil {
		return "", errors.ErrUnsupported
	}
	cfg := c.login.cfg
	cfg.Collation = id
	other, err := c.login.dialer.DialFor(ctx, c.login.target, cfg)
	if err != nil {
		return "", err
	}
	defer func() { _ = other.Quit() }() // the session has only read
	v, err := instance.Show(ctx, other, "SHOW SESSION VARIABLES LIKE 'collation_connection'")
	return v["collation_connection"], err
}

// CollationAfterLogin implements instance.Relogin.
func (c Conn) CollationAfterLogin(ctx context.Context, id uint16) (string, error) {
	if again, can := c.Client.(instance.Relogin); can {
		return again.CollationAfterLogin(ctx, id)
	}
	return "", errors.ErrUnsupported
}

func (c binlogClient) CopyTransactions(ctx context.Context, want gtid.Set, w io.Writer) error {
	return c.copySpan(ctx, want, source.Span{}, w)
}

func (c binlogClient) copySpan(ctx context.Context, want gtid.Set, span source.Span, w io.Writer) error {
	err := source.CopyTransactions(ctx, c.Client, want, span, w)
	if errors.Is(err, source.ErrTorn) {
		return ErrTorn
	}
	return err
}

func (c binlogClient) StartedWith(ctx context.Context, file string) (bool, error) {
	return source.StartedWith(ctx, c.Client, file)
}

func (c binlogClient) FirstBeyond(ctx context.Context, from binlog.Position, known gtid.Set) (gtid.GTID, error) {
	return source.FirstBeyond(ctx, c.Client, from, known)
}

// ErrTorn is source.ErrTorn as a refusal: a rewind must know what follows the errant transactions.
var ErrTorn error = &RewindRefusal{Why: source.ErrTorn.Error()}

// Conn is a connection to a managed server.
type Conn struct {
	Client
	// WasStuck means that the last Shut has returned ErrStuck. The next one then spares new sessions if it can.
	WasStuck bool
	// Stored are the transactions that kingbus has. Promote rotates the binlog only if the server has no others.
	Stored gtid.Set
	// errantFrom and bookmark are the arguments of ErrantFrom.
	errantFrom binlog.Position
	bookmark   *Bookmark
	// administrator means that the account is not that of kingbus.
	administrator bool
	// again opens another connection to the same server.
	again func(ctx context.Context) (Client, error)
}

// Over returns a Conn for a client that has logged in. It is only for methods that read.
func Over(c *wire.Client) Conn { return Conn{Client: binlogClient{Client: c}} }

// Dialer connects to a managed server.
type Dialer func(ctx context.Context, s Server) (Client, error)

// Dial connects to a server, and logs in. A node uses Network.Through instead.
func Dial(ctx context.Context, s Server) (Client, error) { return Network(nil).Dial(ctx, s) }

// Patiently returns a Dialer for a command that an operator can interrupt. Statements have no time limit.
func Patiently(d *dialer.Dialer) Dialer {
	return func(ctx context.Context, s Server) (Client, error) {
		return Network(nil).dial(ctx, d, dialer.Manage, s, timeLimits{connect: 30 * time.Second})
	}
}

// Visiting returns a Dialer for servers and accounts that an operator names in a request.
func Visiting(d *dialer.Dialer) Dialer {
	return func(ctx context.Context, s Server) (Client, error) {
		return Network(nil).dial(ctx, d, dialer.Visit, s, timeLimits{connectTime, answerTime})
	}
}

// timeLimits are the limits for a login, and for each response. 0 is no limit for a response.
type timeLimits struct{ connect, answer time.Duration }

// Network opens connections. nil is the real network; tests in virtual time have one in memory.
type Network func(ctx context.Context, network, address string) (net.Conn, error)

// Dial connects to a server over n, and logs in.
func (n Network) Dial(ctx context.Context, s Server) (Client, error) { return n.Through(nil)(ctx, s) }

// Through returns a Dialer that connects over n, and logs in through the dialer of a node.
func (n Network) Through(d *dialer.Dialer) Dialer {
	return func(ctx context.Context, s Server) (Client, error) {
		return n.dial(ctx, d, dialer.Manage, s, timeLimits{connectTime, answerTime})
	}
}

func (n Network) dial(
	ctx context.Context, d *dialer.Dialer, purpose dialer.Purpose, s Server, limit timeLimits,
) (Client, error) {
	target := dialer.Target{Purpose: purpose, CA: s.CA}
	cfg := wire.ClientConfig{
		Address: s.Address(), User: s.User, Password: []byte(s.Password),
		ConnectTimeout: limit.connect, ReadTimeout: limit.answer, WriteTimeout: limit.answer, Dial: n,
	}
	c, err := d.DialFor(ctx, target, cfg)
	for range 2 {
		if mixedUp(err) {
			c, err = d.DialFor(ctx, target, cfg)
		}
	}
	if err == nil {
		err = setSession(ctx, c)
	}
	if source.IsFull(err) {
		err = fmt.Errorf("%w; %s", err, source.FullAdvice)
	} else if err != nil && !s.Maria() && d.Hangs(s.Address()) {
		err = fmt.Errorf("%w. %s", err, dialer.HangAdvice)
	}
	if err != nil {
		return nil, fmt.Errorf(neterr.Server, s.Name, s.Address(), err)
	}
	return binlogClient{c, &login{d, target, cfg}}, nil
}

// setSession prepares a new connection for the statements of this package, or closes it.
func setSession(ctx context.Context, c *wire.Client) error {
	settings := []string{session}
	if c.Greeting().IsMariaDB() {
		settings = mariaSession
	}
	for _, sql := range settings {
		if _, err := c.Exec(ctx, sql); err != nil {
			_ = c.Close()
			return err
		}
	}
	return nil
}

// otherHello is the error of crypto/tls for the answer to another client. It has no type.
const otherHello = "server did not echo the legacy session ID"

// mixedUp reports whether a login has failed because the server has mixed up two connections. After the
// connection of a client was killed, MySQL can send the rest of its answer to the next client, which
// has the same file descriptor. The killed thread can also read that client's bytes, and the server then
// ends the login. kingbus kills connections while applications connect again.
func mixedUp(err error) bool {
	var alert *net.OpError
	var record tls.RecordHeaderError
	var sequence *wire.SequenceError
	var size *wire.TooLargeError
	return errors.Is(err, wire.ErrMalformed) || errors.As(err, &sequence) || errors.As(err, &size) ||
		errors.As(err, &record) || errors.Is(err, syscall.EPIPE) ||
		wire.IsCode(err, wire.ErHandshake, wire.ErNetPacketsOutOfOrder) ||
		errors.As(err, &alert) && strings.HasSuffix(alert.Op, " error") || // "remote error" and "local error" of TLS
		err != nil && strings.Contains(err.Error(), otherHello)
}

// session sets the session variables that could disturb the statements of this package. The server may
// have any global defaults: a time limit for SELECT, a limit for its rows, read-only transactions, or
// an SQL mode that changes the meaning of strings.
const session = "SET NAMES utf8mb4, SESSION sql_mode = '', SESSION autocommit = ON, SESSION max_execution_time = 0, " +
	"SESSION sql_select_limit = 18446744073709551615, SESSION transaction_read_only = OFF, " +
	"SESSION completion_type = NO_CHAIN, " +
	"SESSION sql_big_selects = ON, SESSION group_concat_max_len = 65536, SESSION wait_timeout = 600, " +
	"SESSION net_read_timeout = 30, SESSION net_write_timeout = 60"

// quiet keeps the regular queries of a session out of the slow log with log_queries_not_using_indexes. At a MySQL, only
// an administrator may set it.
const quiet = "SESSION min_examined_row_limit = 1000000"

// On connects to a server, and calls f with the connection.
func On(ctx context.Context, s Server, f func(Conn) error) error { return Dialer(Dial).On(ctx, s, f) }

// On connects to a server, and calls f with the connection.
func (d Dialer) On(ctx context.Context, s Server, f func(Conn) error) error {
	c, err := d(ctx, s)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	err = d.use(ctx, s, c, f)
	if err == nil {
		Quit(c)
	}
	return err
}

// Quit ends a connection that runs no statement. After a plain Close, the server logs an aborted connection.
func Quit(c Client) {
	if polite, ok := c.(interface{ Quit() error }); ok {
		_ = polite.Quit() // the connection is closed in any case
	}
	_ = c.Close()
}

// use calls f with a connection to a server. It closes the connection if ctx ends meanwhile.
func (d Dialer) use(ctx context.Context, s Server, c Client, f func(Conn) error) error {
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	defer stop()
	again := func(ctx context.Context) (Client, error) { return d(ctx, s) }
	if err := f(Conn{Client: c, again: again}); err != nil {
		if cause := context.Cause(ctx); cause != nil && !errors.Is(err, cause) {
			err = fmt.Errorf("%w: %w", cause, err)
		}
		return fmt.Errorf("%s: %w", s.Name, err)
	}
	return nil
}

// aside calls f with another connection to the same server, which it closes if ctx ends.
func (c Conn) aside(ctx context.Context, f func(Conn) error) (err error) {
	if c.Client, err = c.again(ctx); err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	defer stop()
	return f(c)
}

// row returns the first row of a result as text by column name, or nil if there is none.
func (c Conn) row(ctx context.Context, sql string) (map[string]string, error) {
	return instance.Row(ctx, c, sql)
}

// rows returns all rows of a result. It returns an error if the result does not have that many
// columns.
func (c Conn) rows(ctx context.Context, columns int, sql string) ([][][]byte, error) {
	res, err := c.Query(ctx, sql)
	if err == nil && len(res.Columns) != columns {
		return nil, fmt.Errorf("the server answers with %d columns, not %d", len(res.Columns), columns)
	}
	if err != nil {
		return nil, err
	}
	return res.Rows, nil
}

func (c Conn) exec(ctx context.Context, statements ...string) error {
	for _, sql := range statements {
		if err := c.execStopped(ctx, sql); err != nil {
			shown, _, _ := strings.Cut(sql, " TO ") // CHANGE REPLICATION SOURCE TO and CLONE contain a password
			shown, _, _ = strings.Cut(shown, " IDENTIFIED ")
			if what, _, block := strings.Cut(shown, " */ BEGIN "); block { // see mariaBlock
				shown = strings.TrimPrefix(what, "/* ")
			}
			return fmt.Errorf("%s: %w", shown, err)
		}
	}
	return nil
}

// execStopped executes a statement that may need a stopped replication. With connection failover, MySQL may
// begin another attempt to connect just after STOP REPLICA.
func (c Conn) execStopped(ctx context.Context, sql string) error {
	_, err := c.Exec(ctx, sql)
	for tries := 0; tries < 3 && wire.IsCode(err, wire.ErReplicaMustStop, wire.ErIOThreadMustStop); tries++ {
		stop := "STOP REPLICA"
		if _, channel, named := strings.Cut(sql, " FOR CHANNEL "); named {
			stop += " FOR CHANNEL " + channel
		}
		if _, err = c.Exec(ctx, stop); err == nil {
			_, err = c.Exec(ctx, sql)
		}
	}
	return err
}

// ErrLags is returned by await if the server has not applied everything in time.
var ErrLags = errors.New("it has not applied all transactions in time; check its replication lag")

// Await waits until the server has applied all transactions in set.
func (c Conn) Await(ctx context.Context, set gtid.Set, limit time.Duration) error {
	if c.MariaDB() {
		return c.mariaAwait(ctx, set, limit)
	}
	for end := time.Now().Add(limit); ; {
		left := min(time.Until(end), answerTime/2) // a single query must end before the connection's time limit
		if left <= 0 {
			return ErrLags
		}
		v, err := c.row(ctx,
			fmt.Sprintf("SELECT WAIT_FOR_EXECUTED_GTID_SET('%s', %.3f) AS late", set.Line(), left.Seconds()))
		if err != nil {
			return err
		}
		if v["late"] == "0" {
			return nil
		}
	}
}
