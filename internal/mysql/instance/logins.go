package instance

import (
	"regexp"
	"slices"
	"strings"

	"kingbus/internal/mysql/version"
)

// This file has the settings with which a server stops logins that have the right password.

var (
	// readingStatement matches the beginning of a statement that writes nothing by itself.
	readingStatement = regexp.MustCompile(`(?is)^\s*(?:$|(?:SET|USE|DO|SELECT)\b)`)
	// hiddenWrite matches what makes such a statement write.
	hiddenWrite = regexp.MustCompile(`(?i)^\s*SET\s+(?:STATEMENT|PASSWORD|DEFAULT)\b|\bNEXT\s+VALUE\b`)
	// functionCall matches the name of a called function.
	functionCall = regexp.MustCompile("([\\w$.`\"[:^ascii:]]+)\\s*\\(")
	// readingFunctions are the built-in functions and operators that are usual in init_connect.
	readingFunctions = strings.Fields("and cast coalesce concat concat_ws connection_id convert current_user " +
		"database if ifnull in left lower not now or replace session_user substring substring_index upper user")
)

// WritesAtLogin reports whether init_connect may write, as a login audit does. A procedure or an unknown
// function counts as a write.
func (s State) WritesAtLogin() bool {
	for statement := range strings.SplitSeq(s.Variables["init_connect"], ";") {
		if !readingStatement.MatchString(statement) || hiddenWrite.MatchString(statement) {
			return true
		}
		for _, call := range functionCall.FindAllStringSubmatch(statement, -1) {
			if !slices.Contains(readingFunctions, strings.ToLower(call[1])) {
				return true
			}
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
