package search

import (
	"context"
	"errors"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/storage/scan"
)

// Naming is the table of a rows event, with all that its present definition adds.
type Naming struct {
	// Table is the event's own table if the definition cannot be used. Why then has the reason.
	Table *rows.Table
	Why   string
	// Altered means that later DDL may have removed, renamed or moved columns.
	Altered bool
	// Late means that the time was over before all later DDL was known.
	Late bool
}

// Namer completes tables by the rules of a search. Only one goroutine may use it.
type Namer struct {
	run    *run
	failed error // why the later binlog cannot be read
}

// Namer returns a Namer for the transactions from a boundary on. It reads the binlog from there to its
// end, for as long as ctx allows. The caller must close it.
func (s *Searcher) Namer(ctx context.Context, from binlog.Position) *Namer {
	r := s.newRun(ctx, func(Line) error { return nil })
	r.later.from = from
	r.defs.begin()
	return &Namer{run: r}
}

// Name returns the table of a rows event.
func (n *Namer) Name(tx *scan.Transaction, e *scan.Event) (out Naming) {
	if n.failed == nil {
		out.Table, out.Why, n.failed = n.run.complete(tx, e)
	}
	last := n.run.defs.lastAltered(e.Table, lineage{})
	out.Altered = last.name != "" && last.at.After(tx.Position)
	out.Late = errors.Is(n.failed, context.DeadlineExceeded)
	switch {
	case out.Late:
		out.Why = "the binlog since then is too long to look for DDL in time"
	case n.failed != nil:
		out.Why = "the binlog since then cannot be searched for DDL: " + n.failed.Error()
	}
	if out.Table == nil {
		out.Table = e.Table
	}
	return out
}

// Since returns the columns that ALTER TABLE has added or changed in the table of a rows event since. Call it after
// reading the table's definition.
func (n *Namer) Since(e *scan.Event) (schema.Since, error) {
	r := n.run
	if name := folded(e.Table.Schema, e.Table.Name); !r.defs.used[name] && n.failed == nil {
		if r.CatchUp != nil {
			_ = r.CatchUp(r.ctx) // if DDL is missing, the definition does not fit
		}
		r.defs.used[name], n.failed = true, r.readLater()
	}
	return r.defs.since(e), n.failed
}

// Close releases the Namer. It is idempotent.
func (n *Namer) Close() { n.run.memory.close() }
