package lexer

import (
	"fmt"
	"strings"

	"kingbus/internal/mysql/version"
)

// Dialect has the settings that affect the meaning of a statement's text. The session that executes
// a statement must have the same settings. Otherwise, the server reads other strings than kingbus.
type Dialect struct {
	ANSIQuotes         bool   // sql_mode has ANSI_QUOTES
	NoBackslashEscapes bool   // sql_mode has NO_BACKSLASH_ESCAPES
	Charset            string // character_set_client; "" is utf8mb4
	Database           string // the default database, or ""
	Server             string // version of the server, as in its greeting; "" is the newest MySQL
}

// SameText reports whether a statement has the same strings and names in both dialects.
func (d Dialect) SameText(other Dialect) bool {
	return d.ANSIQuotes == other.ANSIQuotes && d.NoBackslashEscapes == other.NoBackslashEscapes &&
		d.Charset == other.Charset
}

func (d Dialect) lexer(text string) *lexer {
	number, maria := d.Version()
	if maria {
		number = 50699 // MariaDB ignores version comments for MySQL 5.7 and later
	}
	return &lexer{text: text, version: number, ansiQuotes: d.ANSIQuotes, noEscapes: d.NoBackslashEscapes}
}

// Version returns the server's version as a number, as in version comments.
func (d Dialect) Version() (number int, maria bool) {
	v, ok := version.Parse(d.Server)
	if !ok {
		return executableVersion, false
	}
	return v.Number(), v.MariaDB
}

// Tokens returns up to limit+1 tokens of a text. The last one is an EOF or Bad, unless there are
// too many.
func (d Dialect) Tokens(text string, limit int) []Token { return d.lexer(text).tokenize(limit) }

// AllTokens is Tokens with the content of all version comments. If mariaDB is true, that includes the comments that
// only MariaDB executes.
func (d Dialect) AllTokens(text string, mariaDB bool, limit int) []Token {
	if mariaDB {
		text = strings.ReplaceAll(text, "/*M!", " /*!") // the offsets stay
	}
	d.Server = "99.99.99"
	return d.Tokens(text, limit)
}

// Limits for the text of a client. The error is 1235 if they are exceeded.
const (
	MaxTokens     = 50_000 // tokens in a statement: tools lock all tables at once
	MaxStatements = 1_000  // statements in a query
)

// Split cuts a query at the semicolons between its statements. It ignores semicolons and white
// space at the end of the query. The parts may be empty or invalid. Parsing them returns the error.
func Split(text string, d Dialect) ([]string, error) {
	var parts []string
	start := 0
	l := d.lexer(text)
	for {
		t := l.next()
		switch {
		case len(parts) >= MaxStatements:
			return nil, NotSupported(fmt.Sprintf("more than %d statements in a query", MaxStatements))
		case t.Kind == Bad, t.Kind == EOF:
			parts = append(parts, text[start:])
			for len(parts) > 1 && strings.Trim(parts[len(parts)-1], " \t\n\r\v\f\x00") == "" {
				parts = parts[:len(parts)-1]
			}
			return parts, nil
		case t.Kind == Op && t.Text == ";":
			if l.executable {
				return nil, NotSupported("version comments with a semicolon in them")
			}
			parts = append(parts, text[start:t.Start])
			start = t.End
		}
	}
}
