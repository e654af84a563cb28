package undo

import (
	"context"
	"slices"

	"kingbus/internal/mysql/rows"
	"kingbus/internal/storage/scan"
)

// watcher is the part of the first pass that handles the changes that stay. It sums up their effects on the
// tokens that earlier chosen changes depend on, and drops the rest. So the spool grows only with the mistake.
type watcher struct {
	*decoder
	needs []need
	// settled has the effects of committed transactions, and current those of the present one.
	settled, current map[token]count
}

func (j *job) newWatcher() *watcher {
	return &watcher{decoder: j.newDecoder(), settled: map[token]count{}, current: map[token]count{}}
}

// prepare creates job.watched, or replaces it if it has become too small. A quiet table never needs one.
func (w *watcher) prepare(ctx context.Context) error {
	const growth = 4
	if len(w.watched) >= w.memory.filterWords(w.rows) {
		return nil
	}
	changes := w.rows
	if w.watched != nil {
		changes *= growth
	}
	w.memory.filters -= wordSize * len(w.watched)
	w.watched = w.memory.newFilter(changes)
	return w.records(ctx, func(r record) error {
		w.eachChosen(r, w.watch)
		return nil
	})
}

func (w *watcher) watch(c *change) {
	w.needs = c.needs(w.needs[:0])
	for _, n := range w.needs {
		w.watched.add(n.token)
		w.watched.add(n.unless)
	}
	_, key := c.keys()
	w.watched.add(key.as(tokenWritten))
}

// addChosen appends a chosen event to the spool.
func (w *watcher) addChosen(r record) error {
	if w.watched != nil {
		w.eachChosen(r, w.watch)
	}
	if err := w.flush(); err != nil {
		return err
	}
	return w.store(r)
}

// addOther notes the effects of an event that stays. known is false if its rows cannot be read.
func (w *watcher) addOther(ctx context.Context, s *shape, e *scan.Event, by func() string) (known bool, err error) {
	if err := w.prepare(ctx); err != nil {
		return false, err
	}
	from := w.open(s, e.Data, e.Checksum)
	if readable := w.err == nil && !e.Cut(); !readable || !s.whole(&w.reader) {
		return false, nil
	}
	for w.next() {
		if !w.concerns(s, &w.reader.Before) && !w.concerns(s, &w.reader.After) {
			continue
		}
		c := change{origin: from}
		w.fill(&c, 0)
		c.effects(func(t token, n int64) {
			if w.err == nil && w.watched.has(t) {
				w.current[t] = w.current[t].then(c.count(n, by()))
			}
		})
	}
	entries := len(w.settled) + len(w.current)
	if entries >= w.memory.maxEntries()/2 {
		return w.err == nil, w.flush()
	}
	return w.err == nil, w.memory.reserve(1, entries)
}

// concerns reports whether an image of the present row may have a watched token. It looks only at keys.
func (w *watcher) concerns(s *shape, m *rows.Image) bool {
	r := &w.reader
	if m.Raw == nil || s.chosen && s.key == nil {
		return m.Raw != nil
	}
	changes := func(columns []int) bool {
		return r.Change != rows.Update || slices.ContainsFunc(columns, func(i int) bool { return differs(r, i) })
	}
	for i, columns := range s.unique {
		if s.chosen && (i == s.keyAt && m == &r.Before || changes(columns)) {
			if t := w.uniqueToken(s, m, i); w.watched.has(t) || w.watched.has(t.as(tokenWritten)) {
				return true
			}
			if changes(columns) && w.watched.has(w.uniqueValue(s, m, i).similar) {
				return true
			}
		}
	}
	for _, l := range s.parents {
		if changes(l.columns) && w.watched.has(w.linkToken(s, m, l, tokenChild)) {
			return true
		}
	}
	for _, l := range s.children {
		if changes(l.columns) {
			if t := w.linkToken(s, m, l, tokenParent); w.watched.has(t) || w.watched.has(t.as(tokenCascade)) {
				return true
			}
		}
	}
	return false
}

// end handles the end of a transaction. Unless it has committed, its effects stay apart, and can become void.
func (w *watcher) end(committed bool) error {
	if len(w.current) == 0 {
		return nil
	}
	if !committed {
		return w.flush()
	}
	for t, c := range w.current {
		old := w.settled[t]
		if old.void(t) {
			old.by = ""
		}
		w.settled[t] = old.then(c)
	}
	w.current = map[token]count{}
	return nil
}

// flush moves the effects to the spool.
func (w *watcher) flush() error {
	if len(w.settled)+len(w.current) == 0 {
		return nil
	}
	for _, effects := range []map[token]count{w.settled, w.current} {
		for t, c := range effects {
			if err := w.storeEffect(t, c); err != nil {
				return err
			}
		}
	}
	w.others, w.settled, w.current = true, map[token]count{}, map[token]count{}
	return nil
}

// finish completes the spool and job.watched.
func (w *watcher) finish(ctx context.Context) error {
	if err := w.flush(); err != nil || !w.others {
		return err
	}
	return w.prepare(ctx)
}
