package scan

import (
	"slices"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/mysql/version"
)

// Replaces finds each REPLACE that costs the children of its row in a replay. A source that runs foreign keys in its
// SQL layer keeps the children if the key stays the same. But it logs a deletion and an insertion, and every applier
// cascades that deletion. The zero value is ready for a transaction.
type Replaces struct {
	deleted []lexer.TableName // by the present statement
}

// HasReplaces reports whether a source with a version can have that bug.
func HasReplaces(server string) bool { return version.Of(server).MySQLAtLeast(9, 6, 0) }

// Next takes the next event, which needs its Table. It reports whether the event completes such a REPLACE. Only a
// server knows whether the table has children.
func (r *Replaces) Next(e *Event) (parent lexer.TableName, replaced bool) {
	const flagsAt = binlog.HeaderSize + 6
	if e.Change == "" || e.Table == nil || len(e.Data) <= flagsAt {
		return parent, false
	}
	parent, flags := lexer.TableName{Schema: e.Table.Schema, Table: e.Table.Name}, e.Data[flagsAt]
	cascades := flags&(rows.FlagSQLForeignKeys|rows.FlagNoForeignKeyChecks) == rows.FlagSQLForeignKeys
	had := slices.Contains(r.deleted, parent)
	switch {
	case flags&rows.FlagStatementEnd != 0:
		r.deleted = r.deleted[:0]
	case e.Change == rows.Delete && cascades && !e.Undone && !had:
		r.deleted = append(r.deleted, parent)
	}
	return parent, had && e.Change == rows.Insert
}
