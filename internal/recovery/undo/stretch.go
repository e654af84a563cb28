package undo

import (
	"fmt"
	"slices"
	"strings"
)

// A stretch is a shortcut for some rounds that only bring back deleted rows of one table. It takes the same locks as
// their probes. If none of the rounds would skip a row, one statement inserts all rows, and the client passes over
// the rounds. Otherwise, the shortcut has no effect. No member of a stretch depends on another one.
//
// The shortcut is also faster than a single round, because the server need not parse a term for each row and probe.
type stretch struct {
	rounds []round
	bytes  int
	// writing says that the present packets are those of the rounds.
	writing bool
	// single says that there is only one round. It lacks the statement for all its rows, which the shortcut has.
	single bool
}

const (
	// stretchRounds gives a stretch about as many rows as a step.
	stretchRounds = 8
	// shortcutRows is the least number of rows that get a shortcut.
	shortcutRows = 16
)

// testClient sets @kingbus_passes, which says that the client passes over packets. A stretch relies on that.
func (s *script) testClient() {
	s.writeIf([]string{"SET @kingbus_passes = 1"}, "FALSE", func() { s.guard("SET @kingbus_passes = 0") })
}

// fits reports whether a round can be the next one of a stretch that has some bytes, and returns the new size.
func (r *round) fits(bytes int) (size int, ok bool) {
	if len(r.groups) != 1 || len(r.groups[0].members) != len(r.members) || !r.groups[0].shape.counted {
		return 0, false
	}
	size = bytes + r.bytes + len(r.members)*len(r.groups[0].shape.body) + r.groups[0].probeBytes()
	return size, size <= 2*stepBytes
}

// holdRound moves the round to the stretch, and reports whether it could. The next round keeps its tokens.
func (s *script) holdRound() bool {
	r, held := s.round, &s.stretch
	size, ok := r.fits(held.bytes)
	if !ok {
		return false
	}
	first := &r.members[0].change
	if first.shape.mayHideDuplicates() || len(held.rounds) > 0 && !held.rounds[0].members[0].alike(first) {
		return false
	}
	held.rounds, held.bytes = append(held.rounds, r), size
	s.round = round{members: make([]member, 0, roundRows), touched: r.touched}
	return true
}

// mayHideDuplicates reports whether two deleted rows can have equal unique values with different tokens, such as
// "rene" and "rené", or 0 and -0. Only the server can tell, so a round's probe must see the rows of the rounds before
// it. The binlog cannot rule that out, because it may lack the row that was inserted between the deletes.
func (t *table) mayHideDuplicates() bool {
	return slices.ContainsFunc(slices.Concat(t.unique...), func(i int) bool {
		c := &t.def.Columns[i]
		return c.Collation != "" || c.DataType == "float" || c.DataType == "double"
	})
}

// probeBytes returns about how much the probes add to a stretch. A round has each value twice, and the shortcut has
// it again. A client that keeps comments sends the rounds and the next shortcut as one packet.
func (g *group) probeBytes() (n int) {
	for _, p := range g.probes {
		for _, term := range p.terms {
			n += 3 * len(term)
		}
	}
	return n
}

// writeStretch writes some rounds, behind their shortcut if they can have one.
func (s *script) writeStretch(rounds []round) {
	write := func() {
		for i := range rounds {
			s.writeRound(&rounds[i])
		}
	}
	if _, ok := rounds[0].fits(0); !ok || len(rounds) == 1 && len(rounds[0].members) < shortcutRows {
		write()
		return
	}
	var members []*member
	for _, r := range rounds {
		members = append(members, r.groups[0].members...)
	}
	verify := append(s.countInserted(members, "@kingbus_all"), s.tallyAll(members))
	s.write([]string{safe("SET @kingbus_all = IFNULL(" + s.skipsNone(rounds) + ", FALSE)")}, nil)
	slices.Reverse(members) // the original order fills pages faster
	s.runFirst(choice{"@kingbus_all", s.events.members(members, false)})
	s.comment(s.branch(verify, "NOT @kingbus_all", func() {
		s.stretch = stretch{writing: true, single: len(rounds) == 1}
		s.guard(s.require("NOT @kingbus_all", "the client has misread the script. Run it with the mysql client"))
		write()
		s.guard()
		s.stretch = stretch{}
	}))
}

// skipsNone returns the condition that some rounds would undo all members, and change no mark of a row.
func (s *script) skipsNone(rounds []round) string {
	of, list := rounds[0].groups[0].shape, []string{"@kingbus_passes", "@kingbus_todo"}
	keys := make([][][]string, len(of.unique))
	for _, r := range rounds {
		for _, p := range r.groups[0].probes {
			switch p.variable {
			case "": // writeRound keeps it for the commit
			case varKey:
				keys[p.unique] = append(keys[p.unique], p.values...)
			default:
				list = append(list, p.skipped()+" = 0")
			}
		}
		for _, m := range r.groups[0].members {
			list = append(list, s.unmarked(m)...)
		}
	}
	for i, values := range keys {
		list = append(list, of.noneHas(i, values)...)
	}
	return strings.Join(list, " AND ")
}

// noneHas returns the conditions that no row has one of some values in a unique key. They lock such rows.
//
// For a long list, a server may scan the whole table, and wait for the locks of other rows. FORCE INDEX prevents
// that, but on MySQL only if the query reads a column outside of the key. Other lists are as short as in a round.
func (s *shape) noneHas(unique int, values [][]string) (list []string) {
	query, size := "COUNT(*) FROM "+s.Quoted(), roundRows
	other := slices.IndexFunc(s.stored, func(i int) bool { return !slices.Contains(s.key, i) })
	if s.primary && unique == s.keyAt && other >= 0 {
		query = "COUNT(" + s.columnsSQL("", s.stored)[other] + " IS NULL) FROM " + s.byKey()
		size *= stretchRounds
	}
	for part := range slices.Chunk(values, size) {
		list = append(list, "(SELECT "+query+" WHERE @kingbus_todo AND "+
			oneOf(s.columnsSQL("", s.unique[unique]), part)+" LOCK IN SHARE MODE) = 0")
	}
	return list
}

// unmarked returns the conditions that no mark of chains or lostMarks concerns a deleted row.
func (s *script) unmarked(m *member) (list []string) {
	marks := slices.DeleteFunc(m.restoredParents(), func(t token) bool { return !s.survey.joins(t) })
	if key := m.keyValues()[0]; s.survey.repeated.has(key.similar) {
		marks = append(marks, key.token)
	}
	for _, t := range marks {
		list = append(list, fmt.Sprintf("NOT (@kingbus_%x<=>@kingbus_run)", t))
	}
	if lost := s.parentLost(&m.change); lost != "" {
		list = append(list, "NOT ("+lost+")")
	}
	return list
}

// tallyAll is tally for the shortcut. It must precede that of the rounds.
func (s *script) tallyAll(members []*member) string {
	return fmt.Sprintf("SET @kingbus_split = @kingbus_split + (@kingbus_all AND %t AND @kingbus_part = 1), "+
		"@kingbus_part = IF(@kingbus_all, 2 | IF(%t, @kingbus_part, 0), @kingbus_part)",
		members[0].transaction == s.tallied, members[len(members)-1].transaction == s.tallied)
}
