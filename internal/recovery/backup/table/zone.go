package table

import (
	"bytes"
	"regexp"
	"slices"
	"strings"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/mysql/wire"
)

// Generated columns, their indexes and CHECK constraints use the zone of the session. Row events have no zone, so
// each applier of a replica uses the last zone that it has seen with a statement, for all tables. Therefore, the
// statements in the binlog must have the source's zone. But only UTC has a text for each TIMESTAMP, so values and
// definitions are read in UTC.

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

func (s *session) setZone(zone string) { s.exec("SET SESSION time_zone = " + instance.Literal(zone)) }

// zeroTime begins the TIMESTAMP that is the same in all zones.
const zeroTime = "0000-"

// timestampWriter returns the writer for a TIMESTAMP in UTC. MySQL accepts it with an offset. MariaDB needs a session
// in UTC, whose zone stays out of the binlog only in row format.
func (p *Plan) timestampWriter(now *session) writer {
	switch {
	case p.zone == utc:
	case !now.c.MariaDB():
		return func(sql, value []byte) []byte {
			if !bytes.HasPrefix(value, []byte(zeroTime)) {
				value = append(slices.Clip(value), utc...)
			}
			return appendText(sql, value)
		}
	case now.row("SELECT @@binlog_format AS f")["f"] == "MIXED":
		return func(sql, value []byte) []byte { // USER() causes row format; SET binlog_format needs a privilege
			return append(appendText(append(sql, "IFNULL("...), value), ",USER())"...)
		}
	}
	return appendBytes
}

// historyStart matches the time at which MariaDB's partitions by SYSTEM_TIME begin.
var historyStart = regexp.MustCompile(`STARTS TIMESTAMP'[-0-9 :]+'`)

// localTime converts a time of a definition from UTC to a literal in the source's zone.
func (p *Plan) localTime(now *session, t *Table, at string) string {
	literal, zone := instance.Literal(at), instance.Literal(p.zone)
	if p.zone == utc || strings.HasPrefix(at, zeroTime) {
		return literal
	}
	local := "CONVERT_TZ(" + literal + ", '" + utc + "', " + zone + ")"
	row := now.row("SELECT " + local + " AS t, CONVERT_TZ(" + local + ", " + zone + ", '" + utc + "') = " + literal +
		" AS same")
	if row["same"] != "1" {
		p.doubt("definition", "the definition of %s had the time %s UTC. It now has %s, which occurs twice in the "+
			"zone %s", t.to, at, row["t"], p.zone)
	}
	return instance.Literal(row["t"])
}

// zoned says what a table has that depends on the time zone.
type zoned struct {
	// stored means a stored column, and index an index of computed values.
	stored, index, check bool
	// postponed has the clauses that add the unique keys which could refuse a row during MariaDB's copy in UTC.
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
			t.zoned.check = t.zoned.check || uses && !mariaDB
		case c == nil && e.kind == "":
			functional := strings.Contains(rest, "((") || strings.Contains(rest, ",(")
			affected := functional && uses || len(computed) > 0 && schema.UsesZone(rest, computed)
			unique := strings.HasPrefix(rest, "UNIQUE ") && (numbered == "" || !strings.Contains(rest, numbered))
			t.zoned.index = t.zoned.index || affected
			postponesKeys = postponesKeys || unique && affected
			postpone = unique && postponesKeys
		}
		if postpone && mariaDB && p.zone != utc {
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

// refusesRow reports whether a unique key or a check has refused a row.
func refusesRow(err error) bool {
	const duplicate, violated = 1062, 3819
	return wire.IsCode(err, duplicate, violated)
}

// zoneMatters reports whether a table would be different if it were filled in UTC.
func (p *Plan) zoneMatters(t *Table) bool {
	return p.zone != utc && (t.zoned.stored || t.zoned.index || t.zoned.check)
}

// settleZone builds a table in the zone of the source, unless its rows show that applications write in UTC. build
// reports whether the stored generated columns equal the original.
func (p *Plan) settleZone(t *Table, now *session, build func(zone string) bool) {
	zone, exact := p.zone, build(p.zone)
	refused := refusesRow(now.err)
	if p.zoneMatters(t) && (refused || now.err == nil && !exact) {
		p.doubt("zone", "the rows of %s do not fit the time zone %s, so the binlog has statements in UTC. Replicas "+
			"keep that zone: run STOP REPLICA; START REPLICA on each after it has applied the restore", t.to, p.zone)
		now.err = nil
		zone, exact = utc, build(utc)
		if !refused && (refusesRow(now.err) || now.err == nil && !exact) {
			now.err = nil
			zone, exact = p.zone, build(p.zone)
		}
	}
	now.setZone(p.zone)
	if !exact {
		p.doubt("zone", "a stored generated column of %s has other values now. It may depend on the time zone, "+
			"which was %s", t.to, zone)
	}
	if t.zoned.index && t.Rows > 0 {
		p.doubt("zone", "an index of %s depends on the time zone, and was built in the zone %s. If applications "+
			"use another one, drop the index, and add it in theirs with a second statement", t.to, zone)
	}
}
