package mysqlctl

import (
	"context"
	"strings"

	"kingbus/internal/mysql/wire"
)

// The methods in this file are for a private server on a backup. It has no binlog, and no other clients.

// ReplayRows is Replay for a binlog in row format. A MySQL then stores no position with each transaction,
// which is a third of the work for a small one. It stops with an error at a change in statement format.
func (c Conn) ReplayRows(ctx context.Context, from Replication) error {
	return c.replay(ctx, from, "CHANGE REPLICATION SOURCE TO REQUIRE_ROW_FORMAT = 1 /*!80027 , GTID_ONLY = 1 */")
}

// LacksMemoryRow returns the MEMORY table in which the applier has not found a row, or "" if its error is
// about something else.
func (c Conn) LacksMemoryRow(ctx context.Context, failed string) (table string, err error) {
	rows, err := c.rows(ctx, 2, "SELECT table_schema, table_name FROM information_schema.tables "+
		"WHERE engine = 'MEMORY' AND table_type = 'BASE TABLE'")
	for _, row := range rows {
		if strings.Contains(failed, " on table "+string(row[0])+"."+string(row[1])+"; Can't find record") {
			return fullName(row), nil
		}
	}
	return "", err
}

// ResumeIdempotent continues a replay, which then ignores missing and duplicate rows.
func (c Conn) ResumeIdempotent(ctx context.Context) error {
	mode := "replica_exec_mode"
	if c.MariaDB() {
		mode = "slave_exec_mode"
	}
	return c.exec(ctx, "STOP REPLICA", "SET GLOBAL "+mode+" = IDEMPOTENT", "START REPLICA")
}

// DisableEvents gives each enabled event the status that replication gives it. So EnableEvents can enable it
// after a switchover.
func (c Conn) DisableEvents(ctx context.Context) error {
	if c.MariaDB() {
		return c.exec(ctx, "UPDATE mysql.event SET status = 'SLAVESIDE_DISABLED', created = created, "+
			"modified = modified WHERE status = 'ENABLED'")
	}
	rows, err := c.rows(ctx, 5, `SELECT event_schema, event_name, definer, character_set_client, collation_connection
		FROM information_schema.events WHERE status = 'ENABLED'`)
	for _, row := range rows {
		err := c.alterEvent(ctx, row, "DISABLE ON REPLICA")
		if wire.IsCode(err, wire.ErParse) { // before MySQL 8.2
			err = c.alterEvent(ctx, row, "DISABLE ON SLAVE")
		}
		if err != nil {
			return err
		}
	}
	return err
}
