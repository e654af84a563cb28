package tablefilter

import (
	"bytes"
	"errors"
	"slices"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/storage/scan"
)

// tokenMemory is about how many bytes the parser needs for a token.
const tokenMemory = 128

// query handles an event with a statement. Servers write those that control transactions in their own words.
func (f *Filter) query(h *binlog.Header, ev []byte) (pass bool, err error) {
	q, err := binlog.ParseStatement(ev, f.out.from)
	if err == nil {
		err = f.endStatement()
	}
	if err != nil {
		return false, err
	}
	begins := func(words string) bool { return bytes.HasPrefix(q.Text, []byte(words)) }
	switch {
	case string(q.Text) == "BEGIN", begins("XA START "):
		f.alone = false
		f.opening.holds = len(f.opening.ends) == 1 && h.Length <= binlog.MaxWhole
	case string(q.Text) == "COMMIT", string(q.Text) == "ROLLBACK", begins("XA COMMIT "), begins("XA ROLLBACK "):
		f.endTransaction()
	case begins("XA END "), rows.IsSavepoint(q.Text):
	default:
		if pass, err = f.statement(h, ev, &q); err == nil && f.alone {
			f.endTransaction()
		}
		return pass, err
	}
	return f.show(*h, ev, &q, verdict{})
}

// statement handles a statement of a client of the source.
func (f *Filter) statement(h *binlog.Header, ev []byte, q *binlog.Query) (pass bool, err error) {
	if err := f.reserve(2*len(q.Text) + tokenMemory*min(len(q.Text), lexer.MaxTokens)); err != nil {
		return false, err
	}
	s := scan.StatementOf(q, f.server)
	v, err := f.cfg.Grants.judge(&s, f.cfg.Harmless)
	if folded := f.cfg.Grants.folded; folded != nil {
		other, otherErr := folded.judge(&s, f.cfg.Harmless)
		if other.hidden != v.hidden || !errors.Is(otherErr, err) {
			return false, ErrCase
		}
	}
	switch {
	case err != nil:
		return false, err
	case v.hidden:
		return false, f.hide(*h)
	// The logins must be where they are in the event, and a client by position needs the event's length.
	case len(v.logins) > 0 && (s.Text != string(q.Text) || f.cfg.ByPosition && h.Type != binlog.TypeQuery):
		return false, ErrUnknown
	}
	return f.show(*h, ev, q, v)
}

// verdict is what the account gets of a statement.
type verdict struct {
	hidden bool
	names  []lexer.TableName // the tables that it names; their databases are not masked
	logins []lexer.Token     // strings that are left out
}

func (g Grants) judge(s *scan.Statement, harmless func() []lexer.TableName) (verdict, error) {
	e, c := s.Effect(), s.Contents()
	visible := false
	switch {
	case e.Kind.ChangesRows() && g.changesOnlyHidden(s, harmless):
	case e.Kind.ChangesRows(), c.Query: // its triggers and functions can change any table
		return verdict{}, ErrStatement
	case c.Unknown:
		return verdict{}, ErrUnknown
	case e.Object == scan.OtherObject, e.Kind == scan.Other:
	case e.Unknown, s.Cut:
		return verdict{}, ErrUnknown
	case slices.ContainsFunc(e.Moves, func(m scan.Move) bool { return g.Rows(m.To) && !g.Rows(m.From) }):
		return verdict{}, ErrMoved
	case e.Kind == scan.Truncate:
		visible = slices.ContainsFunc(e.Tables, g.Rows)
	case e.Object == scan.TableObject:
		visible = slices.ContainsFunc(e.Tables, func(n lexer.TableName) bool { return g.Definitions(n.Schema) })
	case e.Object == scan.DatabaseObject:
		visible = g.Definitions(e.Database)
	default:
		return verdict{}, ErrUnknown
	}
	return verdict{!visible, slices.Concat(e.Tables, c.Like), c.Logins}, nil
}

// changesOnlyHidden reports whether a change in statement format is known to write only a hidden table. Servers
// allow no triggers in the database mysql.
func (g Grants) changesOnlyHidden(s *scan.Statement, harmless func() []lexer.TableName) bool {
	target, ok := s.SoleTarget()
	if !ok || g.Rows(target) {
		return false
	}
	return g.fold(target.Schema) == "mysql" ||
		harmless != nil && slices.ContainsFunc(harmless(), func(n lexer.TableName) bool {
			return g.fold(n.Schema) == g.fold(target.Schema) && g.fold(n.Table) == g.fold(target.Table)
		})
}

// show sends a statement without its logins. Underscores replace the names of hidden databases around it.
func (f *Filter) show(h binlog.Header, ev []byte, q *binlog.Query, v verdict) (pass bool, err error) {
	hidden := func(database []byte) bool {
		return len(database) > 0 && !f.cfg.Grants.Definitions(string(database)) &&
			!slices.ContainsFunc(v.names, func(n lexer.TableName) bool { return n.Schema == string(database) })
	}
	if hidden(q.Schema) {
		h.Flags |= binlog.FlagSuppressUse
	} else if len(v.logins) == 0 && !slices.ContainsFunc(q.Databases(), hidden) {
		return true, nil
	}
	ev = bytes.Clone(ev)
	h.Put(ev)
	own, err := binlog.ParseStatement(ev, f.out.from)
	if err != nil {
		return false, err
	}
	if hidden(own.Schema) {
		fill(own.Schema, '_')
	}
	for _, name := range own.Databases() {
		if hidden(name) {
			fill(name, '_')
		}
	}
	if len(v.logins) == 0 {
		return false, f.out.rewrite(ev, false)
	}
	for _, t := range v.logins {
		fill(own.Text[t.Start:t.End], ' ')
		copy(own.Text[t.Start:], "''")
	}
	return false, f.out.query(h, &own) // the text may have been compressed
}

func fill(b []byte, with byte) {
	for i := range b {
		b[i] = with
	}
}

// hide leaves out a statement. If the statement is a whole transaction, another one must use up its GTID.
func (f *Filter) hide(h binlog.Header) error {
	if !f.alone {
		return nil
	}
	texts := []string{"BEGIN", "COMMIT"} // after a comment, MySQL would leave a gap in its GTIDs
	switch {
	case binlog.IsMariaDB(f.server):
		texts = []string{"# Dummy event"} // clients know these words from MariaDB
	case f.cfg.ByPosition: // one event, which spaces can give any length
		texts = []string{"COMMIT /* hidden */"}
	}
	if !f.cfg.ByPosition {
		h.Length = 0
	}
	h.Flags = binlog.FlagSuppressUse
	for _, text := range texts {
		if err := f.out.query(h, &binlog.Query{Text: []byte(text)}); err != nil {
			return err
		}
	}
	return nil
}
