package compare

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/mysql/wire"
)

const (
	// A chunk should take chunkTime, for which a MyISAM table is locked. It has at most maxChunk rows, and their
	// keys take at most chunkBytes.
	chunkTime            = 50 * time.Millisecond
	firstChunk, maxChunk = 250, 10_000
	chunkBytes           = 4 << 20
	// maxTries is how often a chunk is tried with fewer rows.
	maxTries = 6
)

var errTooManyRows = errors.New("too many rows have the same key")

// walk reads a table, and notes its suspects.
func (r *run) walk(ctx context.Context, t *table) (err error) {
	r.Progress(t.progress, 0, 0)
	if t.definitions, err = r.define(ctx, t.TableName, nil); err != nil {
		return err
	}
	if t.skipped = t.definitions.skipped(); t.skipped != "" {
		return nil
	}
	if t.skipped = r.leftOut(t); t.skipped != "" {
		return nil
	}
	if t.lacks = t.definitions.lacks(); t.lacks != "" { // DDL may be on its way to the replica
		return r.suspect(ctx, t, &suspect{})
	}
	if err := t.definitions.mismatch(); err != nil {
		return err
	}
	t.byStatement = byTransaction(t.definitions.tables[source])
	if t.layout = newLayout(t.TableName, t.definitions); t.layout.key == nil {
		return r.walkKeyless(ctx, t)
	}
	w := walker{run: r, table: t, most: min(maxChunk, chunkBytes/(keyBytes(t.layout.key)+200)), guide: source}
	t.chunk = min(firstChunk, w.most)
	for tries := 1; !w.ended && t.doubt == ""; tries++ {
		suspects, err := w.chunk(ctx)
		switch {
		case err == nil:
			tries = 0
		case tries < maxTries && (timedOut(err) || errors.Is(err, errTooManyRows)):
			t.chunk = max(1, t.chunk/8)
		default:
			return err
		}
		for _, s := range suspects {
			if err := r.suspect(ctx, t, s); err != nil {
				return err
			}
		}
		r.Progress(t.progress, t.Rows, max(t.Rows, t.definitions.rows))
		if err := r.between(ctx); err != nil {
			return err
		}
	}
	return nil
}

func timedOut(err error) bool { return wire.IsCode(err, wire.ErQueryTimeout, wire.ErStatementTimeout) }

// walkKeyless compares a table that has no key by one sum.
func (r *run) walkKeyless(ctx context.Context, t *table) error {
	var sums [2]cells
	err := r.both(func(s *session) (err error) {
		sums[s.side], err = s.sum(ctx, t.layout, "TRUE")
		return err
	})
	if timedOut(err) {
		return doubtf("it has no usable key, and is too large to be read in %s: add a primary key", statementLimit)
	}
	if err != nil {
		return err
	}
	t.Rows = sums[source][0]
	if sums[source].equal(sums[replica]) {
		return nil
	}
	return r.suspect(ctx, t, &suspect{})
}

// sum returns the number of some rows, and the sum of their hashes.
func (s *session) sum(ctx context.Context, l *layout, where string) (cells, error) {
	rows, err := s.rows(ctx, 2, l.sum(where))
	if err == nil && len(rows) != 1 {
		err = doubtf("the %s returns no sum", s.role())
	}
	if err != nil {
		return nil, err
	}
	sum := make(cells, 2)
	for i, digits := range rows[0] {
		for _, digit := range digits {
			sum[i] = sum[i]*10 + uint64(digit-'0') // modulo 2^64
		}
	}
	return sum, nil
}

// walker goes through a table in the order of its key. The first and the last chunk are open-ended, so that they
// include the rows that only one server has.
type walker struct {
	run   *run
	table *table
	// after is the end of the last chunk, or nil.
	after key
	ended bool
	// most limits the number of rows in a chunk.
	most int
	// guide is the side that says where a chunk ends. It changes if the other one has too many rows there.
	guide int
	// dense means that the last chunk had a row for at least every second value of an integer key.
	dense bool
}

// chunk compares the next chunk, and returns its suspects. After an error, the chunk is still to do.
func (w *walker) chunk(ctx context.Context) (suspects []*suspect, err error) {
	l, where := w.table.layout, w.table.layout.beyond(">", w.after)
	end, err := w.end(ctx, where)
	if err != nil {
		return nil, err
	}
	where += " AND " + l.beyond("<=", end)
	var sums [2]cells
	began := time.Now()
	err = w.both(func(s *session) (err error) {
		sums[s.side], err = s.sum(ctx, l, where)
		return err
	})
	// The way to a distant server takes the same time for any number of rows.
	took := time.Since(began) - max(w.run.servers[source].latency, w.run.servers[replica].latency)
	if err == nil && !sums[source].equal(sums[replica]) {
		suspects, err = w.differing(ctx, where)
	}
	if err != nil {
		return nil, err
	}
	w.table.Rows += sums[source][0]
	w.dense = l.dense(w.after, end, sums[source][0])
	w.after, w.ended = end, end == nil
	most := w.most
	if 2*max(sums[source][0], sums[replica][0]) < uint64(w.table.chunk) { // a gap says nothing about larger chunks
		most = w.table.chunk
	}
	w.table.chunk = max(1, min(most, int(time.Duration(w.table.chunk)*chunkTime/max(took, chunkTime/4))))
	return suspects, nil
}

// end returns the last key of the next chunk, or nil if that has all rows in where. To find it, the guide reads the
// chunk while the other server waits. A dense key needs no such read: n values of it have at most n rows.
func (w *walker) end(ctx context.Context, where string) (key, error) {
	l := w.table.layout
	if n, ok := l.integer(w.after); ok && w.dense {
		return key{strconv.FormatInt(n+int64(w.table.chunk), 10)}, nil
	}
	query := fmt.Sprintf("SELECT %s FROM %s WHERE %s ORDER BY %s LIMIT %d,1",
		l.keys, l.from, where, l.order, w.table.chunk-1)
	last, err := w.run.servers[w.guide].rows(ctx, len(l.key), query)
	if err != nil || len(last) == 0 {
		return nil, err
	}
	end := keyIn(last[0], len(l.key))
	if end.id() == w.after.id() {
		return nil, doubtf("the %s does not keep the order of its key", roles[w.guide])
	}
	return end, nil
}

// both is run.both, and makes a server that has failed the guide.
func (w *walker) both(f func(*session) error) error {
	var failed [2]error
	err := w.run.both(func(s *session) error {
		failed[s.side] = f(s)
		return failed[s.side]
	})
	if failed[w.guide] == nil && err != nil {
		w.guide = 1 - w.guide
	}
	return err
}

// differing returns the rows of a chunk whose hashes differ.
func (w *walker) differing(ctx context.Context, where string) (suspects []*suspect, err error) {
	l := w.table.layout
	var found [2]map[string]cells
	var order [2][]key
	err = w.both(func(s *session) (err error) {
		found[s.side], order[s.side], err = s.hashes(ctx, l, []string{l.row}, where, 2*w.most)
		return err
	})
	if err != nil {
		return nil, err
	}
	var bySide [2][]*suspect
	for side, listed := range order {
		for _, k := range listed {
			a, b := found[source][k.id()], found[replica][k.id()]
			if !a.equal(b) && (side == source || a == nil) {
				bySide[side] = append(bySide[side], &suspect{key: k})
			}
		}
	}
	err = w.both(func(s *session) error { return w.tryKeys(ctx, s, bySide[s.side], where) })
	return slices.Concat(bySide[:]...), err
}

// tryKeys finds the suspects that a server has in a chunk, but does not find by their keys, such as the largest value
// of a FLOAT(9,6). The rounds would take these for deleted at both servers, so they must read the chunk instead.
func (w *walker) tryKeys(ctx context.Context, s *session, suspects []*suspect, where string) error {
	noHash := []string{"'0'"}
	var unfound []*suspect
	err := s.lookUp(ctx, w.table, suspects, noHash, func(row *suspect, found cells) {
		if found == nil {
			unfound = append(unfound, row)
		}
	})
	if err != nil || len(unfound) == 0 {
		return err
	}
	listed, _, err := s.hashes(ctx, w.table.layout, noHash, where, 2*w.most)
	for _, row := range unfound {
		if listed[row.key.id()] != nil { // otherwise, it has just been deleted
			row.chunk = where
		}
	}
	return err
}

// hashes returns the cells of some rows by the ids of their keys, and the keys in the server's order. It reads at
// most limit rows.
func (s *session) hashes(
	ctx context.Context, l *layout, hashes []string, where string, limit int,
) (found map[string]cells, order []key, err error) {
	query := fmt.Sprintf("SELECT %s,%s FROM %s WHERE %s LIMIT %d",
		l.keys, strings.Join(hashes, ","), l.from, where, limit+1)
	rows, err := s.rows(ctx, len(l.key)+len(hashes), query)
	if len(rows) > limit {
		return nil, nil, unverifiedError{errTooManyRows}
	}
	found = make(map[string]cells, len(rows))
	for _, row := range rows {
		k := keyIn(row, len(l.key))
		sums := found[k.id()]
		if sums == nil {
			sums = make(cells, 1+len(hashes))
			found[k.id()], order = sums, append(order, k)
		}
		sums[0]++
		for i, text := range row[len(k):] {
			h, err := strconv.ParseUint(string(text), 16, 64)
			if err != nil {
				return nil, nil, doubtf("the %s returns no hash for a row", s.role())
			}
			sums[1+i] += h
		}
	}
	return found, order, err
}
