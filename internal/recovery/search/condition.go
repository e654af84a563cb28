package search

import (
	"regexp"
	"strings"

	"kingbus/internal/mysql/lexer"
)

// maxCondition limits a condition with a list, in bytes.
const maxCondition = 128 << 10

// operator says how a condition compares.
type operator string

// The operators. The others are these with condition.not.
const (
	opExact   operator = "="
	opIn      operator = "IN"
	opLess    operator = "<"
	opGreater operator = ">"
	opBetween operator = "BETWEEN"
	opLike    operator = "LIKE"
	opNull    operator = "NULL"
	opChanged operator = "CHANGED"
)

// The images that a condition can name.
const (
	oldImage = "old"
	newImage = "new"
)

// condition is an entry of Filter.Where.
type condition struct {
	image  string // or "" for either
	column string
	not    bool
	op     operator
	values []string
}

func parseConditions(texts []string) (where []condition, err error) {
	if len(texts) > maxPatterns {
		return nil, invalid("there are more than %d conditions", maxPatterns)
	}
	for _, text := range texts {
		if len(text) > maxCondition {
			return nil, invalid("a condition has more than %d bytes", maxCondition)
		}
		c, ok := parseExact(text)
		if !ok {
			c, ok = parseComparison(text)
		}
		switch {
		case !ok && connective.MatchString(text), c.op == opExact && hidesCondition(text):
			return nil, invalid("%.80q has several conditions: give each by itself, or put the value in quotes", text)
		case !ok && c.op == opLike && strings.Contains(text, `\`):
			return nil, invalid(`the pattern for %.80q is no valid string. As in SQL, \' is a quote inside `+
				`the string, and \\\\ matches one backslash`, c.column)
		case !ok:
			return nil, invalid("%.80q is no condition: write it like id=42, name='Ann', note=NULL, new.price=0, "+
				"old.price>0, id IN (1,2), id BETWEEN 1 AND 9, url LIKE '%%.org', or email CHANGED", text)
		case c.op == opLike && len(c.values[0]) > maxPattern:
			return nil, invalid("a pattern of LIKE has more than %d bytes", maxPattern)
		}
		where = append(where, c)
	}
	return where, nil
}

// parseExact parses COLUMN=VALUE. It must accept just what nodes accept that know no other form. Then they
// refuse each other condition, and cannot misread it.
func parseExact(text string) (c condition, ok bool) {
	column, value, found := strings.Cut(text, "=")
	column, quoted := unquoteName(strings.TrimSpace(column))
	value = strings.TrimSpace(value)
	if !found || column == "" || len(text) > maxPattern || !quoted && strings.ContainsAny(column, "<>!. ") ||
		strings.HasPrefix(value, "=") {
		return c, false
	}
	upper := strings.ToUpper(value)
	if upper == "NULL" {
		return condition{column: column, op: opNull}, true
	}
	value, quoted = unquoteValue(value)
	several := strings.Contains(upper, "=") && (strings.Contains(upper, " AND ") || strings.Contains(upper, " OR "))
	return condition{column: column, op: opExact, values: []string{value}}, quoted || !several
}

// hidesCondition reports whether parseExact takes a further condition for a part of the value, as in
// a='x' AND b='y'.
func hidesCondition(text string) bool {
	_, value, _ := strings.Cut(text, "=")
	return furtherCondition.MatchString(quotedStart.ReplaceAllString(value, ""))
}

// unquoteValue returns a value without its quotes, and whether it had some.
func unquoteValue(v string) (string, bool) {
	if n := len(v); n >= 2 && v[0] == v[n-1] && (v[0] == '\'' || v[0] == '"') {
		return strings.ReplaceAll(v[1:n-1], v[:1]+v[:1], v[:1]), true
	}
	return v, false
}

// valueSyntax matches a value in quotes, or one without quotes, commas, parentheses and operators.
const valueSyntax = `('(?:[^']|'')*'|"(?:[^"]|"")*"|[^\s'"(),<>=]+(?: +[^\s'"(),<>=]+)*)`

var (
	subjectSyntax = regexp.MustCompile("(?i)^(?:(old|new)\\.)?(`(?:[^`]|``)+`|[^\\s`<>!=.(),'\"]+)\\s*")
	compareSyntax = regexp.MustCompile(`^(<=|>=|<>|!=|<|>|=)\s*` + valueSyntax + `$`)
	wordSyntax    = regexp.MustCompile(`(?i)^(?:IS\s+)?(NOT\s+)?(NULL|CHANGED)$`)
	rangeSyntax   = regexp.MustCompile(`(?i)^(NOT\s+)?BETWEEN\s+` + valueSyntax + `\s+AND\s+` + valueSyntax + `$`)
	likeSyntax    = regexp.MustCompile(`(?i)^(NOT\s+)?LIKE\b\s*((?s:['"].*)|` + valueSyntax + `)$`)
	listSyntax    = regexp.MustCompile(
		`(?i)^(NOT\s+)?IN\s*\(((?:\s*` + valueSyntax + `\s*,)*\s*` + valueSyntax + `\s*)\)$`,
	)
	oneValue   = regexp.MustCompile(valueSyntax)
	connective = regexp.MustCompile(`(?i)\s(AND|OR)\s`)

	quotedStart      = regexp.MustCompile(`^\s*('([^']|'')*'|"([^"]|"")*")`)
	furtherCondition = regexp.MustCompile(
		`(?i)\s(AND|OR)\s+\S+(\s*([<>=]|!=)|\s+(IS\s+)?(NOT\s+)?(NULL|IN\s*\(|(LIKE|BETWEEN)\s*['"\d]|CHANGED$))`,
	)
)

// parseComparison parses the conditions that compare as SQL does.
func parseComparison(text string) (c condition, ok bool) {
	text = strings.TrimSpace(text)
	m := subjectSyntax.FindStringSubmatch(text)
	if m == nil {
		return c, false
	}
	c.image, text = strings.ToLower(m[1]), text[len(m[0]):]
	c.column, _ = unquoteName(m[2])
	is := func(syntax *regexp.Regexp) bool {
		m = syntax.FindStringSubmatch(text)
		return m != nil
	}
	switch {
	case is(wordSyntax):
		c.not, c.op = m[1] != "", operator(strings.ToUpper(m[2]))
		return c, c.op == opNull || c.image == ""
	case is(rangeSyntax):
		c.not, c.op, c.values = m[1] != "", opBetween, m[2:]
	case is(likeSyntax):
		c.not, c.op, c.values = m[1] != "", opLike, m[2:3]
		if quoted := m[2]; quoted[0] == '\'' || quoted[0] == '"' {
			// A server removes backslashes twice: from the string, and then from the pattern.
			t := lexer.Dialect{}.Tokens(quoted, 1)[0]
			c.values[0] = t.Text
			return c, t.Kind == lexer.String && t.End == len(quoted)
		}
	case is(listSyntax):
		c.not, c.op, c.values = m[1] != "", opIn, oneValue.FindAllString(m[2], -1)
	case is(compareSyntax) && (m[1] != "=" || c.image != ""):
		c.not, c.values = len(m[1]) == 2, m[2:]
		c.op = map[string]operator{
			"=": opIn, "!=": opIn, "<>": opIn, "<": opLess, ">=": opLess, ">": opGreater, "<=": opGreater,
		}[m[1]]
		if c.op == opIn && strings.EqualFold(m[2], "NULL") {
			c.op, c.values = opNull, nil
		}
	default:
		return c, false
	}
	for i, v := range c.values {
		c.values[i], ok = unquoteValue(v)
		if !ok && (strings.EqualFold(v, "NULL") || connective.MatchString(v)) {
			return c, false
		}
	}
	return c, true
}

// Changed returns the condition that an update has changed a column. It quotes the name only if it must.
func Changed(column string) string {
	const suffix = " " + string(opChanged)
	if c, ok := parseComparison(column + suffix); !ok || c.column != column {
		column = lexer.QuoteName(column)
	}
	return column + suffix
}

// compares reports whether a condition needs the collation of its column.
func (c condition) compares() bool { return len(c.values) > 0 && c.op != opExact }
