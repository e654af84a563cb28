package table

import (
	"slices"
	"strings"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/mysql/wire"
)

// Only UTC has a text for each TIMESTAMP, so the rows are copied in UTC. But generated columns, their indexes and
// CHECK constraints use the zone of the session. A table that has those is then built again in the source's zone.

const utc = "+00:00"

// zoneOf returns the zone of a server's new sessions. It returns utc for each zone that equals UTC.
func zoneOf(s *session) string {
	same := func(at string) string {
		return "CONVERT_TZ(" + at + ", '" + utc + "', @@GLOBAL.time_zone) = " + at
	}
	row := s.row("SELECT @@GLOBAL.time_zone AS zone, " + same("MAKEDATE(YEAR(NOW()), 15)") + " AND " +
		same("MAKEDATE(YEAR(NOW()), 196)") + " AS same")
	if row["same"] == "1" {
		return utc
	}
	return row["zone"]
}

// zoned says what a table has that depends on the time zone.
type zoned struct {
	// stored means a stored column, and index an index of computed values.
	stored, index, check bool
	// postponed has the clauses that add what could refuse a row in UTC.
	postponed []string
}

// postponeZoned sets t.zoned, and returns the elements with which the table is created.
func (p *Plan) postponeZoned(t *Table, elements []element, mariaDB bool) (kept []element) {
	var inputs, computed []string // columns whose text depends on the zone
	numbered := ""
	for _, c := range t.definition.Columns {
		if c.DataType == "timestamp" {
			inputs = append(inputs, c.Name)
		}
		if c.AutoIncrement {
			numbered = "(" + lexer.QuoteName(c.Name)
		}
	}
	postponesKeys := false // further unique keys follow the first one, to keep their order
	for _, e := range elements {
		c, rest := t.columnOf(e)
		uses, postpone := schema.UsesZone(rest, inputs), false
		switch {
		case c != nil && c.Generated && uses:
			inputs, computed = append(inputs, c.Name), append(computed, c.Name)
			t.zoned.stored = t.zoned.stored || !c.Virtual
		case e.kind == "CHECK": // MariaDB does not check during the copy
			postpone = uses && !mariaDB
			t.zoned.check = t.zoned.check || postpone
		case c == nil && e.kind == "":
			functional := strings.Contains(rest, "((") || strings.Contains(rest, ",(")
			affected := functional && uses || len(computed) > 0 && schema.UsesZone(rest, computed)
			unique := strings.HasPrefix(rest, "UNIQUE ") && (numbered == "" || !strings.Contains(rest, numbered))
			t.zoned.index = t.zoned.index || affected
			postponesKeys = postponesKeys || unique && affected
			postpone = unique && postponesKeys
		}
		if postpone && p.zone != utc {
			t.zoned.postponed = append(t.zoned.postponed, "ADD "+e.text)
		} else {
			kept = append(kept, e)
		}
	}
	return kept
}

// columnOf returns the column that an element defines, and the text after its name. Without a column, it returns
// the whole text.
func (t *Table) columnOf(e element) (_ *schema.Column, rest string) {
	first := lexer.Dialect{}.Tokens(e.text, 1)[0]
	i := slices.IndexFunc(t.definition.Columns, func(c schema.Column) bool { return c.Name == first.Text })
	if first.Kind != lexer.Quoted || i < 0 {
		return nil, e.text
	}
	return &t.definition.Columns[i], e.text[first.End:]
}

// rebuild computes the generated columns and the indexes of the temporary table again, in a zone.
func (t *Table) rebuild(now *session, zone string) {
	now.exec("SET SESSION time_zone = "+instance.Literal(zone),
		t.alter(append(slices.Clone(t.zoned.postponed), "FORCE", "ALGORITHM = COPY")...), sessionOf(nil))
	if now.err == nil {
		t.zoned.postponed = nil
	}
}

// settleZone gives a filled table the zone of the source, unless its rows show that applications write in UTC.
// same compares the stored generated columns with the original.
func (p *Plan) settleZone(t *Table, now *session, same func() bool, progress Progress) {
	const duplicate, violated = 1062, 3819
	zone, exact := utc, same()
	if z := t.zoned; p.zone != utc && (z.stored || z.index || z.check) {
		progress("building "+t.As+" in the time zone "+p.zone, 0, 0)
		inUTC := exact
		t.rebuild(now, p.zone)
		refused := wire.IsCode(now.err, duplicate, violated)
		if refused {
			now.err = nil
		} else {
			zone, exact = p.zone, same()
		}
		if refused || inUTC && !exact {
			t.rebuild(now, utc)
			zone, exact = utc, same()
		}
	}
	if !exact {
		p.doubt("zone", "a stored generated column of %s has other values now. It may depend on the time zone, "+
			"which was %s", t.to, zone)
	}
	if t.zoned.index && t.Rows > 0 {
		p.doubt("zone", "an index of %s depends on the time zone, and was built in the zone %s. If applications "+
			"use another one, run this in theirs: ALTER TABLE %s FORCE, ALGORITHM = COPY", t.to, zone, t.to.quoted())
	}
}
