package instance

import (
	"slices"
	"strings"
)

// This file builds statements that work at a server as it is.

// Literal returns text as an SQL string. It is correct in every SQL mode except NO_BACKSLASH_ESCAPES.
func Literal(text string) string {
	return "'" + strings.NewReplacer(`\`, `\\`, `'`, `''`).Replace(text) + "'"
}

// QuoteAccount quotes the name of an account.
func QuoteAccount(name string) string {
	user, host := name, ""
	if at := strings.LastIndexByte(name, '@'); at >= 0 {
		user, host = name[:at], name[at+1:]
	}
	return Literal(user) + "@" + Literal(host)
}

// Set returns the statement that gives a global variable the value of an expression, for good if the server
// can do that.
func (s State) Set(name, expression string) string {
	if s.Persists() {
		return "SET PERSIST " + name + " = " + expression
	}
	return "SET GLOBAL " + name + " = " + expression
}

// The statements around those that super_read_only refuses. read_only stays on in between.
const (
	AllowWrites  = "SET GLOBAL super_read_only = OFF"
	RefuseWrites = "SET GLOBAL super_read_only = ON"
)

// Writing returns statements that write to system tables, in a form that works on a read-only server.
func (s State) Writing(statements ...string) []string {
	if !s.On("super_read_only") {
		return statements
	}
	return slices.Concat([]string{AllowWrites}, statements, []string{RefuseWrites})
}

// Unlogged is Writing for statements that must not become errant transactions of a replica.
func (s State) Unlogged(statements ...string) []string {
	return s.Writing(slices.Concat([]string{"SET sql_log_bin = 0"}, statements, []string{"SET sql_log_bin = 1"})...)
}

// Stage is a step of MySQL's procedure that turns GTIDs on while clients write.
type Stage struct{ Variable, Value string }

// The stages, in their order.
var (
	GTIDWarn          = Stage{"enforce_gtid_consistency", "WARN"}
	GTIDEnforce       = Stage{"enforce_gtid_consistency", "ON"}
	GTIDOffPermissive = Stage{"gtid_mode", "OFF_PERMISSIVE"}
	GTIDOnPermissive  = Stage{"gtid_mode", "ON_PERMISSIVE"}
	GTIDOn            = Stage{"gtid_mode", "ON"}
	GTIDStages        = []Stage{GTIDWarn, GTIDEnforce, GTIDOffPermissive, GTIDOnPermissive, GTIDOn}
)

// Needs reports whether the server has not reached a stage yet.
func (s State) Needs(stage Stage) bool {
	has := Stage{stage.Variable, s.Variables[stage.Variable]}
	return slices.Index(GTIDStages, has) < slices.Index(GTIDStages, stage)
}
