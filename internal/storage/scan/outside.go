package scan

import (
	"bytes"
	"strings"

	"kingbus/internal/mysql/lexer"
)

// MayUseFiles is a cheap test of a statement's text. If it is false, so are both results of Statement.UsesFiles.
func MayUseFiles(text []byte) bool {
	if len(text) < len("ALTER TABLE t") || strings.IndexByte("IiUuDdRrX", text[0]) >= 0 { // changes of rows, and XA
		return false
	}
	upper := bytes.ToUpper(text)
	return bytes.Contains(upper, []byte("TABLESPACE")) || bytes.Contains(upper, []byte("DIRECTORY"))
}

// UsesFiles reports whether the statement imports a file from the server's disk, and whether it chooses the
// directory of a new file.
func (s *Statement) UsesFiles() (imports, places bool) {
	p := s.whole()
	for p.Accept("SET STATEMENT") {
		p.skipTo("FOR")
	}
	if !p.Accept("ALTER TABLE", "ALTER ONLINE TABLE", "ALTER IGNORE TABLE", "ALTER ONLINE IGNORE TABLE",
		"CREATE TABLE", "CREATE TABLESPACE", "CREATE UNDO TABLESPACE") {
		return false, false
	}
	p.Accept("IF EXISTS", "IF NOT EXISTS")
	p.table()
	imports = p.imports()
	for ; p.more() && !places; p.Next() {
		if p.Accept("DATA DIRECTORY", "ADD DATAFILE") {
			places = p.IsOp(0, "=") || p.Tok().Kind == lexer.String && strings.Contains(p.Tok().Text, "/")
		}
	}
	return imports, places
}

// imports reports whether the rest of an ALTER TABLE imports a tablespace.
func (p parser) imports() bool { return p.has("IMPORT TABLESPACE", "IMPORT PARTITION") }
