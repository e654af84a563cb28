// Package sysvar says what each system variable of MySQL and MariaDB affects.
//
// A variable that the table lacks may affect anything. So a comparison of two servers leaves out only those that
// are marked as Ignored.
package sysvar

import (
	"path"
	"strings"
)

// Trait is a set of facts about a variable.
type Trait uint

// The traits. The manifest of a backup is not encrypted, and has the values of Start, Replay and Keyring. So none of
// these may be a secret, or the path of one.
const (
	// Statements: it changes what the statements of applications do.
	Statements Trait = 1 << iota
	// Limit: a lower value refuses applications.
	Limit
	// Start: it decides whether a data directory starts, or whether CLONE accepts a recipient.
	Start
	// Replay: it changes what a replica accepts or stores. The binlog does not have it, or not with each event.
	Replay
	// Keyring is Start for a server with a keyring.
	Keyring
	// Ignored: it may differ between a source and its replica, or it has a rule of its own in package health.
	Ignored
	// Secret: no finding shows its value.
	Secret
)

// row describes some variables. A version may lack any of them.
type row struct {
	// names are separated by white space. A row that is only Ignored can have patterns with *.
	names string
	is    Trait
	// replay and copy are the values for ForReplay and ForCopy, or "".
	replay, copy string
	// stays is the result of NeverCopied.
	stays string
}

// With returns the variables that have one of some traits, in the order of the table.
func With(t Trait) (names []string) {
	for _, r := range table {
		if r.is&t != 0 {
			names = append(names, strings.Fields(r.names)...)
		}
	}
	return names
}

// Syncs are the variables that must be 1, so that the binlog and the rows agree after a power loss.
var Syncs = []string{"sync_binlog", "innodb_flush_log_at_trx_commit"}

// OfSnapshot returns those of some variables on which the restore of a snapshot depends.
func OfSnapshot(variables map[string]string) map[string]string {
	values := map[string]string{}
	for _, name := range append(With(Start|Replay|Keyring), Syncs...) {
		if value, has := variables[name]; has {
			values[name] = value
		}
	}
	return values
}

// Is reports whether the first row that matches a variable has one of some traits.
func Is(name string, t Trait) bool {
	r, _ := find(table, name)
	return r.is&t != 0
}

func find(rows []row, name string) (row, bool) {
	for _, r := range rows {
		for pattern := range strings.FieldsSeq(r.names) {
			if matches, _ := path.Match(pattern, name); matches { // TestTable checks the patterns
				return r, true
			}
		}
	}
	return row{}, false
}

// ForReplay returns the values of options that turn off checks which only refuse statements. A session at the source
// can do that without a trace in the binlog, and the source has accepted each statement of a replay.
func ForReplay() map[string]string { return values(func(r row) string { return r.replay }) }

// ForCopy returns the session variables, as SQL, with which definitions and values mean the same at two servers.
func ForCopy() map[string]string { return values(func(r row) string { return r.copy }) }

func values(of func(row) string) map[string]string {
	all := map[string]string{}
	for _, r := range table {
		for name := range strings.FieldsSeq(r.names) {
			if value := of(r); value != "" {
				all[name] = value
			}
		}
	}
	return all
}
