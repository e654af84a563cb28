package sql

import (
	"strconv"
	"strings"

	"kingbus/internal/mysql/lexer"
)

// The grammar of expressions follows sql/sql_yacc.yy, without the parts that no client sends. Each
// method below binds more tightly than the previous one.

func (p *parser) exprList() []Expr {
	list := []Expr{p.expr()}
	for p.AcceptOp(",") {
		list = append(list, p.expr())
	}
	return list
}

// enter counts one level of nesting. Every call of enter needs a call of leave.
func (p *parser) enter() {
	p.depth++
	if p.depth > MaxDepth {
		p.Fail(
			Errorf(
				1436,
				"HY000",
				"the expression is nested too deeply: kingbus supports %d levels",
				MaxDepth,
			),
		)
	}
}

func (p *parser) leave() { p.depth-- }

func (p *parser) expr() Expr {
	p.enter()
	defer p.leave()
	return p.chain(p.andExpr, "OR", "||")
}

func (p *parser) andExpr() Expr { return p.chain(p.notExpr, "AND", "&&") }

// chain parses operands with operators between them, from left to right.
func (p *parser) chain(operand func() Expr, ops ...string) Expr {
	x := operand()
	for p.IsOp(0, ops...) || p.IsWord(0, ops...) {
		name := strings.ToUpper(p.Next().Text)
		if same := map[string]string{"||": "OR", "&&": "AND", "!=": "<>"}[name]; same != "" {
			name = same
		}
		x = &Op{name, []Expr{x, operand()}}
	}
	return x
}

func (p *parser) notExpr() Expr {
	if p.Accept("NOT") {
		p.enter()
		defer p.leave()
		return not(p.notExpr())
	}
	x := p.chain(p.predicate, "=", "<=>", "<", "<=", ">", ">=", "<>", "!=")
	for p.Accept("IS") {
		negated := p.Accept("NOT")
		what := strings.ToUpper(p.Tok().Text)
		p.Expect("NULL", "TRUE", "FALSE", "UNKNOWN")
		if what == "UNKNOWN" {
			what = "NULL"
		}
		x = (&Op{"IS " + what, []Expr{x}})
		if negated {
			x = not(x)
		}
	}
	return x
}

func not(x Expr) Expr { return &Op{"NOT", []Expr{x}} }

// predicate parses an operand, and [NOT] IN, LIKE or BETWEEN after it.
func (p *parser) predicate() Expr {
	x := p.sum()
	negated := p.IsWord(0, "NOT") && p.IsWord(1, "IN", "LIKE", "BETWEEN")
	if negated {
		p.Next()
	}
	switch {
	case p.Accept("IN"):
		p.ExpectOp("(")
		x = &Op{"IN", append([]Expr{x}, p.exprList()...)}
		p.ExpectOp(")")
	case p.Accept("LIKE"):
		x = &Op{"LIKE", []Expr{x, p.simple()}}
	case p.Accept("BETWEEN"):
		low := p.sum()
		p.Expect("AND")
		x = &Op{"BETWEEN", []Expr{x, low, p.sum()}}
	case p.IsWord(0, "REGEXP", "RLIKE", "COLLATE", "XOR", "DIV", "MOD"), p.IsOp(0, "/", "%", "|", "&", "^"):
		p.Fail(lexer.NotSupported(strings.ToUpper(p.Tok().Text)))
	}
	if negated {
		return not(x)
	}
	return x
}

func (p *parser) sum() Expr     { return p.chain(p.product, "+", "-") }
func (p *parser) product() Expr { return p.chain(p.simple, "*") }

// simple parses an operand with the signs before it.
func (p *parser) simple() Expr {
	p.enter()
	defer p.leave()
	if p.IsWord(0, "INTERVAL") && p.Look(1).Kind != lexer.EOF && !p.IsOp(1, ",", ")", ".", "=") {
		return p.interval()
	}
	if e, ok := p.param(); ok {
		return e
	}
	switch t := p.Tok(); t.Kind {
	case lexer.String: // strings that follow without an operator continue this one
		var b strings.Builder
		for p.Tok().Kind == lexer.String {
			b.WriteString(p.Next().Text)
		}
		return &Literal{String(b.String())}
	case lexer.Int, lexer.Float:
		p.Next()
		return &Literal{p.number(t.Text)}
	case lexer.UserVar:
		p.Next()
		if p.AcceptOp(":=") {
			return &Assign{Name: t.Text, X: p.expr()}
		}
		return &UserVar{t.Text}
	case lexer.SysVar:
		scope, name := p.sysVarName()
		return &SysVar{scope, name}
	case lexer.Quoted, lexer.Word:
		return p.word()
	}
	switch {
	case p.AcceptOp("-"):
		return &Op{"-", []Expr{p.simple()}}
	case p.AcceptOp("+"):
		return p.simple()
	case p.AcceptOp("!"):
		return not(p.simple())
	case p.AcceptOp("("):
		if p.IsWord(0, "SELECT", "WITH", "TABLE", "VALUES") {
			p.Fail(lexer.NotSupported("subqueries"))
		}
		x := p.expr()
		p.ExpectOp(")")
		return x
	}
	p.Syntax()
	return nil
}

// number returns an integer if it fits into 64 bits. Otherwise it returns a floating-point number,
// because there are no exact decimals.
func (p *parser) number(text string) Value {
	if i, err := strconv.ParseInt(text, 10, 64); err == nil {
		return Int(i)
	}
	if u, err := strconv.ParseUint(text, 10, 64); err == nil {
		return Uint(u)
	}
	f, err := strconv.ParseFloat(text, 64)
	if err != nil {
		p.Fail(Errorf(1367, "22007", "Illegal double '%s' value found during parsing", clip(text, 192)))
	}
	return Double(f)
}

// sysVarName parses @@[scope.]name. The name may have two parts.
func (p *parser) sysVarName() (Scope, string) {
	p.Next()
	scope := p.scope()
	if scope != ScopeNone {
		p.ExpectOp(".")
	}
	name := p.AnyName()
	if p.AcceptOp(".") {
		name += "." + p.AnyName()
	}
	return scope, name
}

func (p *parser) scope() Scope {
	switch {
	case p.Accept("GLOBAL"):
		return ScopeGlobal
	case p.Accept("SESSION", "LOCAL"):
		return ScopeSession
	case p.Accept("PERSIST"):
		return ScopePersist
	case p.Accept("PERSIST_ONLY"):
		return ScopePersistOnly
	}
	return ScopeNone
}

// word parses an expression that begins with a word: a constant, a function call, CASE, a string
// with a character set before it, or a column.
func (p *parser) word() Expr {
	word := strings.ToUpper(p.Tok().Text)
	call := p.IsOp(1, "(")
	switch {
	case p.Tok().Kind == lexer.Quoted:
	case p.Accept("NULL"):
		return &Literal{}
	case p.Accept("TRUE", "FALSE"):
		return &Literal{Bool(word == "TRUE")}
	case p.Accept("CASE"):
		return p.caseExpr()
	case call && p.Accept("CAST", "CONVERT"):
		return p.cast(word == "CONVERT")
	case call && p.IsWord(0, "EXISTS"):
		p.Fail(lexer.NotSupported("subqueries"))
	case word[0] == '_' && p.Look(1).Kind == lexer.String:
		if _, ok := defaultCollation(word[1:]); ok { // text is UTF-8, whatever character set is named
			p.Next()
			return p.simple()
		}
	case !call && p.Accept("CURRENT_TIMESTAMP", "CURRENT_USER", "LOCALTIME", "LOCALTIMESTAMP", "UTC_TIMESTAMP"):
		return &Call{Name: word}
	case call && p.IsWord(0, "MOD", "AVG"):
		p.Fail(lexer.NotSupported(word + "()"))
	case call && p.IsWord(0, "COUNT") && p.IsOp(2, "*") && p.IsOp(3, ")"):
		for range 4 {
			p.Next()
		}
		return &Call{Name: word, Args: []Expr{&Literal{Int(0)}}}
	}
	parts := []string{"", p.name()}
	for p.AcceptOp(".") && len(parts) < 4 {
		parts = append(parts, p.AnyName())
	}
	qualifier, name := parts[len(parts)-2], parts[len(parts)-1]
	if !p.AcceptOp("(") {
		return &ColumnRef{qualifier, name}
	}
	c := &Call{Schema: qualifier, Name: name}
	if !p.AcceptOp(")") {
		c.Args = p.exprList()
		p.ExpectOp(")")
	}
	return c
}

func (p *parser) caseExpr() Expr {
	args := []Expr{nil}
	if !p.IsWord(0, "WHEN") {
		args[0] = p.expr()
	}
	p.Expect("WHEN")
	for more := true; more; more = p.Accept("WHEN") {
		when := p.expr()
		p.Expect("THEN")
		args = append(args, when, p.expr())
	}
	var other Expr
	if p.Accept("ELSE") {
		other = p.expr()
	}
	p.Expect("END")
	return &Op{"CASE", append(args, other)}
}

// cast parses the text after CAST or CONVERT: (x AS type), (x, type) or (x USING charset).
func (p *parser) cast(convert bool) Expr {
	p.Next()
	x := p.expr()
	to := "CHAR"
	switch {
	case convert && p.Accept("USING"):
		p.charset()
		p.ExpectOp(")")
		return &Op{"CAST CHAR", []Expr{x}}
	case convert:
		p.ExpectOp(",")
	default:
		p.Expect("AS")
	}
	switch {
	case p.Accept("CHAR", "CHARACTER"):
		if p.AcceptOp("(") {
			p.uint() // the length is ignored
			p.ExpectOp(")")
		}
		if p.Accept("CHARSET", "CHARACTER SET") {
			p.charset()
		}
	case p.IsWord(0, "SIGNED", "UNSIGNED"):
		to = strings.ToUpper(p.Next().Text)
		p.Accept("INTEGER", "INT")
	default:
		p.Fail(lexer.NotSupported("CAST to " + clip(p.Tok().Text, 64)))
	}
	p.ExpectOp(")")
	return &Op{"CAST " + to, []Expr{x}}
}

// charset parses the name of an existing character set, and returns it in lower case.
func (p *parser) charset() string {
	if p.Accept("BINARY") {
		return "binary"
	}
	name := strings.ToLower(p.nameOrString())
	if _, ok := defaultCollation(name); !ok {
		p.Fail(errUnknownCharset(name))
	}
	return name
}
