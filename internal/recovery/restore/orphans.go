package restore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/storage/scan"
)

// orphans returns the doubts about rows without a parent, at a server whose replay has left out some transactions.
// The server gets the events of MySQL 9.7 with foreign key checks off. So it neither stops at a child whose parent was
// skipped, nor cascades to a child whose deletion was skipped.
//
// limit is the time for all queries, or 0. A key that could not be checked has a doubt, too.
func (g Goal) orphans(ctx context.Context, c mysqlctl.Conn, skipped gtid.Set, limit time.Duration) (Doubts, error) {
	skipped = skipped.Intersect(g.place.Executed)
	if skipped.IsEmpty() || !rows.LogsCascades(g.r.Binlog.Status().Source.Version) {
		return nil, nil
	}
	var doubts Doubts
	keys, err := schema.ForeignKeys(ctx, c)
	if err != nil {
		doubts.Add("orphans", "it is unknown whether the skipped transactions have left rows without a parent: "+
			err.Error())
	}
	if len(keys) == 0 {
		return doubts, unlessRefused(err)
	}
	changed, end := g.changedBy(ctx, skipped), time.Now().Add(limit)
	for _, k := range keys {
		if !changed.Touches(k.Schema, k.Table) && !changed.Touches(k.ParentSchema, k.ParentTable) {
			continue
		}
		var left int64
		if limit > 0 {
			left = max(time.Until(end).Milliseconds(), 1)
		}
		from := k.Orphans(k.Child(), k.Parent())
		row, err := instance.Row(ctx, c, fmt.Sprintf("SELECT /*+ MAX_EXECUTION_TIME(%d) */ COUNT(*) AS n", left)+from)
		text := fmt.Sprintf("the skipped transactions may have left rows of %s without their parent in %s: %s",
			k.Child(), k.Parent(), row["n"])
		switch {
		case unlessRefused(err) != nil:
			return nil, err
		case err != nil:
			text = fmt.Sprintf("it is unknown whether the skipped transactions have left rows of %s without their "+
				"parent in %s: %v", k.Child(), k.Parent(), err)
		case row["n"] == "0":
			continue
		}
		doubts = append(doubts, Doubt{
			Kind: "orphans", Tables: []lexer.TableName{k.Child()}, Text: text + ". This lists them: SELECT *" + from,
		})
	}
	return doubts, nil
}

// changedBy returns the tables whose rows some transactions before the moment change. The effect is unknown if they
// have statements, or cannot be read.
func (g Goal) changedBy(ctx context.Context, ids gtid.Set) (all scan.Effect) {
	left := ids.Count()
	g.skip = gtid.Set{}
	others := g.place.Executed.Subtract(ids)
	err := g.eachLacking(ctx, others, func(in *scan.Reader, tx *scan.Transaction) (bool, error) {
		if !ids.Contains(tx.GTID) {
			return true, nil
		}
		in.NoTables = false
		err := eachEvent(in, func(e *scan.Event) {
			all.Unknown = all.Unknown || e.Statement != nil && !e.Statement.Comment
			if e.Change == "" {
				return
			}
			name := lexer.TableName{Schema: e.Table.Schema, Table: e.Table.Name}
			if !slices.Contains(all.Tables, name) {
				all.Tables = append(all.Tables, name)
			}
		})
		in.NoTables = true
		left--
		return left > 0 && !all.Unknown, err
	})
	all.Unknown = all.Unknown || err != nil || left > 0
	return all
}
