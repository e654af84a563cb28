package sql

import (
	"strings"

	"kingbus/internal/mysql/lexer"
)

// setStatement parses SET, after the first word.
func (p *parser) setStatement() Statement {
	if p.IsWord(0, "PASSWORD", "ROLE", "DEFAULT", "RESOURCE") { // these statements assign no variable
		verb := "SET " + strings.ToUpper(p.Next().Text)
		p.skip()
		return &Unsupported{Verb: verb}
	}
	s := &Set{}
	scope := ScopeNone // GLOBAL and SESSION also apply to the assignments after them
	for {
		s.Items = append(s.Items, p.setItem(&scope)...)
		if !p.AcceptOp(",") {
			return s
		}
	}
}

func (p *parser) setItem(scope *Scope) []SetItem {
	switch {
	case p.Tok().Kind == lexer.UserVar:
		name := p.Next().Text
		p.ExpectOp("=", ":=")
		return []SetItem{{Kind: SetUser, Name: name, Value: p.userValue()}}
	case p.Tok().Kind == lexer.SysVar:
		s, name := p.sysVarName()
		return []SetItem{{Kind: SetSystem, Scope: s, Name: name, Value: p.setValue()}}
	case p.Accept("NAMES"):
		item := SetItem{Kind: SetNames, Name: p.charsetOrDefault()}
		if item.Name != "" && p.Accept("COLLATE") && !p.Accept("BINARY") {
			item.Collation = strings.ToLower(p.nameOrString())
		}
		return []SetItem{item}
	case p.Accept("CHARSET", "CHARACTER SET", "CHAR SET"):
		return []SetItem{{Kind: SetCharacterSet, Name: p.charsetOrDefault()}}
	}
	if !p.IsOp(1, "=", ":=") {
		if s := p.scope(); s != ScopeNone {
			*scope = s
		}
	}
	if p.Accept("TRANSACTION") {
		return p.setTransaction(*scope)
	}
	name := p.name()
	if p.AcceptOp(".") {
		name += "." + p.AnyName()
	}
	return []SetItem{{Kind: SetSystem, Scope: *scope, Name: name, Value: p.setValue()}}
}

// userValue parses the value of a user variable: an expression, or a SELECT in parentheses.
func (p *parser) userValue() Expr {
	if !p.IsOp(0, "(") || !p.IsWord(1, "SELECT") {
		return p.expr()
	}
	start := p.Look(1).Start
	for depth := 0; p.Err == nil; {
		end := p.Tok().Start
		switch {
		case p.IsOp(0, "("):
			depth++
		case p.IsOp(0, ")"):
			depth--
		case p.IsOp(0, "?") && p.prepared:
			p.Fail(lexer.NotSupported("subqueries with ?"))
		case p.Tok().Kind == lexer.EOF, p.Tok().Kind == lexer.Bad, p.IsOp(0, ";"):
			p.Syntax()
		}
		p.Next()
		if depth > 0 {
			continue
		}
		if p.Tok().Kind != lexer.EOF && !p.IsOp(0, ",", ";") {
			p.Fail(lexer.NotSupported("subqueries in expressions"))
		}
		return &Subquery{p.Text[start:end]}
	}
	return nil
}

// setValue parses the sign and the right-hand side for a system variable. A word without quotes
// stays a ColumnRef, and is used as text. nil means DEFAULT.
func (p *parser) setValue() Expr {
	p.ExpectOp("=", ":=")
	if p.Look(1).Kind == lexer.EOF || p.IsOp(1, ",") {
		if p.Accept("DEFAULT") {
			return nil
		}
		if p.IsWord(0, "ON", "ALL", "BINARY", "ROW", "SYSTEM") { // reserved words that MySQL accepts as values
			return &ColumnRef{Name: p.Next().Text}
		}
	}
	return p.expr()
}

func (p *parser) charsetOrDefault() string {
	if p.Accept("DEFAULT") {
		return ""
	}
	return p.charset()
}

// setTransaction parses SET [scope] TRANSACTION, after these words. Without a scope, the settings
// apply only to the next transaction. They are then checked and ignored, because kingbus has no
// transactions.
func (p *parser) setTransaction(scope Scope) []SetItem {
	var items []SetItem
	for {
		name, value := "transaction_read_only", "OFF"
		switch {
		case p.Accept("ISOLATION LEVEL"):
			name = "transaction_isolation"
			level := p.Tok().Text
			if p.IsWord(0, "REPEATABLE", "READ") {
				level += "-" + p.Look(1).Text
			}
			p.Expect("SERIALIZABLE", "REPEATABLE READ", "READ COMMITTED", "READ UNCOMMITTED")
			value = strings.ToUpper(level)
		case p.Accept("READ ONLY"):
			value = "ON"
		default:
			p.Expect("READ WRITE")
		}
		if scope != ScopeNone {
			items = append(items, SetItem{Kind: SetSystem, Scope: scope, Name: name, Value: &Literal{String(value)}})
		}
		if !p.AcceptOp(",") {
			return items
		}
	}
}
