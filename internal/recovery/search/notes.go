package search

import (
	"cmp"
	"maps"
	"slices"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/storage/scan"
)

// maxNotes limits the notes of a search, and those that a part keeps.
const maxNotes = 100

// noteKey is equal for the notes of which only one is returned.
type noteKey struct {
	code       string
	about      lexer.TableName
	incomplete bool
}

// notes has the notes that were returned.
type notes map[noteKey]bool

// pendingNote is a note about a transaction in a part. Its text is made only if it is returned.
type pendingNote struct {
	tx   scan.Transaction
	text func(transaction string) string
}

// note keeps a note about the present transaction. A newer transaction replaces it.
func (p *part) note(key noteKey, tx *scan.Transaction, text func(transaction string) string) {
	if _, has := p.notes[key]; !has && len(p.notes) >= maxNotes {
		key.about = lexer.TableName{}
	}
	p.notes[key] = pendingNote{*tx, text}
}

// sayFrom returns the notes of a part about the transactions from a position on.
func (r *run) sayFrom(p *part, from binlog.Position) error {
	maps.DeleteFunc(p.notes, func(key noteKey, _ pendingNote) bool { return r.notes[key] })
	if len(p.notes) == 0 {
		return nil
	}
	keys := slices.SortedFunc(maps.Keys(p.notes), func(a, b noteKey) int {
		return cmp.Or(cmp.Compare(p.notes[b].tx.Position.Pos, p.notes[a].tx.Position.Pos), cmp.Compare(a.code, b.code),
			cmp.Compare(a.about.Schema, b.about.Schema), cmp.Compare(a.about.Table, b.about.Table))
	})
	for _, key := range keys {
		n := p.notes[key]
		if n.tx.Position.Pos < from.Pos {
			break
		}
		delete(p.notes, key)
		if err := r.sayOnce(key, Note{key.code, n.text(nameOf(&n.tx)), key.incomplete}); err != nil {
			return err
		}
	}
	return nil
}

// nameOf returns the GTID of a transaction, or its position if it has none.
func nameOf(tx *scan.Transaction) string {
	if tx.GTID.IsZero() {
		return tx.Position.String()
	}
	return tx.GTID.String()
}

// say returns a note, unless one with the same code and subject was returned.
func (r *run) say(subject string, n Note) error {
	return r.sayOnce(noteKey{n.Code, lexer.TableName{Table: subject}, n.Incomplete}, n)
}

func (r *run) sayOnce(key noteKey, n Note) error {
	if r.notes == nil {
		r.notes = notes{}
	}
	if len(r.notes) >= maxNotes && !r.notes[key] {
		n.Code, n.Text = NoteMore, "further notes are left out. Search fewer tables to see them"
		key = noteKey{code: NoteMore, incomplete: n.Incomplete}
	}
	if r.notes[key] {
		return nil
	}
	r.notes[key] = true
	r.summary.Incomplete = r.summary.Incomplete || n.Incomplete
	return r.emit(Line{Note: &n})
}
