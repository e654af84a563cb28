package sql

import (
	"strings"

	"kingbus/internal/mysql/lexer"
)

// Prepared statements in SQL: PREPARE, EXECUTE and DEALLOCATE PREPARE.

// preparedStatement parses one of these statements, or returns nil.
func (p *parser) preparedStatement() Statement {
	switch {
	case p.Accept("DEALLOCATE PREPARE", "DROP PREPARE"):
		return &DeallocateText{Name: p.name()}
	case p.Accept("PREPARE"):
		st := &PrepareText{Name: p.name()}
		p.Expect("FROM")
		if t := p.Tok(); t.Kind == lexer.UserVar {
			st.Text = &UserVar{Name: p.Next().Text}
		} else {
			st.Text = &Literal{String(p.Take(lexer.String))}
		}
		return st
	case p.Accept("EXECUTE"):
		st := &ExecuteText{Name: p.name()}
		if p.Accept("USING") {
			for more := true; more; more = p.AcceptOp(",") {
				st.Using = append(st.Using, p.Take(lexer.UserVar))
			}
		}
		return st
	}
	return nil
}

// Expand replaces each ? of a statement by a value. The error is 1210 if their numbers differ, 1153 if the
// result would be longer than most, or the error of Env.Use.
func (s *Session) Expand(text string, values []Value, most int) (string, error) {
	size := len(text)
	for _, v := range values {
		size += len(v.s)
	}
	if size > most {
		return "", Errorf(1153, "08S01", "Got a packet bigger than 'max_allowed_packet' bytes")
	}
	if err := s.env.Use(4 * size); err != nil { // quotes can double the text, which is then parsed
		return "", err
	}
	noEscapes := s.Dialect().NoBackslashEscapes
	var b strings.Builder
	end, n := 0, 0
	tokens := lexer.Dialect{NoBackslashEscapes: noEscapes}.Tokens(text, lexer.MaxTokens)
	for i, t := range tokens {
		if t.Kind != lexer.Op || t.Text != "?" {
			continue
		}
		if n < len(values) {
			b.WriteString(text[end:t.Start])
			if t.Start > 0 && merges(text[t.Start-1]) { // LIMIT?
				b.WriteByte(' ')
			}
			value := quoted(values[n], noEscapes)
			if strings.HasSuffix(value, "'") && i+1 < len(tokens) && tokens[i+1].Kind == lexer.String {
				value = "(" + value + ")" // the next string is an alias, and must not continue the value
			}
			b.WriteString(value)
			if t.End < len(text) && merges(text[t.End]) { // ?e1
				b.WriteByte(' ')
			}
		}
		end = t.End
		n++
	}
	if n != len(values) {
		return "", Errorf(1210, "HY000", "Incorrect arguments to EXECUTE")
	}
	return b.String() + text[end:], nil
}

// merges reports whether a character beside a value could become a part of the value's token.
func merges(c byte) bool { return lexer.IsWord(c) || strings.IndexByte(".'@?", c) >= 0 }

// quoted returns a value as a constant in SQL.
func quoted(v Value, noEscapes bool) string {
	switch v.kind {
	case KindNull:
		return "NULL"
	case KindInt, KindUint, KindDouble:
		return v.Text()
	}
	text := strings.ReplaceAll(v.Text(), "'", "''")
	if !noEscapes {
		text = strings.ReplaceAll(text, `\`, `\\`)
	}
	return "'" + text + "'"
}
