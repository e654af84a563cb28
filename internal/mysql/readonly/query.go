package readonly

import (
	"slices"

	"kingbus/internal/mysql/lexer"
)

// This file has the grammar of queries. It is only detailed enough to know the role of each word.
// So an accepted query may still be wrong, and the server then returns the error.

// beginsQuery reports whether a query begins at the current token, with or without parentheses.
func (r *reader) beginsQuery() bool {
	n := 0
	for n <= maxDepth && r.IsOp(n, "(") {
		n++
	}
	return r.IsWord(n, "SELECT", "WITH", "VALUES", "TABLE")
}

// query reads a query expression: WITH …, SELECT, TABLE and VALUES, and UNION and similar
// operators.
func (r *reader) query() {
	defer r.nest()()
	if r.inShow {
		r.refuse("SHOW with a subquery, which locks the rows that it reads")
	}
	if r.Accept("WITH") {
		// Servers do not always find a name of an outer WITH in an inner one, and then read the
		// table with this name. So an outer name counts as a table there.
		outer := r.ctes
		defer func() { r.ctes = outer }()
		r.ctes = nil
		recursive := r.Accept("RECURSIVE")
		for more := true; more; more = r.AcceptOp(",") {
			name := r.identifier()
			if recursive {
				r.ctes = append(r.ctes, name)
			}
			r.columnNames()
			r.Expect("AS")
			r.subquery()
			r.ctes = append(r.ctes, name)
		}
	}
	r.queryTerm()
	r.behindQuery()
}

// behindQuery reads what may follow the first part of a query expression.
func (r *reader) behindQuery() {
	for r.Accept("UNION", "EXCEPT", "INTERSECT") {
		r.Accept("ALL", "DISTINCT")
		r.queryTerm()
	}
	r.orderLimit()
}

// subquery reads a query in parentheses.
func (r *reader) subquery() {
	r.ExpectOp("(")
	r.query()
	r.ExpectOp(")")
}

func (r *reader) queryTerm() {
	switch {
	case r.IsOp(0, "("):
		r.subquery()
	case r.Accept("SELECT"):
		r.selectCore()
	case r.Accept("TABLE"):
		r.namedTable()
		r.orderLimit()
	case r.Accept("VALUES"):
		for more := true; more; more = r.AcceptOp(",") {
			r.Expect("ROW")
			r.ExpectOp("(")
			r.list()
			r.ExpectOp(")")
		}
		r.orderLimit()
	default:
		if r.IsWord(0, "INSERT", "UPDATE", "DELETE", "REPLACE") {
			r.refuse("%s: only statements that read", r.upper())
		}
		r.Syntax()
	}
}

func (r *reader) selectCore() {
	for r.Accept("ALL", "DISTINCT", "DISTINCTROW", "HIGH_PRIORITY", "STRAIGHT_JOIN", "SQL_SMALL_RESULT",
		"SQL_BIG_RESULT", "SQL_BUFFER_RESULT", "SQL_NO_CACHE", "SQL_CACHE", "SQL_CALC_FOUND_ROWS") {
	}
	for more := true; more; more = r.AcceptOp(",") {
		r.item()
	}
	if r.Accept("FROM") && !r.Accept("DUAL") {
		r.tables()
	}
	if r.Accept("WHERE") {
		r.expr()
	}
	if r.Accept("GROUP BY") {
		r.ordered()
	}
	if r.Accept("HAVING") {
		r.expr()
	}
	if r.Accept("WINDOW") {
		for more := true; more; more = r.AcceptOp(",") {
			r.identifier()
			r.Expect("AS")
			r.window()
		}
	}
	if r.Accept("QUALIFY") {
		r.expr()
	}
	r.orderLimit()
}

// item reads a column of a SELECT.
func (r *reader) item() {
	if r.AcceptOp("*") {
		return
	}
	for n := 0; r.Look(n).Kind == lexer.Word || r.Look(n).Kind == lexer.Quoted; n += 2 {
		if r.IsOp(n+1, ".") && r.IsOp(n+2, "*") {
			for range n + 3 {
				r.Next()
			}
			return
		}
		if !r.IsOp(n+1, ".") {
			break
		}
	}
	r.expr()
	if r.Accept("AS") || r.Tok().Kind == lexer.String || r.beginsName() {
		if r.Tok().Kind == lexer.String {
			r.Next()
		} else {
			r.identifier()
		}
	}
}

// beginsName reports whether the current token is a name.
func (r *reader) beginsName() bool {
	t := r.Tok()
	return t.Kind == lexer.Quoted || t.Kind == lexer.Word && isIdentifier(t.Text)
}

// orderLimit reads an optional ORDER BY and LIMIT. It refuses later clauses that do more than read.
func (r *reader) orderLimit() {
	if r.Accept("ORDER BY") {
		r.ordered()
	}
	if r.Accept("LIMIT") {
		r.expr()
		if r.AcceptOp(",") || r.Accept("OFFSET") {
			r.expr()
		}
	}
	if r.IsWord(0, "INTO", "FOR", "LOCK", "PROCEDURE") {
		r.refuse("SELECT with %s", r.upper())
	}
}

// ordered reads expressions with ASC or DESC, and WITH ROLLUP.
func (r *reader) ordered() {
	for more := true; more; more = r.AcceptOp(",") {
		r.expr()
		r.Accept("ASC", "DESC")
	}
	r.Accept("WITH ROLLUP")
}

// columnNames reads an optional list (a, b).
func (r *reader) columnNames() {
	if !r.AcceptOp("(") {
		return
	}
	for more := true; more; more = r.AcceptOp(",") {
		r.identifier()
	}
	r.ExpectOp(")")
}

// tables reads table references with commas and joins between them.
func (r *reader) tables() {
	defer r.nest()()
	r.factor()
	r.joins()
}

// joins reads what may follow a table reference.
func (r *reader) joins() {
	for {
		switch {
		case r.AcceptOp(","):
		case r.Accept("STRAIGHT_JOIN", "JOIN", "INNER JOIN", "CROSS JOIN", "LEFT JOIN", "LEFT OUTER JOIN",
			"RIGHT JOIN", "RIGHT OUTER JOIN", "NATURAL JOIN", "NATURAL INNER JOIN", "NATURAL LEFT JOIN",
			"NATURAL LEFT OUTER JOIN", "NATURAL RIGHT JOIN", "NATURAL RIGHT OUTER JOIN"):
		case r.Accept("ON"):
			r.expr()
			continue
		case r.Accept("USING"):
			r.columnNames()
			continue
		default:
			return
		}
		r.factor()
	}
}

// factor reads one table, with its alias.
func (r *reader) factor() {
	defer r.nest()()
	switch {
	case r.IsOp(0, "("):
		if r.inParentheses() {
			r.derivedAlias()
		}
	case r.Accept("LATERAL"):
		r.subquery()
		r.derivedAlias()
	case r.IsWord(0, "JSON_TABLE") && r.IsOp(1, "("):
		r.Next()
		r.jsonTable()
		r.derivedAlias()
	case r.AcceptOp("{"):
		r.Expect("OJ")
		r.tables()
		r.ExpectOp("}")
	default:
		r.namedTable()
		if r.Accept("PARTITION") {
			r.columnNames()
		}
		r.alias()
		r.indexHints()
	}
}

// inParentheses reads a subquery or joined tables, and reports whether it was a subquery. Only the
// text after the inner parentheses distinguishes ((SELECT 1) UNION SELECT 2) from ((SELECT 1) AS a
// JOIN b).
func (r *reader) inParentheses() bool {
	defer r.nest()()
	r.ExpectOp("(")
	isQuery := false
	switch {
	case r.IsOp(0, "("):
		if isQuery = r.inParentheses(); isQuery && r.queryGoesOn() {
			r.behindQuery()
		} else if !isQuery || !r.IsOp(0, ")") {
			if isQuery {
				r.derivedAlias()
			}
			isQuery = false
			r.joins()
		}
	case r.beginsQuery():
		isQuery = true
		r.query()
	default:
		r.tables()
	}
	r.ExpectOp(")")
	return isQuery
}

// queryGoesOn reports whether a query expression continues after a part in parentheses.
func (r *reader) queryGoesOn() bool {
	return r.IsWord(0, "UNION", "EXCEPT", "INTERSECT", "ORDER", "LIMIT", "INTO", "FOR", "LOCK")
}

// namedTable reads the name of a table or of a common table expression.
func (r *reader) namedTable() {
	t := r.tableName()
	if t.Schema == "" && slices.Contains(r.ctes, t.Table) { // the case of letters matters, as for tables
		return
	}
	r.reads(t)
}

func (r *reader) alias() {
	if r.Accept("AS") || r.beginsName() {
		r.identifier()
	}
}

func (r *reader) derivedAlias() {
	r.alias()
	r.columnNames()
}

// indexHints reads USE INDEX (a, b) and similar hints.
func (r *reader) indexHints() {
	for r.Accept("USE INDEX", "USE KEY", "FORCE INDEX", "FORCE KEY", "IGNORE INDEX", "IGNORE KEY") {
		r.Accept("FOR JOIN", "FOR ORDER BY", "FOR GROUP BY")
		r.ExpectOp("(")
		for !r.IsOp(0, ")") && r.Err == nil {
			if !r.Accept("PRIMARY") {
				r.identifier()
			}
			r.AcceptOp(",")
		}
		r.ExpectOp(")")
	}
}

// jsonTable reads the parentheses after JSON_TABLE.
func (r *reader) jsonTable() {
	r.ExpectOp("(")
	r.expr()
	r.ExpectOp(",")
	r.expr()
	r.jsonColumns()
	r.ExpectOp(")")
}

func (r *reader) jsonColumns() {
	defer r.nest()()
	r.Expect("COLUMNS")
	r.ExpectOp("(")
	for more := true; more; more = r.AcceptOp(",") {
		if r.Accept("NESTED") {
			r.Accept("PATH")
			r.Take(lexer.String)
			r.jsonColumns()
			continue
		}
		r.identifier()
		if r.Accept("FOR ORDINALITY") {
			continue
		}
		r.dataType()
		r.Accept("EXISTS")
		r.Expect("PATH")
		r.Take(lexer.String)
		r.onEmpty()
	}
	r.ExpectOp(")")
}

// onEmpty reads NULL ON EMPTY, DEFAULT 'x' ON ERROR and similar clauses.
func (r *reader) onEmpty() {
	for r.IsWord(0, "NULL", "ERROR", "DEFAULT") {
		if r.Accept("DEFAULT") {
			r.expr()
		} else {
			r.Next()
		}
		r.Expect("ON EMPTY", "ON ERROR")
	}
}
