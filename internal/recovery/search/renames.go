package search

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/storage/scan"
)

// maxRenames limits the statements that renames keeps.
const maxRenames = 10_000

// renames follows the searched tables back to their former names, so that the history of a row is whole. In a swap,
// a table takes a name that the same statement has freed. The search then stays with the name.
//
// The search reads each part forwards, but a former name matters before its RENAME. So the statements of a part
// wait in pending, and the part is read again if they have led to a new name.
type renames struct {
	pending []rename // oldest first
	// settled is the position from which all statements are in eras and crossed. It is zero if nothing is followed.
	settled binlog.Position
	eras    []era // newest first
	crossed []crossing
	full    bool // statements were left out
}

// rename is a statement that gives the rows of some tables to others.
type rename struct {
	alteration
	scan.Effect
}

// era has the former names of the searched tables before a position, in lower case.
type era struct {
	before binlog.Position
	former map[lexer.TableName]lineage
}

// lineage leads from a former name to a searched one.
type lineage struct {
	names []lexer.TableName // the later ones, as they are spelled; the searched one is the last
	last  binlog.Position   // of the statement that has given the searched name
}

// crossing is a move of rows that gets a note.
type crossing struct {
	alteration
	scan.Move
	how crossingKind
}

type crossingKind int

const (
	followed crossingKind = iota // To is searched, and so is its former name
	swapped                      // To is searched, and has lost its own rows in the same statement
	joined                       // To is searched, and has got a partition
	left                         // From is searched, and To is not
)

// follows reports whether the search follows renamed tables.
func (r *run) follows() bool { return len(r.tables) > 0 && !r.req.ByName }

// beginRenames finds the former names that the searched tables have at the end of the range.
func (r *run) beginRenames() error {
	if !r.follows() {
		return nil
	}
	r.renames.settled = r.Binlog.Brief().End
	err := r.readLaterOrNote()
	r.settleRenames(r.summary.To)
	r.later.took = 0 // the time limit begins after this
	return err
}

func (n *renames) record(tx *scan.Transaction, e scan.Effect) {
	switch {
	case len(e.Moves) == 0 || n.settled.File == "" || !n.settled.After(tx.Position):
	case len(n.pending)+len(n.crossed) >= maxRenames:
		n.full = true
	default:
		n.pending = append(n.pending, rename{alteration{tx.Position, nameOf(tx)}, e})
	}
}

// formerAt returns the former names at a position.
func (n *renames) formerAt(at binlog.Position) map[lexer.TableName]lineage {
	for _, e := range slices.Backward(n.eras) {
		if e.before.After(at) {
			return e.former
		}
	}
	return nil
}

// settleRenames follows the pending statements, which are all from a position on. It reports whether the former names
// have changed.
func (r *run) settleRenames(from binlog.Position) bool {
	n, eras := &r.renames, len(r.renames.eras)
	for _, s := range slices.Backward(n.pending) {
		after := n.formerAt(s.at)
		if before := r.cross(s, after); len(before) != len(after) || !maps.EqualFunc(before, after, lineage.equal) {
			n.eras = append(n.eras, era{s.at, before})
		}
	}
	if n.pending = nil; n.settled.File != "" && n.settled.After(from) {
		n.settled = from
	}
	return len(n.eras) > eras
}

func (l lineage) equal(other lineage) bool { return slices.Equal(l.names, other.names) }

// cross returns the former names before a statement. after has those after it.
func (r *run) cross(s rename, after map[lexer.TableName]lineage) map[lexer.TableName]lineage {
	before := map[lexer.TableName]lineage{}
	maps.Copy(before, after)
	named := func(t lexer.TableName) bool { return r.tables.Match(t.Schema, t.Table) }
	note := func(m scan.Move, how crossingKind) {
		r.renames.crossed = append(r.renames.crossed, crossing{s.alteration, m, how})
	}
	for _, m := range s.Moves {
		from, to := folded(m.From.Schema, m.From.Table), folded(m.To.Schema, m.To.Table)
		var frees, refills bool
		for _, x := range s.Moves {
			frees = frees || folded(x.From.Schema, x.From.Table) == to
			refills = refills || folded(x.To.Schema, x.To.Table) == from
		}
		later, isFormer := after[to]
		switch wanted := isFormer || named(m.To); {
		case from == to:
		case !wanted && s.Renames && refills: // the swap has a note
		case !wanted:
			if s.Renames {
				delete(before, from) // the name has belonged to another table
			}
			if _, was := after[from]; named(m.From) || was && !s.Renames {
				note(m, left)
			}
		case !s.Renames:
			note(m, joined)
		case frees:
			note(m, swapped)
		default:
			if !isFormer {
				later.last = s.at
			}
			delete(before, to)
			if !named(m.From) {
				note(m, followed)
			}
			before[from] = lineage{slices.Concat([]lexer.TableName{m.To}, later.names), later.last}
		}
	}
	return before
}

// wants reports whether a table passes the filter at a position. The table "" stands for a whole schema.
func (r *run) wants(t lexer.TableName, at binlog.Position) bool {
	if r.tables.Match(t.Schema, t.Table) {
		return true
	}
	former := r.renames.formerAt(at)
	if len(former) == 0 {
		return false
	}
	_, is := former[folded(t.Schema, t.Table)]
	return is
}

// touches reports whether a statement at a position may change a table that passes the filter.
func (r *run) touches(e scan.Effect, at binlog.Position) bool {
	return r.tables.touchedBy(e) ||
		slices.ContainsFunc(e.Tables, func(t lexer.TableName) bool { return r.wants(t, at) })
}

// renameNotes returns the notes about the statements after the beginning of the range. Rows may be missing if a table
// that the search has not followed has changes in the range. The copy of an online schema change only mirrors them.
func (r *run) renameNotes() (list []Note) {
	if r.renames.full {
		list = append(list, Note{NoteRenamed, fmt.Sprintf("the binlog has more than %d statements that rename tables, "+
			"so the search may have missed a former name. Search a shorter range", maxRenames), true})
	}
	for _, c := range r.renames.crossed {
		inRange := r.summary.To.After(c.at)
		if r.summary.From.After(c.at) || c.how == left && !inRange {
			continue
		}
		other, code, text := c.From, NoteRenamed, ""
		switch c.how {
		case followed:
			text = fmt.Sprintf("%s has renamed %s to %s, so the search also lists the changes under the former name",
				c.name, c.From, c.To)
			list = append(list, Note{Code: code, Text: text})
			continue
		case swapped:
			text = fmt.Sprintf("%s has replaced %s by %s", c.name, c.To, c.From)
			if inRange && r.hasKind(scan.Delete) {
				code, text = NoteRemoved, text+". That may have removed rows, and the binlog lacks them"
			}
		case joined:
			text = fmt.Sprintf("%s has moved rows of %s into %s", c.name, c.From, c.To)
		case left:
			other, text = c.To, fmt.Sprintf("%s has moved rows of %s to %s", c.name, c.From, c.To)
		}
		mirrors := c.how == swapped && slices.ContainsFunc(scan.CopyNames(c.To.Table), func(name string) bool {
			return strings.EqualFold(name, other.Table)
		})
		misses := !mirrors && !r.tables.Match(other.Schema, other.Table) && r.hasChanges(other)
		if misses {
			code = NoteRenamed
			text += fmt.Sprintf(". The changes of %s are not listed: add that table to the search", other)
		}
		list = append(list, Note{code, text, misses})
	}
	return list
}

// hasChanges reports whether the range may have changes of a table that are of the searched kinds.
func (r *run) hasChanges(t lexer.TableName) bool {
	for name, a := range r.hints.seen {
		if folded(name.Schema, name.Table) == folded(t.Schema, t.Table) && a.changes&r.rowKinds() != 0 {
			return true
		}
	}
	return len(r.hints.seen) >= maxSeen
}
