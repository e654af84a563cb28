package restore

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/stream"
)

// memoryReplay continues a replay that has stopped at a MEMORY table. A backup has no rows of such a table, but
// the binlog changes them.
//
// The server gets a filter for that table, so all errors in other tables still stop it. The filter ends before
// the next statement, which it might leave out, and which might give the name to another table.
type memoryReplay struct {
	Goal
	conn mysqlctl.Conn
	with Replication
	show func(looked)
	// filtered means that the replay has left out changes of a MEMORY table.
	filtered bool
	// always are the tables that each filter has.
	always []lexer.TableName
}

// finish takes the results of await, and returns them for the rest of the replay.
func (m *memoryReplay) finish(ctx context.Context, st looked, failed error) (looked, error) {
	var ignored []lexer.TableName
	for errors.Is(failed, ErrApply) {
		engines, err := m.conn.OtherEngines(ctx)
		table, found := failedMemoryTable(st, engines)
		if err != nil || !found || slices.Contains(ignored, table) {
			return st, cmp.Or(err, failed)
		}
		ignored = append(ignored, table)
		end, onlyRows, err := m.nextPart(ctx, st, table, engines)
		if err != nil {
			return st, err
		}
		if onlyRows {
			st, failed = m.replay(ctx, end, ignored)
		} else { // another worker may have been interrupted in this statement
			st, failed = m.replay(ctx, end, nil)
		}
		m.filtered = true
		if failed == nil {
			ignored = nil
			st, failed = m.replay(ctx, m.place, nil)
		}
	}
	return st, failed
}

func failedMemoryTable(st looked, engines map[lexer.TableName]string) (lexer.TableName, bool) {
	for table, engine := range engines {
		if engine == "MEMORY" && st.FailedAt(table) {
			return table, true
		}
	}
	return lexer.TableName{}, false
}

// replay brings the server to a place.
func (m *memoryReplay) replay(ctx context.Context, end stream.Place, without []lexer.TableName) (looked, error) {
	part := m.Goal
	part.place = end
	from, err := m.with(ctx, part.account())
	if err == nil {
		err = m.conn.ReplayWithout(ctx, from, slices.Concat(without, m.always))
	}
	if err != nil {
		return looked{}, err
	}
	return part.await(ctx, m.conn, m.show)
}

// nextPart returns the end of the next transactions that have only rows events. If the first one has a
// statement, it returns the end of that one.
func (m *memoryReplay) nextPart(
	ctx context.Context, st looked, failed lexer.TableName, engines map[lexer.TableName]string,
) (place stream.Place, onlyRows bool, err error) {
	var end binlog.Position
	begun := true // the server may have begun the transaction
	err = m.eachLacking(ctx, st.Executed, func(in *scan.Reader, tx *scan.Transaction) (bool, error) {
		var statement, changes, lasting bool
		in.NoTables = !begun
		err := eachEvent(in, func(e *scan.Event) {
			statement = statement || e.Statement != nil && !e.Statement.Comment
			if e.Table != nil {
				t := lexer.TableName{Schema: e.Table.Schema, Table: e.Table.Name}
				changes, lasting = changes || t == failed, lasting || engines[t] != "" && engines[t] != "MEMORY"
			}
		})
		if changes && (lasting || statement && end.File == "") { // a second attempt could change a table twice
			return false, refuse(laterOrBefore, "%w: %s changes the MEMORY table %s, which is empty in a backup. "+
				"It also has a statement, or changes a table that cannot roll back", ErrApply, tx.GTID, failed.Quoted())
		}
		begun = begun && !changes
		if !statement || end.File == "" {
			end, onlyRows = tx.End, !statement
		}
		return !statement, err
	})
	switch {
	case err != nil:
	case end.File == "":
		err = refuse(laterOrBefore, "%w: %s", ErrApply, st.Failed)
	default:
		place, err = m.pauseAt(ctx, st, end)
	}
	return place, onlyRows, err
}

const laterOrBefore = "use a later backup, or end before this transaction with --before-gtid"

// pauseAt returns the place of a position before the moment. It refuses one at which a server would get nothing,
// or transactions of another history.
func (g Goal) pauseAt(ctx context.Context, st looked, end binlog.Position) (stream.Place, error) {
	place, err := g.r.at(end).Binlog.Find(ctx, stream.Target{Position: end})
	if err == nil {
		place, err = g.r.at(end).awaited(ctx, st, place)
	}
	unwanted := place.Executed.Subtract(st.Executed).Intersect(g.abandoned(end.File))
	if err == nil && (st.left(place) == 0 || !unwanted.IsEmpty()) {
		err = refuse(laterOrBefore, "%w: %s", ErrApply, cmp.Or(st.Failed, "the replay cannot pause at "+end.String()))
	}
	return place, err
}
