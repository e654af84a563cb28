package compare

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/schema"
)

const (
	// A value that flips can look the same at both reads of the source, and different at the replica. With three
	// rounds, that is already rare.
	confirmations, maxRounds = 8, 20
	// maxHeld limits the memory of the suspects that wait for their rounds, in bytes.
	maxHeld = 8 << 20
	// maxDifferent is the number of different rows at which a table is given up.
	maxDifferent = 10_000
	// maxFirst limits Table.First.
	maxFirst = 10
)

// cells is what a server has for a key: the number of rows, and then hashes. It is nil without a row. Only the
// versions of a system-versioned table share a key, and their hashes are added.
type cells []uint64

func (c cells) at(i int) uint64 {
	if c == nil {
		return 0
	}
	return c[i]
}

func (c cells) equal(other cells) bool { return slices.Equal(c, other) }

// suspect is a row that may differ. Without a key, it stands for the whole table.
type suspect struct {
	key key
	// chunk is the condition of its chunk if the key does not find the row, or else "".
	chunk string
	// reads are those of this round: the source, the replica, and the source again.
	reads [3]cells
	// seen has the state of each cell. So a quiet column of a busy row gets a verdict.
	seen []sighting
}

// sighting is what the rounds have shown about one cell.
type sighting struct {
	values [2]uint64 // by side
	rounds int       // how many rounds in a row have seen these values
	equal  bool
}

// judge takes the reads of a round. It returns Unverified while there is no verdict.
func (s *suspect) judge() Verdict {
	verdict := Equal
	for i := range s.seen {
		c := &s.seen[i]
		before, other, after := s.reads[0].at(i), s.reads[1].at(i), s.reads[2].at(i)
		switch values := [2]uint64{before, other}; {
		case c.equal || before == other && before == after:
			*c = sighting{equal: true}
		case before != after:
			*c = sighting{}
		case values == c.values:
			c.rounds++
		default:
			*c = sighting{values: values, rounds: 1}
		}
		if c.rounds >= confirmations {
			verdict = Different
		} else if !c.equal && verdict == Equal {
			verdict = Unverified
		}
	}
	return verdict
}

// suspect adds a suspect. It runs the rounds if there is no memory for more.
func (r *run) suspect(ctx context.Context, t *table, s *suspect) error {
	if t.doubt != "" {
		return nil
	}
	if len(t.suspects) == 0 {
		r.waiting = append(r.waiting, t)
		for _, d := range t.definitions.tables {
			if d != nil {
				r.held += 1000 * (1 + len(d.Columns)) // for the definitions and the layout
			}
		}
	}
	size := 2
	if s.key != nil {
		size = 1 + len(t.layout.cells)
	}
	s.seen, t.suspects = make([]sighting, size), append(t.suspects, s)
	r.held += 300 + len(s.key.id()) + 56*size
	if r.held < r.room {
		return nil
	}
	r.room = min(maxHeld, 4*r.room)
	return r.rounds(ctx)
}

// rounds gives all suspects a verdict. The tables share the rounds, because each round waits for the replica.
func (r *run) rounds(ctx context.Context) error {
	tables := r.waiting
	r.waiting, r.held = nil, 0
	for round := 1; ; round++ {
		left := 0
		for _, t := range tables {
			left += len(t.suspects)
		}
		if left == 0 {
			break
		}
		r.Progress(fmt.Sprintf("checking rows that differ or have changed: %d left, round %d", left, round), 0, 0)
		if err := r.round(ctx, tables, round); err != nil {
			return err
		}
		if r.Guide == nil || !r.guided.differs {
			continue
		}
		if err := r.report(ctx); err != nil {
			return err
		}
	}
	for _, t := range tables {
		if !t.walked && (t.Different >= maxDifferent || t.Different > 0 && r.Guide != nil) {
			t.doubt = "the rest of the table was not compared"
		}
		if err := r.finish(ctx, t); err != nil {
			return err
		}
	}
	return nil
}

// round reads the suspects three times, and removes those that have a verdict.
func (r *run) round(ctx context.Context, tables []*table, round int) error {
	if err := r.rest(ctx); err != nil {
		return err
	}
	if round > 1 { // at random, so that the rounds do not keep step with a regular job
		if err := r.pause(ctx, 20*time.Millisecond+rand.N(80*time.Millisecond)); err != nil {
			return err
		}
	}
	// After a change of the roles, the servers differ for a good reason.
	checkRoles := func(ctx context.Context) error {
		if round < confirmations {
			return nil
		}
		return r.checkRoles(ctx)
	}
	for i, next := range []func(context.Context) error{r.catchUp, r.fence, checkRoles} {
		for _, t := range tables {
			err := r.servers[i%2].readSuspects(ctx, t, i)
			if err != nil {
				t.suspects = nil
			}
			if err := t.note(err); err != nil {
				return err
			}
		}
		if err := next(ctx); err != nil {
			return err
		}
	}
	for _, t := range tables {
		var open []*suspect
		for _, s := range t.suspects {
			switch verdict := s.judge(); {
			case verdict == Different:
				r.confirm(ctx, t, s)
			case verdict == Unverified && round < maxRounds:
				open = append(open, s)
			case t.lacks != "":
				t.doubt = errDDL.Error()
			case verdict == Equal:
			case s.key == nil:
				t.doubt = "it has no usable key, and never held still: add a primary key"
			default:
				t.Unverified++
				t.restless = cmp.Or(t.restless, t.layout.showKey(s.key))
			}
		}
		t.suspects = open
	}
	return nil
}

// readSuspects makes one of the three reads for the suspects of a table.
func (s *session) readSuspects(ctx context.Context, t *table, read int) (err error) {
	switch {
	case len(t.suspects) == 0:
		return nil
	case t.layout == nil:
		t.suspects[0].reads[read], err = s.columnNames(ctx, t.TableName)
		return err
	case t.layout.key == nil:
		t.suspects[0].reads[read], err = s.sum(ctx, t.layout, "TRUE")
		return err
	}
	return s.lookUp(ctx, t, t.suspects, t.layout.cells, func(row *suspect, found cells) { row.reads[read] = found })
}

// lookUp reads some hashes of suspects, and gives them to take.
func (s *session) lookUp(
	ctx context.Context, t *table, suspects []*suspect, hashes []string, take func(*suspect, cells),
) error {
	l := t.layout
	limit := 2 * chunkBytes / (keyBytes(l.key) + 200 + 50*len(hashes))
	for batch := range slices.Chunk(suspects, max(1, min(500, t.chunk, limit/32))) { // with room for versions
		byChunk := map[string][]*suspect{}
		for _, row := range batch {
			byChunk[row.chunk] = append(byChunk[row.chunk], row)
		}
		for where, rows := range byChunk {
			if where == "" {
				ways := make([]string, len(rows))
				for i, row := range rows {
					ways[i] = l.is(row.key)
				}
				where = strings.Join(ways, " OR ")
			}
			found, _, err := s.hashes(ctx, l, hashes, where, limit)
			if err != nil {
				return err
			}
			for _, row := range rows {
				take(row, found[row.key.id()])
			}
		}
	}
	return nil
}

// columnNames returns the number of a table's columns, and a hash of their names. A view has none.
func (s *session) columnNames(ctx context.Context, n lexer.TableName) (cells, error) {
	rows, err := s.rows(ctx, 1, "SELECT column_name FROM information_schema.columns"+about(n)+
		" AND EXISTS (SELECT 1 FROM information_schema.tables"+about(n)+" AND table_type NOT LIKE '%VIEW')"+
		" ORDER BY ordinal_position")
	h := fnv.New64a()
	for _, row := range rows {
		fmt.Fprintf(h, "%s\x00", row[0])
	}
	return cells{uint64(len(rows)), h.Sum64()}, err
}

// confirm adds a suspect that differs to the result.
func (r *run) confirm(ctx context.Context, t *table, s *suspect) {
	r.guided.differs = r.guided.differs || t.Different == 0
	counts := [2]uint64{s.reads[source].at(0), s.reads[replica].at(0)}
	switch {
	case t.lacks != "":
		t.whole = t.lacks
		return
	case s.key == nil:
		t.whole = fmt.Sprintf("its rows differ, but it has no usable key to name them. The source has %d, and the "+
			"replica %d", counts[source], counts[replica])
		return
	}
	t.Different++
	if t.Different > maxFirst {
		return
	}
	row := Row{Key: t.layout.showKey(s.key)}
	for side, count := range counts {
		if count == 0 {
			row.OnlyAt = roles[1-side]
		}
	}
	for i, c := range t.layout.columns {
		if row.OnlyAt != "" || s.seen[1+i].rounds < confirmations {
			continue
		}
		column := Column{Name: c.Name}
		if r.Values {
			column.Source = r.servers[source].value(ctx, t.layout, c, s.key)
			column.Replica = r.servers[replica].value(ctx, t.layout, c, s.key)
		}
		row.Columns = append(row.Columns, column)
	}
	t.First = append(t.First, row)
}

// value returns a value for people. It hides errors, because the verdict stands without the value.
func (s *session) value(ctx context.Context, l *layout, c schema.Column, k key) string {
	switch rows, _ := s.rows(ctx, 1, "SELECT "+shown(c)+" FROM "+l.current+" WHERE "+l.is(k)); {
	case len(rows) != 1:
		return "(unknown)"
	case rows[0][0] == nil:
		return "NULL"
	default:
		return show(c, string(rows[0][0]))
	}
}
