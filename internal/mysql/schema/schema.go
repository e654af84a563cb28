// Package schema reads the present definition of a table from a server's information_schema. The definition
// supplies what the binlog lacks: names and keys without binlog_row_metadata=FULL, triggers and foreign keys.
//
// A definition describes the rows of an earlier event only if no DDL has changed the table since. Table.Fits
// finds most changes, but not all. The caller has to look for later DDL in the binlog.
package schema

import (
	"errors"
	"slices"
	"strings"

	"kingbus/internal/mysql/lexer"
)

var (
	// ErrNotFound is wrapped by the error for a table that does not exist, or that the account may not see.
	ErrNotFound = errors.New("the table does not exist, or the account has no privilege on it")
	// ErrMismatch is wrapped by the error for a definition that differs from a TABLE_MAP event.
	ErrMismatch = errors.New("the table's definition differs from the binlog")
)

// Table is the definition of a table.
type Table struct {
	Schema, Name string
	Engine       string
	// Transactional is true if the engine can roll back.
	Transactional bool
	// Versioned is true for a system-versioned table of MariaDB.
	Versioned bool
	// Sequence is true for a sequence of MariaDB.
	Sequence bool
	// Encryption has the options of CREATE TABLE that encrypt the table, each after a space. It is "" without any.
	Encryption string
	// Columns has the columns in the order of the binlog.
	Columns []Column
	// Keys has the unique keys. The primary key comes first.
	Keys     []Key
	Triggers []Trigger
	// Copies has the tables that are named like a migration's copy of this one. ReadColumns leaves it empty.
	Copies []string
	// Checks has the columns on which each CHECK constraint may depend. ReadColumns leaves it empty.
	Checks [][]int
	// Parents has the foreign keys of this table, and Children those that refer to it.
	Parents, Children []ForeignKey
	// A server hides what an account has no privilege for. TriggersKnown is true if the account has TRIGGER
	// on the table. ChildrenKnown is true if it sees the foreign keys of all tables, for example with REFERENCES.
	TriggersKnown, ChildrenKnown bool
	// Server is where the definition was read. ReadColumns leaves it empty.
	Server Server
}

// Server identifies a server.
type Server struct {
	// ID is its server_id. MariaDB has no UUID.
	ID, UUID, Version string
	ReadOnly          bool
	// Time is when the definition was read, as an SQL value in UTC.
	Time string
}

// Column is a column of a Table.
type Column struct {
	Name string
	// DataType is the name of the type, such as "int". Type is its whole text, such as "int unsigned".
	DataType, Type string
	// Charset and Collation are "" for binary strings, and for types without text.
	Charset, Collation string
	// Length is the maximum length of a string in bytes.
	Length uint64
	// Precision is the digits of a DECIMAL, the bits of a BIT, or the digits of a fraction of a second.
	Precision, Scale uint64
	// Generated is true for stored and for virtual generated columns.
	Generated, Virtual                 bool
	Nullable, Invisible, AutoIncrement bool
	OnUpdate                           bool // ON UPDATE CURRENT_TIMESTAMP
	// Hidden is true for a column that the binlog has and information_schema does not. MariaDB adds row_start
	// and row_end to a system-versioned table, and DB_ROW_HASH_1 for a unique key on long values.
	Hidden  bool
	Default Default
}

// Default says what a column gets in a new row that has no value for it.
type Default uint8

// The kinds of defaults.
const (
	DefaultNull     Default = iota
	DefaultPlain            // a constant
	DefaultNow              // CURRENT_TIMESTAMP
	DefaultComputed         // an expression
	DefaultZero             // none in a NOT NULL column, so the zero value
)

// Unsigned reports whether the column is a number without a sign.
func (c *Column) Unsigned() bool {
	return c.DataType != "enum" && c.DataType != "set" && strings.Contains(c.Type, " unsigned")
}

// Key is a unique key.
type Key struct {
	Name    string
	Primary bool
	// Columns has indexes into Table.Columns.
	Columns []int
	// Prefix is true if the key has only the beginning of a column.
	Prefix bool
	// Expression is true if the key also has expressions, which Columns lacks.
	Expression bool
	// Hash is true for MariaDB's unique keys on long values. A server does not search by them.
	Hash bool
}

// Trigger is a trigger of a Table.
type Trigger struct {
	Name   string
	Event  string // INSERT, UPDATE or DELETE
	Timing string // BEFORE or AFTER
}

// ForeignKey says that the Columns of a Table refer to the ParentColumns of a ParentTable.
type ForeignKey struct {
	Name                      string
	Schema, Table             string
	Columns                   []string
	ParentSchema, ParentTable string
	ParentColumns             []string
	// OnUpdate and OnDelete are CASCADE, SET NULL, SET DEFAULT, RESTRICT or NO ACTION. They are "" if the
	// account may not see them.
	OnUpdate, OnDelete string
}

// Child returns the table that has the key.
func (k ForeignKey) Child() lexer.TableName { return lexer.TableName{Schema: k.Schema, Table: k.Table} }

// Orphans returns the part of a SELECT from its FROM on, which finds the rows without a parent. child and parent are
// the key's tables, or copies of them.
func (k ForeignKey) Orphans(child, parent lexer.TableName) string {
	var columns, equal []string
	for i, name := range k.Columns {
		columns = append(columns, "c."+lexer.QuoteName(name))
		equal = append(equal, "p."+lexer.QuoteName(k.ParentColumns[i])+" = "+columns[i])
	}
	return " FROM " + child.Quoted() + " c WHERE " + strings.Join(columns, " IS NOT NULL AND ") +
		" IS NOT NULL AND NOT EXISTS (SELECT 1 FROM " + parent.Quoted() + " p WHERE " +
		strings.Join(equal, " AND ") + ")"
}

// Parent returns the table that the key refers to.
func (k ForeignKey) Parent() lexer.TableName {
	return lexer.TableName{Schema: k.ParentSchema, Table: k.ParentTable}
}

// RowKey returns the columns that identify a row: the primary key, or else a unique key of NOT NULL columns.
// It returns nil if the table has neither.
func (t *Table) RowKey() []int {
	for _, k := range t.Keys {
		if !k.Expression && !k.Hash &&
			!slices.ContainsFunc(k.Columns, func(i int) bool { return t.Columns[i].Nullable }) {
			return k.Columns
		}
	}
	return nil
}
