package restore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/wire"
)

// openChildren opens the tables that a cascade may reach, if they have a virtual column or a functional index.
// MySQL 8.0 and 8.4 crash if the applier cascades into such a table before any statement has opened it.
//
// Once is enough. InnoDB never evicts a table with a foreign key, and keeps what it has learned through FLUSH TABLES
// and DDL. A session that held the table open would block the DDL of the replay.
//
// limit is the time for the list of the tables, or 0. The server's refusals are no errors, because most replays
// need none of these tables. So it does nothing for tables that the account may not see.
func openChildren(ctx context.Context, c mysqlctl.Conn, limit time.Duration) error {
	if c.MariaDB() {
		return nil
	}
	tables, err := instance.Rows(ctx, c, fmt.Sprintf("SELECT /*+ MAX_EXECUTION_TIME(%d) */ ", limit.Milliseconds())+
		"DISTINCT constraint_schema AS db, table_name AS name "+
		"FROM information_schema.referential_constraints WHERE (constraint_schema, table_name) IN ("+
		"SELECT * FROM (SELECT table_schema, table_name FROM information_schema.statistics WHERE column_name IS NULL "+
		"UNION SELECT table_schema, table_name FROM information_schema.columns WHERE extra LIKE '%VIRTUAL%') v)")
	for _, t := range tables {
		// Unlike SELECT, this statement works with any privilege on the table.
		_, err = c.Query(ctx, "SHOW CREATE TABLE "+lexer.TableName{Schema: t["db"], Table: t["name"]}.Quoted())
		if unlessRefused(err) != nil {
			break
		}
	}
	return unlessRefused(err)
}

// unlessRefused returns nil for an error that the server has sent.
func unlessRefused(err error) error {
	if errors.As(err, new(*wire.Error)) {
		return nil
	}
	return err
}
