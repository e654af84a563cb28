package undo

import (
	"context"
	"slices"

	"kingbus/internal/mysql/rows"
)

// survey has what a script that skips rows must know about the changes that it has not written yet.
type survey struct {
	// repeated has the keys of the rows with several chosen changes, by reference.similar.
	repeated filter
	// parents counts the changes that bring back a value of a parent table, for those that can follow their
	// children in the script. It has both tokens of each value.
	parents map[token]int
	// links has the values of foreign keys that the script brings back. held has those that the mistake has
	// given to parents. Both are nil if there are no foreign keys.
	links, held filter
}

func (j *job) newSurvey(ctx context.Context) (survey, error) {
	s := survey{repeated: j.memory.newFilter(j.rows), parents: map[token]int{}}
	if j.hasForeignKeys() {
		s.links, s.held = j.memory.newFilter(j.rows), j.memory.newFilter(j.rows)
	}
	seen, d := make(filter, len(s.repeated)), j.newDecoder()
	d.rowKeyOnly = true
	repeats := false
	visit := func(c *change) {
		keys := c.keyValues()
		for _, key := range keys {
			if seen.has(key.similar) {
				s.repeated.add(key.similar)
				repeats = repeats || c.shape.written
			}
		}
		for _, key := range keys {
			seen.add(key.similar)
		}
		s.addLinks(c)
		// Without room, the script skips and reports a child that precedes its parent.
		if len(s.parents) < j.memory.maxEntries() {
			s.count(c, +1)
		}
	}
	err := j.records(ctx, func(r record) error {
		d.eachChosen(r, visit)
		return nil
	})
	if err == nil && repeats {
		err = j.findHistories(ctx, s.repeated)
	}
	return s, err
}

// count adds a change to parents, or removes it.
func (s *survey) count(c *change, n int) {
	for i, r := range only(c.before.children, c.after.children) {
		// A cascade can also delete a parent behind a key that restricts, if the child is the row that has caused it.
		acts := c.shape.children[i].acts(c.kind) && (c.kind != rows.Delete || c.cascadesLogged())
		if !acts && !c.unchecked() && !c.shape.cascaded {
			continue
		}
		for _, t := range slices.Compact([]token{r.token, r.similar}) {
			s.parents[t] += n
			if s.parents[t] <= 0 {
				delete(s.parents, t)
			}
		}
	}
}

// returns reports whether the rest of the script brings back a parent with this value.
func (s *survey) returns(t token) bool { return s.parents[t.as(tokenParent)] > 0 }
