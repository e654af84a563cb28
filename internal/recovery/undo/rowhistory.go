package undo

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// The changes of a row are undone together or not at all. Otherwise, a repaired row could get its wrong value again,
// and a row that was entered again could be deleted. A script that skips rows keeps that rule in these ways:
//
//   - The judge leaves out all changes of a row if the binlog has a conflict with one of them.
//   - The script skips the older changes of a row after a newer one: see script.chains. The newest change also
//     compares the columns of the older ones, so it finds a write to the row first.
//   - A conflict with another row can still stop only an older change. Then the script rolls back, and prints the
//     row's number. A further run skips the rows whose numbers are in @kingbus_leave.

// histories describes the keys with several chosen changes.
type histories struct {
	rows map[token]*rowHistory
	// spans has the same keys by reference.similar, for the script's guard. open counts those of which the script has
	// passed only some changes.
	spans map[token]span
	open  int
}

// rowHistory describes the chosen changes of a key. A change of the key joins two of them. A delete and an insert
// with the same key count as changes of one row.
type rowHistory struct {
	// joined leads to the entry that stands for the whole row. It is nil in that entry.
	joined  *rowHistory
	similar token
	// newest is the number of the key's newest change, as later.done counts. It also serves as the number of the row.
	// record is record.number of that change.
	newest, record uint64
	// compared has the columns that the key's older changes compare. Entries share such lists.
	compared []int
	// cause is the number of the change because of which the row is left out, or 0.
	cause   uint64
	verdict verdict
}

type span struct{ changes, passed int }

// entries returns the memory in units of entrySize.
func (h *histories) entries() int { return 2*len(h.rows) + len(h.spans)/2 }

// findHistories fills job.histories for the keys in survey.repeated.
func (j *job) findHistories(ctx context.Context, repeated filter) error {
	h, d := &j.histories, j.newDecoder()
	h.rows, h.spans = map[token]*rowHistory{}, map[token]span{}
	var done uint64
	err := j.records(ctx, func(r record) error {
		var changes []*change
		d.eachChosen(r, func(c *change) { changes = append(changes, c) })
		for _, c := range slices.Backward(changes) {
			done++
			// If a table has only deletes, the same key belongs to another row each time.
			if h.spans == nil || !c.shape.written {
				continue
			}
			h.add(c, repeated, rowHistory{newest: done, record: r.number})
			if h.entries() > j.memory.maxEntries() {
				return j.splitRows("too many rows have several changes for "+
					j.ifNode("memory-limit", "the command's memory"), "")
			}
		}
		return j.memory.reserve(1, h.entries())
	})
	// In a large mistake, the filter always has some keys with only one change. They would cost the judge a pass.
	maps.DeleteFunc(h.rows, func(_ token, r *rowHistory) bool { return h.spans[r.similar].changes == 1 })
	maps.DeleteFunc(h.spans, func(_ token, s span) bool { return s.changes == 1 })
	return err
}

// add adds the next older change. fresh is the entry for a key that is new.
func (h *histories) add(c *change, repeated filter, fresh rowHistory) {
	compared := c.shape.common
	if c.byColumn() {
		compared = c.columns.compared
	}
	var row *rowHistory
	for _, key := range c.keyValues() {
		if !repeated.has(key.similar) {
			continue
		}
		own := h.rows[key.token]
		switch {
		case own == nil:
			entry := fresh
			entry.similar = key.similar
			own, h.rows[key.token] = &entry, &entry
		case own.compared == nil || !c.byColumn():
			own.compared = compared
		default:
			own.compared = slices.Compact(slices.Sorted(slices.Values(slices.Concat(own.compared, compared))))
		}
		h.spans[key.similar] = span{changes: h.spans[key.similar].changes + 1}
		own = own.row()
		switch {
		case row == nil || row == own:
			row = own
		case row.newest <= own.newest:
			own.joined = row
		default:
			row.joined = own
		}
	}
}

func (r *rowHistory) row() *rowHistory {
	row := r
	for row.joined != nil {
		row = row.joined
	}
	if r != row {
		r.joined = row
	}
	return row
}

// of returns the entry for the row of a change, or nil if that row has no other change.
func (h *histories) of(c *change) *rowHistory {
	if len(h.rows) == 0 {
		return nil
	}
	for _, key := range c.keyValues() {
		if own := h.rows[key.token]; own != nil {
			return own.row()
		}
	}
	return nil
}

// olderColumns returns the columns that the older changes of a row compare, if an update in a record is its newest one.
func (h *histories) olderColumns(c *change, record uint64) []int {
	_, key := c.keys()
	if own := h.rows[key]; own != nil && own.record == record {
		return own.compared
	}
	return nil
}

// forgetColumns lets the newest change of a row compare only its own columns.
func (h *histories) forgetColumns(c *change) {
	if _, key := c.keys(); h.rows[key] != nil {
		h.rows[key].compared = nil
	}
}

// guards reports whether the script checks that it undoes no row in part.
func (h *histories) guards() bool { return len(h.spans) > 0 }

// splitRows is for a script that cannot keep the changes of each row together. It refuses if they include later ones,
// whose undo alone would bring the mistake back. instead is a further way on, or "".
func (j *job) splitRows(why, instead string) error {
	if instead != "" {
		instead += ", or "
	}
	if j.follower != nil && j.follower.changes > 0 {
		return &Refusal{why + ", so a row could be undone only in part", instead + "leave out " + IncludeLater}
	}
	j.doubt(DoubtPartial, "%s. So if one change of such a row has a conflict, the script may still undo the newer "+
		"ones. To avoid that, %sundo one transaction at a time, the newest first", why, instead)
	j.histories.spans, j.histories.open = nil, 0
	return nil
}

// ties says how a change belongs to others of its row.
type ties struct {
	row uint64
	// newer and older have the keys that the change shares with such changes.
	newer, older []token
	// freed and taken are reference.similar of a key that the change removes or adds, or 0. They tie a row to its
	// successor in another spelling. That is a guess, so it is not made for rows that keep their keys.
	freed, taken token
}

// pass returns the ties of the script's next change.
func (h *histories) pass(c *change, v verdict) (t ties) {
	row := h.of(c)
	if row == nil || !h.guards() || c.shape.key == nil {
		return t
	}
	t.row = row.newest
	before, after := c.keys()
	for _, key := range c.keyValues() {
		s, known := h.spans[key.similar]
		if !known {
			continue
		}
		spelled := key.similar != key.token
		if s.passed > 0 {
			h.open--
			if !v.superseded {
				t.newer = append(t.newer, key.token)
				if spelled && key.token != after {
					t.freed = key.similar
				}
			}
		}
		s.passed++
		if s.passed < s.changes {
			h.open++
			t.older = append(t.older, key.token)
			if spelled && key.token != before {
				t.taken = key.similar
			}
		}
		h.spans[key.similar] = s
	}
	return t
}

// findHalfRows returns the statements that add a row to @kingbus_half if the round has skipped one of its changes
// after a newer one was undone. A variable for each key has the run and the row of such an undone change.
func (r *round) findHalfRows() (statements []string) {
	var reads, writes []string
	for i := range r.members {
		m := &r.members[i]
		newer := m.ties.newer
		if m.ties.freed != 0 {
			newer = append(slices.Clip(newer), m.ties.freed)
		}
		for _, key := range newer {
			reads = append(reads, fmt.Sprintf("IF(@kingbus_skip&%d AND @kingbus_u%x>>40=@kingbus_run,"+
				"@kingbus_u%[2]x&(1<<40)-1,NULL)", m.bit, key))
		}
		for _, key := range m.ties.older {
			writes = append(writes, fmt.Sprintf("@kingbus_u%x=IF(~@kingbus_skip&@kingbus_todo&%d,"+
				"@kingbus_run<<40|%d,0)", key, m.bit, m.ties.row))
		}
		if m.ties.taken != 0 { // a skipped change keeps the value, which may be that of another row
			writes = append(writes, fmt.Sprintf("@kingbus_u%x=IF(~@kingbus_skip&@kingbus_todo&%d,"+
				"@kingbus_run<<40|%d,@kingbus_u%[1]x)", m.ties.taken, m.bit, m.ties.row))
		}
	}
	if reads != nil {
		statements = append(statements,
			"SET @kingbus_half = NULLIF(CONCAT_WS(',',@kingbus_half,"+strings.Join(reads, ",")+"),'')")
	}
	if writes != nil {
		statements = append(statements, "SET "+strings.Join(writes, ","))
	}
	return statements
}

// refuseHalfRows writes the guard that stops the script if it has undone a row in part.
func (s *script) refuseHalfRows() {
	s.guard(`SELECT CONCAT('To skip all changes of the rows that cannot be undone completely, run the script again `+
		`with --init-command="SET @kingbus_leave=''', CONCAT_WS(',', CAST(@kingbus_leave AS CHAR), @kingbus_half), `+
		"'''\"') AS `kingbus undo` FROM DUAL WHERE @kingbus_half IS NOT NULL LIMIT 1",
		s.require("@kingbus_half IS NULL", "a row would be undone only in part. See the last line of the output"))
}
