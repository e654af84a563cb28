package undo

import (
	"fmt"
	"slices"
	"strings"
)

// marker is a comment in each statement of the mistake, for --statement.
const marker = "/* oops */"

// mistake returns the statements of each transaction of the mistake. The server may refuse a statement
// because of a key. The first statement always changes a row.
func (p *plan) mistake() (transactions [][]string) {
	last := p.tables[len(p.tables)-1] // it has no children
	first := fmt.Sprintf("UPDATE %s SET %s%s", last.name, p.assignments(last), p.where())
	if p.selection == byKind || p.oneIn(3) {
		first = "DELETE FROM " + last.name + p.where()
	}
	count := pick(p, 1, 1, 2, 3)
	if count > 1 {
		p.has("several transactions")
	}
	for i := range count {
		var body []string
		if i == 0 {
			body = []string{first + " " + marker}
		}
		for range pick(p, 0, 1, 1, 2, 4) + min(i, 1) {
			body = append(body, p.wrongStatements()...)
		}
		transactions = append(transactions, p.enclose(body, i))
	}
	return transactions
}

// enclose makes a transaction of statements.
func (p *plan) enclose(body []string, number int) []string {
	if p.oneIn(5) && p.has("savepoint") {
		name := p.name("point")
		body = slices.Concat(body, []string{"SAVEPOINT " + name}, p.wrongStatements(),
			[]string{pick(p, "ROLLBACK TO ", "ROLLBACK TO ", "RELEASE SAVEPOINT ") + name}, p.wrongStatements())
	}
	if p.oneIn(6) && p.has("XA") {
		id := fmt.Sprintf("'%s-%d'", p.prefix, number)
		end := pick(p, []string{"XA PREPARE " + id, "XA COMMIT " + id}, []string{"XA COMMIT " + id + " ONE PHASE"})
		return slices.Concat([]string{"XA START " + id}, body, []string{"XA END " + id}, end)
	}
	if len(body) == 1 {
		return body
	}
	return slices.Concat([]string{"BEGIN"}, body, []string{"COMMIT"})
}

// where returns a clause that matches some of the first victims.
func (p *plan) where() string {
	if p.whole && p.oneIn(2) {
		return ""
	}
	return fmt.Sprintf(" WHERE z = %d%s", victims, pick(p, "", " AND n % 2 = 0", " AND n % 2 = 1", " AND n % 3 = 1",
		fmt.Sprintf(" AND n = %d", p.g.IntN(p.victimRows))))
}

func (p *plan) nextMistaken() int {
	p.mistaken += 5 // leaves room for keys that are incremented
	return p.mistaken
}

// change is a kind of wrong statement.
type change struct {
	kind     string
	possible bool
	make     func() []string
}

// wrongStatements returns one random change.
func (p *plan) wrongStatements() []string {
	t := pick(p, p.tables...)
	// kingbus must refuse a cascade that the server does not log, which TestRefusals covers.
	removable := p.rule == "" || p.rule == restrict || p.logsCascades || t.parent != nil
	list := p.deletes(t, removable)
	if p.selection != byKind {
		list = append(list, p.updates(t)...)
	}
	if p.selection != byKind && p.conflict != skipChanged && removable {
		list = append(list, p.keyChanges(t)...)
	}
	if !p.byRows() {
		list = append(list, p.inserts(t, removable && !p.stopsReplicas(t) && p.conflict != skipChanged)...)
	}
	c := pick(p, slices.DeleteFunc(list, func(c change) bool { return !c.possible })...)
	p.has(c.kind)
	statements := c.make()
	for i := range statements {
		statements[i] += " " + marker
	}
	return statements
}

// staleStored reports whether an UPDATE of two tables would make a replica differ without any undo. MariaDB 11.8
// then computes a stored column before the trigger has changed the row. Its replicas compute it again.
func (p *plan) staleStored() bool { return p.maria && p.audit != nil && p.kinds["stored column"] }

// stopsReplicas reports whether a table is a parent on MySQL 9.6 or later. The replicas of 9.7.4 stop
// with a foreign key error after a REPLACE of a parent, or after a change of only the case of its key.
func (p *plan) stopsReplicas(t *table) bool { return p.logsCascades && p.rule != "" && t.parent == nil }

func statement(format string, args ...any) []string { return []string{fmt.Sprintf(format, args...)} }

func (p *plan) deletes(t *table, removable bool) []change {
	return []change{
		{"DELETE", removable, func() []string { return statement("DELETE FROM %s%s", t.name, p.where()) }},
		{"DELETE of one duplicate", t.keyless, func() []string {
			return statement("DELETE FROM %s%s ORDER BY n, HEX(s) LIMIT 1", t.name, p.where())
		}},
		{"DELETE from two tables", len(p.tables) > 1 && p.rule == "", func() []string {
			return statement("DELETE %s, %s FROM %[1]s JOIN %[2]s USING (n, z)%s", p.tables[0].name, p.tables[1].name,
				p.where())
		}},
	}
}

func (p *plan) updates(t *table) []change {
	update := func(assignments string) []string {
		return statement("UPDATE %s SET %s%s", t.name, assignments, p.where())
	}
	return []change{
		{"UPDATE", true, func() []string { return update(p.assignments(t)) }},
		{"UPDATE of only the case of a text", true, func() []string { return update("s = UPPER(s)") }},
		{"UPDATE of one duplicate", t.keyless, func() []string {
			return []string{update(p.assignments(t))[0] + " ORDER BY n, HEX(s) LIMIT 1"}
		}},
		{"UPDATE of a part of a JSON document", t.json, func() []string {
			return update("j = " + pick(p, "JSON_SET(j, '$.a', "+p.jsonValue()+")", "JSON_REMOVE(j, '$.b[0]')",
				`JSON_SET(j, '$."né w"', `+p.jsonValue()+", '$.b[7]', 2)",
				"JSON_REMOVE(JSON_REPLACE(j, '$.b[1]', "+p.jsonValue()+"), '$.a')"))
		}},
		{"UPDATE of two tables", len(p.tables) > 1 && !p.staleStored(), func() []string {
			return statement("UPDATE %s a JOIN %s b USING (n, z) SET a.v = a.v + 1, b.v = b.v + 2%s",
				p.tables[0].name, p.tables[1].name, p.where())
		}},
	}
}

func (p *plan) keyChanges(t *table) []change {
	set := func(column, value string, n int) string {
		return fmt.Sprintf("UPDATE %s SET %s = %s WHERE n = %d", t.name, column, value, n)
	}
	swap := func(column string, value func(int) string) []string {
		a, b := p.victimRows-1, p.victimRows-2
		return []string{set(column, value(p.nextMistaken()), a), set(column, value(a), b), set(column, value(b), a)}
	}
	return []change{
		{"new key", true, func() []string {
			return []string{set(t.key, t.keyType.value(p.nextMistaken()), p.g.IntN(p.victimRows))}
		}},
		{"swap of keys", true, func() []string { return swap(t.key, t.keyType.value) }},
		{"swap of unique values", t.unique, func() []string {
			return swap("u", func(n int) string { return fmt.Sprint(n) })
		}},
		{"increment of keys", t.keyType.number, func() []string {
			return statement("UPDATE %s SET %s = %[2]s + 1%s ORDER BY %[2]s DESC", t.name, t.key, p.where())
		}},
		{"equal key with other bytes", t.keyType.text && !p.stopsReplicas(t), func() []string {
			value := "UPPER(" + t.key + ")"
			if t.keyType.prefix != "" {
				value = "CONCAT(LEFT(" + t.key + ", 4), ' or less')"
			}
			return statement("UPDATE %s SET %s = %s%s", t.name, t.key, value, p.where())
		}},
	}
}

func (p *plan) inserts(t *table, replaceable bool) []change {
	insert := func() []string {
		a, b := p.nextMistaken(), p.nextMistaken()
		t.lastInserted = b
		return []string{p.insert(t, victims, a, b)}
	}
	again := func() string { return p.insert(t, victims, p.g.IntN(p.victimRows), p.nextMistaken()) }
	return []change{
		{"INSERT", true, insert},
		{"INSERT", p.rule != "", insert}, // more often, for conflicts with later children
		{
			"REPLACE",
			replaceable,
			func() []string { return []string{"REPLACE" + strings.TrimPrefix(again(), "INSERT")} },
		},
		{"ON DUPLICATE KEY UPDATE", true, func() []string {
			return []string{again() + " ON DUPLICATE KEY UPDATE " + p.assignments(t)}
		}},
	}
}
