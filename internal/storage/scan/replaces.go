package scan

import (
	"slices"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/storage/stream"
)

// Replaces finds each REPLACE that costs the children of its row at a server that gets the events unchanged. A source
// that runs foreign keys in its SQL layer keeps the children if the key stays the same. But it logs a deletion and an
// insertion, and such a server cascades that deletion. The zero value is ready for a transaction.
type Replaces struct {
	deleted []lexer.TableName // by the present statement
}

// HasReplaces reports whether a cluster's replicas can have that bug, because a node may send the events unchanged.
func HasReplaces(cluster stream.Status) bool {
	return cluster.Node.Format < formats.Cascades && rows.LogsCascades(cluster.Source.Version)
}

// Next takes the next event, which needs its Table. It reports whether the event completes such a REPLACE. Only a
// server knows whether the table has children.
func (r *Replaces) Next(e *Event) (parent lexer.TableName, replaced bool) {
	if e.Change == "" || e.Table == nil || len(e.Data) <= rows.FlagsAt {
		return parent, false
	}
	parent, flags := lexer.TableName{Schema: e.Table.Schema, Table: e.Table.Name}, e.Data[rows.FlagsAt]
	had := slices.Contains(r.deleted, parent)
	switch {
	case flags&rows.FlagStatementEnd != 0:
		r.deleted = r.deleted[:0]
	case e.Change == rows.Delete && rows.RepeatsCascades(e.Data) && !e.Undone && !had:
		r.deleted = append(r.deleted, parent)
	}
	return parent, had && e.Change == rows.Insert
}
