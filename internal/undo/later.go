package undo

import (
	"cmp"
	"math/bits"
	"slices"

	"kingbus/internal/mysql/rows"
)

// later finds the changes that cannot be undone because of later ones. It gets all changes, the newest first.
//
// For each token, it counts how many rows with the token the changes that stay have added or removed. A
// change that is left out stays, too. So the changes that depend on it are found in the same way.
type later struct {
	// watched is a Bloom filter of the tokens that chosen changes depend on. It keeps unrelated changes out
	// of counts.
	watched []uint64
	counts  map[token]count
	// limit is the most entries of counts. Once it is reached, full is set, and only these tokens are counted.
	limit int
	full  bool
}

type count struct {
	added int
	by    string // the oldest of the transactions
}

// countSize is about the memory of an entry of later.counts, in bytes.
const countSize = 128

// newLater returns a later for a number of chosen changes, that uses at most a number of bytes.
func newLater(changes uint64, memory int) *later {
	const least = 1 << 10
	words := max(least, min(changes, uint64(memory/2/8)))
	return &later{watched: make([]uint64, words), counts: map[token]count{}, limit: memory / 2 / countSize}
}

// place returns a word of the filter, and the bits in it that stand for a token.
func (l *later) place(t token) (word *uint64, mask uint64) {
	mixed := uint64(t) * 0x9e3779b97f4a7c15
	i, _ := bits.Mul64(mixed, uint64(len(l.watched)))
	for shift := 8; shift < 32; shift += 6 {
		mask |= 1 << (mixed >> shift & 63)
	}
	return &l.watched[i], mask
}

// need is a condition for undoing a change.
type need struct {
	token token
	// present is true if later changes must not have removed the token, and false if they must not have
	// added it.
	present bool
	why     string
}

// needs appends the conditions for undoing a change.
func (c *change) needs(list []need) []need {
	s := c.shape
	if c.kind != rows.Delete {
		list = append(list, need{c.after.row, true, "changed or deleted"})
	} else if s.key == nil {
		list = append(list, need{c.before.row, false, "inserted again"})
	}
	if s.key != nil {
		list = append(list, need{c.leftOut(&c.after, &c.before), false, "changed or deleted"})
	}
	for i, r := range c.before.unique {
		if r.token != 0 && r.token != at(c.after.unique, i).token {
			list = append(list, need{r.token, false, "its unique key was used again"})
		}
	}
	for i, r := range c.after.children {
		if r.token != 0 && r.token != at(c.before.children, i).token {
			list = append(list, need{r.token.as(tokenChild), false, "a child row was added"})
		}
	}
	for i, r := range c.before.parents {
		if r.token != 0 && r.token != at(c.after.parents, i).token {
			list = append(list, need{r.token.as(tokenParent), true, "its parent row was removed"})
		}
	}
	return list
}

// leftOut returns the token of a key: that of the first image, or of the second one if the change lacks the
// first. The table must have a key.
func (c *change) leftOut(first, second *image) token {
	return cmp.Or(at(first.unique, c.shape.keyAt).token, at(second.unique, c.shape.keyAt).token).as(tokenLeftOut)
}

// watch notes the conditions of a chosen change. Call it for all of them first.
func (l *later) watch(needs []need) {
	for _, n := range needs {
		word, mask := l.place(n.token)
		*word |= mask
	}
}

// conflict returns the first condition that a later transaction has broken, and that transaction.
func (l *later) conflict(needs []need) (why, by string) {
	for _, n := range needs {
		if c := l.counts[n.token]; n.present && c.added < 0 || !n.present && c.added > 0 {
			return n.why, c.by
		}
	}
	return "", ""
}

// skip counts a chosen change that is left out. Older changes with its key are then left out too. Otherwise,
// the script could bring back a row whose successor was deleted on purpose.
func (l *later) skip(c *change, by string) {
	l.stays(c, by)
	if c.shape.key != nil {
		l.add(c.leftOut(&c.before, &c.after), 1, by)
	}
}

// stays counts a change that is not undone.
func (l *later) stays(c *change, by string) {
	for i, m := range []*image{&c.before, &c.after} {
		l.add(m.row, 2*i-1, by)
		for _, r := range slices.Concat(m.unique, m.parents, m.children) {
			l.add(r.token, 2*i-1, by)
		}
	}
}

func (l *later) add(t token, n int, by string) {
	if word, mask := l.place(t); t == 0 || *word&mask != mask {
		return
	}
	old, known := l.counts[t]
	l.full = l.full || !known && len(l.counts) >= l.limit
	switch {
	case l.full && !known:
	case old.added+n == 0 && !l.full:
		delete(l.counts, t)
	default:
		l.counts[t] = count{old.added + n, by}
	}
}
