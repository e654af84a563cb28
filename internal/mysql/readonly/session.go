package readonly

import (
	"strings"

	"kingbus/internal/mysql/lexer"
)

// This file has transactions and locks. Their statements are forwarded with another text:
// transactions on the server are always read-only, and no FLUSH is written to its binlog.

// transaction reads a statement about transactions, if it is one.
func (r *reader) transaction() bool {
	text := ""
	switch {
	case r.Accept("START TRANSACTION"):
		text = "START TRANSACTION" + r.characteristics()
	case r.Accept("BEGIN WORK", "BEGIN"):
		text = "START TRANSACTION READ ONLY"
	case r.Accept("SAVEPOINT"):
		text = "SAVEPOINT " + lexer.QuoteName(r.identifier())
	case r.Accept("RELEASE SAVEPOINT"):
		text = "RELEASE SAVEPOINT " + lexer.QuoteName(r.identifier())
	case r.Accept("ROLLBACK WORK TO", "ROLLBACK TO"):
		if r.IsWord(0, "SAVEPOINT") && !r.atEnd(1) {
			r.Next()
		}
		text = "ROLLBACK TO SAVEPOINT " + lexer.QuoteName(r.identifier())
	case r.IsWord(0, "COMMIT", "ROLLBACK"):
		text = strings.ToUpper(r.Next().Text)
		r.Accept("WORK")
		r.Accept("AND NO CHAIN")
		r.Accept("NO RELEASE")
	case r.IsWord(0, "SET") && (r.IsWord(1, "TRANSACTION") || r.IsWord(2, "TRANSACTION")):
		r.Next()
		text = "SET TRANSACTION "
		if r.Accept("SESSION", "LOCAL") {
			text = "SET SESSION TRANSACTION "
		}
		r.Expect("TRANSACTION")
		text += r.isolation()
	default:
		return false
	}
	r.read.Kind, r.read.Text = Transaction, text
	return true
}

// characteristics reads what follows START TRANSACTION.
func (r *reader) characteristics() string {
	for more := !r.atEnd(0); more; more = r.AcceptOp(",") {
		r.read.Snapshot = r.IsWord(0, "WITH") || r.read.Snapshot
		r.Expect("WITH CONSISTENT SNAPSHOT", "READ ONLY", "READ WRITE")
	}
	if r.read.Snapshot {
		return " WITH CONSISTENT SNAPSHOT, READ ONLY"
	}
	return " READ ONLY"
}

// isolation reads what follows SET TRANSACTION.
func (r *reader) isolation() string {
	text := ""
	for more := true; more; more = r.AcceptOp(",") {
		if !r.Accept("ISOLATION LEVEL") {
			r.Expect("READ ONLY", "READ WRITE")
			continue
		}
		switch {
		case r.Accept("REPEATABLE READ"):
			text = "ISOLATION LEVEL REPEATABLE READ, "
		case r.Accept("READ COMMITTED"):
			text = "ISOLATION LEVEL READ COMMITTED, "
		case r.Accept("READ UNCOMMITTED"):
			text = "ISOLATION LEVEL READ UNCOMMITTED, "
		case r.IsWord(0, "SERIALIZABLE"):
			r.refuse("the isolation level SERIALIZABLE: its reads lock rows. Use REPEATABLE READ")
		default:
			r.Syntax()
		}
	}
	return text + "READ ONLY"
}

// lock reads a statement that locks or unlocks, if it is one.
func (r *reader) lock() bool {
	kind, text := Lock, ""
	switch {
	case r.Accept("FLUSH"):
		text = r.flush()
	case r.Accept("LOCK TABLES FOR BACKUP"): // a statement of Percona Server, like the next one
		text = "LOCK TABLES FOR BACKUP"
	case r.Accept("LOCK BINLOG FOR BACKUP"):
		text = "LOCK BINLOG FOR BACKUP"
	case r.Accept("LOCK INSTANCE FOR BACKUP"):
		text = "LOCK INSTANCE FOR BACKUP"
	case r.Accept("LOCK TABLES", "LOCK TABLE"):
		text = "LOCK TABLES " + r.lockedTables(r.readLock)
	case r.Accept("UNLOCK TABLES", "UNLOCK TABLE"):
		kind, text = Unlock, "UNLOCK TABLES"
	case r.Accept("UNLOCK BINLOG"):
		kind, text = Unlock, "UNLOCK BINLOG"
	case r.Accept("UNLOCK INSTANCE"):
		kind, text = Unlock, "UNLOCK INSTANCE"
	default:
		return false
	}
	r.read.Kind, r.read.Text = kind, text
	return true
}

// flush reads what follows FLUSH. A FLUSH without a lock closes the tables, which waits for running
// statements.
func (r *reader) flush() string {
	r.Accept("LOCAL", "NO_WRITE_TO_BINLOG")
	if !r.Accept("TABLES", "TABLE") {
		r.refuse("FLUSH %s", r.upper())
	}
	text := "FLUSH LOCAL TABLES" // without LOCAL, the server would write the statement to its binlog
	if r.atEnd(0) {
		return text
	}
	if !r.IsWord(0, "WITH") {
		text += " " + r.lockedTables(func() string { return "" })
	}
	r.Expect("WITH READ LOCK")
	return text + " WITH READ LOCK"
}

// lockedTables reads table names, and what follows each of them.
func (r *reader) lockedTables(behind func() string) string {
	var tables []string
	for more := true; more; more = r.AcceptOp(",") {
		t := r.tableName()
		r.checkPrivate(t)
		r.uses(t.Schema, false)
		name := lexer.QuoteName(t.Table)
		if t.Schema != "" {
			name = lexer.QuoteName(t.Schema) + "." + name
		}
		tables = append(tables, name+behind())
	}
	return strings.Join(tables, ", ")
}

// readLock reads what follows a table in LOCK TABLES.
func (r *reader) readLock() string {
	alias := ""
	if r.Accept("AS") || r.beginsName() && !r.IsWord(0, "READ", "WRITE", "LOW_PRIORITY") {
		alias = " AS " + lexer.QuoteName(r.identifier())
	}
	if r.IsWord(0, "WRITE", "LOW_PRIORITY") {
		r.refuse("LOCK TABLES with WRITE")
	}
	r.Expect("READ")
	if r.Accept("LOCAL") {
		return alias + " READ LOCAL"
	}
	return alias + " READ"
}
