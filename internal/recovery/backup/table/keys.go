package table

import (
	"slices"

	"kingbus/internal/mysql/lexer"
)

// linkKeys lets the foreign keys among the restored tables refer to the temporary names, which RENAME TABLE then
// replaces. If one statement renames a child and gives its missing parent a name, MySQL does not connect the two
// until its next restart. The parent's rows could then be deleted without a check or a cascade.
func (p *Plan) linkKeys() {
	for _, t := range p.Tables {
		for i, key := range t.addKeys {
			parent, start, end := parentOf(key, t.from.Schema)
			if at := slices.IndexFunc(p.Tables, func(t *Table) bool { return t.from == parent }); at >= 0 {
				t.addKeys[i] = key[:start] + p.Tables[at].temporary.quoted() + key[end:]
			}
		}
	}
}

// parentOf returns the parent of a foreign key in a database, and where its name begins and ends.
func parentOf(key, database string) (parent Name, start, end int) {
	c := lexer.Cursor{Tokens: lexer.Dialect{}.Tokens(key, len(key))}
	for c.Tok().Kind != lexer.EOF && c.Tok().Kind != lexer.Bad && !c.Accept("REFERENCES") {
		c.Next()
	}
	first := c.Next()
	if !c.AcceptOp(".") {
		return Name{database, first.Text}, first.Start, first.End
	}
	return Name{first.Text, c.Tok().Text}, first.Start, c.Tok().End
}
