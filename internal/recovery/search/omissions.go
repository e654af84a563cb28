package search

import (
	"fmt"
	"slices"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/storage/scan"
)

// Omissions says which changes of a server are missing from its binlog, although they have no gap there.
type Omissions struct {
	Filter instance.Filter
	// Replicated means that the server does not log what it replicates.
	Replicated bool
	// Removed is a file that was removed without PURGE, or "". The binlog begins after it, but the server has older
	// files.
	Removed string
}

// Reasons describes why the binlog may lack changes at any place.
func (o Omissions) Reasons() (list []string) {
	if o.Filter != "" {
		list = append(list, fmt.Sprintf("the server has %s, so its binlog lacks the rows of some schemas, and the DDL "+
			"of sessions that use them", o.Filter))
	}
	if o.Replicated {
		list = append(list, "the server's binlog lacks what it replicates (log_slave_updates is off). If it is a "+
			"replica, give its source with --server")
	}
	return list
}

// omitted returns the notes about changes that the binlog lacks, or about DDL that may have changed the columns since.
func (r *run) omitted() (list []Note) {
	if r.Unseen != nil && r.defs.applied {
		if why := r.Unseen(r.ctx); why != "" {
			list = append(list, Note{NoteUnseen, why + ". The names of the columns are from the server, so they " +
				"are wrong if later DDL has renamed or moved some", true})
		}
	}
	if r.Omits == nil {
		return list
	}
	o := r.Omits()
	if r.openStart && r.summary.Next == nil && !r.foundNamed() && o.Removed != "" {
		list = append(list, Note{NoteGap, o.Removed + " was removed from the server's disk, so the search ends " +
			"after it. Give a later --since, or search the older files with --binlog", true})
	}
	leftOut := func(p tablePattern) bool { return p.literal.Schema == "" || !o.Filter.Logs(p.literal.Schema) }
	statements := len(r.kinds) == 0 || slices.ContainsFunc(r.kinds, func(k scan.Kind) bool { return !k.ChangesRows() })
	misses := o.Replicated || r.defs.applied || statements || len(r.tables) == 0 ||
		slices.ContainsFunc(r.tables, leftOut)
	for _, text := range o.Reasons() {
		list = append(list, Note{NoteFilter, text, misses})
	}
	return list
}
