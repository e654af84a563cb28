package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/mysql/version"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/storage/archive/tablelist"
	"kingbus/internal/storage/scan"
)

// This file deals with two bugs of MySQL in the replay of cascading foreign keys. Both need a look at the server's
// tables, so they do nothing for those that the account may not see.

// openChildren opens the tables that a cascade may reach, if they have a virtual column or a functional index.
// MySQL 8.0 and 8.4 crash if the applier cascades into such a table before any statement has opened it.
//
// Once is enough. InnoDB never evicts a table with a foreign key, and keeps what it has learned through FLUSH TABLES
// and DDL. A session that held the table open would block the DDL of the replay.
//
// limit is the time for the list of the tables, or 0. The server's refusals are no errors, because most replays
// need none of these tables.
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

// children has the tables whose rows change when a row of their parent is deleted, by parent.
type children map[lexer.TableName][]lexer.TableName

// readChildren adds the keys of a server to known, if the source can have the bug that replacedParents looks for.
func (g Goal) readChildren(ctx context.Context, c mysqlctl.Conn, known children) error {
	if !version.Of(g.r.Binlog.Status().Source.Version).MySQLAtLeast(9, 6, 0) {
		return nil
	}
	keys, err := instance.Rows(ctx, c, "SELECT constraint_schema AS db, table_name AS name, "+
		"unique_constraint_schema AS parent_db, referenced_table_name AS parent "+
		"FROM information_schema.referential_constraints WHERE delete_rule IN ('CASCADE', 'SET NULL')")
	for _, k := range keys {
		parent := lexer.TableName{Schema: k["parent_db"], Table: k["parent"]}
		known[parent] = append(known[parent], lexer.TableName{Schema: k["db"], Table: k["name"]})
	}
	return err
}

// below returns all tables that the deletion of a parent can reach.
func (c children) below(parent lexer.TableName) (all []lexer.TableName) {
	for next := slices.Clone(c[parent]); len(next) > 0; next = next[1:] {
		if !slices.Contains(all, next[0]) {
			all, next = append(all, next[0]), append(next, c[next[0]]...)
		}
	}
	return all
}

// replacedParents returns the doubts about each REPLACE of a parent after a backup. A source that runs foreign keys
// in its SQL layer keeps the children if the key stays the same. But it logs a deletion and an insertion, and every
// applier cascades that deletion. The search skips the parts of the archive in which no parent has both.
func (g Goal) replacedParents(ctx context.Context, backup gtid.Set, keys children) (doubts Doubts, err error) {
	if len(keys) == 0 {
		return nil, nil
	}
	sieve := &scan.Sieve{Binlog: indexed{g.r.Binlog}, Needs: func(f *scan.Frame) bool {
		const both = tablelist.Deletes | tablelist.Inserts
		for name, changes := range f.Tables() {
			if changes&both == both && keys[name] != nil {
				return true
			}
		}
		return false
	}}
	var found suspects
	report := g.reporter(ctx)
	err = g.eachLackingIn(ctx, sieve, backup, func(in *scan.Reader, tx *scan.Transaction) (bool, error) {
		report(tx.Position)
		in.NoTables = false
		var deleted []lexer.TableName // by the present statement
		return true, eachEvent(in, func(e *scan.Event) {
			if e.Change == "" || len(e.Data) <= flagsAt {
				return
			}
			name, flags := lexer.TableName{Schema: e.Table.Schema, Table: e.Table.Name}, e.Data[flagsAt]
			cascades := flags&(rows.FlagSQLForeignKeys|rows.FlagNoForeignKeyChecks) == rows.FlagSQLForeignKeys
			switch had := slices.Contains(deleted, name); {
			case e.Change == rows.Delete && cascades && !e.Undone && keys[name] != nil && !had:
				deleted = append(deleted, name)
			case e.Change == rows.Insert && had:
				found.add(scan.Effect{Tables: keys.below(name)}, tx.GTID, "REPLACE")
			}
			if flags&rows.FlagStatementEnd != 0 {
				deleted = nil
			}
		})
	})
	for _, x := range found {
		doubts = append(doubts, Doubt{Kind: "replace", GTIDs: x.gtids, Tables: x.tables, Text: fmt.Sprintf(
			"%s may lack rows or references, because %s has replaced a parent. MySQL 9.7 keeps the children at the "+
				"source, but a replay or a replica deletes them, or sets them to NULL. Use a later backup of the "+
				"source, or take them from a restore with --before-gtid %s", x.names(), some(x.gtids), x.gtids[0])})
	}
	if err != nil && ctx.Err() == nil { // the replay shows whether the binlog is really lost
		doubts.Add("replace", "it is unknown whether a REPLACE has cost child rows: "+err.Error())
		err = nil
	}
	return doubts, err
}

// doubtReplaces is replacedParents for the keys in known, and for those that a server has now.
func (g Goal) doubtReplaces(ctx context.Context, c mysqlctl.Conn, backup gtid.Set, known children) (Doubts, error) {
	if err := g.readChildren(ctx, c, known); err != nil {
		return nil, err
	}
	return g.replacedParents(ctx, backup, known)
}
