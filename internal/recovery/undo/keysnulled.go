package undo

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
)

// keyChange is what an update has done to rows of a table, by itself or through foreign keys.
type keyChange struct {
	table   *table
	changed []int
	// old has the known old values by column, as literals.
	old map[int]string
	// nulled says that ON UPDATE SET NULL has led to the change. Such rows do not follow a reverse UPDATE.
	nulled bool
}

// nulledBy returns the changes that have set descendants of a row to NULL, parents first. seen has the steps that
// were taken, because foreign keys can form cycles. A table whose definition is unknown ends the search.
func (j *job) nulledBy(ctx context.Context, parent keyChange, seen map[string]bool) (list []keyChange) {
	for _, l := range parent.table.children {
		changed := func(i int) bool { return slices.Contains(parent.changed, i) }
		if !l.acts(rows.Update) || !slices.ContainsFunc(l.columns, changed) {
			continue
		}
		t := j.tableOf(l.Child())
		child := keyChange{table: t, old: map[int]string{}, nulled: parent.nulled || l.OnUpdate != "CASCADE"}
		if j.define(ctx, t) == nil {
			for n, i := range t.link(l.ForeignKey, l.Columns).columns {
				if old, known := parent.old[l.columns[n]]; known {
					child.old[i] = old
				}
				if l.OnUpdate != "CASCADE" || changed(l.columns[n]) {
					child.changed = append(child.changed, i)
				}
			}
		}
		step := fmt.Sprint(l.id, child.changed, child.nulled)
		if seen[step] {
			continue
		}
		seen[step] = true
		if child.nulled {
			list = append(list, child)
		}
		list = append(list, j.nulledBy(ctx, child, seen)...)
	}
	return list
}

// repair returns the UPDATE that takes the values of nulled rows from the copy of their table. It is "" if no key
// identifies these rows.
func (k keyChange) repair() string {
	t := k.table
	if t.key == nil || len(k.old) == 0 {
		return ""
	}
	var set, where []string
	for i, c := range t.def.Columns {
		name := lexer.QuoteName(c.Name)
		if slices.Contains(k.changed, i) {
			set, where = append(set, "n."+name+" = o."+name), append(where, "n."+name+" IS NULL")
		} else if c.OnUpdate { // the cascade has kept it, too
			set = append(set, "n."+name+" = n."+name)
		}
	}
	for _, i := range slices.Sorted(maps.Keys(k.old)) {
		where = append(where, "o."+lexer.QuoteName(t.def.Columns[i].Name)+" = "+k.old[i])
	}
	old := lexer.TableName{Schema: schemaBefore(t.Schema), Table: t.Table}.Quoted()
	return "UPDATE " + t.Quoted() + " n JOIN " + old +
		" o USING (" + strings.Join(t.columnsSQL("", t.key), ", ") + ") SET " + strings.Join(set, ", ") + " WHERE " +
		strings.Join(where, " AND ") + ";"
}

// nulledAdvice returns the tables in which moved keys have set rows to NULL, and the step that repairs them after the
// reverse UPDATEs. Both are "" if there are none.
func (j *job) nulledAdvice(ctx context.Context, m *movedKeys) (tables, step string) {
	var names, keyless, repairs []string
	for _, t := range j.chosen {
		for _, k := range j.nulledBy(ctx, keyChange{table: t, changed: m.changed[t]}, map[string]bool{}) {
			names = appendNew(names, k.table.String())
			if k.table.key == nil {
				keyless = appendNew(keyless, k.table.String())
			}
		}
	}
	if names == nil {
		return "", ""
	}
	for _, row := range m.rows {
		for _, k := range j.nulledBy(ctx, row, map[string]bool{}) {
			if sql := k.repair(); sql != "" {
				repairs = appendNew(repairs, sql)
			}
		}
	}
	step = " After all of them, take the values that were set to NULL from the copy"
	switch {
	case repairs == nil:
		step += "."
	case m.count > uint64(len(m.rows)):
		step += ": " + strings.Join(repairs, " ") + " and so on for each old key."
	default:
		step += ": " + strings.Join(repairs, " ")
	}
	if keyless != nil {
		step += " No key is known for " + strings.Join(keyless, ", ") + ", so compare those rows by hand."
	}
	return strings.Join(names, ", "), step
}

// appendNew appends the values that a list lacks.
func appendNew[T comparable](list []T, values ...T) []T {
	for _, v := range values {
		if !slices.Contains(list, v) {
			list = append(list, v)
		}
	}
	return list
}
