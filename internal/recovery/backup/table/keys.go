package table

import (
	"errors"
	"slices"

	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/mysql/wire"
)

// linkKeys lets the foreign keys among the restored tables refer to the temporary names, which RENAME TABLE then
// replaces. If one statement renames a child and gives its missing parent a name, MySQL does not connect the two
// until its next restart. The parent's rows could then be deleted without a check or a cascade.
func (p *Plan) linkKeys() {
	for _, t := range p.Tables {
		for i, key := range t.addKeys {
			parent, start, end := parentOf(key, t.from.Schema)
			together := func(o *Table) bool { return o.from == parent && o.first == t.first }
			if at := slices.IndexFunc(p.Tables, together); at >= 0 {
				t.addKeys[i] = key[:start] + p.Tables[at].temporary.Quoted() + key[end:]
			}
		}
	}
}

// parentOf returns the parent of a foreign key in a database, and where its name begins and ends.
func parentOf(key, database string) (parent lexer.TableName, start, end int) {
	c := lexer.Cursor{Tokens: lexer.Dialect{}.Tokens(key, len(key))}
	for c.Tok().Kind != lexer.EOF && c.Tok().Kind != lexer.Bad && !c.Accept("REFERENCES") {
		c.Next()
	}
	return nextName(&c, database)
}

// nextName reads the name of a table, and returns where it begins and ends. database is the default.
func nextName(c *lexer.Cursor, database string) (n lexer.TableName, start, end int) {
	first := c.Next()
	if !c.AcceptOp(".") {
		return lexer.TableName{Schema: database, Table: first.Text}, first.Start, first.End
	}
	return lexer.TableName{Schema: first.Text, Table: c.Tok().Text}, first.Start, c.Tok().End
}

// keysInto returns the foreign keys whose parents are in a database.
func keysInto(s *session, database string) (keys []schema.ForeignKey) {
	for _, row := range s.about("KEY_COLUMN_USAGE", "REFERENCED_TABLE_SCHEMA", database,
		"ORDER BY BINARY TABLE_SCHEMA, BINARY TABLE_NAME, CONSTRAINT_NAME, ORDINAL_POSITION") {
		if row["ORDINAL_POSITION"] == "1" || len(keys) == 0 {
			keys = append(keys, schema.ForeignKey{
				Name: row["CONSTRAINT_NAME"], Schema: row["TABLE_SCHEMA"], Table: row["TABLE_NAME"],
				ParentSchema: database, ParentTable: row["REFERENCED_TABLE_NAME"],
			})
		}
		k := &keys[len(keys)-1]
		k.Columns = append(k.Columns, row["COLUMN_NAME"])
		k.ParentColumns = append(k.ParentColumns, row["REFERENCED_COLUMN_NAME"])
	}
	return keys
}

// keys looks at the parents of the restored tables, and at their children that were not restored.
func (r review) keys(progress Progress) {
	for _, t := range r.Tables {
		for _, k := range t.parents() {
			progress("checking the foreign keys of "+t.As, 0, 0)
			r.findOrphans(*r.now.session, k)
		}
	}
	inner := func(k schema.ForeignKey) bool {
		return r.created[k.Child()] || !r.created[k.Parent()]
	}
	has := slices.DeleteFunc(keysInto(r.now.session, r.request.From.Schema), inner)
	for _, k := range has {
		progress("checking the foreign keys of "+k.Child().String(), 0, 0)
		r.findOrphans(*r.now.session, k)
	}
	for _, k := range slices.DeleteFunc(r.oldKeys(), inner) {
		child, parent := k.Child(), k.Parent()
		remains := slices.ContainsFunc(has, func(now schema.ForeignKey) bool {
			return now.Child() == child && now.ParentTable == k.ParentTable &&
				slices.Equal(now.Columns, k.Columns)
		})
		switch {
		case remains || r.now.err != nil:
		case !r.now.has(object{"TABLE", child}):
			r.doubt("dependency", "the table %s has referred to %s. %s", child, parent, unseen)
		default:
			r.doubt("dependency", "%s had the foreign key %s to %s. %s", child, k.Name, parent, unseen)
			r.leaveKey(child, k.Name)
		}
	}
}

// leaveKey adds a foreign key of the moment to the script.
func (r review) leaveKey(child lexer.TableName, name string) {
	elements, _, _ := splitDefinition(r.oldChild(child))
	for _, e := range elements {
		if e.kind == foreignKey && e.name == name {
			r.byHand = append(r.byHand, Program{
				Kind:   "foreign key",
				Name:   name,
				name:   child,
				create: "ALTER TABLE " + child.Quoted() + " ADD " + e.text,
			})
		}
	}
}

// findOrphans finds rows without their parents. One of the two tables has changed since the moment of the restore.
func (p *Plan) findOrphans(s session, k schema.ForeignKey) {
	const noTable = 1146
	if s.err != nil {
		return
	}
	child, parent := k.Child(), k.Parent()
	orphans, ofCopies := k.Orphans(child, parent), k.Orphans(p.current(child), p.current(parent))
	p.onCopies = append(p.onCopies, orphans, ofCopies)
	switch n := s.row("SELECT COUNT(*) AS n" + ofCopies)["n"]; {
	case wire.IsCode(s.err, noTable):
		p.doubt("dependency", "%s refuses new rows, because the source lacks its parent %s. Restore that table, too",
			child, parent)
	case s.err != nil:
		p.doubt("orphans", "it is unknown whether the rows of %s have their parents in %s: %v", child, parent,
			errors.Unwrap(s.err))
	case n != "0":
		p.doubt("orphans", "rows of %s without their parent in %s: %s. This lists them: SELECT *%s", child, parent, n,
			orphans)
	}
}
