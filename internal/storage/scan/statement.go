package scan

import (
	"bytes"
	"strings"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/charset"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
)

// MaxStatement limits the text of a Statement, in bytes.
const MaxStatement = 1 << 20

// Statement is a statement in the binlog. It is valid as long as its Event.
type Statement struct {
	// Schema is the default database, or "".
	Schema string
	// Text is the statement in UTF-8, as far as its character set is known. It can contain passwords:
	// see Masked.
	Text string
	// Cut means that Text is only the beginning.
	Cut bool
	// Comment means that the statement only explains the rows events after it
	// (binlog_rows_query_log_events, binlog_annotate_row_events).
	Comment bool
	// SystemZone means that the statement has used the time zone of the server's machine.
	SystemZone bool

	dialect lexer.Dialect
}

// StatementOf returns the statement of a QUERY event. server is the version in the file's FORMAT_DESCRIPTION.
func StatementOf(q *binlog.Query, server string) Statement {
	text := q.Text[:min(len(q.Text), MaxStatement)]
	mode, collation := q.Session()
	return Statement{
		Schema: string(q.Schema), Text: inUTF8(text, collation), Cut: len(text) < q.TextLength,
		SystemZone: string(q.TimeZone()) == "SYSTEM", dialect: dialectOf(mode, server),
	}
}

// Masked returns the text without passwords and their hashes.
func (s *Statement) Masked() string { return hideSecrets(s.Text, s.dialect) }

// query handles an event with a statement that a replica executes.
func (r *Reader) query(e *Event) error {
	q, err := parseQuery(e)
	if err != nil {
		return err
	}
	if r.tx.Connection == 0 {
		r.tx.Connection = q.Thread
	}
	text := q.Text
	switch {
	case string(text) == "BEGIN", string(text) == "COMMIT":
	case string(text) == "ROLLBACK":
		r.tx.Outcome = RolledBack
	case bytes.HasPrefix(text, []byte("XA ")):
		r.xa(strings.ToUpper(string(text)))
	case rows.IsSavepoint(text):
		return r.savepoint(text)
	default:
		r.statement = StatementOf(&q, r.server)
		e.Statement = &r.statement
	}
	return nil
}

// loadFields is the size of the fields that EXECUTE_LOAD_QUERY has after those of QUERY.
const loadFields = 13

// parseQuery parses QUERY, QUERY_COMPRESSED and EXECUTE_LOAD_QUERY.
func parseQuery(e *Event) (binlog.Query, error) {
	const fields = binlog.HeaderSize + 13 // of QUERY
	switch {
	case e.Header.Type == binlog.TypeQuery:
		return binlog.ParseQuery(e.Data, e.Checksum)
	case e.Header.Type != binlog.TypeExecuteLoadQuery || len(e.Data) < fields+loadFields:
		return binlog.ParseStatement(e.Data, e.Checksum)
	}
	plain := append(bytes.Clone(e.Data[:fields]), e.Data[fields+loadFields:]...)
	h := e.Header
	h.Type, h.Length = binlog.TypeQuery, h.Length-loadFields
	h.Put(plain)
	return binlog.ParseQuery(plain, e.Checksum)
}

// xa handles an XA statement in upper case. Servers write them in their own words.
func (r *Reader) xa(text string) {
	if r.xaEnded { // the transaction was never prepared
		if strings.HasPrefix(text, "XA ROLLBACK") {
			r.tx.Outcome = RolledBack
		}
		return
	}
	r.xaEnded = strings.HasPrefix(text, "XA END")
	if xid, ok := strings.CutPrefix(text, "XA COMMIT "); ok {
		r.tx.Outcome, r.tx.XID = XACommit, strings.TrimSpace(xid)
	}
	if xid, ok := strings.CutPrefix(text, "XA ROLLBACK "); ok {
		r.tx.Outcome, r.tx.XID = XARollback, strings.TrimSpace(xid)
	}
}

// comment handles ROWS_QUERY and ANNOTATE_ROWS. They do not name their character set.
func (r *Reader) comment(e *Event) {
	from, end := binlog.HeaderSize, int(e.Header.Length)-e.Checksum.Size()
	if e.Header.Type == binlog.TypeRowsQuery {
		from++ // the length modulo 256
	}
	to := min(end, len(e.Data), from+MaxStatement)
	if from < to {
		r.statement = Statement{Text: string(e.Data[from:to]), Cut: to < end, Comment: true}
		e.Statement = &r.statement
	}
}

// The bits of sql_mode that change the tokens of a statement.
const (
	modeANSIQuotes         = 1 << 2
	modeNoBackslashEscapes = 1 << 20
)

// dialectOf returns the dialect of a server with an sql_mode.
func dialectOf(mode uint64, server string) lexer.Dialect {
	return lexer.Dialect{
		ANSIQuotes: mode&modeANSIQuotes != 0, NoBackslashEscapes: mode&modeNoBackslashEscapes != 0, Server: server,
	}
}

// inUTF8 converts a statement from the character set of a collation. What cannot be converted stays as it is.
func inUTF8(text []byte, collation uint16) string {
	if c := charset.ByCollation(uint64(collation)); c != nil && !c.UTF8() && !c.Binary() {
		if converted, ok := c.Decode(text); ok {
			return converted
		}
	}
	return string(text)
}
