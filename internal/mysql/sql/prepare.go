package sql

import (
	"errors"
	"strings"
)

// Prepared statements. To run a prepared statement, its text is parsed again, with a value for each
// ?. This takes only microseconds, and only the text of a statement must be kept.

// Param is a ? of a prepared statement, with its value. The value is NULL while the statement is
// being prepared.
type Param struct{ Value Value }

func (*Param) expr() {}

// Prepare parses a statement in which ? stands for values, and returns the number of values. The
// errors are those of Parse, 1295 for a statement that MySQL does not prepare, and 6413 for a ?
// where it is not allowed.
func (s *Session) Prepare(text string) (st Statement, params int, err error) {
	p := s.parser(text)
	p.prepared = true
	return p.prepare()
}

func (p *parser) prepare() (st Statement, params int, err error) {
	if st, err = p.parse(); err != nil {
		return nil, 0, err
	}
	switch st.(type) {
	case *Select, *Do, *Set, *Show:
	default:
		if p.params > 0 {
			return nil, 0, Errorf(6413, "HY000", "Dynamic parameters can only be used in DML statements.")
		}
	}
	if !preparable(st) {
		return nil, 0, Errorf(1295, "HY000", "This command is not supported in the prepared statement protocol yet")
	}
	return st, p.params, nil
}

// Bind parses a statement that Prepare has accepted, with a value for each ?. It returns errors for
// invalid values: 1210 and 1690 for a LIMIT.
func (s *Session) Bind(text string, values []Value) (Statement, error) {
	p := s.parser(text)
	p.prepared, p.values = true, values
	return p.parse()
}

// preparable reports whether MySQL prepares a statement (9.7: Prepared_statement::prepare_query in
// sql/sql_prepare.cc).
func preparable(st Statement) bool {
	switch st := st.(type) {
	case *Empty, *Use, *Purge, *PrepareText, *ExecuteText, *DeallocateText:
		return false
	case *Transaction:
		return st.Verb != "BEGIN"
	case *Show:
		switch st.What {
		case ShowWarnings, ShowErrors, ShowCountWarnings, ShowCountErrors:
			return false
		}
	}
	return true
}

// param parses a ?, if it is there and allowed.
func (p *parser) param() (*Param, bool) {
	if !p.prepared || !p.AcceptOp("?") {
		return nil, false
	}
	e := &Param{}
	if p.params < len(p.values) {
		e.Value = p.values[p.params]
	}
	p.params++
	return e, true
}

// rows parses a number of rows, or a ? for it.
func (p *parser) rows() uint64 {
	e, ok := p.param()
	if !ok {
		return p.uint()
	}
	v := e.Value
	switch v.kind {
	case KindDouble, KindDatetime:
		p.Fail(Errorf(1210, "HY000", "Incorrect arguments to mysqld_stmt_execute"))
	case KindString:
		v = v.integer(false)
	}
	if v.isNegative() {
		p.Fail(Errorf(1690, "22003", "SIGNED INTEGER value is out of range in 'mysqld_stmt_execute'"))
	}
	return v.n
}

// Describe returns the columns of a SELECT without running it, as far as they can be known. It
// returns errors about names. Errors about values are returned when the statement runs.
func (s *Session) Describe(q *Select) ([]Column, error) {
	ev := s.evaluation()
	ev.dry, ev.describing = true, true
	rs, err := s.selectWith(ev, q)
	if err != nil {
		return nil, err
	}
	return rs.Columns, nil
}

// Try returns the error that Select would return if kingbus lacks a table or a function. It neither
// sets variables nor waits. Which functions are needed depends on values: IF(1, 1, nosuch()) needs
// none.
func (s *Session) Try(q *Select) error {
	if q.From == nil && !Contains(q, mayBeLacking) {
		return nil
	}
	ev := s.evaluation()
	ev.dry = true
	_, err := s.selectWith(ev, q)
	return err
}

// mayBeLacking returns false for the expressions that replicas and tools send most. So these are
// evaluated only once.
func mayBeLacking(e Expr) bool {
	const known = " BINLOG_GTID_POS COALESCE CONCAT CONNECTION_ID CURRENT_USER DATABASE GTID_SUBSET GTID_SUBTRACT " +
		"IF IFNULL LENGTH LOWER MASTER_GTID_WAIT UNIX_TIMESTAMP UPPER USER UUID VERSION WAIT_FOR_EXECUTED_GTID_SET "
	switch e := e.(type) {
	case *Call:
		return e.Schema != "" || !strings.Contains(known, " "+strings.ToUpper(e.Name)+" ")
	case *Op:
		return e.Name == "INTERVAL" || e.Name == "LIKE" // the work for LIKE is limited
	}
	return false
}

// aboutValue reports whether an error depends on the values of the statement.
func aboutValue(err error) bool {
	var e *Error
	if !errors.As(err, &e) {
		return false
	}
	switch e.Code {
	case 1105, 1210, 1690, 1772, 1941:
		return true
	}
	return false
}
