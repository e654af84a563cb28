package scan

import "kingbus/internal/mysql/lexer"

// Build describes a statement that may create or rebuild the indexes of tables.
type Build struct {
	Tables []lexer.TableName
	// Like has the table whose definition it copies.
	Like []lexer.TableName
	// Fulltext means that it defines a FULLTEXT index, or is too long to tell.
	Fulltext bool
}

// Build returns what the statement may build. The result has no tables for other statements.
func (s *Statement) Build() (b Build) {
	if s.Comment {
		return b
	}
	e := s.Effect()
	if e.Kind.ChangesRows() {
		return b
	}
	p := s.parser(len(s.Text) + 1)
	for p.Accept("SET STATEMENT") {
		p.skipTo("FOR")
	}
	switch {
	case p.Accept("OPTIMIZE TABLE", "OPTIMIZE TABLES"):
		for more := true; more; more = p.AcceptOp(",") {
			p.table()
		}
		b.Tables = p.Tables
	case p.Accept("CREATE TABLE", "CREATE OR REPLACE TABLE"):
		b.Tables, b.Fulltext = e.Tables, s.Cut || p.has("FULLTEXT")
		p.table()
		p.AcceptOp("(")
		if p.Accept("LIKE") {
			b.Like = []lexer.TableName{p.table()}
		}
	case p.IsWord(0, "TRUNCATE", "ALTER"), p.Accept("CREATE", "DROP") && p.has("INDEX"):
		b.Tables, b.Fulltext = e.Tables, s.Cut || p.has("FULLTEXT")
	}
	return b
}
