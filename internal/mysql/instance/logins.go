package instance

import (
	"slices"
	"strings"

	"kingbus/internal/mysql/lexer"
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
