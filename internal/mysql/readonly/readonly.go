// Package readonly decides which statements kingbus may forward to a MySQL server: those that only
// read. [Parse] knows MySQL's whole grammar of queries, but evaluates nothing.
//
// It has a rule for each word that it accepts, and refuses all others. kingbus does not forward the
// client's text, but the tokens that Parse has read, without comments. So the server cannot find
// anything in the text that kingbus has not checked, such as a version comment.
//
// Tests compare the package with real servers: they ask MySQL for its own tokens of statements with
// random changes, and run all forwarded statements with all privileges.
package readonly

import (
	"slices"
	"strings"
	"unicode/utf8"

	"kingbus/internal/mysql/lexer"
)

// maxDepth limits the nesting of a statement; error 1436 if exceeded.
const maxDepth = 150

// Kind is the effect of a statement that may be forwarded.
type Kind uint8

// The kinds.
const (
	Definitions Kind = iota // reads definitions of tables, or no table at all
	Data                    // reads rows
	Transaction             // begins, marks or ends a transaction; reads nothing
	Lock                    // stops writes at the server, or makes them wait
	Unlock                  // releases such a lock
)

// Statement is a statement that may be forwarded.
type Statement struct {
	Text     string // the text to send: one statement, without comments and semicolon
	Kind     Kind
	Snapshot bool // START TRANSACTION WITH CONSISTENT SNAPSHOT
	Tables   bool // reads tables or definitions, and not only expressions
	// Histograms means that it reads information_schema.COLUMN_STATISTICS.
	Histograms      bool
	Schemas         []string // databases whose definitions or rows it reads, as written; without information_schema
	Params          int      // number of placeholders (?)
	UserVariables   []string // names of the @variables that it reads, in lower case
	SystemVariables []string // names of the @@variables that it reads, in lower case
	RowTables       []string // tables whose rows it reads, each as DATABASE.TABLE
	Limits          []string // limits that the client has set for it, each as name=number; only for MariaDB
}

// Limited returns the text with the limits. It is only for statements that read data or definitions,
// which can take long.
func (s Statement) Limited() string {
	if len(s.Limits) == 0 || s.Kind != Data && s.Kind != Definitions {
		return s.Text
	}
	return "SET STATEMENT " + strings.Join(s.Limits, ", ") + " FOR " + s.Text
}

// Parse returns the statement if it only reads and may be forwarded. Otherwise, the error is a
// *lexer.Error: 1064 for a syntax error, and 1235 for a part that kingbus does not forward, with
// the reason.
func Parse(text string, d lexer.Dialect) (Statement, error) {
	if err := checkCharset(text, d.Charset); err != nil {
		return Statement{}, err
	}
	r := &reader{Cursor: lexer.Cursor{Text: text}, dialect: d}
	r.Tokens = d.Tokens(text, lexer.MaxTokens)
	if len(r.Tokens) > lexer.MaxTokens {
		return Statement{}, lexer.NotSupported("statements with so many words")
	}
	if err := checkNames(r.Tokens, d.Charset); err != nil {
		return Statement{}, err
	}
	tokens := r.Tokens
	if r.Tok().Kind == lexer.EOF {
		return Statement{}, lexer.Errorf(1065, "42000", "Query was empty")
	}
	r.statement()
	if r.IsOp(0, ";") && r.Look(1).Kind == lexer.EOF {
		r.Next()
	}
	r.End()
	if r.Err == nil && r.read.Text == "" {
		r.read.Text = r.render(tokens)
	}
	if r.Err != nil {
		return Statement{}, r.Err
	}
	for _, names := range []*[]string{
		&r.read.Schemas, &r.read.RowTables, &r.read.UserVariables, &r.read.SystemVariables,
	} {
		*names = distinct(*names)
	}
	return r.read, nil
}

// singleByte are the character sets in which each byte is one character, and ASCII bytes have their
// usual meaning.
const singleByte = " armscii8 ascii binary cp1250 cp1251 cp1256 cp1257 cp850 cp852 cp866 dec8 geostd8 greek " +
	"hebrew hp8 keybcs2 koi8r koi8u latin1 latin2 latin5 latin7 macce macroman tis620 "

// otherCharsets are MySQL's other character sets.
const otherCharsets = " big5 cp932 eucjpms euckr gb18030 gb2312 gbk sjis swe7 ucs2 ujis utf16 utf16le utf32 utf8 " +
	"utf8mb3 utf8mb4 "

// checkCharset refuses text in which the server could see other characters than the lexer. For
// example, in GBK, SJIS, BIG5 and GB18030, a quote or a backslash may be the second byte of a
// character.
func checkCharset(text, charset string) error {
	charset = strings.ToLower(charset)
	if strings.IndexByte(text, 0) >= 0 {
		return lexer.NotSupported("NUL bytes in a statement")
	}
	switch charset {
	case "", "utf8mb4", "utf8mb3", "utf8":
		if !utf8.ValidString(text) {
			return lexer.NotSupported("statements that are not UTF-8, though character_set_client says so")
		}
		return nil
	case "swe7": // this character set has letters in place of \, ` and others
	default:
		if strings.Contains(singleByte, " "+charset+" ") ||
			strings.IndexFunc(text, func(c rune) bool { return c >= utf8.RuneSelf }) < 0 {
			return nil
		}
	}
	return lexer.NotSupported("forwarding statements in the character set " + short(charset) + "; use utf8mb4")
}

// checkNames refuses names in which the server could see other characters. In latin1 and others, a
// byte above 127 may be a space, or end a name. In UTF-8, names cannot contain characters of four
// bytes, and old servers end the name there.
func checkNames(tokens []lexer.Token, charset string) error {
	charset = strings.ToLower(charset)
	unicode := charset == "" || strings.HasPrefix(charset, "utf8")
	for _, t := range tokens {
		for _, c := range t.Text {
			if c < utf8.RuneSelf || t.Kind == lexer.String || t.Kind == lexer.Literal ||
				!unicode && t.Kind == lexer.Quoted {
				continue
			}
			if !unicode || c > 0xffff {
				return lexer.NotSupported("forwarding the name " + short(t.Text) + "; use utf8mb4, and quote it")
			}
		}
	}
	return nil
}

// reader parses a statement that is to be forwarded.
type reader struct {
	lexer.Cursor

	dialect lexer.Dialect
	depth   int
	read    Statement
	ctes    []string // names of common table expressions
	inShow  bool     // whether this is the WHERE of a SHOW
}

// refuse returns the error for something that kingbus does not forward.
func (r *reader) refuse(format string, args ...any) {
	r.Fail(lexer.Errorf(1235, "42000", "kingbus does not forward "+format, args...))
}

// upper returns the current word for an error message.
func (r *reader) upper() string { return strings.ToUpper(short(r.Tok().Text)) }

// atEnd reports whether the statement ends n tokens after the current one.
func (r *reader) atEnd(n int) bool { return r.Look(n).Kind == lexer.EOF || r.IsOp(n, ";") }

// schema returns the name of a database. An empty name is the default database.
func (r *reader) schema(name string) string {
	if name == "" {
		return r.dialect.Database
	}
	return name
}

// uses records that the statement reads from a database. rows is true if it reads rows, and not
// only definitions.
func (r *reader) uses(schema string, rows bool) {
	r.read.Tables = true
	if rows {
		r.read.Kind = Data
	}
	if schema = r.schema(schema); schema != "" && !strings.EqualFold(schema, "information_schema") {
		r.read.Schemas = append(r.read.Schemas, schema)
	}
}

// distinct returns the names without duplicates, as copies that do not keep the statement's text in
// memory.
func distinct(names []string) []string {
	slices.Sort(names)
	names = slices.Compact(names)
	for i, name := range names {
		names[i] = strings.Clone(name)
	}
	return names
}

// render returns the tokens as the client wrote them. Between them, it keeps only white space and
// optimizer hints.
func (r *reader) render(tokens []lexer.Token) string {
	var b strings.Builder
	for i, t := range tokens {
		if t.Kind == lexer.EOF || t.Kind == lexer.Op && t.Text == ";" {
			break
		}
		if i > 0 {
			b.WriteString(r.gap(tokens[i-1], t))
		}
		b.WriteString(r.Text[t.Start:t.End])
	}
	return b.String()
}

// gap returns the text between two tokens.
func (r *reader) gap(before, t lexer.Token) string {
	gap := r.Text[before.End:t.Start]
	space := strings.TrimLeft(gap, " \t\n\r\v\f")
	switch {
	case t.Tight:
		return ""
	case before.Text == "-" && t.Text == "-": // "--" with a space after it would begin a comment
		return " "
	case gap == "" && t.Kind != lexer.Op &&
		(before.Kind == lexer.Int || before.Kind == lexer.Float || before.Kind == lexer.Literal):
		return " " // 1.5FROM
	case space == "":
		return gap
	case strings.HasPrefix(space, "/*+") && before.Kind == lexer.Word && strings.EqualFold(before.Text, "SELECT"):
		hint, _, _ := strings.Cut(space[3:], "*/")
		if !harmlessHint(hint) {
			r.refuse("the optimizer hint /*+%s*/", short(hint))
		}
		return " /*+" + hint + "*/ "
	}
	return " "
}

// harmlessHint reports whether an optimizer hint only affects the plan. SET_VAR changes variables,
// and RESOURCE_GROUP needs a privilege.
func harmlessHint(hint string) bool {
	for _, c := range []byte(hint) {
		if !lexer.IsWord(c) && !lexer.IsSpace(c) && strings.IndexByte("(),@.", c) < 0 || c >= utf8.RuneSelf {
			return false
		}
	}
	hint = strings.ToUpper(hint)
	return !strings.Contains(hint, "SET_VAR") && !strings.Contains(hint, "RESOURCE_GROUP")
}

// statement reads any statement that may be forwarded.
func (r *reader) statement() {
	switch {
	case r.beginsQuery():
		r.query()
	case r.Accept("SHOW"):
		r.read.Tables = true
		r.show()
	case r.Accept("DESC", "DESCRIBE", "EXPLAIN"):
		r.explain()
	case r.Accept("CHECKSUM TABLE", "CHECKSUM TABLES"):
		r.read.Kind = Data
		r.tableNames()
		r.Accept("QUICK", "EXTENDED")
	case r.transaction(), r.lock():
	case r.Tok().Kind == lexer.Word:
		r.refuse("%s: only statements that read", r.upper())
	default:
		r.Syntax()
	}
}

// tableNames reads table names with commas between them.
func (r *reader) tableNames() {
	for {
		r.reads(r.tableName())
		if !r.AcceptOp(",") {
			return
		}
	}
}

// tableName reads [schema.]table.
func (r *reader) tableName() lexer.TableName {
	t := lexer.TableName{Table: r.identifier()}
	if r.AcceptOp(".") {
		t.Schema, t.Table = t.Table, r.AnyName()
	}
	return t
}

// identifier reads a name: quoted, or a word that is not reserved.
func (r *reader) identifier() string {
	if t := r.Tok(); t.Kind == lexer.Word && !isIdentifier(t.Text) {
		r.Syntax()
	}
	return r.AnyName()
}

// nameOrString reads a name or a string.
func (r *reader) nameOrString() {
	if r.Tok().Kind == lexer.String {
		r.Next()
	} else {
		r.identifier()
	}
}

// short returns the beginning of a client's text, for an error message.
func short(s string) string { return s[:min(len(s), 64)] }

// isIdentifier reports whether a word can be a name without quotes. $ may begin a string ($$ … $$).
func isIdentifier(word string) bool { return word[0] != '$' && !reservedWord(word) }
