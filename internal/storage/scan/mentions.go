package scan

import (
	"slices"
	"unicode/utf8"

	"kingbus/internal/mysql/lexer"
)

// Mentions returns each name in DDL that may be that of a table, such as the parent of a foreign key. It also
// returns columns and keywords, because it does not parse the statement. ok is false if names may be missing.
func (s *Statement) Mentions() (names []lexer.TableName, ok bool) {
	if s.Cut || !utf8.ValidString(s.Text) {
		return nil, false
	}
	schemas := []string{s.Schema}
	for _, n := range s.Effect().Tables { // a server looks for a parent in the database of the child
		if !slices.Contains(schemas, n.Schema) {
			schemas = append(schemas, n.Schema)
		}
	}
	tokens := s.whole().Tokens
	for i, t := range tokens {
		if !isName(t) {
			continue
		}
		if i > 1 && tokens[i-1].Kind == lexer.Op && tokens[i-1].Text == "." {
			names = append(names, lexer.TableName{Schema: tokens[i-2].Text, Table: t.Text})
			if tokens[i-2].Kind == lexer.Quoted { // another word may be a keyword, as in REFERENCES .t
				continue
			}
		}
		for _, schema := range schemas {
			names = append(names, lexer.TableName{Schema: schema, Table: t.Text})
		}
	}
	return names, true
}
