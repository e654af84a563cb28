package stream

import (
	"cmp"
	"context"
	"errors"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
)

// search reads a part of the stream event by event, to find a place. See Stream.find.
type search struct {
	// stop reports whether a transaction comes after the place. If stop is nil, no transaction
	// does.
	stop func(foundTransaction) bool
	// have replaces stop: the first transaction comes after the place that a replica at this position lacks.
	have gtid.Position
	// common replaces stop, too: see Target.Fork.
	common gtid.Set
	// time replaces stop, too. It and until are the arguments of SearchTime.
	time  time.Time
	until binlog.Position
	// The search ends at the latest at this position. If file is 0, it can reach the end of the
	// stream.
	file uint32
	pos  uint64
	// last is the last file of the history, or 0 if the history has not ended.
	last uint32
	// formats has format descriptions by the number of their file. Several searches may share it.
	formats map[uint32][]byte

	place   Place
	tracker binlog.Tracker
	open    foundTransaction
	rest    uint64        // remaining bytes of an event
	effect  binlog.Effect // type of this event
}

type foundTransaction struct {
	gtid     gtid.GTID // GTID of the open transaction; zero if it has none
	time     time.Time // see Place.Time
	original time.Time // see Following
}

// maxStepsBack limits how many points find goes back to get the time of the last transaction.
const maxStepsBack = 16

// find searches from a point, or from the beginning of the file if ok is false. The point comes
// from the index. So the search only reads about pointEvery bytes and the rest of a transaction.
func (s *Stream) find(ctx context.Context, from point, ok bool, q search) (Place, error) {
	for back := 0; ; back++ {
		place, err := s.findFrom(ctx, from, ok, q)
		if err != nil || !ok || !place.Time.IsZero() || back == maxStepsBack {
			return place, err
		}
		// No transaction ended after the point. The search from the previous point finds the time.
		if from, ok = s.stepBack(from, 1); !ok {
			return place, nil
		}
	}
}

// stepBack returns the point that is up to n points before p, in the same history. It reports whether
// there is one.
func (s *Stream) stepBack(p point, n int) (_ point, moved bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for range n {
		earlier, found := s.index.before(p)
		if !found || !s.state.partOf(p.file).has(earlier.file) ||
			earlier.file < s.state.listed && p.file >= s.state.listed {
			break
		}
		p, moved = earlier, true
	}
	return p, moved
}

func (s *Stream) findFrom(ctx context.Context, from point, ok bool, q search) (Place, error) {
	r, executed, err := s.searchFrom(from, ok, q.file)
	if err != nil {
		return Place{}, err
	}
	defer func() { _ = r.Close() }() // always nil
	q.begin(r.Start(), executed)
	q.place.Unknown = s.unlisted(r.file)
	if q.time.IsZero() {
		err = q.run(ctx, r, r.number)
	} else {
		q.place, err = searchTime(ctx, q, r, r.number)
	}
	if q.place.Unknown { // it has only the GTIDs that the search has passed
		q.place.Executed = gtid.Set{}
	}
	return q.place, err
}

// begin sets the place at which the search begins.
func (q *search) begin(at binlog.Position, executed gtid.Set) {
	q.place = Place{Position: at, Executed: executed}
	if left := q.have.Clone(); !left.IsEmpty() {
		left.Pass(executed) // the replica has all of it
		q.stop = func(t foundTransaction) bool {
			has, _ := left.Skip(t.gtid)
			return !has
		}
	}
	if !q.common.IsEmpty() {
		q.stop = func(t foundTransaction) bool {
			return !q.common.Contains(t.gtid) && (!t.gtid.IsZero() || q.place.Executed.ContainsSet(q.common))
		}
	}
}

// searchAfter returns the search for a target with a GTID set of MySQL.
func searchAfter(t Target) search {
	q := search{stop: func(tx foundTransaction) bool { return !t.Executed.Contains(tx.gtid) }}
	if t.Fork {
		q.common = t.Executed
	}
	return q
}

// Binlog is binlog that can be searched. *Reader implements it, and describes the methods.
type Binlog interface {
	Start() binlog.Position
	Head() (format, previous []byte, err error)
	Next() (Chunk, error)
}

// Search finds a place in binlog that need not be in a stream. The binlog begins at a boundary, and
// executed has the transactions before it. The target must not be an age. Errors: *PositionError.
func Search(ctx context.Context, in Binlog, executed gtid.Set, t Target) (Place, error) {
	const before, inside, after = 1, 2, 3 // the file of t.Position
	q, at := search{}, uint32(before)
	switch {
	case !t.Time.IsZero():
		q.stop = func(tx foundTransaction) bool { return !tx.time.Before(t.Time.at) }
	case !t.GTID.IsZero():
		q.stop = begins(t.GTID)
	case t.Position.File != "":
		q.file, q.pos = inside, t.Position.Pos
	case t.ByDomain():
		q.have = t.Executed.Position()
	default:
		q = searchAfter(t)
	}
	q.begin(in.Start(), executed)
	err := q.run(ctx, in, func(file string) uint32 {
		if file == t.Position.File {
			at = inside
		} else if at == inside {
			at = after
		}
		return at
	})
	return q.place, err
}

// searchFrom opens a reader for a search. It also returns the transactions before it. If ok is false, only
// the file of the point is known, or nothing.
func (s *Stream) searchFrom(from point, ok bool, number uint32) (*Reader, gtid.Set, error) {
	s.mu.Lock()
	if len(s.state.files) == 0 {
		s.mu.Unlock()
		return nil, gtid.Set{}, ErrNotYet
	}
	if ok && s.state.file(from.file) != nil {
		number = from.file
		if ended, known := s.index.endedIn(from); known {
			defer s.mu.Unlock()
			executed := s.executedBeforeLocked(number)
			executed.AddSet(ended)
			r, err := s.newReader(from)
			return r, executed, err
		}
	}
	number = cmp.Or(number, max(from.file, s.state.files[0].number)) // the index has points of purged files
	executed := s.executedBeforeLocked(number)
	s.mu.Unlock()
	r, err := s.openFile(number, binlog.MagicSize)
	return r, executed, err
}

// executedBeforeLocked returns the transactions before a file in its history, including purged
// ones. Before the first file whose GTIDs of MariaDB are known, it returns none: the purged ones then
// include those of the file itself.
func (s *Stream) executedBeforeLocked(number uint32) gtid.Set {
	if number < s.state.listed {
		return gtid.Set{}
	}
	in := s.state.partOf(number)
	set := in.purged.Clone()
	for _, f := range in.files {
		if f.number < number {
			set.AddSet(f.added)
		}
	}
	return set
}

// run reads from a boundary until the search ends. After that, place is the last boundary before
// the end. number returns the number of the file that is being read.
func (q *search) run(ctx context.Context, r Binlog, number func(file string) uint32) error {
	if start := r.Start(); start.Pos != binlog.MagicSize {
		file := number(start.File)
		format := q.formats[file]
		if format == nil {
			var err error
			if format, _, err = r.Head(); err != nil {
				return err
			}
			if q.formats != nil {
				q.formats[file] = format
			}
		}
		if _, err := q.tracker.Next(format); err != nil {
			return err
		}
	}
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		c, err := r.Next()
		if errors.Is(err, ErrEnd) {
			return nil
		}
		if err != nil {
			return err
		}
		if done, err := q.chunk(number(c.File), c); done || err != nil {
			return err
		}
	}
}

// chunk searches a chunk of the file with the given number.
func (q *search) chunk(number uint32, c Chunk) (done bool, err error) {
	if q.file != 0 && number > q.file || q.last != 0 && number > q.last {
		return true, nil
	}
	if c.NewFile() {
		q.place.Position = binlog.Position{File: c.File, Pos: c.Pos}
	}
	at, data := c.Pos, c.Data
	for len(data) > 0 {
		if q.rest == 0 {
			if number == q.file && at >= q.pos {
				return true, nil
			}
			if done, err = q.event(data); done || err != nil {
				return done, err
			}
			if end := at + q.rest; number == q.file && end > q.pos {
				return true, &PositionError{At: binlog.Position{File: c.File, Pos: q.pos}, Start: at}
			}
		}
		n := min(q.rest, uint64(len(data)))
		at, data, q.rest = at+n, data[n:], q.rest-n
		if q.rest == 0 && q.effect.Ended {
			q.place.Time = q.open.time
			if !q.effect.GTID.IsZero() {
				q.place.Executed.Add(q.effect.GTID)
			}
		}
		if q.rest == 0 && q.effect.Boundary {
			q.place.Position = binlog.Position{File: c.File, Pos: at}
		}
	}
	return false, nil
}

// event handles the next event. data has at least the first binlog.MaxWhole bytes of the event.
// event returns true if the search ends before the transaction of this event.
func (q *search) event(data []byte) (done bool, err error) {
	h, err := binlog.ParseHeader(data)
	if err != nil {
		return true, err
	}
	data = data[:min(uint64(len(data)), uint64(h.Length))]
	if q.effect, err = q.tracker.Next(data); err != nil {
		return true, err
	}
	q.rest = uint64(h.Length)
	checksum, _ := q.tracker.Checksum()
	switch {
	case h.Type.IsGTID():
		g, err := binlog.ParseGTID(data, checksum)
		if err != nil {
			return true, err
		}
		q.open = foundTransaction{gtid: g.GTID}
		if g.OriginalCommitTime != 0 && g.OriginalCommitTime != g.ImmediateCommitTime {
			q.open.original = time.UnixMicro(int64(g.OriginalCommitTime))
		}
	case h.Type == binlog.TypeMariaGTIDList && len(data) == int(h.Length):
		set, err := binlog.ParsePreviousGTIDs(data, checksum)
		if err != nil {
			return true, err
		}
		q.place.Executed.AddSet(set.Subtract(q.place.Executed)) // all are known, except for old files
		q.place.Unknown = false
		return false, nil
	case h.Type == binlog.TypeMariaGTID:
		q.open = foundTransaction{gtid: q.tracker.GTID()}
	case q.effect.Began && h.Type != binlog.TypeTransactionContext: // the GTID event follows
		q.open = foundTransaction{}
	default:
		return false, nil
	}
	if q.open.time, err = binlog.CommitTime(h, data, checksum); err != nil {
		return true, err
	}
	if done = q.stop != nil && q.stop(q.open); done {
		q.place.Next = Following{q.open.gtid, q.open.original}
	}
	return done, nil
}
