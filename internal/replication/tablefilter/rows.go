package tablefilter

import (
	"slices"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
)

const (
	// TABLE_MAP and rows events begin with the id of the table in 6 bytes, and flags in 2.
	rowsHead = rows.FlagsAt + 2
	// statementEnd is the flag of the last rows event of a statement. A replica needs it to close the tables.
	statementEnd = 1

	// Limits for the TABLE_MAP events of a statement: their number, and the bytes of the granted ones.
	maxTables = 4096
	maxMaps   = 32 << 20
)

// rowsStatement is a statement in row format: TABLE_MAP events, and then rows events.
type rowsStatement struct {
	tables []mapped
	mixed  bool   // one of them is hidden
	maps   []byte // the TABLE_MAP events of the granted ones
	sent   int    // bytes of maps that the client has got; they wait for the first granted row
	held   []byte // a granted rows event that may turn out to be the client's last one
}

type mapped struct {
	id      uint64
	granted bool
}

func (s *rowsStatement) size() int { return 16*cap(s.tables) + cap(s.maps) + cap(s.held) }

func (s *rowsStatement) reset() {
	if cap(s.maps) > binlog.MaxWhole {
		s.maps = nil
	}
	s.tables, s.mixed, s.maps, s.sent, s.held = s.tables[:0], false, s.maps[:0], 0, s.held[:0]
}

func (s *rowsStatement) find(id uint64) (granted, known bool) {
	for _, t := range slices.Backward(s.tables) {
		if t.id == id {
			return t.granted, true
		}
	}
	return false, rows.NoTable(id)
}

func (f *Filter) tableMap(h *binlog.Header, head []byte) error {
	r := binlog.Reader{Rest: head}
	r.Bytes(rowsHead)
	schema := r.Bytes(r.Uint(1))
	r.Bytes(1)
	table := r.Bytes(r.Uint(1))
	name := lexer.TableName{Schema: string(schema), Table: string(table)}
	s, granted := &f.rows, f.cfg.Grants.Rows(name)
	switch folded := f.cfg.Grants.folded; {
	case r.Bad:
		return tooShort(h)
	case folded != nil && folded.Rows(name) != granted:
		return ErrCase
	case len(s.tables) == maxTables, granted && len(s.maps)+int(h.Length) > maxMaps:
		return ErrUnknown
	case !granted:
		s.mixed = true
	case len(head) < int(h.Length):
		f.wanted = int(h.Length)
		return f.more(head)
	default:
		s.maps = append(s.maps, head...)
	}
	s.tables = append(s.tables, mapped{rows.TableID(head), granted})
	return f.reserve(0)
}

func (f *Filter) rowsEvent(h *binlog.Header, head []byte) (pass bool, err error) {
	if int(h.Length) < rowsHead+f.out.from.Size() {
		return false, tooShort(h)
	}
	s, last := &f.rows, head[rows.FlagsAt]&statementEnd != 0
	granted, known := s.find(rows.TableID(head))
	switch {
	case !known:
		return false, ErrNoMap
	case !granted && last:
		return false, f.endStatement()
	case !granted:
		return false, nil
	}
	if err := f.out.events(s.held); err != nil {
		return false, err
	}
	if err := f.out.events(s.maps[s.sent:]); err != nil {
		return false, err
	}
	s.held, s.sent = s.held[:0], len(s.maps)
	switch {
	case last:
		s.reset()
	case h.Length <= binlog.MaxWhole:
		s.held = append(s.held, head...)
		return false, f.reserve(0)
	case s.mixed: // the event is too long to wait, so further rows become another statement
		s.sent = 0
		return false, f.out.rewrite(head, true)
	}
	return true, nil
}

// endStatement ends the open statement, if there is one, with the rows event that was held back.
func (f *Filter) endStatement() error {
	defer f.rows.reset()
	switch {
	case len(f.rows.held) > 0:
		return f.out.rewrite(f.rows.held, true)
	case f.rows.sent > 0: // servers name all tables before the first row
		return ErrUnknown
	}
	return nil
}
