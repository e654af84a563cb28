package restore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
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

type children = instance.Children

// readChildren adds the keys of a server to known, if the source can have the bug that replacedParents looks for.
func (g Goal) readChildren(ctx context.Context, c mysqlctl.Conn, known children) error {
	if !scan.HasReplaces(g.r.Binlog.Status().Source.Version) {
		return nil
	}
	return known.Read(ctx, c)
}

// replacedParents returns the doubts about each REPLACE of a parent after a backup: see scan.Replaces. The search skips
// the parts of the archive in which no parent has both a deletion and an insertion.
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
		var replaces scan.Replaces
		return true, eachEvent(in, func(e *scan.Event) {
			if name, replaced := replaces.Next(e); replaced && keys[name] != nil {
				found.add(scan.Effect{Tables: keys.Below(name)}, tx.GTID, "REPLACE")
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
