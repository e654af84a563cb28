package source

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/version"
	"kingbus/internal/mysql/wire"
)

// markTime is how long mark waits for the stream. A position of the source includes the commits that
// still wait for kingbus, and the stream has them a moment later.
const markTime = 500 * time.Millisecond

// mark implements hook.Look.Mark.
func (a *asker) mark(ctx context.Context) (stored func() bool, err error) {
	if stored, err = a.completed(ctx); err != nil {
		return nil, fmt.Errorf("ask the source for its commits: %w", err)
	}
	for late := time.Now().Add(markTime); !stored() && time.Now().Before(late) && ctx.Err() == nil; {
		time.Sleep(markTime / 50)
	}
	return stored, nil
}

// completed asks the source for its commits. stored reports whether the stream has them.
func (a *asker) completed(ctx context.Context) (stored func() bool, err error) {
	t, status := &talk{ctx: ctx, c: a.client, cfg: a.cfg}, a.cfg.Stream.Status
	switch {
	case a.was.gtidMode == "ON":
		var f facts
		err = t.askGTIDs(&f)
		logged := f.executed.Subtract(f.purged) // SET gtid_purged adds GTIDs that are in no binlog
		return func() bool { return status().Executed.ContainsSet(logged) }, err
	case a.was.maria && status().Executed.IsMaria(): // its SHOW MASTER STATUS waits for commits
		state, err := t.binlogState()
		return func() bool { return gtid.Progress{Logged: status().Executed}.HasPosition(state.Position()) }, err
	}
	end, err := BinlogEnd(ctx, a.client, a.was.version)
	return func() bool { return !end.After(status().SourceEnd) }, err
}

// Querier is a connection to a server.
type Querier interface {
	Query(ctx context.Context, sql string) (*wire.Result, error)
}

// BinlogEnd returns the end of a server's binlog, or zero if it has none.
func BinlogEnd(ctx context.Context, c Querier, server string) (binlog.Position, error) {
	show := "SHOW MASTER STATUS"
	if version.Of(server).MySQLAtLeast(8, 2, 0) {
		show = "SHOW BINARY LOG STATUS"
	}
	res, err := c.Query(ctx, show)
	if err != nil || len(res.Rows) == 0 || len(res.Rows[0]) < 2 {
		return binlog.Position{}, err
	}
	pos, err := strconv.ParseUint(string(res.Rows[0][1]), 10, 64)
	return binlog.Position{File: string(res.Rows[0][0]), Pos: pos}, err
}
