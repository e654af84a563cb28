package undo

import (
	"fmt"
	"slices"
	"strings"
)

// A parent is lost if the change that would bring it back is skipped, and the row is not back already. Its children
// are skipped too. A search for the parent is not enough, because a new row may have taken its key.

// restoredParents returns the values of foreign keys that the undo of a change brings back, and that identify its row.
func (c *change) restoredParents() (list []token) {
	for i, r := range only(c.before.children, c.after.children) {
		outside := func(column int) bool { return !slices.Contains(c.shape.children[i].columns, column) }
		identifies := func(key []int) bool { return !slices.ContainsFunc(key, outside) }
		if c.shape.key != nil && slices.ContainsFunc(c.shape.unique, identifies) {
			list = append(list, r.token)
		}
	}
	return list
}

// markLost records whether the row of a chosen change is lost. A change that is left out must be counted already.
func (l *later) markLost(c *change, leftOut bool, by string) {
	key, _ := c.keys()
	for _, t := range c.restoredParents() {
		lost := l.counts[key.as(tokenWritten)].added != 0
		if c.byColumn() {
			lost = l.has(key.as(tokenExists)) ||
				slices.ContainsFunc(c.columns.restored, func(i int) bool { return l.counts[key.column(i)].added != 0 })
		}
		if t = t.as(tokenLost); leftOut && lost && l.watched.has(t) {
			l.counts[t] = count{added: 1, by: by}
		} else {
			delete(l.counts, t)
		}
	}
}

// addLinks adds a change to links and held.
func (s *survey) addLinks(c *change) {
	for _, t := range c.restoredParents() {
		s.links.add(t)
	}
	for _, r := range only(c.before.parents, c.after.parents) {
		s.links.add(r.token)
	}
	for i, r := range only(c.after.children, c.before.children) {
		s.held.add(r.token)
		if slices.ContainsFunc(c.shape.children[i].columns, c.shape.isText) { // the server may take both for equal
			s.held.add(at(c.before.children, i).token)
		}
	}
}

// joins reports whether the script may bring back both a parent and a child with this value.
func (s *survey) joins(t token) bool {
	return s.links != nil && s.links.has(t.as(tokenParent)) && s.links.has(t.as(tokenChild))
}

// vacant reports whether a parent with this value would be a new row, because the old one follows in the script.
func (s *survey) vacant(t token) bool {
	return s.returns(t) && s.joins(t) && !s.held.has(t.as(tokenParent))
}

// lostMarks returns the statements that keep the bits of @kingbus_lost, in a variable for each parent.
func (s *script) lostMarks(groups ...*group) []string {
	var list []string
	for _, g := range groups {
		for _, m := range g.members {
			for _, t := range m.restoredParents() {
				if s.survey.joins(t) {
					list = append(list, fmt.Sprintf("@kingbus_%x=IF(@kingbus_lost&%d,@kingbus_run,0)", t, m.bit))
				}
			}
		}
	}
	if list == nil {
		return nil
	}
	return []string{"SET " + strings.Join(list, ",")}
}

// parentLost returns the condition that a change needs a parent that the script has lost, or "".
func (s *script) parentLost(c *change) string {
	var list []string
	for _, r := range only(c.before.parents, c.after.parents) {
		if s.survey.joins(r.token) {
			list = append(list, fmt.Sprintf("@kingbus_%x<=>@kingbus_run", r.token.as(tokenParent)))
		}
	}
	return strings.Join(list, " OR ")
}

// skipOrphans returns the statements that skip the members whose parent is lost.
func (s *script) skipOrphans(g *group) []string {
	var terms []string
	for _, m := range g.members {
		if lost := s.parentLost(&m.change); lost != "" {
			terms = append(terms, fmt.Sprintf("IF(%s,%d,0)", lost, m.bit))
		}
	}
	if terms == nil {
		return nil
	}
	return skipFor(varParent, "("+strings.Join(terms, "|")+")")
}
