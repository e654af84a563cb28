package table

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/recovery/restore"
)

// Selection is the part of a server on which the restore of some tables depends. A replay that keeps this part
// current can leave out the rest.
type Selection struct {
	// Tables need their rows: the requested tables, their ancestors by foreign key, their sequences, and the
	// tables with their stopwords.
	Tables []lexer.TableName
	// Related are the other objects whose definitions the review reads. Some of them may not exist.
	Related []lexer.TableName
	// Obstacle says why rows events alone may give other rows than replication, or is "".
	Obstacle string

	ignoresCase     bool
	kept, sequences map[lexer.TableName]bool
	// keys has the foreign keys into each database of Tables, and children the definitions of the tables that
	// refer to a requested one. Both are from before Detach.
	keys     map[string][]schema.ForeignKey
	children map[lexer.TableName]string
}

// Tables returns the requested tables. A name without a table means the whole database.
func (r Request) Tables() (names []lexer.TableName) {
	for _, n := range r.each(r.From) {
		if !slices.Contains(r.excluded, n) {
			names = append(names, n)
		}
	}
	return names
}

// Select reads the Selection for some tables from a restored server. It changes only variables.
func Select(ctx context.Context, restored mysqlctl.Conn, tables []lexer.TableName) (*Selection, error) {
	s := &session{ctx: ctx, c: restored}
	variables := s.open()
	sel := &Selection{
		ignoresCase: variables["lower_case_table_names"] != "0", kept: map[lexer.TableName]bool{},
		sequences: map[lexer.TableName]bool{}, keys: map[string][]schema.ForeignKey{},
		children: map[lexer.TableName]string{},
	}
	for _, n := range tables {
		sel.keep(n)
	}
	wanted := maps.Clone(sel.kept)
	for i := 0; i < len(sel.Tables) && s.err == nil; i++ { // the list grows
		sel.examine(s, sel.Tables[i], wanted[sel.Tables[i]])
	}
	sel.noteKeys(s, wanted)
	sel.notePrograms(s, wanted)
	if mode := variables["slave_run_triggers_for_rbr"]; mode != "" && mode != "NO" {
		sel.refuse("the backed-up server runs triggers for rows events (slave_run_triggers_for_rbr)")
	}
	if s.err != nil {
		return nil, s.err
	}
	xids, _, err := restored.PreparedXA(ctx)
	if len(xids) > 0 { // Detach could wait for its locks for ever
		sel.refuse("the backup has a prepared XA transaction")
	}
	return sel, err
}

// stored returns a name as the server stores it.
func (sel *Selection) stored(n lexer.TableName) lexer.TableName {
	if sel.ignoresCase {
		return lexer.TableName{Schema: strings.ToLower(n.Schema), Table: strings.ToLower(n.Table)}
	}
	return n
}

// Has reports whether a table is among Tables.
func (sel *Selection) Has(n lexer.TableName) bool { return sel.kept[sel.stored(n)] }

// IsSequence reports whether one of Tables is a sequence.
func (sel *Selection) IsSequence(n lexer.TableName) bool { return sel.sequences[sel.stored(n)] }

func (sel *Selection) keep(n lexer.TableName) {
	if n = sel.stored(n); !sel.kept[n] {
		sel.kept[n], sel.Tables = true, append(sel.Tables, n)
	}
}

func (sel *Selection) refuse(format string, args ...any) {
	sel.Obstacle = cmp.Or(sel.Obstacle, fmt.Sprintf(format, args...))
}

// examine judges a table, and keeps the tables that it needs.
func (sel *Selection) examine(s *session, n lexer.TableName, wanted bool) {
	def, err := schema.ReadColumns(s.ctx, s.c, n.Schema, n.Table)
	if errors.Is(err, schema.ErrNotFound) {
		// A parent can be missing. But the server also hides a table that it cannot open.
		if wanted || len(s.aboutTable("TABLES", n)) > 0 {
			sel.refuse("the backup has no ordinary table %s", n.Quoted())
		}
		return
	}
	if s.err = err; err != nil {
		return
	}
	sel.sequences[n] = def.Sequence
	for _, k := range def.Parents {
		sel.keep(k.Parent())
	}
	create := s.showCreate(n)
	elements, _, parsed := splitDefinition(create)
	t := &Table{definition: def}
	(&Plan{zone: utc}).postponeZoned(t, elements, false)
	switch {
	case def.Engine != "InnoDB":
		sel.refuse("%s has the engine %s instead of InnoDB", n.Quoted(), def.Engine)
		return
	case def.Versioned:
		sel.refuse("%s is system-versioned", n.Quoted())
	case !parsed:
		sel.refuse("kingbus cannot parse the definition of %s", n.Quoted())
	case t.zoned.stored || t.zoned.index || t.zoned.check:
		sel.refuse("a generated column, an index or a check of %s depends on the time zone", n.Quoted())
	}
	c := lexer.Cursor{Tokens: append(lexer.Dialect{}.Tokens(create, len(create)), lexer.Token{})}
	for ; c.Tok().Kind != lexer.EOF && c.Tok().Kind != lexer.Bad; c.Next() {
		if c.IsWord(0, "NEXTVAL", "LASTVAL", "SETVAL") && c.IsOp(1, "(") {
			c.At += 2
			sequence, _, _ := nextName(&c, n.Schema)
			sel.keep(sequence)
		}
	}
	if wanted && slices.ContainsFunc(elements, element.isFulltext) {
		if list := s.fulltextConfig(n)["stopword_table_name"]; list != "" {
			sel.keep(s.fromInnoDB(list))
		}
	}
}

// noteKeys notes the foreign keys that Detach drops, as the review needs them.
func (sel *Selection) noteKeys(s *session, wanted map[lexer.TableName]bool) {
	for _, n := range sel.Tables {
		if _, known := sel.keys[n.Schema]; known {
			continue
		}
		sel.keys[n.Schema] = keysInto(s, n.Schema)
		for _, k := range sel.keys[n.Schema] {
			child, parent := k.Child(), k.Parent()
			if wanted[sel.stored(parent)] && sel.children[child] == "" {
				sel.children[child], sel.Related = s.showCreate(child), append(sel.Related, child)
			}
		}
	}
}

// notePrograms adds to Related the programs that use a requested table or belong to it, and all that those use.
// DDL of a table can drop a trigger, or break a view.
func (sel *Selection) notePrograms(s *session, wanted map[lexer.TableName]bool) {
	type program struct {
		name  lexer.TableName
		view  bool
		names map[lexer.TableName]bool // it has the table of a trigger, too
	}
	var left []program
	for _, v := range programViews {
		for _, row := range s.rows(fmt.Sprintf("SELECT * FROM information_schema.%s WHERE %s NOT IN %s", v.view,
			v.schema, instance.SystemSchemas)) {
			p := program{lexer.TableName{Schema: row[v.schema], Table: row[v.name]}, v.kind == "VIEW", nil}
			p.names = namesIn(row[v.body], p.name.Schema, sel.ignoresCase)
			if table := row["EVENT_OBJECT_TABLE"]; table != "" {
				p.names[lexer.TableName{Schema: p.name.Schema, Table: table}] = true
			}
			left = append(left, p)
		}
	}
	related := map[lexer.TableName]bool{}
	isWanted := func(n lexer.TableName) bool { return wanted[n] }
	for before := -1; before != len(left); {
		before = len(left)
		left = slices.DeleteFunc(left, func(p program) bool {
			if !related[p.name] && !slices.ContainsFunc(sorted(p.names), isWanted) {
				return false
			}
			maps.Copy(related, p.names)
			related[p.name] = true
			if p.view { // it works only with the privileges of its definer
				related[restore.Accounts] = true
			}
			return true
		})
	}
	sel.Related = append(sel.Related, sorted(related)...)
}

// Detach drops the foreign keys with which other tables refer to Tables. Those tables keep their old rows, so their
// keys would refuse the deletion of a parent.
func (sel *Selection) Detach(ctx context.Context, restored mysqlctl.Conn) error {
	s := &session{ctx: ctx, c: restored}
	s.open()
	s.exec("SET sql_log_bin = 0")
	for _, keys := range sel.keys {
		for _, k := range keys {
			child, parent := k.Child(), k.Parent()
			if sel.Has(parent) && !sel.Has(child) {
				s.exec("ALTER TABLE " + child.Quoted() + " DROP FOREIGN KEY " + lexer.QuoteName(k.Name))
			}
		}
	}
	return s.err
}

// oldKeys returns the foreign keys into the requested database at the moment of the restore.
func (r review) oldKeys() []schema.ForeignKey {
	database := r.request.From.Schema
	if sel := r.request.Selection; sel != nil {
		return slices.Clone(sel.keys[sel.stored(lexer.TableName{Schema: database}).Schema])
	}
	return keysInto(r.old.session, database)
}

// oldChild returns the definition that the child of a requested table had at the moment of the restore.
func (r review) oldChild(n lexer.TableName) string {
	if sel := r.request.Selection; sel != nil {
		return sel.children[n]
	}
	return r.old.showCreate(n)
}
