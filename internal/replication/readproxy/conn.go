package readproxy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/version"
	"kingbus/internal/mysql/wire"
)

// conn is the connection to the read server for one client session. Only the session's goroutine
// may use it, and not while KeepOpen does.
type conn struct {
	backend *Backend
	account string // of the client
	own     string // the user of its own login, or "" for the shared one
	client  *wire.Client
	login   wire.ClientConfig
	uuid    string // see readable
	closed  bool
	status  uint16 // flags of the server's last answer

	// greeted has the character sets after the login. It is nil if init_connect may have changed
	// them.
	greeted map[string]string

	database string
	set      map[string]string // variables, as last set
}

// settings are the settings of the client's session that a connection adopts.
type settings struct {
	Database string
	// Variables are session variables that differ from the server's values. The map has their
	// names, and their values as SQL, as in a SET statement. All other variables keep the server's
	// values.
	Variables map[string]string
	// Names are the arguments of a SET NAMES that sets the variables in charsets: a quoted
	// character set, and optionally a quoted collation. Names is empty if no SET NAMES has the same
	// effect.
	Names []string
}

// ReadOnly makes the session's next transactions read-only. MySQL 5.5 does not support this.
func (c *conn) ReadOnly(ctx context.Context) error {
	err := c.Exec(ctx, "SET SESSION TRANSACTION READ ONLY")
	if wire.IsCode(err, wire.ErParse) {
		return nil
	}
	return err
}

func (c *conn) begin(ctx context.Context) error {
	if err := c.ReadOnly(ctx); err != nil {
		return err
	}
	row, err := c.Row(ctx, "SELECT @@GLOBAL.init_connect, @@character_set_client, @@character_set_connection, "+
		"@@character_set_results")
	if len(row) == 4 && row[0] == "" {
		c.greeted = map[string]string{
			"character_set_client": row[1], "character_set_connection": row[2], results: row[3],
		}
	}
	return err
}

// Address returns host:port of the server.
func (c *conn) Address() string { return c.login.Address }

// Database returns the default database of the connection.
func (c *conn) Database() string { return c.database }

// Current reports whether this connection's server is still the read server for the session.
func (c *conn) Current() bool {
	address, err := c.backend.address(c.account)
	return err != nil || address == c.login.Address
}

// readable returns the error of Config.Unreadable.
func (c *conn) readable(ctx context.Context) error {
	if c.backend.cfg.Unreadable == nil {
		return nil
	}
	return c.backend.cfg.Unreadable(ctx, c.Address(), func() (string, error) {
		if c.uuid != "" {
			return c.uuid, nil
		}
		maria, sql := c.client.Greeting().IsMariaDB(), "SELECT @@GLOBAL.server_uuid"
		if maria {
			sql = "SELECT @@GLOBAL.server_id"
		}
		row, err := c.Row(ctx, sql+" LIMIT 1")
		if len(row) == 1 && maria {
			c.uuid = instance.MariaUUID(row[0])
		} else if len(row) == 1 {
			c.uuid = row[0]
		}
		return c.uuid, err
	})
}

// holding is what a session holds on the server.
type holding int

// The values, in ascending order.
const (
	holdsNothing  holding = iota
	holdsSnapshot         // a transaction
	holdsLock             // a read lock; a replica then applies nothing
)

// Hold records what the session holds. Until it holds nothing, all sessions of the account use the
// same server.
func (c *conn) Hold(what holding) {
	c.backend.mu.Lock()
	defer c.backend.mu.Unlock()
	delete(c.backend.held, c)
	if what != holdsNothing {
		c.backend.held[c] = what
	}
}

// Locked reports whether any session of the account has a read lock.
func (c *conn) Locked() bool { return c.backend.holder(c.account, holdsLock) != nil }

// Gone reports whether the server has closed the idle connection.
func (c *conn) Gone() bool { return c.client.Conn().Ready() }

// KeepOpen keeps the idle connection open until stop is called or ctx is done. Otherwise, the
// server closes it after Config.Silence.
func (c *conn) KeepOpen(ctx context.Context, allowed func() bool) (stop func()) {
	end, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		ping := time.NewTicker(c.backend.cfg.Silence / 4)
		defer ping.Stop()
		check := time.NewTicker(silentTime)
		defer check.Stop()
		for {
			select {
			case <-end:
				return
			case <-check.C:
				if !allowed() {
					_ = c.client.Close() // the server then releases the locks
					return
				}
				continue
			case <-ping.C:
			}
			if c.Gone() {
				return
			}
			if err := c.client.Ping(ctx); err != nil {
				return // the next statement finds out
			}
		}
	}()
	return func() { close(end); <-ended }
}

// Version returns the version of the server.
func (c *conn) Version() string { return c.client.Greeting().Version }

// old reports whether the server is a MariaDB, or older than MySQL 8.0.
func (c *conn) old() bool {
	return !version.Of(c.Version()).MySQLAtLeast(8, 0, 0)
}

// charsets are the variables that a login and SET NAMES set together. The character set of results
// also has a collation, which clients see. Setting the variable changes the collation, even if the
// variable keeps its value.
var charsets = [...]string{
	"character_set_client", "character_set_connection", "collation_connection", results,
}

const results = "character_set_results"

// ResultsSet records that the client has set character_set_results. Adopt then also sets it on the
// server, even to the same value: see charsets.
func (c *conn) ResultsSet() { delete(c.set, results) }

// LoggedIn receives the values that the login with the client's collation gave to the client's
// session. This connection usually has the same values, and then Adopt need not set them. It has
// others if the server does not know the collation, or ignores the character sets of logins
// (character_set_client_handshake = OFF).
func (c *conn) LoggedIn(variables map[string]string) {
	for name, value := range c.greeted {
		if want, known := variables[name]; known && c.translate(want) != "'"+value+"'" {
			return
		}
	}
	if id := c.login.Collation; c.greeted != nil && (id > 0 && id < 255 || id == 255 && !c.old()) {
		c.set = maps.Clone(variables)
	}
}

// Adopt applies the settings of the client's session to this connection. An error of the server is
// a *wire.Error.
func (c *conn) Adopt(ctx context.Context, s settings) error {
	s.limitSilence(c.backend.cfg.Silence)
	if err := c.adoptVariables(ctx, s); err != nil {
		return err
	}
	// The database comes last: no command brings the server back to having none.
	if s.Database != c.database && s.Database != "" {
		ok, err := c.client.Do(ctx, append([]byte{wire.ComInitDB}, s.Database...))
		if err != nil {
			return err
		}
		c.status, c.database = ok.Status, s.Database
	}
	return nil
}

func (c *conn) adoptVariables(ctx context.Context, s settings) error {
	var list []string
	renamed := slices.ContainsFunc(charsets[:], func(name string) bool {
		return name != results && c.set[name] != s.Variables[name]
	})
	if renamed && s.Names != nil {
		if err := c.setNames(ctx, s.Names); err != nil {
			return err
		}
		renamed = false
		if c.set == nil {
			c.set = map[string]string{}
		}
		for _, name := range charsets {
			c.set[name] = s.Variables[name]
		}
	}
	if c.set["max_join_size"] != s.Variables["max_join_size"] { // the server then changes this one, too
		delete(c.set, "sql_big_selects")
	}
	for _, name := range slices.Sorted(maps.Keys(c.set)) {
		if _, there := s.Variables[name]; !there {
			list = append(list, c.name(name)+" = DEFAULT")
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.Variables)) {
		if value := s.Variables[name]; c.set[name] != value || renamed && slices.Contains(charsets[:], name) {
			list = append(list, c.name(name)+" = "+c.translate(value))
		}
	}
	if list != nil {
		c.forget(s.Variables)
		if err := c.setAll(ctx, list); wire.IsCode(err, wire.ErUnknownTimeZone) {
			return wire.Errorf(
				wire.ErUnknownTimeZone,
				"Unknown or incorrect time zone: %s. The server at %s, which answers reads, does not know it: "+
					"fill its time zone tables with mysql_tzinfo_to_sql, or set an offset such as '+02:00'",
				s.Variables["time_zone"],
				c.Address(),
			)
		} else if err != nil {
			return err
		}
		c.set = maps.Clone(s.Variables)
	}
	return nil
}

// forget makes the next Adopt set all variables again. The server may have set only some of them
// when it returns an error: see setAll.
func (c *conn) forget(next map[string]string) {
	unknown := map[string]string{}
	for _, variables := range []map[string]string{c.set, next} {
		for name := range variables {
			unknown[name] = ""
		}
	}
	c.set = unknown
}

// setNames runs SET NAMES. Without a collation, the server uses its default one, which differs
// between servers.
func (c *conn) setNames(ctx context.Context, names []string) error {
	text := "SET NAMES " + c.translate(names[0])
	if len(names) > 1 {
		text += " COLLATE " + c.translate(names[1])
	}
	return c.Exec(ctx, text)
}

// setAll sets session variables. It ignores variables that an old server does not know.
func (c *conn) setAll(ctx context.Context, list []string) error {
	err := c.Exec(ctx, "SET SESSION "+strings.Join(list, ", SESSION "))
	if !wire.IsCode(err, wire.ErUnknownSystemVariable) || len(list) == 1 {
		return err
	}
	for _, one := range list {
		if err := c.Exec(ctx, "SET SESSION "+one); err != nil &&
			!wire.IsCode(err, wire.ErUnknownSystemVariable) {
			return err
		}
	}
	return nil
}

// name returns the server's name of a variable.
func (c *conn) name(variable string) string {
	if variable == "transaction_isolation" && c.old() {
		return "tx_isolation"
	}
	return variable
}

// translate converts a value for old servers, which have other names for character sets and
// collations.
func (c *conn) translate(value string) string {
	if !c.old() {
		return value
	}
	if strings.HasPrefix(value, "'utf8mb4_0900_") {
		return "'utf8mb4_general_ci'"
	}
	return strings.Replace(value, "'utf8mb3", "'utf8", 1)
}

// Exec runs one of kingbus's own statements, which returns no rows.
func (c *conn) Exec(ctx context.Context, text string) error {
	ok, err := c.client.Exec(ctx, text)
	if err == nil {
		c.status = ok.Status
	}
	return err
}

// Ping asks whether a transaction is open on the server. It does not change the server's warnings.
func (c *conn) Ping(ctx context.Context) error {
	ok, err := c.client.Do(ctx, []byte{wire.ComPing})
	if err == nil {
		c.status = ok.Status
	}
	return err
}

// InTransaction reports whether a transaction is open on the server.
func (c *conn) InTransaction() bool { return c.status&wire.StatusInTransaction != 0 }

// Row runs one of kingbus's own statements, and returns its first row, or nil if there is none.
func (c *conn) Row(ctx context.Context, text string) ([]string, error) {
	res, err := c.client.Query(ctx, text)
	if err != nil || len(res.Rows) == 0 {
		return nil, err
	}
	row := make([]string, len(res.Rows[0]))
	for i, v := range res.Rows[0] {
		row[i] = string(v)
	}
	return row, nil
}

// Value runs one of kingbus's own statements, whose result has one row and one column. It returns
// that column and its value. nil is NULL.
func (c *conn) Value(ctx context.Context, text string) (wire.Column, []byte, error) {
	res, err := c.client.Query(ctx, text)
	if err == nil && (len(res.Columns) != 1 || len(res.Rows) != 1) {
		err = fmt.Errorf("%s: %d columns and %d rows", text, len(res.Columns), len(res.Rows))
	}
	if err != nil {
		return wire.Column{}, nil, err
	}
	return res.Columns[0], res.Rows[0][0], nil
}

// relay sends a command of the client, and forwards its answer. An error is a *wire.LostError, or an
// error of the client's connection.
func (c *conn) relay(ctx context.Context, command []byte, to wire.Relay) (wire.Answer, error) {
	conn := c.client.Conn()
	conn.SetTimeouts(silentTime, answerTime)
	defer conn.SetTimeouts(answerTime, answerTime)
	stop := conn.CloseOn(ctx)
	defer stop()
	if err := c.client.Command(command); err != nil {
		return wire.Answer{}, &wire.LostError{Err: err}
	}
	to.From, to.Explain = c.client, c.explain
	answer := to.Result
	if command[0] == wire.ComFieldList || command[0] == wire.ComStmtFetch {
		answer = to.Rows
	}
	a, err := answer()
	if err == nil {
		err = conn.DiscardPayload() // the packet that Gone has only looked at
	}
	if err == nil && a.Refusal == nil {
		c.status = a.Status
	}
	if cause := context.Cause(ctx); err != nil && cause != nil {
		var lost *wire.LostError
		if errors.As(err, &lost) {
			err = &wire.LostError{Err: cause, Within: lost.Within}
		}
	}
	return a, err
}

// explain says whose privilege is missing. The client's own account on kingbus may have it.
func (c *conn) explain(refusal *wire.Error) {
	switch refusal.Code {
	case wire.ErSpecificAccessDenied, wire.ErTableAccessDenied, wire.ErDBAccessDenied:
		refusal.Message += fmt.Sprintf(". This is about the account '%s' at %s, which kingbus uses for reads",
			c.login.User, c.login.Address)
	}
}

// Close closes the connection, which also ends its transaction and its locks. It is idempotent.
func (c *conn) Close() {
	if !c.closed {
		c.closed = true
		c.Hold(holdsNothing)
		_ = c.client.Quit()
		c.backend.leave(c.account)
	}
}

// Abandon is like Close, but a statement may still run on the server. Abandon also kills it.
func (c *conn) Abandon() {
	if !c.closed {
		c.Close()
		c.backend.end(c.login, c.client.Greeting().ConnectionID)
	}
}
