package undo

import (
	"cmp"
	"slices"

	"kingbus/internal/mysql/rows"
)

// later finds the changes that cannot be undone because of later ones. It gets the effects of the changes that
// stay, the newest first. A chosen change that is left out stays, too. So the changes that depend on it are
// found in the same way.
//
// For most tokens, it counts how many rows with the token were added or removed. The count of a mark is a sum of
// hashes, which is 0 if the changes cancel out. They are a conflict even then, because somebody may have meant them.
// The exception is a row that was deleted, and inserted again with the same values, as by the undo of a later mistake.
type later struct {
	// watched has the tokens that chosen changes depend on.
	watched filter
	counts  map[token]count
	// limit is the most entries of counts. Once it is reached, full is set, and only these tokens are counted.
	limit int
	full  bool
	// done counts the chosen changes so far.
	done uint64
}

type count struct {
	// peak is the highest value that added has had. updated says that one of the changes is an update.
	added, peak int64
	updated     bool
	by          string // the oldest of the transactions
	at          uint64 // later.done at that transaction
}

// count returns the count of one effect of a change.
func (c *change) count(added int64, by string) count {
	return count{added: added, peak: max(added, 0), updated: c.kind == rows.Update, by: by}
}

// then returns the sum of a count and a newer one.
func (c count) then(newer count) count {
	return count{
		added: c.added + newer.added, peak: max(c.peak, c.added+newer.peak), updated: c.updated || newer.updated,
		by: cmp.Or(c.by, newer.by),
	}
}

// visited reports whether a row without a key was added, and removed again.
func (c count) visited(t token) bool { return t&0x7f == tokenRow && c.added <= 0 && c.peak > 0 }

// void reports whether the count of a token can cause no conflict.
func (c count) void(t token) bool { return c.added == 0 && !t.isMark() && !c.visited(t) }

// need is a condition for undoing a change.
type need struct {
	token token
	// present is true if later changes must not have removed the token, and false if they must not have
	// added it. For a mark, it says that the row exists.
	present bool
	why     string
	// unless is a mark that voids the condition, or 0.
	unless token
}

// returned reports whether the changes of a count have only deleted the row of a need, and inserted it again.
func (n need) returned(c count) bool {
	return n.present && n.token.isMark() && c.added == 0 && !c.updated
}

// Reasons why a change is not undone.
const (
	whyChanged = "changed or deleted"
	whyBack    = "changed, and changed back"
	whyKey     = "its unique key was used again"
	whyChild   = "a child row was added"
	whyParent  = "its parent row was removed"
	whyLost    = "its parent row is not restored"
	whyRow     = "another change of this row cannot be undone"
	// whySimilar is a guess, so it only causes a refusal. A script that skips rows asks the server instead.
	whySimilar = "its unique key may have been used again in another spelling"
)

// The script sees only the present rows. So it cannot tell a later change from a row that was an orphan before.
const (
	orphansAdvice = "For orphans from before the mistake: --allow-orphans"
	whyHasChild   = "it has a child row. " + orphansAdvice
	whyNoParent   = "its parent row is missing or new. " + orphansAdvice
)

// needs appends the conditions for undoing a change.
func (c *change) needs(list []need) []need {
	before, after := c.keys()
	switch {
	case c.byColumn():
		for _, i := range c.columns.compared {
			if !slices.Contains(c.shape.key, i) {
				list = append(list, need{token: after.column(i), why: whyChanged})
			}
		}
		list = append(list, need{token: after.as(tokenExists), present: true, why: whyChanged})
	case after != 0:
		list = append(list, need{token: after.as(tokenWritten), present: true, why: whyChanged})
	case c.kind != rows.Delete:
		list = append(list, need{token: c.after.row, present: true, why: whyChanged},
			need{token: c.after.row.as(tokenWritten), why: whyChanged})
	case before == 0:
		list = append(list, need{token: c.before.row, why: "inserted again"})
	}
	for _, r := range only(c.before.unique, c.after.unique) {
		list = append(list, need{token: r.token, why: whyKey})
	}
	if before != 0 && before != after {
		list = append(list, need{token: before.as(tokenWritten), why: whyKey})
	}
	for _, r := range only(c.after.children, c.before.children) {
		list = append(list, need{token: r.token.as(tokenChild), why: whyChild})
	}
	for _, r := range only(c.before.parents, c.after.parents) {
		list = append(list, need{token: r.token.as(tokenLost), why: whyLost},
			need{token: r.token.as(tokenParent), present: true, why: whyParent})
	}
	for i, r := range only(c.after.parents, nil) {
		l := c.shape.parents[i]
		if l.OnDelete == "CASCADE" || !c.byColumn() || slices.Contains(c.columns.compared, l.columns[0]) {
			// A row that has moved to a different parent is not affected.
			list = append(list,
				need{token: r.token.as(tokenCascade), why: whyParent, unless: after.column(l.columns[0])})
		}
	}
	for _, r := range only(c.before.unique, c.after.unique) {
		if r.similar != r.token {
			list = append(list, need{token: r.similar, why: whySimilar})
		}
	}
	return list
}

// effects calls add with what a change does to each of its tokens.
func (c *change) effects(add func(token, int64)) {
	before, after := c.keys()
	for _, side := range [...]struct {
		*image
		other *image
		key   token
		sign  int64
	}{{&c.before, &c.after, before, -1}, {&c.after, &c.before, after, +1}} {
		add(side.row, side.sign)
		for _, lists := range [...][2][]reference{
			{side.unique, side.other.unique}, {side.parents, side.other.parents}, {side.children, side.other.children},
		} {
			for _, r := range only(lists[0], lists[1]) {
				add(r.token, side.sign)
				if r.similar != r.token {
					add(r.similar, side.sign)
				}
			}
		}
		if side.key != 0 {
			add(side.key.as(tokenWritten), side.sign*side.hash)
		}
		if side.key != 0 && before != after {
			add(side.key.as(tokenExists), side.sign*side.hash)
		}
	}
	// Without a key, the counts of rows miss updates that cancel out, and those of columns that were added since.
	switch row := c.before.row; {
	case row == 0 || c.kind != rows.Update:
	case row != c.after.row:
		add(row.as(tokenWritten), 0)
	case len(c.shape.stored) > len(c.shape.common):
		add(row.as(tokenWritten), 1)
	}
	for _, e := range c.edits {
		if slices.Contains(c.shape.key, e.column) && before == after { // for example, only its case differs
			add(before.as(tokenExists), e.hash)
		}
		add(before.column(e.column), e.hash)
	}
	for i, r := range only(c.before.children, nil) {
		if c.kind == rows.Delete && c.shape.children[i].acts(c.kind) && !c.cascadesLogged() {
			add(r.token.as(tokenCascade), 1)
		}
	}
}

// conflict returns the first condition that a later transaction has broken, and that transaction.
func (l *later) conflict(needs []need) (why, by string) {
	for _, n := range needs {
		switch c, known := l.counts[n.token]; {
		case !known || l.has(n.unless) || n.returned(c):
		case n.token.isMark() && c.added == 0, !n.present && c.visited(n.token):
			why, by = whyBack, c.by // unless there is a better reason
		case n.token.isMark(), n.present && c.added < 0, !n.present && c.added > 0:
			return n.why, c.by
		}
	}
	return why, by
}

// overwritten reports whether a change that stays has written what the needs compare, after so many chosen changes.
func (l *later) overwritten(needs []need, since uint64) bool {
	return slices.ContainsFunc(needs, func(n need) bool {
		c, known := l.counts[n.token]
		return known && n.token&0x7f <= tokenColumn && c.at >= since && !n.returned(c)
	})
}

func (l *later) has(mark token) bool {
	_, known := l.counts[mark]
	return known
}

// stays counts a change that is not undone.
func (l *later) stays(c *change, by string) {
	c.effects(func(t token, n int64) { l.add(t, c.count(n, by)) })
}

// add counts effects that are older than all so far.
func (l *later) add(t token, c count) {
	if !l.watched.has(t) {
		return
	}
	newer, known := l.counts[t]
	c = c.then(newer)
	c.at = l.done
	l.full = l.full || !known && len(l.counts) >= l.limit
	switch {
	case l.full && !known:
	case c.void(t) && !l.full:
		delete(l.counts, t)
	default:
		l.counts[t] = c
	}
}
