package undo

import (
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/mysql/lexer"
	"kingbus/internal/storage/scan"
)

// Doubt is a reason why a script may give wrong rows.
type Doubt struct {
	// Code is one of groups, split, connection, removed, partial, check, trigger, gap, added and value. New codes may
	// be added.
	Code string `json:"code"`
	Text string `json:"text"`
}

// The codes of doubts.
const (
	DoubtGroups     = "groups"     // the filters match groups of transactions that look unrelated
	DoubtSplit      = "split"      // the filters select only a part of a transaction
	DoubtConnection = "connection" // a connection ID stands for several sessions
	DoubtRemoved    = "removed"    // later DDL may have removed rows like those that come back
	DoubtPartial    = "partial"    // a row could be undone only in part
	DoubtCheck      = "check"      // the old rows may violate a later CHECK constraint
	DoubtTrigger    = "trigger"    // a later trigger would miss the undo
	DoubtGap        = "gap"        // the binlog lacks later transactions, which may have moved columns
	DoubtAdded      = "added"      // the script would miss a write to a column that is newer than the mistake
	DoubtValue      = "value"      // a new table would get a value that the binlog does not describe
	// DoubtBack accepts the conflicts of rows that were changed, and changed back. Plan.ChangedRows lists those.
	DoubtBack = "back"
)

// DoubtCodes has the values for Request.Despite.
var DoubtCodes = []string{
	DoubtGroups, DoubtSplit, DoubtConnection, DoubtRemoved, DoubtPartial, DoubtCheck, DoubtTrigger, DoubtGap,
	DoubtAdded, DoubtBack, DoubtValue,
}

// doubt adds a doubt to the plan. It is only a warning if the request accepts it. A new table undoes nothing, so only
// doubts about its values count, and about the names of its columns if those are from a present definition.
func (j *job) doubt(code, format string, args ...any) {
	d := Doubt{code, fmt.Sprintf(format, args...)}
	harmless := j.req.NewTable && code != DoubtValue && (code != DoubtGap || !j.copier.defined)
	switch {
	case slices.Contains(j.req.Despite, code) || harmless || j.inversion != nil:
		j.warn("%s", d.Text)
	case len(j.plan.Doubts) < maxListed && !slices.Contains(j.plan.Doubts, d):
		j.plan.Doubts = append(j.plan.Doubts, d)
	}
}

// splits finds the transactions of which the filters select only a part.
type splits struct {
	// left is a table with rows that the present transaction keeps, or "". before is job.rows at its beginning.
	left   string
	before uint64
	count  int
	first  string
	// names has the first transactions with changes to undo.
	names []string
}

// endSplit handles the end of a transaction.
func (c *collector) endSplit() {
	s := &c.splits
	if c.isChosen && c.rows > s.before {
		if len(s.names) <= maxGroupList {
			s.names = append(s.names, c.txName())
		}
		if s.left != "" && s.count == 0 {
			s.first = c.txName() + ", whose other changes of " + s.left + " would stay"
		}
		if s.left != "" {
			s.count++
		}
	}
	s.left, s.before = "", c.rows
}

// doubtSplits adds the doubt about split transactions, if there are any.
func (c *collector) doubtSplits() {
	if c.splits.count == 0 {
		return
	}
	c.doubt(DoubtSplit, "transactions of which the filters select only a part: %d, such as %s", c.splits.count,
		c.splits.first)
	if len(c.splits.names) <= maxGroupList {
		c.plan.Unsplit = c.splits.names
	}
}

// doubtTrigger handles a later statement that may create a trigger. What a trigger from the time of the mistake has
// written is a part of the mistake's transaction. A newer trigger has only seen the wrong rows.
func (c *collector) doubtTrigger(effect scan.Effect) {
	for _, t := range c.chosen {
		dropped := t.def == nil || t.def.TriggersKnown && len(t.def.Triggers) == 0
		if strings.EqualFold(t.Table, effect.Triggered) && !dropped {
			c.doubt(DoubtTrigger, "%s has created a trigger on %s since. The script fires no triggers, so a table "+
				"that this trigger keeps current would miss the undo", c.txName(), t)
		}
	}
}

// replacesTable reports whether a later statement gives the name of a table to another one, in a schema with deleted
// rows. A copy from CREATE TABLE … LIKE lacks the foreign keys of the original.
func (c *collector) replacesTable(effect scan.Effect) bool {
	vacate := func(n lexer.TableName) {
		beside := func(t *table) bool { return t.deleted && strings.EqualFold(t.Schema, n.Schema) }
		if len(c.vacated) < maxShapes && slices.ContainsFunc(c.chosen, beside) {
			c.vacated[n] = true
		}
	}
	for _, n := range effect.Tables {
		if effect.Drops && effect.Kind == scan.DDL {
			vacate(n)
		}
	}
	for _, m := range effect.Moves {
		vacate(m.From)
	}
	return effect.Renames && slices.ContainsFunc(effect.Moves, func(m scan.Move) bool { return c.vacated[m.To] })
}
