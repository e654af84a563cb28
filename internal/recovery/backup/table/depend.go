package table

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/wire"
)

// The restored objects work only together with others. This file looks at those that they use, and at those that
// use them. It goes by the names in definitions, so it does not see statements that a routine builds from strings.

// object is a table or a program.
type object struct {
	kind string // as in SHOW CREATE. A view is also a TABLE
	lexer.TableName
}

// programViews has the views of information_schema that list programs, with their columns.
var programViews = []struct{ view, schema, name, body, kind string }{
	{"VIEWS", "TABLE_SCHEMA", "TABLE_NAME", "VIEW_DEFINITION", "VIEW"},
	{"ROUTINES", "ROUTINE_SCHEMA", "ROUTINE_NAME", "ROUTINE_DEFINITION", ""},
	{"TRIGGERS", "TRIGGER_SCHEMA", "TRIGGER_NAME", "ACTION_STATEMENT", "TRIGGER"},
	{"EVENTS", "EVENT_SCHEMA", "EVENT_NAME", "EVENT_DEFINITION", "EVENT"},
}

// catalogue lists the objects of a server. It reads each database once.
type catalogue struct {
	*session
	databases map[string]map[object]bool
	// planned are the objects that the restore is about to give the server.
	planned map[object]bool
}

func (c catalogue) has(o object) bool {
	if c.databases[o.Schema] == nil {
		all := map[object]bool{}
		for name := range c.tables(o.Schema) {
			all[object{"TABLE", lexer.TableName{Schema: o.Schema, Table: name}}] = true
		}
		for _, v := range programViews {
			for _, row := range c.about(v.view, v.schema, o.Schema, "") {
				n := lexer.TableName{Schema: o.Schema, Table: row[v.name]}
				all[object{cmp.Or(v.kind, row["ROUTINE_TYPE"]), n}] = true
			}
		}
		c.databases[o.Schema] = all
	}
	return c.databases[o.Schema][o] || c.planned[o]
}

// namesIn returns all that may be the name of a table or a routine in a program of a database.
func namesIn(body, database string, ignoreCase bool) map[lexer.TableName]bool {
	names := map[lexer.TableName]bool{}
	tokens := lexer.Dialect{}.Tokens(body, len(body))
	for i, t := range tokens {
		if t.Kind != lexer.Word && t.Kind != lexer.Quoted && (t.Kind != lexer.String || body[t.Start] != '"') {
			continue
		}
		n := lexer.TableName{Schema: database, Table: t.Text}
		if i > 1 && tokens[i-1].Kind == lexer.Op && tokens[i-1].Text == "." {
			n.Schema = tokens[i-2].Text
		}
		names[n] = true
		if ignoreCase {
			names[lexer.TableName{Schema: strings.ToLower(n.Schema), Table: strings.ToLower(n.Table)}] = true
		}
	}
	return names
}

func sorted(names map[lexer.TableName]bool) []lexer.TableName {
	return slices.SortedFunc(maps.Keys(names), func(a, b lexer.TableName) int {
		return cmp.Compare(a.String(), b.String())
	})
}

// review compares the surroundings of the restored objects with those of the moment.
type review struct {
	*Plan
	old, now catalogue
	// existed has the databases of the restored server. created has the new tables, views and routines.
	existed map[string]bool
	created map[lexer.TableName]bool
}

const unseen = "The source lacks it, or the account cannot see it"

// review adds the doubts about the filled copies, before they get their names. It does not fail, so that the copies
// are kept.
func (p *Plan) review(old, now session, progress Progress) {
	r := review{
		p, catalogue{&old, map[string]map[object]bool{}, nil},
		catalogue{&now, map[string]map[object]bool{}, map[object]bool{}},
		map[string]bool{}, map[lexer.TableName]bool{},
	}
	progress("comparing the definitions, and looking at related objects", 0, 0)
	now.exec(p.sessionOf(nil))
	now.setZone(utc) // like the restored server
	programs := p.allPrograms()
	for _, program := range programs {
		r.now.planned[object{strings.ToUpper(program.Kind), program.name}] = true
		if program.Kind == "view" {
			r.now.planned[object{"TABLE", program.name}] = true
		}
	}
	for _, program := range p.Programs {
		r.created[program.name] = program.Kind != "event"
	}
	for _, t := range p.Tables {
		p.compareDefinition(&old, &now, t)
		r.created[t.to], r.now.planned[object{"TABLE", t.to}] = true, true
	}
	if !p.request.beside() {
		for _, row := range old.rows("SELECT SCHEMA_NAME AS n FROM information_schema.SCHEMATA WHERE SCHEMA_NAME " +
			"NOT IN " + instance.SystemSchemas) {
			r.existed[row["n"]] = true
		}
		for _, program := range programs {
			r.used(program)
		}
		r.users()
		r.keys(progress)
	}
	if err := cmp.Or(old.err, now.err); err != nil {
		p.doubt("dependency", "it is unknown whether the restored objects fit the others: %v", err)
	}
}

// used looks at what a restored program uses.
func (r review) used(program Program) {
	names := namesIn(program.create, program.name.Schema, r.request.ignoresCase)
	words := map[string]bool{}
	for n := range names {
		words[strings.ToLower(n.Table)] = true
	}
	for _, n := range sorted(names) {
		for _, kind := range []string{"TABLE", "FUNCTION", "PROCEDURE"} {
			switch o := (object{kind, n}); {
			case !r.existed[n.Schema] || !r.old.has(o):
			case !r.now.has(o):
				r.doubt("dependency", "the %s names the %s %s. %s", program, strings.ToLower(kind), n, unseen)
			case kind == "TABLE" && !r.created[n]:
				has := r.now.columnNames(n)
				lost := slices.DeleteFunc(r.old.columnNames(n), func(c string) bool {
					return !words[c] || slices.Contains(has, c)
				})
				if len(lost) > 0 && r.now.err == nil {
					r.doubt("dependency", "the %s names columns that %s has no more: %s", program, n,
						input.Some(lost, 5))
				}
			}
		}
	}
	if program.Kind == "view" {
		r.noteView(program.name)
	}
}

// columnNames returns the columns of a table in lower case.
func (s *session) columnNames(n lexer.TableName) (names []string) {
	for _, row := range s.aboutTable("COLUMNS", n) {
		names = append(names, strings.ToLower(row["COLUMN_NAME"]))
	}
	return names
}

// tryView returns the error with which the server refuses to read a view.
func (s session) tryView(n lexer.TableName) error {
	s.rows("SELECT 1 FROM " + n.Quoted() + " WHERE FALSE")
	if wire.Alive(s.err) {
		return s.err
	}
	return nil
}

// noteView notes a view that worked at the moment of the restore. It can be tried when its tables have their names.
func (r review) noteView(n lexer.TableName) {
	if r.old.tryView(n) == nil {
		r.views = append(r.views, n)
	}
}

// users looks at the programs that have used a restored object, in any database.
func (r review) users() {
	database := r.request.From.Schema
	for _, v := range programViews {
		for _, row := range r.old.rows(fmt.Sprintf("SELECT * FROM information_schema.%s WHERE %s NOT IN %s AND "+
			"(%[2]s = %[4]s OR INSTR(LOWER(%[5]s), LOWER(%[4]s))) ORDER BY %[2]s, %[6]s", v.view, v.schema,
			instance.SystemSchemas, instance.Literal(database), v.body, v.name)) {
			o := object{cmp.Or(v.kind, row["ROUTINE_TYPE"]), lexer.TableName{Schema: row[v.schema], Table: row[v.name]}}
			names := sorted(namesIn(row[v.body], o.Schema, r.request.ignoresCase))
			i := slices.IndexFunc(names, func(n lexer.TableName) bool { return r.created[n] })
			noted := func(p Program) bool { return p.name == o.TableName && strings.EqualFold(p.Kind, o.kind) }
			switch {
			case i < 0 || slices.ContainsFunc(r.byHand, noted):
			case !r.now.has(o):
				program := readProgram(r.old.session, o.kind, o.TableName)
				r.doubt("dependency", "the %s has used %s. %s", program, names[i], unseen)
				r.byHand = append(r.byHand, program)
			case o.kind == "VIEW" && !r.created[o.TableName]:
				r.noteView(o.TableName)
			}
		}
	}
}
