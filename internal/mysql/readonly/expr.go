package readonly

import (
	"strings"

	"kingbus/internal/mysql/lexer"
)

// nest counts how deep the statement is nested. The caller must call the returned function at the
// end.
func (r *reader) nest() func() {
	r.depth++
	if r.depth > maxDepth {
		r.Fail(lexer.Errorf(
			1436, "HY000", "Thread stack overrun: the statement is nested deeper than %d levels", maxDepth,
		))
	}
	return func() { r.depth-- }
}

// expr reads an expression: operands with operators between them. The precedence of the operators
// does not matter here.
func (r *reader) expr() {
	defer r.nest()()
	for {
		for r.AcceptOp("-", "+", "~", "!") || r.Accept("NOT", "BINARY") {
		}
		r.operand()
		if !r.operator() {
			return
		}
	}
}

// list reads expressions with commas between them. The list may be empty.
func (r *reader) list() {
	if r.IsOp(0, ")") {
		return
	}
	for more := true; more; more = r.AcceptOp(",") {
		r.expr()
	}
}

// operator reads what follows an operand, and reports whether another operand must follow.
func (r *reader) operator() bool {
	for {
		switch {
		case r.AcceptOp("->", "->>"):
			r.Take(lexer.String)
		case r.Accept("COLLATE"):
			r.collation()
		case r.Accept("IS"):
			r.Accept("NOT")
			r.Expect("NULL", "TRUE", "FALSE", "UNKNOWN")
		case r.IsWord(0, "IN") && r.IsOp(1, "("), r.IsWord(0, "NOT") && r.IsWord(1, "IN"):
			r.Accept("NOT")
			r.Next()
			r.parentheses()
		case r.Accept("MEMBER OF", "MEMBER"):
			r.parentheses()
		case r.AcceptOp("=", "<=>", "<>", "!=", "<", "<=", ">", ">="):
			if r.IsWord(0, "ANY", "SOME", "ALL") {
				r.Next()
				r.subquery()
				continue
			}
			return true
		default:
			return r.AcceptOp("+", "-", "*", "/", "%", "&&", "||", "&", "|", "^", "<<", ">>") ||
				r.Accept("AND", "OR", "XOR", "DIV", "MOD", "LIKE", "NOT LIKE", "REGEXP", "NOT REGEXP", "RLIKE",
					"NOT RLIKE", "SOUNDS LIKE", "BETWEEN", "NOT BETWEEN", "ESCAPE")
		}
	}
}

// parentheses reads (a, b) or (SELECT …), and reports whether it was a subquery. Only the text
// after the inner parentheses distinguishes ((SELECT 1) UNION SELECT 2) from ((SELECT 1) + 2).
func (r *reader) parentheses() bool {
	defer r.nest()()
	r.ExpectOp("(")
	isQuery := false
	switch {
	case r.IsOp(0, "(") && r.beginsQuery():
		if isQuery = r.parentheses(); isQuery && r.queryGoesOn() {
			r.behindQuery()
		} else if !isQuery || !r.IsOp(0, ")") {
			isQuery = false
			if r.operator() {
				r.expr()
			}
			if r.AcceptOp(",") {
				r.list()
			}
		}
	case r.beginsQuery():
		isQuery = true
		r.query()
	default:
		r.list()
	}
	r.ExpectOp(")")
	return isQuery
}

// operand reads a constant, a name, a function call or an expression in parentheses.
func (r *reader) operand() {
	switch t := r.Tok(); t.Kind {
	case lexer.String:
		for r.Tok().Kind == lexer.String {
			r.Next()
		}
	case lexer.Int, lexer.Float, lexer.Literal:
		r.Next()
	case lexer.UserVar:
		r.Next()
		if r.IsOp(0, ":=") {
			r.refuse("SELECT that sets @%s", short(t.Text))
		}
		r.read.UserVariables = append(r.read.UserVariables, strings.ToLower(t.Text))
	case lexer.SysVar:
		r.systemVariable()
	case lexer.Quoted:
		r.column()
	case lexer.Op:
		r.operandOp()
	case lexer.Word:
		r.word()
	default:
		r.Syntax()
	}
}

// systemVariable reads @@[scope.]name. The name may have two parts.
func (r *reader) systemVariable() {
	r.Next()
	if r.Accept("GLOBAL", "SESSION", "LOCAL", "PERSIST", "PERSIST_ONLY") {
		r.ExpectOp(".")
	}
	name := r.AnyName()
	if r.AcceptOp(".") {
		name += "." + r.AnyName()
	}
	r.read.SystemVariables = append(r.read.SystemVariables, strings.ToLower(name))
}

func (r *reader) operandOp() {
	switch {
	case r.IsOp(0, "("):
		r.parentheses()
	case r.AcceptOp("?"):
		r.read.Params++
	case r.AcceptOp("{"): // {d '2026-01-01'}
		r.Expect("D", "T", "TS")
		r.Take(lexer.String)
		r.ExpectOp("}")
	default:
		r.Syntax()
	}
}

// column reads a column's name: [[schema.]table.]column.
func (r *reader) column() {
	r.identifier()
	for r.AcceptOp(".") {
		r.AnyName()
	}
	if r.IsOp(0, "(") {
		r.refuse("calls of stored functions, or of functions in quotes")
	}
}

// word reads an operand that begins with a word.
func (r *reader) word() {
	t := r.Tok()
	next := r.Look(1)
	switch {
	case r.Accept("CASE"):
		r.caseWhen()
	case r.Accept("EXISTS"):
		r.subquery()
	case r.Accept("ROW"):
		r.parentheses()
	case r.Accept("INTERVAL"):
		r.expr()
		r.unit()
	case r.Accept("MATCH"):
		r.match()
	case next.Kind == lexer.Op && next.Text == "(":
		r.call()
	case r.Accept("NULL", "TRUE", "FALSE", "DEFAULT", "CURRENT_DATE", "CURRENT_TIME", "CURRENT_TIMESTAMP",
		"CURRENT_USER", "LOCALTIME", "LOCALTIMESTAMP", "UTC_DATE", "UTC_TIME", "UTC_TIMESTAMP"):
	case r.IsWord(0, "DATE", "TIME", "TIMESTAMP") && next.Kind == lexer.String:
		r.Next()
		r.Next()
	case t.Text[0] == '_' && (next.Kind == lexer.String || next.Kind == lexer.Literal):
		if !strings.Contains(singleByte+otherCharsets, " "+strings.ToLower(t.Text[1:])+" ") {
			r.Fail(lexer.Errorf(1115, "42000", "Unknown character set: '%s'", short(t.Text[1:])))
		}
		r.Next()
		r.Next()
	default:
		r.column()
	}
}

// caseWhen reads what follows CASE.
func (r *reader) caseWhen() {
	if !r.IsWord(0, "WHEN") {
		r.expr()
	}
	for r.Accept("WHEN") {
		r.expr()
		r.Expect("THEN")
		r.expr()
	}
	if r.Accept("ELSE") {
		r.expr()
	}
	r.Expect("END")
}

// match reads what follows MATCH.
func (r *reader) match() {
	if r.IsOp(0, "(") {
		r.parentheses()
	} else {
		r.list()
	}
	r.Expect("AGAINST")
	r.ExpectOp("(")
	r.expr()
	r.Accept("IN BOOLEAN MODE", "IN NATURAL LANGUAGE MODE")
	r.Accept("WITH QUERY EXPANSION")
	r.ExpectOp(")")
}

// units are the units of time.
var units = []string{
	"MICROSECOND", "SECOND", "MINUTE", "HOUR", "DAY", "WEEK", "MONTH", "QUARTER", "YEAR",
	"SECOND_MICROSECOND", "MINUTE_MICROSECOND", "MINUTE_SECOND", "HOUR_MICROSECOND", "HOUR_SECOND", "HOUR_MINUTE",
	"DAY_MICROSECOND", "DAY_SECOND", "DAY_MINUTE", "DAY_HOUR", "YEAR_MONTH",
}

// unit reads a unit of time, if there is one. INTERVAL(1, 2, 3) is a function and has no unit.
func (r *reader) unit() bool {
	if t := r.Tok(); t.Kind == lexer.Word && len(t.Text) > 8 && strings.EqualFold(t.Text[:8], "SQL_TSI_") {
		r.Next()
		return true
	}
	return r.Accept(units...)
}

// call reads a function call. Its name is the current word.
func (r *reader) call() {
	name := strings.ToUpper(r.Tok().Text)
	if !Harmless(name, r.dialect) {
		r.refuse("calls of %s: only functions of the server that change nothing", short(name))
	}
	r.Next()
	r.Tokens[r.At].Tight = true // COUNT (x) would call a stored function
	r.ExpectOp("(")
	r.Accept("DISTINCT", "ALL", "BOTH", "LEADING", "TRAILING")
	switch {
	case r.IsOp(0, ")"), r.AcceptOp("*"):
	case r.Accept("FROM"): // TRIM(BOTH FROM x)
		r.expr()
	case r.IsWord(0, "DATE", "TIME", "DATETIME", "TIMESTAMP") && r.IsOp(1, ",") && name == "GET_FORMAT":
		r.Next()
	default:
		if !r.IsOp(1, ",") && !r.IsWord(1, "FROM") || !r.unit() {
			r.expr()
		}
	}
	if name == "CONVERT" && r.AcceptOp(",") {
		r.dataType()
	}
	for r.argument() {
	}
	r.ExpectOp(")")
	r.over()
}

// argument reads a separator between the arguments of a function, and the next argument. It returns
// false if there is none.
func (r *reader) argument() bool {
	switch {
	case r.AcceptOp(","), r.Accept("FROM", "FOR", "IN", "SEPARATOR"):
		r.expr()
	case r.Accept("USING"):
		r.collation()
	case r.Accept("AT TIME ZONE"):
		r.Accept("INTERVAL")
		r.Take(lexer.String)
	case r.Accept("AS", "RETURNING"):
		r.dataType()
		r.Accept("ARRAY")
		r.onEmpty()
	case r.Accept("ORDER BY"):
		r.ordered()
	case r.IsWord(0, "NULL", "ERROR", "DEFAULT"): // JSON_VALUE(x, '$' DEFAULT 1 ON EMPTY)
		r.onEmpty()
	default:
		return false
	}
	return true
}

// dataType reads the type of a CAST, of a CONVERT or of a column of JSON_TABLE.
func (r *reader) dataType() {
	r.Accept("NATIONAL")
	if r.Tok().Kind != lexer.Word {
		r.Syntax()
	}
	r.Next()
	if r.AcceptOp("(") {
		r.list()
		r.ExpectOp(")")
	}
	for r.Accept("INTEGER", "INT", "UNSIGNED", "SIGNED", "PRECISION", "VARYING", "ASCII", "UNICODE", "BINARY") {
	}
	if r.Accept("CHARACTER SET", "CHARSET", "CHAR SET", "COLLATE") {
		r.collation()
	}
}

// collation reads the name of a collation or character set.
func (r *reader) collation() {
	if !r.Accept("BINARY") {
		r.nameOrString()
	}
}

// over reads the window of a window function, if there is one.
func (r *reader) over() {
	r.Accept("FROM FIRST", "FROM LAST")
	r.Accept("RESPECT NULLS", "IGNORE NULLS")
	if !r.Accept("OVER") {
		return
	}
	if r.IsOp(0, "(") {
		r.window()
	} else {
		r.identifier()
	}
}

// window reads the definition of a window, in parentheses.
func (r *reader) window() {
	r.ExpectOp("(")
	if r.beginsName() && !r.IsWord(0, "ROWS", "RANGE") {
		r.identifier()
	}
	if r.Accept("PARTITION BY") {
		r.ordered()
	}
	if r.Accept("ORDER BY") {
		r.ordered()
	}
	if r.Accept("ROWS", "RANGE") {
		between := r.Accept("BETWEEN")
		r.bound()
		if between {
			r.Expect("AND")
			r.bound()
		}
	}
	r.ExpectOp(")")
}

func (r *reader) bound() {
	if !r.Accept("CURRENT ROW") {
		if !r.Accept("UNBOUNDED") {
			r.operand()
		}
		r.Expect("PRECEDING", "FOLLOWING")
	}
}
