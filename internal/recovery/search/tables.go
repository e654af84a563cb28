package search

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"kingbus/internal/mysql/lexer"
	"kingbus/internal/storage/scan"
)

// Tables has patterns for tables. If it is empty, it matches all tables.
type Tables []tablePattern

type tablePattern struct {
	schema, table *regexp.Regexp
	text          string
	literal       lexer.TableName // has "" for a part with wildcards
	// other reports whether a table that differs from literal only in case is another table. It may be nil.
	other func(lexer.TableName) bool
}

// String returns the pattern as it was written.
func (p tablePattern) String() string { return p.text }

// ansiQuoted matches a table with double quotes around one of its names or both, as with ANSI_QUOTES.
var ansiQuoted = regexp.MustCompile(`^(?:(?:"[^".\x60]+"|[^".\x60]+)(?:\.|$)){1,2}$`)

// ParseTables parses patterns like shop.orders, shop.*, or orders for a table in any schema. * and %
// match any text, and ? one character. In backticks, they have no special meaning. A text may have
// several patterns, with commas between them. Errors wrap ErrRequest.
func ParseTables(texts []string) (tables Tables, err error) {
	for _, text := range texts {
		if len(text) > maxPattern {
			return nil, invalid("a pattern for tables has more than %d bytes", maxPattern)
		}
		for _, pattern := range items(text) {
			if ansiQuoted.MatchString(pattern) {
				pattern = strings.ReplaceAll(pattern, `"`, "`")
			}
			names := splitOutsideQuotes(pattern, '.')
			if len(names) > 2 || slices.Contains(names, "") || strings.Count(pattern, "`")%2 != 0 {
				return nil, invalid("%.80q is no table: write SCHEMA.TABLE, SCHEMA.* or TABLE, and put a name with a "+
					"dot or a comma in backticks", pattern)
			}
			names = append([]string{"*"}, names...)
			if len(tables) == maxPatterns {
				return nil, invalid("there are more than %d patterns for tables", maxPatterns)
			}
			schema, table := names[len(names)-2], names[len(names)-1]
			literal := lexer.TableName{Schema: literalName(schema), Table: literalName(table)}
			tables = append(tables, tablePattern{namePattern(schema), namePattern(table), pattern, literal, nil})
		}
	}
	return tables, nil
}

// items splits a list with commas, which may also end with one. It returns at least one item, even if that is "".
func items(list string) []string {
	return splitOutsideQuotes(strings.TrimSuffix(strings.TrimSpace(list), ","), ',')
}

// splitOutsideQuotes splits a text at a separator that is not in backticks, and trims the parts.
func splitOutsideQuotes(text string, separator byte) (parts []string) {
	from, quoted := 0, false
	for i := range len(text) {
		if quoted = quoted != (text[i] == '`'); !quoted && text[i] == separator {
			parts, from = append(parts, strings.TrimSpace(text[from:i])), i+1
		}
	}
	return append(parts, strings.TrimSpace(text[from:]))
}

// unquoteName returns a name without its backticks, and whether it had some.
func unquoteName(name string) (string, bool) {
	if len(name) < 2 || name[0] != '`' || name[len(name)-1] != '`' {
		return name, false
	}
	return strings.ReplaceAll(name[1:len(name)-1], "``", "`"), true
}

// literalName returns the name that a pattern stands for, or "" if it has wildcards.
func literalName(text string) string {
	name, quoted := unquoteName(text)
	if !quoted && strings.ContainsAny(name, "*%?") {
		return ""
	}
	return name
}

func namePattern(text string) *regexp.Regexp {
	name, quoted := unquoteName(strings.ToValidUTF8(text, "\ufffd"))
	expr := regexp.QuoteMeta(name)
	if !quoted {
		expr = strings.NewReplacer(`\\`, `\\`, `\*`, ".*", "%", ".*", `\?`, ".").Replace(expr)
	}
	return regexp.MustCompile("(?is)^" + expr + "$")
}

// distinguish makes case matter between the tables of the source that differ in nothing else. It asks the source only
// when such a name occurs. say gets a text for each table that is left out.
func (t Tables) distinguish(ctx context.Context, s *Searcher, say func(string)) {
	for i, p := range t {
		if p.literal.Table == "" || s.Spell == nil {
			continue
		}
		spellings := sync.OnceValue(func() []lexer.TableName {
			names, _ := s.Spell(ctx, p.literal.Table) // without them, both tables match
			return names
		})
		told := map[lexer.TableName]bool{}
		t[i].other = func(n lexer.TableName) bool {
			typed := lexer.TableName{Schema: cmp.Or(p.literal.Schema, n.Schema), Table: p.literal.Table}
			other := n != typed && slices.Contains(spellings(), typed) && slices.Contains(spellings(), n)
			if other && !told[n] {
				told[n] = true
				say(fmt.Sprintf("%s does not match %s, because the source has both tables", p.text, n))
			}
			return other
		}
	}
}

// Match reports whether a table matches. Case does not matter, except after distinguish. The table "" stands for all
// tables of the schema.
func (t Tables) Match(schema, table string) bool {
	return len(t) == 0 || slices.ContainsFunc(t, func(p tablePattern) bool {
		return p.schema.MatchString(schema) && (table == "" || p.table.MatchString(table) &&
			(p.other == nil || !p.other(lexer.TableName{Schema: schema, Table: table})))
	})
}

// touchedBy reports whether a statement may change a matching table.
func (t Tables) touchedBy(e scan.Effect) bool {
	return len(t) == 0 || e.Unknown ||
		slices.ContainsFunc(e.Tables, func(n lexer.TableName) bool { return t.Match(n.Schema, n.Table) })
}
