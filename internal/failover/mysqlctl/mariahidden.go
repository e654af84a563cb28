package mysqlctl

import (
	"context"
	"fmt"
	"strings"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// FirstBeyond returns the first complete transaction after a position in the binlog of a MariaDB that known lacks.
// The result is invalid if it finds none. It reads up to the next restart of the server, and at most 1,000 events.
// It can wait for a commit.
func (c Conn) FirstBeyond(ctx context.Context, from binlog.Position, known gtid.Set) (gtid.GTID, error) {
	const most, kind, info = 1000, 2, 5
	for left := most; left > 0; {
		events, err := c.readableEvents(ctx, from, left)
		if err != nil {
			return gtid.GTID{}, err
		}
		var open gtid.GTID
		var name string
		var standalone bool
		for _, e := range events {
			name = string(e[kind])
			switch text := string(e[info]); {
			case name == "Gtid": // for example "BEGIN GTID 0-1-5 cid=7", or "GTID 0-1-6" for DDL
				before, after, _ := strings.Cut(text, "GTID ")
				after, _, _ = strings.Cut(after, " ")
				if open, err = gtid.ParseAnyGTID(after); err != nil {
					return gtid.GTID{}, fmt.Errorf("an event of %s: %w", from.File, err)
				}
				standalone = before == ""
			case open.Valid() && !known.Contains(open) && endsTransaction(name, text, standalone):
				return open, nil
			}
		}
		if name != "Rotate" {
			break
		}
		if from.File, err = binlog.NextName(from.File); err != nil {
			return gtid.GTID{}, err
		}
		from.Pos, left = uint64(len(binlog.Magic)), left-len(events)
	}
	return gtid.GTID{}, nil
}

// endsTransaction judges an event by the columns Event_type and Info.
func endsTransaction(name, info string, standalone bool) bool {
	if strings.HasPrefix(name, "Query") {
		return standalone || info == "COMMIT" || info == "ROLLBACK"
	}
	return name == "Xid" || name == "XA_prepare"
}

// readableEvents returns the rows of SHOW BINLOG EVENTS before a torn event, and none for a missing file. The
// statement fails if it reaches a torn event, so readableEvents bisects its LIMIT.
func (c Conn) readableEvents(ctx context.Context, from binlog.Position, limit int) (events [][][]byte, _ error) {
	const columns = 6
	for fails := limit + 1; limit > len(events); limit = (len(events) + fails) / 2 {
		rows, err := c.rows(ctx, columns,
			fmt.Sprintf("SHOW BINLOG EVENTS IN %s FROM %d LIMIT %d", instance.Literal(from.File), from.Pos, limit))
		switch {
		case wire.IsCode(err, wire.ErExecutingCommand):
			fails = limit
		case err != nil || len(rows) != limit:
			return rows, err
		default:
			events = rows
		}
	}
	return events, nil
}
