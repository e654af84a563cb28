package undo

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"kingbus/internal/mysql/rows"
	"kingbus/internal/mysql/schema"
)

// group has the members of a round that one statement can undo.
//
// This round undoes `UPDATE u SET email = 'x' WHERE id < 3` with Request.SkipChanged. Its only group has the row 2
// in the bit 1, and the row 1 in the bit 2. DIGEST stands for the digest of id and email. The guards for the order of
// the packets are left out. The files testdata/*.golden have whole scripts.
//
//	SET @kingbus_skip = 0, @kingbus_key = 0, …;
//	-- Lock the rows, and skip those that are not as the mistake has left them.
//	SET @kingbus_skip = @kingbus_skip | 3 & ~(SELECT BIT_OR(CASE DIGEST WHEN 3808… THEN 1 WHEN 9157… THEN 2
//	    ELSE 0 END) FROM u WHERE @kingbus_todo AND id IN (2,1) FOR UPDATE);
//	-- A probe: skip those whose old email another row has taken.
//	SET @kingbus_key = @kingbus_key | ~@kingbus_skip & (SELECT BIT_OR(IF(email='bo' AND NOT (id=2),1,0)|
//	    IF(email='ann' AND NOT (id=1),2,0)) FROM u WHERE @kingbus_todo AND email IN ('bo','ann') LOCK IN SHARE MODE);
//	SET @kingbus_skip = @kingbus_skip | @kingbus_key;
//	SET @kingbus_do = @kingbus_todo & 3 & ~@kingbus_skip;
//	-- Undo both with one statement, or else each with its own. choice.go explains the conditions.
//	BINLOG "…"   -- if @kingbus_do = 3
//	SET @kingbus_each = IF(@kingbus_do = 3, 0, @kingbus_do);
//	BINLOG "…"   -- if @kingbus_each&1
//	BINLOG "…"   -- if @kingbus_each&2
//	SELECT 'skipped', … WHERE @kingbus_skip>>n&1;
//	-- Fail unless the undone rows have their old values.
//	SET @kingbus_back = (SELECT BIT_OR(CASE DIGEST WHEN 7941… THEN 1 WHEN 1022… THEN 2 ELSE 0 END) FROM u …);
//	SET sql_mode = IF(@kingbus_do & ~@kingbus_back = 0, @@sql_mode, 'kingbus undo: NOTHING IS CHANGED: …');
//	SET @kingbus_skipped = @kingbus_skipped + BIT_COUNT(@kingbus_skip), …;
type group struct {
	shape   *shape
	members []*member
	mask    uint64
	probes  []*probe
}

// probe is a query that finds the members for which a table has a row with some values.
type probe struct {
	probeKind
	table   string
	columns []string
	values  [][]string
	terms   []string
	mask    uint64
}

type probeKind struct {
	// variable gets the members that are skipped. It is "" for a foreign key that is checked before the commit.
	variable string
	link     *link // nil for a unique key
	unique   int
	vacant   bool // for varParent: a member must find no row. See survey.vacant
}

// The variables of probes. A member needs a row for varParent, and must find none for the others.
const (
	varKey    = "@kingbus_key"
	varChild  = "@kingbus_child"
	varParent = "@kingbus_parent"
)

// target returns the table and the columns that a probe reads.
func (k probeKind) target(s *shape) (table string, columns []string) {
	switch {
	case k.link == nil:
		return s.Quoted(), s.columnsSQL("", s.unique[k.unique])
	case k.variable == varParent:
		return k.link.parentSQL(), quoteAll("", k.link.ParentColumns)
	}
	return k.link.childSQL(), quoteAll("", k.link.Columns)
}

// query returns the SQL whose value has the bits of the members for which there is a row.
func (p *probe) query() string {
	return fmt.Sprintf("(SELECT BIT_OR(%s) FROM %s WHERE @kingbus_todo AND %s LOCK IN SHARE MODE)",
		strings.Join(p.terms, "|"), p.table, oneOf(p.columns, p.values))
}

// skipped returns the SQL whose value has the bits of the members that must be skipped.
func (p *probe) skipped() string {
	if p.variable == varParent && !p.vacant {
		return fmt.Sprintf("%d & ~%s", p.mask, p.query())
	}
	return p.query()
}

func (g *group) probe(kind probeKind, m *member, r reference) {
	i := slices.IndexFunc(g.probes, func(p *probe) bool { return p.probeKind == kind })
	if i < 0 {
		table, columns := kind.target(g.shape)
		i, g.probes = len(g.probes), append(g.probes, &probe{probeKind: kind, table: table, columns: columns})
	}
	p := g.probes[i]
	found := pairs(p.columns, r.literals)
	if kind.variable != varParent && m.kind != rows.Delete && p.table == g.shape.Quoted() {
		// A row is not in its own way.
		found += " AND NOT (" + pairs(g.shape.columnsSQL("", g.shape.key), m.after.key) + ")"
	}
	p.values = append(p.values, r.literals)
	p.terms = append(p.terms, "IF("+found+","+strconv.FormatUint(m.bit, 10)+",0)")
	p.mask |= m.bit
}

// addToGroup adds a member, and the probes for its keys.
func (s *script) addToGroup(g *group, m *member) {
	g.members, g.mask = append(g.members, m), g.mask|m.bit
	t := g.shape.table
	for i, r := range only(m.before.unique, m.after.unique) {
		unindexed := func(k schema.Key) bool { return k.Hash && slices.Equal(k.Columns, t.unique[i]) }
		if s.req.SkipChanged && !slices.ContainsFunc(t.def.Keys, unindexed) { // otherwise, the statement fails
			g.probe(probeKind{variable: varKey, unique: i}, m, r)
		}
	}
	check := func(variable string, l *link, r reference, deferred bool) {
		if s.req.AllowOrphans {
			return
		}
		if deferred || s.survey.returns(r.similar) { // a wrong guess only moves the check to the end
			variable = ""
			s.await(r.similar)
		}
		g.probe(probeKind{variable: variable, link: l}, m, r)
	}
	for i, r := range only(m.after.children, m.before.children) {
		check(varChild, t.children[i], r, m.moves(t.children[i]))
	}
	for i, r := range only(m.before.parents, m.after.parents) {
		itself := func(own reference) bool { return own.token == r.token.as(tokenParent) }
		if slices.ContainsFunc(m.before.children, itself) {
			continue
		}
		if s.survey.vacant(r.token) {
			g.probe(probeKind{variable: varParent, link: t.parents[i], vacant: true}, m, r)
		}
		if !m.unchecked() {
			check(varParent, t.parents[i], r, !s.req.SkipChanged)
		}
	}
}

// having returns a query that locks the rows of the members. Its value has the bits of those with a digest.
func (g *group) having(digestSQL string, of func(*member) (key []string, digest uint64)) string {
	var cases strings.Builder
	keys := make([][]string, len(g.members))
	for i, m := range g.members {
		var digest uint64
		keys[i], digest = of(m)
		fmt.Fprintf(&cases, " WHEN %d THEN %d", digest, m.bit)
	}
	s := g.shape
	return fmt.Sprintf("(SELECT BIT_OR(CASE %s%s ELSE 0 END) FROM %s WHERE @kingbus_todo AND %s FOR UPDATE)",
		digestSQL, &cases, s.byKey(), oneOf(s.columnsSQL("", s.key), keys))
}

// writeGroup writes the statements that decide about the members, undo them, and check the result. It may
// also write the report of a round that has no other members.
func (s *script) writeGroup(r *round, g *group) {
	first, digestSQL := g.members[0], g.shape.digestSQL
	if first.byColumn() {
		digestSQL = first.columns.digestSQL
	}
	if filled := g.shape.filledSQL(); filled != "" && first.kind == rows.Insert {
		digestSQL = "IF(" + filled + ", -1, " + digestSQL + ")"
	}
	var decide []string
	var mistaken string
	if first.kind != rows.Delete {
		mistaken = g.having(digestSQL, func(m *member) ([]string, uint64) { return m.after.key, m.after.digest })
		decide = append(decide, safe(fmt.Sprintf("SET @kingbus_skip = @kingbus_skip | %d & ~%s", g.mask, mistaken)))
	}
	decide = slices.Concat(decide, s.probes(g), s.skipOrphans(g))
	decide = append(decide, fmt.Sprintf("SET @kingbus_do = @kingbus_todo & %d & ~@kingbus_skip", g.mask))
	if !s.req.SkipChanged {
		decide = append(decide, s.require("@kingbus_skip = 0", changedMessage(g.shape.table)))
	}
	if first.stamped != nil {
		decide = append(decide, safe("SET @kingbus_same = "+
			g.having(g.shape.digestSQL, func(m *member) ([]string, uint64) { return m.after.key, m.stamped.digest })))
	}
	var verify []string
	for _, p := range g.probes {
		// A new child locks only the index to which it refers. Until now, the script has locked only the primary key.
		if p.variable == varChild && (!g.shape.primary || !slices.Equal(p.link.columns, g.shape.key)) {
			verify = append(verify, s.require("@kingbus_do & "+p.query()+" = 0",
				"a row of "+g.shape.String()+" has just got a child row. Run the script again"))
		}
	}
	restored := "~" + mistaken
	if first.kind != rows.Insert {
		restored = g.having(digestSQL, func(m *member) ([]string, uint64) { return m.before.key, m.before.digest })
	}
	verify = append(verify, safe("SET @kingbus_back = "+restored),
		s.failUnless("@kingbus_do & ~@kingbus_back = 0", s.outcome()+": "+inexactMessage(g.shape.table)))
	if s.req.SkipChanged && first.kind != rows.Insert {
		verify = append(verify, "SET @kingbus_found = @kingbus_found + BIT_COUNT(@kingbus_back & @kingbus_skip)")
	}
	s.apply(r, g, decide, verify)
	if marks := s.lostMarks(g); marks != nil {
		lost := fmt.Sprintf("SET @kingbus_lost = @kingbus_lost | %d & @kingbus_skip & ~@kingbus_back", g.mask)
		s.pending = append(append(s.pending, lost), marks...)
	}
}

// probes returns the statements that skip members because of their keys. It keeps the deferred checks.
func (s *script) probes(g *group) (statements []string) {
	for _, p := range g.probes {
		l := p.link
		if p.variable == "" {
			s.checkAtEnd(l, oneOf(quoteAll("c.", l.Columns), p.values), s.orphanMessage(l))
			continue
		}
		statements = append(statements, skipFor(p.variable, p.skipped())...)
	}
	return statements
}

// skipFor returns the statements that skip the members with some bits. The variable gives the reason.
func skipFor(variable, bits string) []string {
	return []string{
		safe(fmt.Sprintf("SET %s = %[1]s | ~@kingbus_skip & %s", variable, bits)),
		"SET @kingbus_skip = @kingbus_skip | " + variable,
	}
}

// apply writes the statements that undo the members in @kingbus_do, between those that decide and those that verify.
func (s *script) apply(r *round, g *group, decide, verify []string) {
	switch stamps := g.members[0].stamped != nil; {
	case s.req.PlainSQL:
		s.write(append(decide, g.plainStatements()...), nil)
	case !stamps && !s.req.SkipChanged:
		s.write(decide, s.events.members(g.members, false))
	case len(g.members) == 1:
		s.write(append(decide, "SET @kingbus_each = @kingbus_do"), nil)
		s.applyEach(g, stamps)
	default:
		s.write(decide, nil)
		s.applyAllOrEach(r, g, stamps, verify)
		return
	}
	s.pending = append(s.pending, verify...)
}

// applyAllOrEach writes one statement that undoes all members, which is the usual case. The client passes over
// everything that only the other cases need.
func (s *script) applyAllOrEach(r *round, g *group, stamps bool, verify []string) {
	all := fmt.Sprintf("@kingbus_do = %d", g.mask)
	if stamps {
		all = "@kingbus_same & " + all
	}
	var usual, rare []string
	if g.shape.counted {
		rare, verify = verify, nil
	}
	if s.stretch.single {
		all = "FALSE"
	} else {
		s.runFirst(choice{all, s.events.members(g.members, stamps)})
		if g.shape.counted {
			usual = s.countInserted(g.members, all)
		}
	}
	if s.req.SkipChanged && len(g.members) == len(r.members) {
		rare, r.reported = append(rare, s.skippedRows(r)), true
	}
	s.writeIf(usual, "@kingbus_todo AND NOT ("+all+")", func() {
		s.guard("SET @kingbus_each = IF(" + all + ", 0, @kingbus_do)")
		s.applyEach(g, stamps)
		s.write(rare, nil)
	})
	s.pending = append(s.pending, verify...)
}

// countInserted returns the statements that check that deleted rows are back if a condition holds.
func (s *script) countInserted(members []*member, condition string) []string {
	t, keys := members[0].shape.table, make([][]string, len(members))
	for i, m := range members {
		keys[i] = m.before.key
	}
	return []string{t.count(keys), s.failUnless(fmt.Sprintf("@kingbus_rows = %d OR NOT (%s)", len(keys), condition),
		s.outcome()+": "+inexactMessage(t))}
}

// applyEach writes a packet for each member, which undoes it if it is in @kingbus_each.
func (s *script) applyEach(g *group, stamps bool) {
	for i, m := range g.members {
		choices, bit := make([]choice, 0, 2), strconv.FormatUint(m.bit, 10)
		if stamps {
			events := slices.Clone(s.events.members(g.members[i:i+1], true))
			choices = append(choices, choice{"@kingbus_each&@kingbus_same&" + bit, events})
		}
		s.runFirst(append(choices, choice{"@kingbus_each&" + bit, s.events.members(g.members[i:i+1], false)})...)
	}
}
