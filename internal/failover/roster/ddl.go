package roster

import (
	"context"
	"time"

	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/raftlog/meta"
)

// ddlReadKey has a ddlRead.
const ddlReadKey = "ddl-read"

// ddlRead is the boundary of the stream up to which a leader has looked for DDL that makes tables suspect.
type ddlRead struct {
	File string `json:"file"`
	Pos  uint64 `json:"pos"`
}

// DDLRead returns the position of the last NoteDDL.
func (r *Roster) DDLRead() binlog.Position {
	var at ddlRead
	lenient(r.Values[ddlReadKey], &at)
	return binlog.Position{File: at.File, Pos: at.Pos}
}

// TableChange returns another Roster.Wrong. It may be called several times.
type TableChange func(r *Roster, t distrust.Table, now time.Time) distrust.Table

// NoteDDL stores how far the binlog is read, together with what follows from that part. A zero position removes the
// key. change may be nil.
func (s *Store) NoteDDL(ctx context.Context, at binlog.Position, change TableChange) error {
	return s.Update(meta.Automatic(ctx), func(r *Roster) (Change, error) {
		values := Change{ddlReadKey: nil}
		if at.File != "" {
			values[ddlReadKey] = meta.Encode(ddlRead{at.File, at.Pos})
		}
		if change == nil {
			return values, nil
		}
		return r.changeTable(values, func(t distrust.Table, now time.Time) distrust.Table {
			return change(r, t, now)
		}), nil
	})
}
