package server

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/readonly"
	"kingbus/internal/mysql/sql"
	"kingbus/internal/mysql/wire"
)

// kingbus has no tables. It answers statements about the binlog and its own state itself, and
// forwards statements that read tables to a MySQL server, the read server: see package readproxy.

// decision says who answers a statement.
type decision struct {
	forward bool // the read server, which gets read; otherwise kingbus
	read    readonly.Statement
	err     error // kingbus's answer, without running the statement; nil: kingbus runs it
}

// decideNow is decide for a statement that runs at once. If the node is unfit, a SELECT fails:
// clients use the result to decide whether to use this node. Replicas and connectors begin with a
// SELECT, and so do MySQL's failover monitor and the checks of proxies. SHOW always works, for
// people.
func (c *session) decideNow(text string, st sql.Statement, err error) decision {
	if _, ok := st.(*sql.Select); ok && err == nil {
		if refusal := c.server.refusal(); refusal != nil {
			return decision{err: refusal}
		}
	}
	return c.decide(text, st, err)
}

// decide decides who answers a statement, before it runs: kingbus or the read server. err is
// kingbus's error from parsing or preparing the statement.
func (c *session) decide(text string, st sql.Statement, err error) decision {
	own, lacking := c.lacks(st, err)
	if !lacking || st == nil && administers(text) {
		return decision{err: err}
	}
	if show, ok := st.(*sql.Show); ok && aboutDiagnostics(show.What) {
		// With the kind Transaction, kingbus sends no statement of its own before this one, which
		// would clear the warnings.
		return decision{forward: true, read: readonly.Statement{Text: diagnostics(show), Kind: readonly.Transaction}}
	}
	return c.decideThere(text, st, own)
}

// administers reports whether a text begins like one of kingbus's own statements that no read server gets. The
// error of kingbus's parser then says more than the refusal to forward it.
func administers(text string) bool {
	const head = 3 // tokens
	c := lexer.Cursor{Tokens: append(lexer.Dialect{}.Tokens(text, head), lexer.Token{})}
	return c.Accept("ALTER", "CREATE", "DROP", "GRANT", "REVOKE", "SET PASSWORD", "CHANGE", "START REPLICA",
		"START SLAVE", "START NEW", "STOP", "RESET", "PURGE", "KILL", "INSTALL", "UNINSTALL")
}

// decideThere decides whether the read server may answer a statement that kingbus cannot answer.
// own is kingbus's own error, or nil.
func (c *session) decideThere(text string, st sql.Statement, own error) decision {
	read, unreadable := readonly.Parse(text, c.reads.Dialect())
	err := unreadable
	if err == nil {
		err = c.reads.Allow(read)
		c.auditRead(read, err)
	}
	_, flush := st.(*sql.Flush)
	off := !c.reads.Enabled()
	switch {
	case err == nil:
		return decision{forward: true, read: read}
	case own == nil:
	case unreadable != nil && !c.reads.Available(), off && (flush || isCode(own, wire.ErNoDB)),
		forMonitoring(st) && (off || unreadable != nil || wire.IsCode(err, wire.ErSpecificAccessDenied)):
		err = own // the reason why the read server does not answer would not help
	}
	return decision{read: read, err: err}
}

// forMonitoring reports whether a SELECT reads a table in one of the schemas that monitoring tools
// use. They look for tables that not all servers have.
func forMonitoring(st sql.Statement) bool {
	q, ok := st.(*sql.Select)
	return ok && q.From != nil && slices.Contains(databases[1:], strings.ToLower(q.From.Schema))
}

// lacks reports whether kingbus lacks something that a statement needs, and the read server may
// have it. own is kingbus's own error, if there is one.
func (c *session) lacks(st sql.Statement, err error) (own error, lacking bool) {
	switch st := st.(type) {
	case nil: // the parser does not know the statement
		return err, isCode(err, wire.ErParse, wire.ErNotSupportedYet)
	case *sql.Unsupported:
		return notSupported(st.Verb), true
	case *sql.Flush:
		return errNoTables, flushesTables(st)
	case *sql.Transaction:
		return nil, c.reads.Connected() || st.Verb == "BEGIN" && c.reads.Available()
	case *sql.Set: // SET TRANSACTION for the next transaction sets no variable
		return nil, len(st.Items) == 0 && c.reads.Available()
	case *sql.Show:
		switch st.What {
		case sql.ShowDatabases, sql.ShowTables:
			return err, c.reads.Enabled()
		case sql.ShowEngines: // all accounts may use it
			return err, c.reads.Available()
		}
		return nil, c.wasForwarded && aboutDiagnostics(st.What)
	case *sql.Select:
		if st.From != nil {
			if c.table(cmp.Or(st.From.Schema, c.db), st.From.Table) != nil {
				return nil, false
			}
			return c.sql.Try(st), true
		}
		if err == nil {
			err = c.sql.Try(st)
		}
		return err, isCode(err, wire.ErNotSupportedYet, wire.ErSPDoesNotExist) // a function
	}
	return nil, false
}

func isCode(err error, codes ...uint16) bool {
	return err != nil && slices.Contains(codes, asWireError(err).Code)
}

// diagnostics returns the text of SHOW WARNINGS and similar statements for the read server.
func diagnostics(show *sql.Show) string {
	text := "SHOW " + string(show.What)
	if show.Limit != nil {
		text += fmt.Sprintf(" LIMIT %d, %d", show.Limit.Offset, show.Limit.Count)
	}
	return text
}

// executedVariables are the variables about the transactions in the binlog, with their values for a set of
// transactions. MySQL has the first one, and MariaDB the others.
var executedVariables = map[string]func(gtid.Set) string{
	"gtid_executed":     mysqlText,
	"gtid_binlog_pos":   func(s gtid.Set) string { return s.Position().String() },
	"gtid_binlog_state": gtid.Set.String,
	"gtid_current_pos":  func(s gtid.Set) string { return s.Position().String() },
	"gtid_slave_pos":    func(s gtid.Set) string { return s.Position().String() },
}

// mysqlText returns the text of a set of MySQL, and "" for one of MariaDB.
func mysqlText(s gtid.Set) string {
	if s.IsMaria() {
		return ""
	}
	return s.String()
}

// readsExecuted reports whether a statement may read one of the executedVariables. The value must then
// match the data that the session sees.
func readsExecuted(st sql.Statement) bool {
	named := func(text string) bool {
		text = strings.ToLower(text)
		for name := range executedVariables {
			if strings.Contains(text, name) {
				return true
			}
		}
		return strings.Contains(text, "gtid") && strings.Contains(text, "%")
	}
	return sql.Contains(st, func(e sql.Expr) bool {
		switch e := e.(type) {
		case *sql.SysVar:
			return named(e.Name)
		case *sql.Literal:
			return named(e.Value.Text())
		case *sql.Param:
			return named(e.Value.Text())
		}
		return false
	})
}
