package table

import (
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/schema"
)

// ownSequences returns a column of a copy, with the copies of its sequences. An INSERT into the copy must not take
// numbers from the original. So the column loses its default if a sequence is not copied.
func (p *Plan) ownSequences(t *Table, of schema.Column, column string) string {
	c := lexer.Cursor{Tokens: lexer.Dialect{}.Tokens(column, len(column))}
	name, r := of.Name, p.request
	text, done, start, depth, foreign := "", 0, -1, 0, false
	for c.Tok().Kind != lexer.EOF && c.Tok().Kind != lexer.Bad {
		switch at := c.Tok(); {
		case start < 0 && c.Accept("DEFAULT"):
			start = at.Start
		case start >= 0 && c.IsWord(0, "NEXTVAL", "LASTVAL", "SETVAL") && c.IsOp(1, "("):
			c.At += 2
			depth++
			sequence, from, to := nextName(&c, t.from.Schema)
			foreign = foreign || !r.includes(sequence)
			text, done = text+column[done:from]+lexer.TableName{Schema: r.To.Schema, Table: sequence.Table}.Quoted(), to
		case c.AcceptOp("("):
			depth++
		case c.AcceptOp(")"):
			depth--
			if depth == 0 && foreign {
				p.warn("the column %s of %s loses its default, which uses a sequence of the original", name, t.to)
				t.otherDefaults = append(t.otherDefaults, name)
				if of.Invisible && !of.Nullable { // such a column must have one
					return column[:start] + "DEFAULT 0" + column[at.End:]
				}
				return column[:start] + column[at.End:]
			}
		default:
			c.Next()
		}
	}
	if done > 0 {
		t.otherDefaults = append(t.otherDefaults, name)
	}
	return text + column[done:]
}
