package mysqlctl

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/wire"
)

// The methods in this file are for a private server on a backup. It has no binlog, and no other clients.

// ReplayRows is Replay for a binlog in row format. A MySQL then stores no position with each transaction,
// which is a third of the work for a small one. It stops with an error at a change in statement format.
func (c Conn) ReplayRows(ctx context.Context, from Replication) error {
	return c.replay(ctx, from, "CHANGE REPLICATION SOURCE TO REQUIRE_ROW_FORMAT = 1 /*!80027 , GTID_ONLY = 1 */")
}

// Blocked is the only worker of a MySQL, which waits for a metadata lock. No other worker can have that lock.
type Blocked struct {
	id uint64
	// State is from the process list. It is "" if the applier is not blocked.
	State string
}

// AtDatabase reports whether the lock is that of a whole database.
func (b Blocked) AtDatabase() bool { return b.State == "Waiting for schema metadata lock" }

// Blocked returns the worker of a MySQL if that is blocked.
func (c Conn) Blocked(ctx context.Context) (b Blocked, err error) {
	v, err := c.row(ctx, "SELECT @@GLOBAL."+workersVariable+" AS workers")
	if err != nil || v["workers"] != "1" {
		return b, err
	}
	threads, err := instance.Rows(ctx, c, "SHOW PROCESSLIST")
	for _, t := range threads {
		if t["User"] == "system user" && strings.HasSuffix(t["State"], " metadata lock") {
			b.State = t["State"]
			b.id, err = strconv.ParseUint(t["Id"], 10, 64)
		}
	}
	return b, err
}

// Pass interrupts a blocked worker, and continues the replay after its transaction. The server keeps the GTID.
func (c Conn) Pass(ctx context.Context, b Blocked, g gtid.GTID) error {
	if err := c.exec(ctx, fmt.Sprint("KILL QUERY ", b.id), "STOP REPLICA"); err != nil {
		return err
	}
	var skip gtid.Set
	skip.Add(g)
	st, err := c.Replayed(ctx)
	if err == nil {
		err = c.Adjust(ctx, st, gtid.Set{}, skip)
	}
	if err != nil {
		return err
	}
	return c.Resume(ctx)
}

// OtherEngines returns the engine of each table that is not an InnoDB table.
func (c Conn) OtherEngines(ctx context.Context) (map[lexer.TableName]string, error) {
	rows, err := c.rows(ctx, 3, "SELECT table_schema, table_name, engine FROM information_schema.tables "+
		"WHERE engine <> 'InnoDB'")
	engines := map[lexer.TableName]string{}
	for _, row := range rows {
		engines[lexer.TableName{Schema: string(row[0]), Table: string(row[1])}] = string(row[2])
	}
	return engines, err
}

// FailedAt reports whether the applier has stopped at a row of a table. Only the server's text names the table.
func (st Replayed) FailedAt(t lexer.TableName) bool {
	return strings.Contains(st.Failed, " on table "+t.Schema+"."+t.Table+"; ")
}

// ReplayWithout is Replay with a filter for some tables, which replaces that of the last call. A filter also
// leaves out some statements about other tables, so use one only for rows events.
func (c Conn) ReplayWithout(ctx context.Context, from Replication, tables []lexer.TableName) error {
	var names []string
	if !c.MariaDB() {
		for _, t := range tables {
			names = append(names, t.Quoted())
		}
		filter := "CHANGE REPLICATION FILTER REPLICATE_IGNORE_TABLE = (" + strings.Join(names, ", ") + ")"
		return c.exec(ctx, slices.Concat(leave, followStatements(from), []string{filter, "START REPLICA"})...)
	}
	for _, t := range tables {
		if strings.ContainsAny(t.Schema+t.Table, ",. ") {
			return fmt.Errorf("no replication filter of MariaDB can name the table %s", t.Quoted())
		}
		names = append(names, t.Schema+"."+t.Table)
	}
	return c.exec(ctx, "STOP REPLICA", mariaFollow(from),
		"SET GLOBAL replicate_ignore_table = "+instance.Literal(strings.Join(names, ",")), "START REPLICA")
}

// DisableEvents gives each enabled event the status that replication gives it. So EnableEvents can enable it
// after a switchover.
func (c Conn) DisableEvents(ctx context.Context) error {
	if c.MariaDB() {
		return c.exec(ctx, setMariaStatus+"'SLAVESIDE_DISABLED' WHERE status = 'ENABLED'")
	}
	rows, err := c.rows(ctx, 5, alterableEvents+" WHERE status = 'ENABLED'")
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

const (
	alterableEvents = "SELECT event_schema, event_name, definer, character_set_client, collation_connection " +
		"FROM information_schema.events"
	setMariaStatus = "UPDATE mysql.event SET created = created, modified = modified, status = "
)

// KeepDisabled gives events the status DISABLED, by their names like `d`.`e`.
func (c Conn) KeepDisabled(ctx context.Context, names []string) error {
	rows, err := c.rows(ctx, 5, alterableEvents)
	for _, row := range rows {
		switch {
		case !slices.Contains(names, fullName(row)):
		case c.MariaDB():
			err = c.exec(ctx, setMariaStatus+"'DISABLED' WHERE db = "+instance.Literal(string(row[0]))+
				" AND name = "+instance.Literal(string(row[1])))
		default:
			err = c.alterEvent(ctx, row, "DISABLE")
		}
		if err != nil {
			return err
		}
	}
	return err
}
