package undo

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// A round is for changes about which the server decides when the script runs: updates by column, and with
// Request.SkipChanged all changes in tables with a key. Each change has a bit in these variables:
//
//	@kingbus_todo     all bits, or none in a batch that an earlier run has committed
//	@kingbus_skip     the change is not undone
//	@kingbus_key      the same, because of a unique key; @kingbus_child and @kingbus_parent are for foreign keys
//	@kingbus_lost     the change is not undone, and so the children of its row must not come back
//	@kingbus_do       the change is undone by the present group
//	@kingbus_back     the row has its old values. A counted group sets it only if it skips a change
//	@kingbus_same     the whole row is as the change has left it
//	@kingbus_each     the change is undone by a statement of its own
//
// The comment of group shows the SQL of a round.
type round struct {
	members []member
	groups  []*group
	bytes   int
	// touched has the keys of the members. No member of a group depends on another one.
	touched map[token]bool
	// reported says that the only group has written the report.
	reported bool
}

// roundRows is the number of bits in a positive BIGINT.
const roundRows = 63

// member is a change in a round. It is in no group if it is left out, or if a step undoes it.
type member struct {
	change
	bit         uint64
	transaction string
	why         string // it is left out, or ""
	ties        ties
}

// add adds a change of a transaction.
func (s *script) add(ctx context.Context, c *change, transaction string, v verdict) error {
	why := v.why
	if s.req.Batch > 0 {
		s.nextInBatch(ctx, transaction)
	}
	decided := c.byColumn() || s.req.SkipChanged && c.shape.key != nil
	if why == "" && !decided {
		if slices.ContainsFunc(s.round.groups, func(g *group) bool { return g.shape.related(c.shape.table) }) {
			s.flushRound()
		}
		if lost := s.parentLost(c); lost != "" {
			s.pending = append(s.pending, s.require("NOT ("+lost+")",
				"the parent of a row of "+c.shape.String()+" was changed later. Run kingbus undo again"))
		}
		s.addToStep(c)
	}
	if decided || s.req.SkipChanged {
		m := member{change: *c, transaction: transaction, why: why, ties: s.histories.pass(c, v)}
		s.addToRound(m, decided && why == "")
	}
	if s.req.SkipChanged {
		s.survey.count(c, -1)
	}
	return s.err
}

func (s *script) addToRound(m member, decided bool) {
	r, size := &s.round, m.size()
	own, foreign := m.dependencies()
	touched := func(t token) bool { return r.touched[t] }
	depends := (decided || m.ties.newer != nil) && slices.ContainsFunc(foreign, touched)
	full := len(r.members) == roundRows || r.bytes+size > stepBytes
	if depends || full && (len(s.stretch.rounds) == stretchRounds-1 || !s.holdRound()) {
		s.flushRound()
	}
	m.bit = 1 << len(r.members)
	r.members, r.bytes = append(r.members, m), r.bytes+size
	if !decided {
		return
	}
	if slices.ContainsFunc(s.step.parts, func(p *part) bool { return p.shape.related(m.shape.table) }) {
		s.flush()
	}
	for _, t := range own {
		r.touched[t] = true
	}
	s.decided++
	s.addToGroup(r.groupFor(&m.change), &r.members[len(r.members)-1])
}

// dependencies returns the tokens of a change, and the tokens of other changes on which it depends. Foreign keys
// between two tables do not count, because their groups keep their order.
func (c *change) dependencies() (own, foreign []token) {
	for _, m := range []*image{&c.before, &c.after} {
		for _, r := range only(m.unique, nil) {
			own, foreign = append(own, r.similar), append(foreign, r.similar)
		}
		for i, r := range only(m.parents, nil) {
			if c.shape.parents[i].circular() {
				own, foreign = append(own, r.similar), append(foreign, r.similar.as(tokenParent))
			}
		}
		for i, r := range only(m.children, nil) {
			if c.shape.children[i].circular() {
				own, foreign = append(own, r.similar), append(foreign, r.similar.as(tokenChild))
			}
		}
	}
	return own, foreign
}

// groupFor returns the group for a change, which may be new. The change passes only groups that cannot affect it.
func (r *round) groupFor(c *change) *group {
	for _, g := range slices.Backward(r.groups) {
		first := &g.members[0].change
		sameColumns := c.columns == first.columns && (c.stamped == nil) == (first.stamped == nil)
		if c.alike(first) && (sameColumns || !c.byColumn() && !first.byColumn()) {
			return g
		}
		if g.shape.related(c.shape.table) && (!c.byColumn() || c.changesKeys()) {
			break
		}
	}
	r.groups = append(r.groups, &group{shape: c.shape})
	return r.groups[len(r.groups)-1]
}

// flushRound writes the stretch and the round.
func (s *script) flushRound() {
	if len(s.stretch.rounds) > 0 {
		s.holdRound()
		rounds := s.stretch.rounds
		s.stretch = stretch{}
		s.writeStretch(rounds)
	}
	r := &s.round
	if len(r.members) > 0 {
		s.writeStretch([]round{*r})
	}
	clear(r.members)
	clear(r.touched)
	r.members, r.groups, r.bytes, r.reported = r.members[:0], nil, 0, false
}

func (s *script) writeRound(r *round) {
	var left uint64
	for i := range r.members {
		if m := &r.members[i]; m.why != "" {
			left |= m.bit
		}
	}
	inherited, marks := s.chains(r)
	s.pending = append(s.pending,
		fmt.Sprintf("SET @kingbus_skip = %d%s, @kingbus_key = 0, @kingbus_child = 0, @kingbus_parent = 0, "+
			"@kingbus_lost = 0, @kingbus_back = 0", left, inherited))
	for _, g := range r.groups {
		s.writeGroup(r, g)
	}
	if s.req.SkipChanged {
		if lost := s.lostMarks(r.groups...); s.req.Batch > 0 && (marks != "" || lost != nil) {
			s.pending = slices.Concat(s.pending, s.batch.remember(s.packets), lost)
		}
		s.pending = append(s.pending, "SET "+marks+"@kingbus_skip = @kingbus_skip & @kingbus_todo", s.tally(r))
		s.pending = append(s.pending, r.findHalfRows()...)
		if !r.reported {
			s.writeIf(nil, "@kingbus_skip", func() { s.write([]string{s.skippedRows(r)}, nil) })
		}
	}
}

// chains makes the script skip the older changes of a row that it has skipped. Otherwise, it could bring back a
// row whose successor was deleted on purpose. It returns operands for @kingbus_skip, and assignments.
func (s *script) chains(r *round) (inherited, marks string) {
	if !s.req.SkipChanged {
		return "", ""
	}
	var reads, writes strings.Builder
	for _, g := range r.groups {
		for _, m := range g.members {
			for _, key := range m.keyValues() {
				if s.survey.repeated.has(key.similar) {
					fmt.Fprintf(&reads, "|IF(@kingbus_%x=@kingbus_run,%d,0)", key.token, m.bit)
					fmt.Fprintf(&writes, "@kingbus_%x=IF(@kingbus_skip&%d,@kingbus_run,0),", key.token, m.bit)
				}
			}
		}
	}
	return reads.String() + r.named(), writes.String()
}

// named returns operands with the bits of the changes whose rows are in @kingbus_leave.
func (r *round) named() string {
	var operands strings.Builder
	for _, g := range r.groups {
		for _, m := range g.members {
			if m.ties.older != nil {
				fmt.Fprintf(&operands, "|IF(FIND_IN_SET(%d,@kingbus_leave),%d,0)", m.ties.row, m.bit)
			}
		}
	}
	return operands.String()
}

// tally returns the statement that counts the skipped changes of the round, and the transactions that it splits.
// @kingbus_part describes the last transaction: 1 means that a change is skipped, and 2 that one is undone.
func (s *script) tally(r *round) string {
	var split strings.Builder
	var part string
	for rest := r.members; len(rest) > 0; {
		name, first, mask := rest[0].transaction, rest[0].bit, uint64(0)
		for ; len(rest) > 0 && rest[0].transaction == name; rest = rest[1:] {
			mask |= rest[0].bit
		}
		part = fmt.Sprintf("IF(@kingbus_skip&%d,1,0)|IF(~@kingbus_skip&@kingbus_todo&%[1]d,2,0)", mask)
		if name == s.tallied {
			part += "|@kingbus_part"
			split.WriteString("+(" + part + "=3 AND @kingbus_part<3)")
		} else if mask != first {
			split.WriteString("+(" + part + "=3)")
		}
		s.tallied = name
	}
	return "SET @kingbus_skipped = @kingbus_skipped + BIT_COUNT(@kingbus_skip), @kingbus_split = @kingbus_split" +
		split.String() + ", @kingbus_part = " + part
}

// skippedRows returns the query that prints the skipped changes of the round.
func (s *script) skippedRows(r *round) string {
	b := s.scratch[:0]
	column := func(text func(*member) string, after string) {
		first, equal := text(&r.members[0]), 1
		for equal < len(r.members) && text(&r.members[equal]) == first {
			equal++
		}
		if equal == len(r.members) {
			b = append(appendLiteral(b, first), after...)
			return
		}
		b = append(b, "ELT(n+1"...)
		for i := range r.members {
			b = appendLiteral(append(b, ','), text(&r.members[i]))
		}
		b = append(append(b, ')'), after...)
	}
	const eight = "(SELECT 0 n UNION SELECT 1 UNION SELECT 2 UNION SELECT 3 UNION SELECT 4 UNION SELECT 5 UNION " +
		"SELECT 6 UNION SELECT 7)"
	named := r.named()
	if named != "" {
		named = "WHEN (0" + named + ")>>n&1 THEN '" + whyRow + "' "
	}
	b = append(b, "SELECT 'skipped' AS `kingbus undo`, "...)
	column(func(m *member) string { return visibleText(m.shape.String()) }, " AS `table`, ")
	column(func(m *member) string { return m.text.key }, " AS `row`, ")
	column(func(m *member) string { return m.text.before }, " AS `old`, ")
	column(func(m *member) string { return m.text.after }, " AS `new`, ")
	column(func(m *member) string { return m.transaction }, " AS `transaction`, IFNULL(NULLIF(")
	column(func(m *member) string { return m.why }, ",''),")
	b = fmt.Appendf(b, "CASE 1 %sWHEN @kingbus_key>>n&1 THEN '%s' WHEN @kingbus_child>>n&1 THEN '%s' "+
		"WHEN @kingbus_parent>>n&1 THEN '%s' ELSE '%s' END) AS `why` ",
		named, whyKey, whyHasChild, whyNoParent, whyChanged)
	s.scratch = append(b, "FROM (SELECT a.n*8+b.n n FROM "+eight+" a, "+eight+" b) bits "+
		"WHERE @kingbus_skip&@kingbus_todo AND @kingbus_skip>>n&1 ORDER BY n LIMIT 64"...)
	return string(s.scratch)
}
