package undo

import "testing"

// TestLaterWhenFull: without room for more tokens, later misses changes, but reports none that did not
// happen.
func TestLaterWhenFull(t *testing.T) {
	l := later{watched: make(filter, 10), counts: map[token]count{}, limit: 2}
	needs := []need{{token: 1 << 8, present: true, why: "a"}, {token: 2 << 8, present: true, why: "b"},
		{token: 3 << 8, present: true, why: "c"}}
	for i := range needs {
		needs[i].token = needs[i].token.as(tokenRow)
		l.watched.add(needs[i].token)
	}
	a, b, c := needs[0].token, needs[1].token, needs[2].token
	l.add(a, count{added: -1, by: "t5"})
	l.add(b, count{added: -1, by: "t4"})
	l.add(c, count{added: +1, by: "t3"}) // there is no room
	l.add(b, count{added: +1, by: "t2"})
	l.add(c, count{added: -1, by: "t1"}) // it cancels t3
	if why, by := l.conflict(needs[:1]); why != "a" || by != "t5" || !l.full {
		t.Errorf("the removed row: got %q by %q, full: %v", why, by, l.full)
	}
	if why, by := l.conflict(needs[1:]); why != "" {
		t.Errorf("the rows that are back: got %q by %q", why, by)
	}
}
