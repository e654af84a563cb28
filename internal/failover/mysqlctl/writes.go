package mysqlctl

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/storage/scan"
)

// Write is a running statement of an application that may change data.
type Write struct {
	// ID is that of its connection.
	ID uint32
	// Seconds is its time in the process list.
	Seconds int
	// Committing means that it waits for the disk, or for a semi-sync acknowledgement.
	Committing bool
	client     string
	statement  *scan.Statement
	// reads means that the session only reads now, but has uncommitted changes, or calls a procedure. That can be a
	// part of a write, because the process list shows the present statement of a trigger or a stored routine.
	reads bool
	// calls means that the statement is a part of a procedure, which may have committed changes before.
	calls bool
}

// Long reports whether the statement writes, and has run for at least a second. The server counts the ticks of its
// clock, so even a very short statement can have the time 1.
func (w Write) Long() bool { return w.Seconds > 1 && !w.reads }

// Outlasts reports whether the statement writes, and has certainly run for longer than d.
func (w Write) Outlasts(d time.Duration) bool {
	return w.Long() && time.Duration(w.Seconds-1)*time.Second >= d
}

// Same reports whether two looks have seen the same statement. One that a client repeats can seem so, too.
func (w Write) Same(other Write) bool {
	return w.ID == other.ID && w.statement.Text == other.statement.Text
}

// LongWrite is the error for a Write that is in the way of a switchover.
type LongWrite struct{ Write }

func (e LongWrite) Error() string { return e.String() }

// DDL reports whether the statement changes a definition.
func (w Write) DDL() bool {
	verb, _, _ := strings.Cut(w.statement.Type(), " ")
	return slices.Contains([]string{"ALTER", "CREATE", "DROP", "RENAME", "TRUNCATE"}, verb)
}

// Migrates is that of scan.Statement.
func (w Write) Migrates() bool { return w.statement.Migrates() }

// String describes the statement without its data, because clients with the read-only token see the text.
func (w Write) String() string {
	what := describeStatement(w.statement)
	if w.calls {
		what += " in a stored procedure"
	}
	return fmt.Sprintf("connection %d, %s, running for %d s: %s", w.ID, w.client, w.Seconds, what)
}

var (
	// firstWord finds the verb of a statement behind the comments that frameworks put before it.
	firstWord  = regexp.MustCompile(`^(?s:[\s(]|/\*M?!\d*|/\*.*?\*/|(?:--|#)[^\n]*\n)*(\w*)`)
	changeWord = regexp.MustCompile(`(?i)\b(UPDATE|DELETE)\b`)
)

// onlyReads judges a statement by its text.
func onlyReads(text string) bool {
	text = (&scan.Statement{Text: text}).Unwrapped()
	switch strings.ToUpper(firstWord.FindStringSubmatch(text)[1]) {
	case "SELECT", "SHOW", "TABLE", "DO", "CHECKSUM", "CHECK", "EXPLAIN":
		return true
	case "WITH":
		return !changeWord.MatchString(text)
	}
	return false
}

// RunningWrites returns the statements of applications that may write, the oldest first.
func (c Conn) RunningWrites(ctx context.Context) (writes []Write, err error) {
	rows, err := c.rows(ctx, 6, "SELECT id AS running, CONCAT(user, '@', host), time, LEFT(info, 8192), "+
		"id IN (SELECT trx_mysql_thread_id FROM information_schema.innodb_trx WHERE trx_rows_modified > 0), "+
		"state IN ("+commitStates+") OR state LIKE 'Waiting for semi-sync ACK%' FROM "+
		instance.Processes(c)+" WHERE "+applications+" AND command <> 'Sleep' AND info IS NOT NULL ORDER BY time DESC")
	callers := sync.OnceValue(func() []string { return c.callers(ctx) })
	for _, row := range rows {
		id, _ := strconv.ParseUint(string(row[0]), 10, 64) // the greeting has only the lower 32 bits, too
		seconds, _ := strconv.Atoi(string(row[2]))
		text := string(row[3])
		reads := onlyReads(text)
		writing := !reads || string(row[4]) == "1"
		if calls := !writing && slices.Contains(callers(), string(row[0])); writing || calls {
			writes = append(writes, Write{
				ID: uint32(id), Seconds: seconds, Committing: string(row[5]) == "1",
				client: string(row[1]), statement: &scan.Statement{Text: text}, reads: reads, calls: calls,
			})
		}
	}
	return writes, err
}

// callers returns the connections that are inside a stored procedure. The privilege for that is optional, and MariaDB
// has no performance_schema by default.
func (c Conn) callers(ctx context.Context) []string {
	if c.MariaDB() {
		return nil
	}
	ids, _ := instance.Column(ctx, c, "SELECT processlist_id AS calling FROM "+instance.CurrentStatements+
		" JOIN performance_schema.threads USING (thread_id) WHERE object_type = 'PROCEDURE' AND end_event_id IS NULL")
	return ids
}

// withLongestWrite adds to the error of a fence the statement that has most likely blocked it. An idle
// transaction blocks none. Statements that began during the fence have only waited for it.
func (c Conn) withLongestWrite(ctx context.Context, err error) error {
	writes, _ := c.RunningWrites(ctx) // the caller has an error already
	i := slices.IndexFunc(writes, Write.Long)
	if i < 0 {
		return err
	}
	return fmt.Errorf("%w; the oldest statement that may write is that of %w", err, LongWrite{writes[i]})
}
