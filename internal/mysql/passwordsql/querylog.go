package passwordsql

import (
	"context"
	"regexp"
	"slices"

	"kingbus/internal/mysql/wire"
)

// plainText matches the clauses that have a password as plain text. MariaDB has no other form of MASTER_PASSWORD.
// Each INSERT of a table restore passes here, and a pattern is only fast if it begins with a fixed text.
var plainText = []*regexp.Regexp{
	regexp.MustCompile(`MASTER_PASSWORD =`),
	regexp.MustCompile(`IDENTIFIED BY [^P]`),
	regexp.MustCompile(`USING PASSWORD\(`),
}

func hasPlainText(sql string) bool {
	return slices.ContainsFunc(plainText, func(clause *regexp.Regexp) bool { return clause.MatchString(sql) })
}

// LogsOff returns the statements that a session of a MariaDB must run before some others, so that its slow and general
// query logs get no password. They last until the session ends. The last one needs SUPER.
func LogsOff(before ...string) []string {
	if !slices.ContainsFunc(before, hasPlainText) {
		return nil
	}
	return []string{"SET SESSION slow_query_log = 0", "SET SESSION sql_log_off = 1"}
}

// Session is a connection to a server.
type Session interface {
	Exec(ctx context.Context, sql string) (wire.OK, error)
	MariaDB() bool
}

// Hide runs LogsOff, as far as the account may. It fails only with the connection, because a log must not stop a
// failover. MySQL needs nothing, because it removes the passwords itself.
func Hide(ctx context.Context, s Session, statements ...string) error {
	if !s.MariaDB() {
		return nil
	}
	for _, sql := range LogsOff(statements...) {
		if _, err := s.Exec(ctx, sql); err != nil && !wire.Alive(err) {
			return err
		}
	}
	return nil
}
