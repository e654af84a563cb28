package instance

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"

	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/sysvar"
	"kingbus/internal/mysql/version"
)

// This file has the settings with which a server stops logins that have the right password.

// readingFunctions are the built-in functions and operators that are usual in init_connect.
var readingFunctions = strings.Fields("and cast coalesce concat concat_ws connection_id convert current_user " +
	"database if ifnull in left lower not now or replace session_user substring substring_index upper user")

// WritesAtLogin reports whether init_connect may write, as a login audit does. A procedure or an unknown
// function counts as a write.
func (s State) WritesAtLogin() bool {
	modes := strings.Split(s.Variables["sql_mode"], ",")
	d := lexer.Dialect{
		ANSIQuotes:         slices.Contains(modes, "ANSI_QUOTES"),
		NoBackslashEscapes: slices.Contains(modes, "NO_BACKSLASH_ESCAPES"),
	}
	tokens := d.AllTokens(s.Variables["init_connect"], s.MariaDB(), lexer.MaxTokens)
	if tokens[len(tokens)-1].Kind != lexer.EOF {
		return true
	}
	for c := (lexer.Cursor{Tokens: tokens}); c.Tok().Kind != lexer.EOF; {
		if !c.AcceptOp(";") && mayWrite(&c) {
			return true
		}
	}
	return false
}

// mayWrite reads one statement, and reports whether it may write.
func mayWrite(c *lexer.Cursor) bool {
	if c.Accept("SET STATEMENT", "SET PASSWORD", "SET DEFAULT") || !c.Accept("SET", "USE", "DO", "SELECT") {
		return true
	}
	for ; c.Tok().Kind != lexer.EOF && !c.IsOp(0, ";"); c.Next() {
		qualified := c.AcceptOp(".")
		calls := c.Tok().Kind != lexer.Op && c.IsOp(1, "(")
		if calls && (qualified || !c.IsWord(0, readingFunctions...)) || c.Accept("NEXT VALUE") {
			return true
		}
	}
	return false
}

// ExemptingGrant returns the privilege with which an account skips init_connect.
func (s State) ExemptingGrant() string {
	switch {
	case s.MariaDB() && (s.Controllable() || s.Release().AtLeast(10, 5, 2)):
		return "CONNECTION ADMIN"
	case s.Release().MySQLAtLeast(8, 0, 0):
		return "CONNECTION_ADMIN"
	}
	return "SUPER"
}

// Exempts reports whether an account with these privileges skips init_connect. SUPER is not enough since
// MariaDB 11.0.
func (s State) Exempts(g Grants) bool {
	super := len(g.Missing("SUPER")) == 0 && (!s.MariaDB() || !s.Release().AtLeast(11, 0, 0))
	return super || len(g.Missing(s.ExemptingGrant())) == 0
}

// Relogin is a connection that can log in a second time.
type Relogin interface {
	// CollationAfterLogin announces a collation at a new login, and returns the one that this session gets.
	CollationAfterLogin(ctx context.Context, id uint16) (string, error)
}

var setsCharset = regexp.MustCompile(`(?i)names|char|collat|call`)

// readHandshake logs in with a collation that no server has as its default. A failure only hides the part, because
// the first connection still works.
func (s *State) readHandshake(ctx context.Context, c Conn) error {
	const rareID, rare = 241, "utf8mb4_esperanto_ci"
	value := "ON"
	again, can := c.(Relogin)
	switch {
	case s.Release().MySQLAtLeast(8, 3, 0): // it has no such option
	case !can || !s.Controllable():
		s.Known &^= Handshake
		return nil
	default:
		got, err := again.CollationAfterLogin(ctx, rareID)
		byInitConnect := setsCharset.MatchString(s.Variables["init_connect"]) && !s.Exempts(s.Grants)
		if err != nil || got != rare && byInitConnect {
			s.Hide(Handshake, "")
			return nil //nolint:nilerr // see above
		}
		if got != rare {
			value = "OFF"
		}
	}
	s.Variables = maps.Clone(s.Variables) // copies of the state share the map
	s.Variables[sysvar.Handshake] = value
	return nil
}

// Unblock returns the SQL with which a server of a version admits blocked hosts again. The version may be "".
// The SQL is not logged, so it neither waits for an acknowledgement nor is an errant transaction.
func Unblock(serverVersion string) string {
	switch {
	case serverVersion == "":
		return "SET GLOBAL host_cache_size = @@host_cache_size"
	case version.Of(serverVersion).MySQLAtLeast(8, 0, 0):
		return "SET sql_log_bin = 0; TRUNCATE TABLE performance_schema.host_cache"
	}
	return "SET sql_log_bin = 0; FLUSH HOSTS"
}
