package table

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// The text of a MySQL document does not show whether 19.99 is a DECIMAL, or whether a string is a date. So each
// document is read, written and compared together with the list of its types.

// readTypes returns the expression for that list. It has the root, then the members of all objects, and then the
// elements of all arrays, without nulls. The one path that keeps the order of the text would take quadratic time.
func readTypes(column string) string {
	return `(SELECT GROUP_CONCAT(NULLIF(COALESCE(JSON_TYPE(v.r), JSON_TYPE(v.m), JSON_TYPE(v.e)), 'NULL'))
		FROM JSON_TABLE(t.` + column + `, '$' COLUMNS (NESTED PATH '$' COLUMNS (r JSON PATH '$'),
		NESTED PATH '$**.*' COLUMNS (m JSON PATH '$'), NESTED PATH '$**[*]' COLUMNS (e JSON PATH '$'))) v)`
}

// token is a part of a document's text. Only a value has a kind, which is its JSON_TYPE.
type token struct{ text, kind string }

// tokensOf splits a document, and gives each value its type from the result of readTypes.
func tokensOf(document, types string) []token {
	type value struct{ token, container int } // container sorts like the list of types
	tokens, values, open := make([]token, 0, 128), make([]value, 0, 64), []int{-1}
	for rest := document; rest != ""; {
		n := tokenLength(rest)
		text, at := rest[:n], len(tokens)
		tokens, rest = append(tokens, token{text: text}), strings.TrimPrefix(rest[n:], " ")
		switch {
		case text == "}" || text == "]":
			open = open[:max(1, len(open)-1)]
		case text != "," && text != ":" && text != "null" && !strings.HasPrefix(rest, ":"):
			values = append(values, value{at, open[len(open)-1]})
		}
		switch text {
		case "{":
			open = append(open, at)
		case "[":
			open = append(open, at+len(document))
		}
	}
	slices.SortStableFunc(values, func(a, b value) int { return cmp.Compare(a.container, b.container) })
	for _, v := range values {
		tokens[v.token].kind, types, _ = strings.Cut(types, ",")
	}
	return tokens
}

func tokenLength(s string) (n int) {
	if s[0] != '"' {
		for n < len(s) && !strings.Contains("{}[],:", s[n:n+1]) {
			n++
		}
		return max(1, n)
	}
	for n = 1; n < len(s) && s[n] != '"'; n++ {
		if s[n] == '\\' {
			n++
		}
	}
	return min(n+1, len(s))
}

// needsSQL reports whether MySQL's parser could give the text another type or value.
func (t token) needsSQL() bool {
	const unsignedFrom = "4294967296"
	switch t.kind {
	case "", "OBJECT", "ARRAY", "STRING", "BOOLEAN":
		return false
	case "INTEGER", "UNSIGNED INTEGER":
		large := t.text[0] != '-' && cmp.Or(len(t.text)-len(unsignedFrom), cmp.Compare(t.text, unsignedFrom)) >= 0
		return large == (t.kind == "INTEGER")
	case "DOUBLE": // up to 15 digits need only one division, which is rounded correctly
		return len(t.text) > 16 || strings.Contains(t.text, "e")
	}
	return true
}

// punctuation has the SQL for the tokens between the values.
var punctuation = map[string]string{"{": "JSON_OBJECT(", "[": "JSON_ARRAY(", "}": ")", "]": ")", ":": ","}

// appendSQL appends the token as a part of an expression. If no expression gives a value its type, appendSQL appends
// one with the same text, and exact is false.
func (t token) appendSQL(sql []byte) (_ []byte, exact bool) {
	if t.text[0] == '"' {
		return t.appendQuoted(sql)
	}
	switch {
	case t.kind == "DOUBLE" && !strings.Contains(t.text, "e"):
		t.text += "e0"
	case t.kind == "DECIMAL" && !strings.Contains(t.text, "."):
		t.text += "."
	case t.kind == "UNSIGNED INTEGER":
		t.text = "CAST(" + t.text + " AS UNSIGNED)"
	}
	return append(sql, cmp.Or(punctuation[t.text], t.text)...), true
}

func (t token) appendQuoted(sql []byte) (_ []byte, exact bool) {
	text := strings.Trim(t.text, `"`)
	if strings.Contains(text, `\`) && json.Unmarshal([]byte(t.text), &text) != nil {
		return append(sql, "NULL"...), false
	}
	digits, varbinary := strings.CutPrefix(text, "base64:type15:")
	hours, _, _ := strings.Cut(strings.TrimPrefix(text, "-"), ":")
	switch {
	case t.kind == "BLOB" && varbinary:
		value, err := base64.StdEncoding.DecodeString(digits)
		return appendBytes(sql, value), err == nil
	case t.kind == "DATE":
		return appendText(append(sql, "DATE"...), []byte(text)), true
	case t.kind == "DATETIME", t.kind == "TIMESTAMP": // only a column has the type TIMESTAMP
		return appendText(append(sql, "TIMESTAMP"...), []byte(text)), t.kind == "DATETIME"
	case t.kind == "TIME" && len(hours) == 2 && hours < "32": // MySQL 8 changes a longer time
		return appendText(append(sql, "TIME"...), []byte(text)), true
	}
	return appendText(sql, []byte(text)), !t.needsSQL()
}

// appendJSON appends a document: as text if the parser restores it exactly, because that is twice as fast, and
// otherwise as an expression. lost is the type of a value that gets another one, or "".
func appendJSON(sql, document, types []byte) (_ []byte, lost string) {
	tokens := tokensOf(string(document), string(types))
	if !slices.ContainsFunc(tokens, token.needsSQL) {
		return appendText(sql, document), ""
	}
	sql = append(sql, "JSON_EXTRACT(JSON_ARRAY("...) // a CAST would parse a string at the root
	for _, t := range tokens {
		var exact bool
		if sql, exact = t.appendSQL(sql); !exact {
			lost = t.kind
		}
	}
	return append(sql, "),'$[0]')"...), lost
}

// checkJSON finds the values whose types a copy would lose. Only documents that differ from their text can have them.
func (p *Plan) checkJSON(t *Table, old *session) {
	for i, c := range t.columns {
		if !c.document {
			continue
		}
		types, lost := &t.columns[i-1], ""
		old.each(fmt.Sprintf("SELECT %s, %s FROM %s t WHERE %[1]s <> CAST(CAST(%[1]s AS CHAR) AS JSON)", c.read,
			types.read, t.from.Quoted()), 2, func(row [][]byte) error {
			if lost == "" {
				_, lost = appendJSON(nil, row[0], row[1])
			}
			return nil
		})
		if types.mayDiffer = lost != ""; types.mayDiffer {
			p.doubt("json", "the JSON column %s of %s has a %s value that SQL cannot write. In a copy, such values "+
				"keep their text, but get another type. `kingbus restore into` restores a server with the exact rows",
				c.name, t.from, lost)
		}
	}
}
