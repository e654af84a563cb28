package search

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/storage/scan"
)

// children has foreign keys by their parent.
type children map[lexer.TableName][]schema.ForeignKey

// cascadeFromParents returns at most one note about a cascade to a table that the filter selects without naming it
// in full. Such a table need not occur in the range, so this starts from the tables that have changed there.
//
// A full name needs only the definitions of its ancestors, which spares MariaDB opening all tables. This takes over if
// one of them could not be read.
func (r *run) cascadeFromParents(seen []lexer.TableName) []Note {
	open := func(p tablePattern) bool { return p.literal.Schema == "" || p.literal.Table == "" }
	if r.ForeignKeys == nil || len(r.tables) > 0 && !slices.ContainsFunc(r.tables, open) && !r.hints.unanswered {
		return nil
	}
	deleted, updated := r.unlisted(seen, scan.Delete), r.unlisted(seen, scan.Update)
	if len(deleted)+len(updated) == 0 {
		return nil
	}
	var keys []schema.ForeignKey
	err := r.hints.down
	if err == nil {
		keys, err = r.ForeignKeys(r.ctx)
	}
	if err != nil {
		return []Note{{NoteCascade, fmt.Sprintf("the binlog lacks the rows that foreign keys change, "+
			"and it is unknown whether the source has any: %v", err), true}}
	}
	var hidden []Note
	of := children{}
	for _, k := range keys {
		n := k.Parent()
		if k.OnDelete != "" {
			for _, name := range r.hints.namesOf(n) {
				of[name] = append(of[name], k)
			}
		} else if r.tables.Match(k.Schema, k.Table) && cmp.Or(r.last(n, true), r.last(n, false)) != nil {
			hidden = []Note{{NoteCascade, fmt.Sprintf("the binlog lacks the rows that foreign keys "+
				"change, and the account at the source cannot see whether %s of %s does that. Grant it REFERENCES",
				k.Name, k.Child()), true}}
		}
	}
	for _, n := range deleted {
		for _, k := range of[n] {
			if last, is := r.reaches(of, k, scan.Delete); is {
				return []Note{cascadeNote(r.cause(n, true), last.Child(), last.Name)}
			}
		}
	}
	for _, n := range updated {
		unchanged := map[string]bool{} // each keyCause reads the range again
		for _, k := range of[n] {
			last, is := r.reaches(of, k, scan.Update)
			columns := strings.Join(k.ParentColumns, "\x00")
			if !is || unchanged[columns] {
				continue
			}
			if cause := r.keyCause(k); cause != "" {
				return []Note{cascadeNote(cause, last.Child(), last.Name)}
			}
			unchanged[columns] = true
		}
	}
	return hidden
}

// formerCascade returns at most one note about a foreign key that DDL has dropped after a change in the range. The
// binlog does not say what the key was, so any table may have been its parent. Few updates change a key, so they count
// only if nothing matches.
func (r *run) formerCascade(seen []lexer.TableName) ([]Note, error) {
	deleted, updated := r.unlisted(seen, scan.Delete), r.unlisted(seen, scan.Update)
	if r.summary.Matches > 0 {
		updated = nil
	}
	if len(deleted)+len(updated) == 0 {
		return nil, nil
	}
	if err := r.readLaterOrNote(); err != nil {
		return nil, err
	}
	ancestors := map[lexer.TableName]bool{{}: true}
	for n := range r.hints.asked {
		ancestors[folded(n.Schema, n.Table)] = true
	}
	follows := func(drop alteration) bool {
		before := func(deletes bool) func(lexer.TableName) bool {
			return func(n lexer.TableName) bool { return drop.at.After(r.last(n, deletes).first) }
		}
		return slices.ContainsFunc(deleted, before(true)) || slices.ContainsFunc(updated, before(false))
	}
	const lacks = "a cascading foreign key, the binlog lacks the rows that it has changed before that"
	for _, child := range slices.SortedFunc(maps.Keys(r.hints.unlinked), compareNames) {
		if drop := r.hints.unlinked[child]; (ancestors[child] || r.wants(child, drop.at)) && follows(drop) {
			text := fmt.Sprintf("%s has dropped a constraint of %s. If that was %s", drop.name, child, lacks)
			return []Note{{NoteCascade, text, true}}, nil
		}
	}
	for _, n := range slices.SortedFunc(maps.Keys(r.hints.asked), compareNames) {
		drop, is := r.hints.dropped[folded(n.Schema, n.Table)]
		if is && !r.tables.Match(n.Schema, n.Table) && follows(drop) {
			text := fmt.Sprintf("%s has dropped the parent table %s. If it had %s", drop.name, n, lacks)
			return []Note{{NoteCascade, text, true}}, nil
		}
	}
	return nil, nil
}

func compareNames(a, b lexer.TableName) int {
	return cmp.Or(cmp.Compare(a.Schema, b.Schema), cmp.Compare(a.Table, b.Table))
}

// unlisted returns the tables with deletes or updates in the range whose cascades the result could lack. It lacks
// nothing if it lists those transactions anyway, and does not depend on their rows.
func (r *run) unlisted(seen []lexer.TableName, kind scan.Kind) []lexer.TableName {
	if kind == scan.Update && !r.hasKind(kind) { // an update cascades only to updates
		return nil
	}
	plain := r.hasKind(kind) && !r.needsRows() && r.req.Rows == 0
	return slices.DeleteFunc(slices.Clone(seen), func(n lexer.TableName) bool {
		return r.last(n, kind == scan.Delete) == nil || plain && r.tables.Match(n.Schema, n.Table)
	})
}

// reaches follows a change of the parent of first. It returns a key that passes it on to a change which the filter
// selects.
func (r *run) reaches(of children, first schema.ForeignKey, kind scan.Kind) (schema.ForeignKey, bool) {
	type step struct {
		key  *schema.ForeignKey
		kind scan.Kind // of the parent's change
	}
	steps, known := []step{{&first, kind}}, map[step]bool{}
	for i := 0; i < len(steps); i++ {
		k, rule, result := steps[i].key, steps[i].key.OnUpdate, scan.Update
		if steps[i].kind == scan.Delete {
			if rule = k.OnDelete; rule == "CASCADE" {
				result = scan.Delete
			}
		}
		if !acts(rule) {
			continue
		}
		if r.hasKind(result) && r.tables.Match(k.Schema, k.Table) {
			return *k, true
		}
		changed := func(column string) bool {
			return result == scan.Delete ||
				slices.ContainsFunc(k.Columns, func(c string) bool { return strings.EqualFold(c, column) })
		}
		further := of[k.Child()]
		for j := range further {
			next := step{&further[j], result}
			if !known[next] && slices.ContainsFunc(next.key.ParentColumns, changed) {
				steps, known[next] = append(steps, next), true
			}
		}
	}
	return first, false
}
