package undo

import (
	"fmt"
	"slices"
	"strconv"
)

// conflict is a write after which the mistake must not be undone.
type conflict struct {
	kind string
	row  storedRow // the row of the mistake that it concerns
	sql  string
	// holds reports whether the write has had its effect. A random value may be the old one, for example.
	holds func(after snapshot) bool
}

// conflicts returns the possible conflicts, from the rows with the mistake and those without it.
func (p *plan) conflicts(with, without snapshot) (out []conflict) {
	for _, r := range with.minus(without) {
		if r.table != p.audit {
			out = append(out, p.changesOf(r, without)...)
			out = append(out, p.childrenOf(r, without)...)
		}
	}
	for _, r := range without.minus(with) {
		if !r.table.keyless && !slices.ContainsFunc(with, r.sameNumber) {
			out = append(out, p.obstaclesTo(r, with)...)
		}
	}
	// Each kind is equally likely to come first, however many rows allow it.
	rank := map[string]int{}
	p.g.Shuffle(len(out), func(i, j int) { out[i], out[j] = out[j], out[i] })
	for _, c := range out {
		rank[c.kind] = p.g.Int()
	}
	slices.SortStableFunc(out, func(a, b conflict) int { return rank[a.kind] - rank[b.kind] })
	return out
}

func (r storedRow) sameNumber(other storedRow) bool { return r.table == other.table && r.n == other.n }

func (r storedRow) otherNumber(other storedRow) bool { return !r.sameNumber(other) }

// changesOf returns writes that change a row that the mistake has left.
func (p *plan) changesOf(r storedRow, without snapshot) (out []conflict) {
	add := func(kind, column, sql string) {
		same := func(o storedRow) bool { return r.sameNumber(o) && o.value(column) == r.value(column) }
		gone := func(after snapshot) bool { return !slices.ContainsFunc(after, same) }
		out = append(out, conflict{kind, r, sql + " WHERE n = " + r.n, gone})
	}
	t := r.table
	all := "UPDATE " + t.name + " SET v = -1, s = 'later'" // each wrong update changes v, s or j
	if t.json {
		all += ", j = JSON_ARRAY('later')"
	}
	if p.conflict == skipChanged { // then it changes no keys
		add("later UPDATE", "v", all)
	}
	update := func(kind, column, value string) {
		kept := func(o storedRow) bool { return r.sameNumber(o) && o.value(column) == r.value(column) }
		if p.conflict != skipChanged && (t.keyless || !slices.ContainsFunc(without, kept)) {
			add(kind, column, fmt.Sprintf("UPDATE %s SET %s = %s", t.name, column, value))
		}
	}
	update("later UPDATE", "v", "-1")
	c := pick(p, t.random()...)
	update("later UPDATE of one column", c.name, c.value())
	update("later trailing space", "s", "CONCAT(s, ' ')")
	update("later change of case", "s", "CONCAT(UPPER(LEFT(s, 1)), LOWER(SUBSTRING(s, 2)))")
	add("later DELETE", "n", "DELETE FROM "+t.name)
	if p.conflict != skipChanged {
		add(
			"later change of the key", t.key,
			fmt.Sprintf("UPDATE %s SET %s = %s", t.name, t.key, t.keyType.value(conflicting)),
		)
	}
	return out
}

// childrenOf returns a write that adds a child to a row that the mistake has inserted.
func (p *plan) childrenOf(r storedRow, without snapshot) []conflict {
	if p.rule == "" || r.table != p.tables[0] || slices.ContainsFunc(without, r.sameNumber) {
		return nil
	}
	if n, _ := strconv.Atoi(r.n); n < firstMistaken {
		return nil
	}
	child := p.tables[1]
	sql := fmt.Sprintf("INSERT INTO %s (%s, n, z, p) SELECT %s, %d, %d, %s FROM %s WHERE n = %s", child.name,
		child.key, child.keyType.value(conflicting), conflicting, bystanders, r.table.key, r.table.name, r.n)
	return []conflict{{"later child", r, sql, func(snapshot) bool { return true }}}
}

// obstaclesTo returns writes after which a deleted row cannot return.
func (p *plan) obstaclesTo(r storedRow, with snapshot) []conflict {
	t := r.table
	n, _ := strconv.Atoi(r.n)
	insert := func(key string, n int, unique string) string {
		if unique == "" {
			return fmt.Sprintf("INSERT INTO %s (%s, n, z, v) VALUES (%s, %d, %d, -1)", t.name, t.key, key, n, victims)
		}
		return fmt.Sprintf(
			"INSERT INTO %s (%s, n, z, u) VALUES (%s, %d, %d, %s)",
			t.name,
			t.key,
			key,
			n,
			victims,
			unique,
		)
	}
	always := func(snapshot) bool { return true }
	out := []conflict{{"later INSERT of a deleted key", r, insert(t.keyType.value(n), n, ""), always}}
	if t.keyType.text {
		sql := insert("UPPER("+t.keyType.value(n)+")", n, "")
		out = append(out, conflict{"later INSERT of a deleted key in another case", r, sql, always})
	}
	if p.conflict == skipChanged {
		return out
	}
	if t.unique && !r.isNull("u") {
		sql := insert(t.keyType.value(conflicting), conflicting, r.n)
		out = append(out, conflict{"later INSERT of a deleted unique value", r, sql, always})
	}
	isParent := func(o storedRow) bool { return o.table == t.parent && o.key == r.parent }
	if slices.ContainsFunc(with, isParent) {
		sql := fmt.Sprintf("DELETE FROM %s WHERE %s = '%s'", t.parent.name, keyBytes(t.parent.key), r.parent)
		out = append(out, conflict{"later DELETE of the parent", r, sql, always})
	}
	return out
}
