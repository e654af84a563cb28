package roster

import (
	"context"
	"strings"
	"time"

	"kingbus/internal/base/formats"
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

// NoteDDL stores how far the binlog is read, together with what follows from that part: the open records follow their
// rows through its last statement, and then change is called, unless it is nil. A zero position removes the key.
func (s *Store) NoteDDL(ctx context.Context, at binlog.Position, ddl distrust.DDL, change TableChange) error {
	return s.Update(meta.Automatic(ctx), func(r *Roster) (Change, error) {
		values := Change{ddlReadKey: nil}
		if at.File != "" {
			values[ddlReadKey] = meta.Encode(ddlRead{at.File, at.Pos})
		}
		if change == nil && !r.Wrong.Touches(ddl) {
			return values, nil
		}
		var moved distrust.Table
		r.changeTable(values, func(t distrust.Table, now time.Time) distrust.Table {
			moved = t.Move(ddl, now)
			if change == nil {
				return moved
			}
			return change(r, moved, now)
		})
		if r.Wrong.Touches(ddl) {
			r.moveKeys(values, ddl, moved)
		}
		return values, nil
	})
}

// moveKeys adds to a change that the keys which name tables have the names of a table after a statement.
func (r *Roster) moveKeys(values Change, ddl distrust.DDL, moved distrust.Table) {
	open := func(uuid string, reason distrust.Reason) (names distrust.Scope) {
		for _, x := range moved.Open(uuid) {
			if x.Reason == reason {
				names.Tables = append(names.Tables, x.Tables...)
			}
		}
		return names
	}
	all := differing.all(r)
	for _, d := range differing.all(r) {
		before := distrust.Scope{Tables: d.Tables, More: d.More}
		added, emptied := ddl.Changes(before)
		if added.Empty() && emptied.Empty() {
			continue
		}
		after := before.Without(emptied.Without(open(d.UUID, distrust.Compared))).Join(added)
		d.Tables, d.More = after.Tables, after.More
		all = put(all, d.pair(), d)
		values[formats.DifferencesKey] = differing.encode(r, all)
	}
	for _, s := range r.servers {
		before, after := distrust.CrashedScope(r.Of(s.Name).Crashed), open(s.UUID, distrust.Crashed)
		if !before.More && s.UUID != "" && (!before.Covers(after) || !after.Covers(before)) {
			values[CrashedPrefix+s.Name] = meta.Encode(strings.Join(after.Tables, ", "))
		}
	}
}
