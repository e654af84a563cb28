package scan

import (
	"strings"

	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/readonly"
)

// SoleTarget returns the table of an INSERT, REPLACE, UPDATE or DELETE that has one target, and calls only known
// built-in functions. Such a statement changes other tables only through triggers, views and foreign keys.
func (s *Statement) SoleTarget() (target lexer.TableName, ok bool) {
	p := s.parser(lexer.MaxTokens)
	table := func() lexer.TableName {
		for p.IsWord(0, "LOW_PRIORITY", "DELAYED", "HIGH_PRIORITY", "IGNORE", "INTO") {
			p.Next()
		}
		return p.table()
	}
	switch {
	case p.Accept("INSERT", "REPLACE"):
		target, ok = table(), true
	case p.Accept("UPDATE"):
		target = table()
		ok = p.aliasBefore("SET")
	case p.Accept("DELETE FROM"):
		target = table()
		ok = !p.more() || p.aliasBefore("WHERE", "ORDER", "LIMIT")
	}
	for qualified := false; ok && p.more(); p.Next() {
		if p.IsOp(1, "(") && p.Tok().Kind != lexer.Op {
			ok = !qualified && p.builtIn(s.dialect)
		}
		qualified = p.IsOp(0, ".")
	}
	return target, ok && p.whole && !p.Unknown
}

// aliasBefore reports whether one of some keywords follows, with at most an alias before it.
func (p *parser) aliasBefore(words ...string) bool {
	p.Accept("AS")
	return p.IsWord(0, words...) || isName(p.Tok()) && p.IsWord(1, words...)
}

// beforeParenthesis are words that all servers reserve, so that no call of a stored function begins with them.
var beforeParenthesis = strings.Fields(`ALL AND BETWEEN BINARY BY CASE CHAR DECIMAL DISTINCT DIV ELSE EXISTS FROM
	HAVING IF IN INDEX INTERVAL JOIN KEY LIKE NOT ON OR SELECT THEN UNION USING VALUES WHEN WHERE XOR`)

// builtIn reports whether the present token, which a parenthesis follows, is a keyword or a built-in function.
func (p *parser) builtIn(d lexer.Dialect) bool {
	// A server logs the variables of a stored procedure with NAME_CONST.
	if p.IsWord(0, beforeParenthesis...) || p.IsWord(0, "NAME_CONST", "LAST_INSERT_ID") {
		return true
	}
	t := p.Tok()
	tight := t.End == p.Look(1).Start // COUNT (x) can call a stored function
	return t.Kind == lexer.Word && tight && readonly.Harmless(strings.ToUpper(t.Text), d)
}
