// Package lexer cuts SQL into tokens, like MySQL's own lexer, and has what every parser of them
// needs. Package sql parses the statements that kingbus answers, and package readonly those that it
// forwards. TableName is the name of a table for all layers.
package lexer

import "strings"

// Kind is the kind of a token.
type Kind uint8

// The kinds.
const (
	EOF     Kind = iota
	Word         // keyword or identifier without quotes; text as written
	Quoted       // `identifier`, unquoted
	String       // 'x' or "x", unescaped
	Int          // digits
	Float        // with a decimal point or an exponent
	Literal      // x'41', 0x41, b'1', 0b1 or n'x', as written
	UserVar      // @x; text is the name
	SysVar       // the @@ before a system variable's name
	Op           // operator or punctuation
	Bad          // invalid text; Start is where MySQL reports the error
)

// Token is a part of the statement. Start and End are offsets in its text.
type Token struct {
	Kind       Kind
	Start, End int
	Text       string
	Tight      bool // must be written without a space before it
}

// executableVersion is the highest version whose `/*!NNNNNN … */` comments are executed. It is the
// version of the supported dialect, not of the greeting.
const executableVersion = 90704

// lexer splits a statement into tokens (MySQL: sql/sql_lex.cc). It never fails: invalid text
// becomes a token of kind Bad.
type lexer struct {
	text       string
	pos        int
	executable bool // inside /*! … */

	version    int  // the highest version whose /*!NNNNNN … */ comments are executed
	ansiQuotes bool // "x" is an identifier
	noEscapes  bool // a backslash in a string has no special meaning
}

// tokenize returns up to limit+1 tokens. The last one is an EOF or Bad, unless there are too many.
func (l *lexer) tokenize(limit int) []Token {
	var tokens []Token
	for len(tokens) <= limit {
		t := l.next()
		tokens = append(tokens, t)
		if t.Kind == EOF || t.Kind == Bad {
			break
		}
	}
	return tokens
}

func (l *lexer) at(i int) byte {
	if i < len(l.text) {
		return l.text[i]
	}
	return 0
}

// IsSpace reports whether a byte is white space.
func IsSpace(c byte) bool { return c == ' ' || c >= '\t' && c <= '\r' }
func isDigit(c byte) bool { return c >= '0' && c <= '9' }

// IsWord reports whether a byte can be a part of a word.
func IsWord(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || isDigit(c) || c == '_' || c == '$' || c >= 0x80
}

// skipSpace skips white space and comments. It returns false if a comment has no end.
func (l *lexer) skipSpace() bool {
	for l.pos < len(l.text) {
		c, next := l.text[l.pos], l.at(l.pos+1)
		end := 0
		switch {
		case IsSpace(c):
			l.pos++
		case c == '#', c == '-' && next == '-' && (l.pos+2 >= len(l.text) || l.text[l.pos+2] <= ' '):
			if end = strings.IndexByte(l.text[l.pos:], '\n'); end < 0 {
				end = len(l.text) - l.pos - 1
			}
			l.pos += end + 1
		case c == '/' && next == '*' && l.openExecutable():
		case c == '/' && next == '*':
			if end = strings.Index(l.text[l.pos+2:], "*/"); end < 0 {
				return false
			}
			l.pos += end + 4
		case l.executable && c == '*' && next == '/':
			l.executable = false
			l.pos += 2
		default:
			return true
		}
	}
	return true
}

// openExecutable skips the beginning of a comment whose content is executed: /*!, or /*!NNNNN or
// /*!NNNNNN with a version that is not above executableVersion.
func (l *lexer) openExecutable() bool {
	if l.at(l.pos+2) != '!' {
		return false
	}
	end, version := l.pos+3, 0
	for end < l.pos+9 && isDigit(l.at(end)) {
		version = version*10 + int(l.text[end]-'0')
		end++
	}
	if end < l.pos+8 { // fewer than five digits belong to the content
		end, version = l.pos+3, 0
	}
	if version > l.version {
		return false
	}
	l.executable = true
	l.pos = end
	return true
}

func (l *lexer) next() Token {
	closed := l.skipSpace()
	start := l.pos
	if !closed || start >= len(l.text) && l.executable {
		return Token{Kind: Bad, Start: start, End: len(l.text)}
	}
	if start >= len(l.text) {
		return Token{Start: start, End: start}
	}
	t := l.scan(l.text[start])
	if t.Start == 0 {
		t.Start = start
	}
	t.End = l.pos
	return t
}

func (l *lexer) scan(c byte) Token {
	switch {
	case strings.IndexByte("nN", c) >= 0 && l.at(l.pos+1) == '\'':
		start := l.pos
		l.pos++
		t := l.quoted(Literal, '\'')
		t.Text = l.text[start:l.pos]
		return t
	case strings.IndexByte("xXbB", c) >= 0 && l.at(l.pos+1) == '\'':
		return l.bits(l.pos+2, "'")
	case c == '"' && l.ansiQuotes:
		return l.quoted(Quoted, c)
	case c == '\'' || c == '"':
		return l.quoted(String, c)
	case c == '`':
		return l.quoted(Quoted, c)
	case isDigit(c), c == '.' && isDigit(l.at(l.pos+1)):
		return l.number()
	case strings.HasPrefix(l.text[l.pos:], "$$"): // the mysql client sends `select $$` as a test
		return Token{Kind: Bad}
	case IsWord(c):
		return l.word(Word)
	case c == '@':
		return l.variable()
	}
	// No rule of the grammar takes ==, so it is a syntax error.
	for _, op := range [...]string{
		"==", "<=>", ":=", "<=", ">=", "<>", "!=", "&&", "||", "->>", "->", "<<", ">>",
	} {
		if strings.HasPrefix(l.text[l.pos:], op) {
			l.pos += len(op)
			return Token{Kind: Op, Text: op}
		}
	}
	if strings.IndexByte("+-*/%=<>!~&|^(),.;?:{}", c) < 0 {
		return Token{Kind: Bad}
	}
	l.pos++
	return Token{Kind: Op, Text: l.text[l.pos-1 : l.pos]}
}

func (l *lexer) word(kind Kind) Token {
	start := l.pos
	for IsWord(l.at(l.pos)) {
		l.pos++
	}
	return Token{Kind: kind, Text: l.text[start:l.pos]}
}

// variable reads @name, @'name' or @`name`, or the @@ of a system variable.
func (l *lexer) variable() Token {
	l.pos++
	switch c := l.at(l.pos); {
	case c == '@':
		l.pos++
		if c := l.at(l.pos); !IsWord(c) && c != '`' {
			return Token{Kind: Bad, Start: l.pos}
		}
		return Token{Kind: SysVar}
	case c == '\'' || c == '"' || c == '`':
		return l.quoted(UserVar, c)
	}
	start := l.pos
	for IsWord(l.at(l.pos)) || l.at(l.pos) == '.' {
		l.pos++
	}
	if l.pos == start {
		return Token{Kind: Bad, Start: l.pos}
	}
	return Token{Kind: UserVar, Text: l.text[start:l.pos]}
}

// quoted reads up to the closing quote. A doubled quote stands for one quote. Except in backticks,
// so does an escaped quote.
func (l *lexer) quoted(kind Kind, quote byte) Token {
	l.pos++
	start := l.pos
	escapes := !l.noEscapes && quote != '`' && (quote != '"' || !l.ansiQuotes)
	var b strings.Builder
	for ; l.pos < len(l.text); l.pos++ {
		c := l.text[l.pos]
		switch {
		case c == quote && l.at(l.pos+1) == quote:
			b.WriteString(l.text[start : l.pos+1])
			l.pos++
			start = l.pos + 1
		case c == quote:
			b.WriteString(l.text[start:l.pos])
			l.pos++
			return Token{Kind: kind, Text: b.String()}
		case c == '\\' && escapes && l.pos+1 < len(l.text):
			b.WriteString(l.text[start:l.pos])
			l.pos++
			start = l.pos
			e := l.text[start]
			if i := strings.IndexByte("0bnrtZ", e); i >= 0 {
				b.WriteByte("\x00\b\n\r\t\x1a"[i])
				start++
			} else if e == '%' || e == '_' { // LIKE needs the backslash
				b.WriteByte('\\')
			}
		}
	}
	return Token{Kind: Bad}
}

// number reads a number, or an identifier that begins with digits.
func (l *lexer) number() Token {
	end, kind := l.pos, Int
	for isDigit(l.at(end)) {
		end++
	}
	if l.at(end) == '.' {
		kind = Float
		for end++; isDigit(l.at(end)); {
			end++
		}
	}
	if l.at(end)|0x20 == 'e' {
		exp := end + 1
		if c := l.at(exp); c == '+' || c == '-' {
			exp++
		}
		if isDigit(l.at(exp)) {
			kind = Float
			for end = exp; isDigit(l.at(end)); {
				end++
			}
		}
	}
	if kind == Int && IsWord(l.at(end)) {
		if c := l.text[end]; end == l.pos+1 && l.text[l.pos] == '0' && (c == 'x' || c == 'b') { // 0x41, 0b1
			if t := l.bits(end+1, ""); t.Kind == Literal {
				return t
			}
		}
		return l.word(Word)
	}
	t := Token{Kind: kind, Text: l.text[l.pos:end]}
	l.pos = end
	return t
}

// bits reads the digits of x'41', 0x41, b'1' or 0b1, which begin at i, and the closing quote.
func (l *lexer) bits(i int, closing string) Token {
	digits := "01"
	if l.text[i-1] == 'x' || l.text[l.pos]|0x20 == 'x' {
		digits = "0123456789abcdefABCDEF"
	}
	end := i
	for end < len(l.text) && strings.IndexByte(digits, l.text[end]) >= 0 {
		end++
	}
	n := end - i
	if closing == "" && (n == 0 || IsWord(l.at(end))) || // 0xyz is an identifier
		closing != "" && (!strings.HasPrefix(l.text[end:], closing) || len(digits) > 2 && n%2 == 1) {
		return Token{Kind: Bad}
	}
	t := Token{Kind: Literal, Text: l.text[l.pos : end+len(closing)]}
	l.pos = end + len(closing)
	return t
}
