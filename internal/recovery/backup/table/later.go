package table

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/recovery/search"
	"kingbus/internal/storage/scan"
)

// Later says what has happened to the tables of a database since the moment of the restore. A table at the source
// can have the name of a requested one, and none of its rows.
type Later struct {
	// Incomplete means that the binlog may not show everything.
	Incomplete bool

	// tables has the GTID that has last replaced a table, or "" if a restore has created it. The key is the
	// temporary name of the table.
	tables map[string]string
	// database is the GTID of the last DROP DATABASE. It counts for all other tables.
	database string
	moment   string // the flag that names the moment, after a space
}

// FindLater reads the DDL after the end of a plan. Only the restore of a database under its own name needs that.
func (r Request) FindLater(ctx context.Context, find Search, plan restore.Plan) (Later, error) {
	l := Later{tables: map[string]string{}}
	if !r.database() || r.beside() || plan.Next == nil {
		return l, nil
	}
	l.moment = " --before-gtid " + plan.Next.GTID
	filter := definitions(r.From)
	filter.Since = plan.Next.Committed.Add(-longestDrop) // MariaDB logs when a statement began
	// A match names only some tables of a long RENAME. But each copy has its CREATE in the same connection.
	renames := map[uint32]bool{}
	err := find.recent(ctx, search.Request{Filter: filter}, func(line search.Line) error {
		m := line.Match
		l.Incomplete = l.Incomplete || line.Note != nil && line.Note.Incomplete
		if m == nil || m.Abandoned {
			return nil
		}
		if plan.End.After(m.Position) {
			return errFound
		}
		for _, s := range m.Statements {
			l.note(r, m, s, renames)
		}
		if m.GTID == plan.Next.GTID { // older files do not matter, and may be corrupt
			return errFound
		}
		return nil
	})
	if err != nil && !errors.Is(err, errFound) {
		return l, fmt.Errorf("search for later changes of %s: %w", r.From, err)
	}
	return l, nil
}

// note takes a statement. It gets the newest one first.
func (l *Later) note(r Request, m *search.Match, s search.Statement, renames map[uint32]bool) {
	all, database := drops(s.Text)
	creates := begins(s.Text, "CREATE TABLE") && !begins(s.Text, "CREATE TABLE IF NOT EXISTS")
	l.Incomplete = l.Incomplete || all && m.More
	for _, name := range s.Tables {
		if r.ignoresCase {
			name = strings.ToLower(name)
		}
		name, own := strings.CutPrefix(name, r.From.Schema+".")
		key, id := temporaryName(name), cmp.Or(m.GTID, m.Position.String())
		switch {
		case !own || l.database != "":
			continue
		case database:
			l.database = id
			continue
		case isTemporary(name) && creates && renames[m.Connection]:
			key, id = name, ""
		case isTemporary(name):
			renames[m.Connection] = renames[m.Connection] || begins(s.Text, "RENAME")
			continue
		case !all && !creates:
			continue
		}
		if _, known := l.tables[key]; !known {
			l.tables[key] = id
		}
	}
}

// of returns the GTID that has replaced a table, or "". restored means that an earlier restore has created it.
func (l *Later) of(table string) (replaced string, restored bool) {
	if id, known := l.tables[temporaryName(table)]; known {
		return id, id == ""
	}
	return l.database, false
}

// begins reports whether a statement begins with one of some phrases.
func begins(statement string, phrases ...string) bool {
	const head = 8 // tokens
	c := lexer.Cursor{Tokens: append(lexer.Dialect{}.Tokens(statement, head), lexer.Token{})}
	return c.Accept(phrases...)
}

// definitions returns a filter for the DDL of a table or a database.
func definitions(n lexer.TableName) search.Filter {
	return search.Filter{Tables: []string{n.Quoted()}, Kinds: []string{string(scan.DDL), string(scan.Truncate)}}
}

// keep judges a requested table or view whose name the source has. had and has are its rows in TABLES.
func (p *Plan) keep(old, now *session, n lexer.TableName, had, has map[string]string) {
	p.Existing = append(p.Existing, n.String())
	replaced, restored := p.later.of(n.Table)
	if had["TABLE_TYPE"] == "VIEW" {
		if replaced != "" {
			p.compareProgram(now, readProgram(old, "VIEW", n))
		}
		return
	}
	if restored || !storesRows(had["ENGINE"]) {
		return
	}
	way := "This restores them beside it: kingbus restore table " + input.Shell(n.String()) + " " +
		Request{From: n, To: n}.example() + p.later.moment
	switch empty := old.isEmpty(n); {
	case empty && replaced != "":
		p.doubt("kept", "%s had no rows, but %s has replaced it. It may have another definition now", n, replaced)
	case empty:
	case replaced != "":
		p.miss("the rows of %s, because %s has removed them, and the table exists now. %s", n, replaced, way)
	case has["TABLE_TYPE"] == "VIEW":
		p.doubt("kept", "%s was a table with rows, and is a view now. %s", n, way)
	case now.isEmpty(n) && p.later.Incomplete:
		p.miss("the rows of %s, because the table exists, and is empty. %s", n, way)
	case now.isEmpty(n):
		p.doubt("kept", "%s had rows, and stays empty, because it exists. %s", n, way)
	case p.later.Incomplete:
		p.doubt("kept", "it is unknown whether the tables that %s still has were dropped and created again since the "+
			"moment. --as restores their rows beside them", p.request.To)
	}
	if replaced != "" {
		for _, row := range triggersOf(old, n) {
			if trigger := row["TRIGGER_NAME"]; !p.isTaken("TRIGGER", trigger) {
				name := lexer.TableName{Schema: n.Schema, Table: trigger}
				p.leave(readProgram(old, "TRIGGER", name), "its table was replaced")
			}
		}
	}
}

// isEmpty reports whether a table is known to have no rows.
func (s *session) isEmpty(n lexer.TableName) bool {
	if s.err != nil {
		return false
	}
	empty := s.row("SELECT 1 FROM "+n.Quoted()+" LIMIT 1") == nil && s.err == nil
	if wire.Alive(s.err) { // a table that is only kept must not end the restore
		s.err = nil
	}
	return empty
}

// compareProgram judges a view, a routine or an event that was created again since the moment.
func (p *Plan) compareProgram(now *session, had Program) {
	s := *now
	if has := readProgram(&s, strings.ToUpper(had.Kind), had.name); has.create != had.create {
		p.doubt("kept", "the %s exists, and may have another definition than at that moment", had)
		p.byHand = append(p.byHand, had)
	}
}
