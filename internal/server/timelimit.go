package server

import (
	"context"
	"regexp"
	"strconv"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/wire"
)

// timeLimit is how clients of MariaDB limit the time of one statement. MariaDB's driver for Java does so for
// all statements if the application has set a timeout.
var timeLimit = regexp.MustCompile(
	`(?is)^\s*SET\s+STATEMENT\s+max_statement_time\s*=\s*(\d{1,8}(?:\.\d{1,6})?)\s+FOR\s+(.+)$`,
)

// errTimeLimit is MariaDB's error for a statement that took too long.
var errTimeLimit = &wire.Error{
	Code: 1969, State: "70100", Message: "Query execution was interrupted (max_statement_time exceeded)",
}

// splitTimeLimit returns the time limit of a statement, or "", and the statement itself.
func (c *session) splitTimeLimit(text string) (limit, statement string) {
	m := timeLimit.FindStringSubmatch(text)
	if m == nil || !binlog.IsMariaDB(c.server.cfg.Stream.SourceVersion()) {
		return "", text
	}
	return m[1], m[2]
}

// withinLimit returns a context that ends when the running statement has waited too long.
func (c *session) withinLimit(ctx context.Context) (context.Context, context.CancelFunc) {
	seconds, err := strconv.ParseFloat(c.timeLimit, 64)
	if err != nil || seconds == 0 { // no limit
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, time.Duration(seconds*float64(time.Second)), errTimeLimit)
}
