package instance

import (
	"context"
	"fmt"
	"time"
)

// timedSelect returns the beginning of a SELECT that takes at most half of the time that ctx has left.
func timedSelect(ctx context.Context, c Conn) string {
	const longest = 8 * time.Second
	end, limited := ctx.Deadline()
	limit := max(time.Millisecond, min(time.Until(end)/2, longest))
	switch {
	case !limited:
		return "SELECT "
	case c.MariaDB():
		return fmt.Sprintf("SET STATEMENT max_statement_time = %.3f FOR SELECT ", limit.Seconds())
	}
	return fmt.Sprintf("SELECT /*+ MAX_EXECUTION_TIME(%d) */ ", limit.Milliseconds())
}

func (s *State) readTables(ctx context.Context, c Conn) (err error) {
	switch {
	case c.MariaDB() || !s.Manageable(): // there is no CLONE
		s.Known &^= Tables
		return nil
	case !s.Grants.SeesTables(): // the list would be incomplete, without an error
		return deniedError(grantFor(Tables, false))
	}
	// The other engines in the list keep no rows of their own across a restart.
	s.Uncloned, err = Column(ctx, c, timedSelect(ctx, c)+"CONCAT(table_schema, '.', table_name) AS uncloned "+
		"FROM information_schema.tables WHERE engine NOT IN ('InnoDB', 'MEMORY', 'BLACKHOLE') "+
		"AND table_schema NOT IN "+SystemSchemas+" ORDER BY 1 LIMIT 10000")
	return err
}

// readDetached does not use XA RECOVER, which needs another privilege.
func (s *State) readDetached(ctx context.Context, c Conn) error {
	ids, err := Column(ctx, c, "SELECT trx_id AS detached FROM information_schema.innodb_trx "+
		"WHERE trx_mysql_thread_id = 0 AND trx_rows_modified > 0 AND trx_state = 'RUNNING' LIMIT 1")
	s.HasDetached = len(ids) > 0
	return err
}
