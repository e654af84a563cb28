// Package search finds transactions in the binlog: by time, table, kind of change, statement, number
// of rows, and value. It returns the newest transactions first. In archived files, it skips the frames whose lists
// of tables show that they do not matter.
//
// A search reads its range in parts, the newest part first. It reads each part forwards, keeps the
// last matches, and returns them in reverse. Rows are decoded only when they are returned.
//
// A result is never silently partial. Whatever keeps a filter from being applied becomes a Note.
//
//	run          one search: its range, its parts, its output
//	part         the matches and notes of one part
//	collector    the matching changes of one transaction
//	definitions  names of columns from the source, and the DDL that makes them invalid
//	renames      the former names of the searched tables
//	rowFilter    the conditions for the rows of one table
//	burster      what the connection of a match did around it
//	hints        what can explain an empty result
//	memory       keeps the search within the node's memory limit
//	pacer        leaves the CPU to commits
package search

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/base/budget"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/stream"
)

// Binlog is what is searched. catalogue.Catalogue implements it, and describes the methods.
type Binlog interface {
	scan.Indexed
	scan.Finder
	Status() stream.Status
	Brief() stream.Status
	ReadBack(ctx context.Context, enough func() bool) error
	Timestamp(w stream.When) (at, now time.Time)
	Changed() <-chan struct{}
}

// Searcher runs searches. Its methods may be called concurrently.
type Searcher struct {
	Binlog Binlog
	// Define returns the present definition of a table at the source. Optional.
	Define func(ctx context.Context, schema, table string) (*schema.Table, error)
	// Spell returns the tables at the source that have a name in any letter case. Optional.
	Spell func(ctx context.Context, table string) ([]lexer.TableName, error)
	// ForeignKeys returns all foreign keys at the source. Optional.
	ForeignKeys func(ctx context.Context) ([]schema.ForeignKey, error)
	// CatchUp waits a short time until Binlog has all transactions that the source has committed. Its
	// error wraps ErrBehind if some are known to be missing. Optional.
	CatchUp func(ctx context.Context) error
	// Lacks is for a copy of the binlog, which cannot catch up. It returns a warning if the copy ends too early for
	// a range of time, or "". A zero time leaves that side open. Optional.
	Lacks func(ctx context.Context, since, until time.Time) string
	// Unseen is for such a copy, too. It says why the server of Define may have DDL that the copy lacks, or returns "".
	// Optional.
	Unseen func(ctx context.Context) string
	// Omits returns what the server leaves out of its binlog. Optional.
	Omits func() Omissions
	// Commits returns how many transactions Binlog has ever got. A search rests for each new one. Optional.
	Commits func() uint64
	// Memory is the node's budget. With little memory left, a search decodes less of huge rows. Optional.
	Memory *budget.Budget
	// WithoutNode means that a command searches by itself, so that advice must not name a node.
	WithoutNode bool

	partSize uint64 // replaces the sizes of parts in tests
}

// ErrBehind is wrapped by the error of Searcher.CatchUp if the node lacks transactions.
var ErrBehind = errors.New("this node lacks the newest transactions")

// Sizes of parts, in bytes. The first is small, so that the first matches come at once. To find the
// beginning of a part in the archive, up to a frame has to be read.
const (
	firstPart    = 1 << 20
	smallestPart = 256 << 10
	archivedPart = 16 << 20
	largestPart  = 64 << 20
)

// progressEvery is the time between two lines with the progress.
const progressEvery = 250 * time.Millisecond

// run is the state of one search.
type run struct {
	*Searcher
	filter
	ctx    context.Context
	req    Request
	values bool
	emit   func(Line) error

	status    stream.Status
	abandoned history.Abandonment
	parts     scan.Backwards
	untilAt   binlog.Position                  // where Filter.Until is, or zero
	span      struct{ since, until time.Time } // of the filter, or zero
	openStart bool                             // the range begins with the oldest file
	summary   Summary
	notes     notes
	defs      definitions
	renames   renames
	later     later
	named     named
	hints     hints
	around    around
	xa        map[string]xaEnd // ends of XA transactions whose first part the search has not reached
	oldest    time.Time        // of the oldest transaction that was read
	newest    time.Time        // of the newest one
	began     time.Time        // by the source's clock
	// lacking has the first column of a condition that a table lacked, unless tested says that another
	// table had all.
	lacking string
	tested  bool

	memory   memory
	pacer    pacer
	progress Progress
	reported time.Time
}

// Run searches, and passes each line of the result to emit, on the caller's goroutine. values says
// whether the client may read data. An error of emit or the end of ctx ends the search. The last line
// is Done, unless Run returns an error. Errors: ErrRequest, ErrValues, *budget.ExceededError, and those
// of Binlog.
func (s *Searcher) Run(ctx context.Context, req Request, values bool, emit func(Line) error) error {
	if err := req.Check(values); err != nil {
		return err
	}
	r := s.newRun(ctx, emit)
	defer r.memory.close()
	r.req, r.values = req, values
	r.filter, _ = req.compile() // Check has returned the error
	r.named, _ = parseNamed(req.GTIDs)
	r.tables.distinguish(ctx, s, func(text string) { r.hints.otherCase = append(r.hints.otherCase, text) })
	if req.AllRows {
		r.req.Rows, r.memory.value = MaxRows, 2*r.memory.event // bytes are hexadecimal
	}
	r.ctx = catalogue.WithProgress(ctx, func(p catalogue.Progress) {
		r.progress.File = p.File
		_ = r.report() // the next line fails, too
	})
	if err := r.begin(); err != nil {
		return err
	}
	if err := r.beginRenames(); err != nil {
		return err
	}
	if err := r.search(); err != nil {
		return err
	}
	r.summary.Since, r.summary.Until = r.times()
	if err := r.end(); err != nil {
		return err
	}
	if err := r.emitBursts(); err != nil {
		return err
	}
	return emit(Line{Done: &r.summary})
}

// newRun returns a search without a request. The caller must close its memory.
func (s *Searcher) newRun(ctx context.Context, emit func(Line) error) *run {
	st := s.Binlog.Brief()
	return &run{
		Searcher: s, ctx: ctx, emit: emit, status: st, xa: map[string]xaEnd{},
		memory: newMemory(s.Memory, st.Source.Version), reported: time.Now(),
		pacer: newPacer(s.Binlog.Changed, s.Commits),
	}
}

// search reads the parts until none is left, or the limit is reached.
func (r *run) search() error {
	began := time.Now()
	for size := uint64(firstPart); r.summary.Next == nil && !r.foundNamed(); {
		if i := r.parts.Files.Index(r.parts.Rest.To.File); i >= 0 && r.parts.Files[i].Archived {
			size = max(size, archivedPart)
		}
		if r.partSize > 0 {
			size = r.partSize
		}
		in, ok, err := r.parts.Next(r.ctx, size)
		if err == nil && !ok {
			if ok, err = r.extend(); ok {
				continue
			}
		}
		if err != nil || !ok {
			return err
		}
		if limit := r.req.TimeLimit; limit > 0 && r.summary.Bytes > 0 && time.Since(began)-r.later.took >= limit {
			r.summary.Next = new(r.summary.From)
			return nil
		}
		if f := r.parts.Skipped; f != nil {
			if err := r.skip(f); err != nil {
				return err
			}
			continue
		}
		p, err := r.read(in)
		if err != nil {
			return fmt.Errorf("search %s: %w", in.From.File, err)
		}
		size = min(4*size, largestPart)
		if p.From != in.From { // it had too many matches
			size, r.oldest = max((p.To.Pos-p.From.Pos)/2, smallestPart), p.items[0].tx.Time
		}
		r.parts.Rest.To, r.summary.From = p.From, p.From
		r.summary.Bytes += p.To.Pos - p.From.Pos
		if err := r.deliver(p); err != nil {
			return err
		}
	}
	return nil
}

// deliver returns the matches of a part, the newest first.
func (r *run) deliver(p *part) error {
	for i, it := range slices.Backward(p.items) {
		p.items[i] = item{} // its decoded rows need more memory than the part has counted
		matches, err := r.settleXA(it)
		if err != nil {
			return err
		}
		if !matches {
			continue
		}
		m := it.found.finish()
		m.Abandoned = r.abandoned.Has(it.tx.Position.File, it.tx.GTID)
		if err := r.sayFrom(p, m.Position); err != nil {
			return err
		}
		if err := r.emitMatch(&it.tx, m); err != nil {
			return err
		}
		r.remember(&it.tx, m)
		r.summary.Matches++
		if r.summary.Matches == r.req.Limit {
			r.summary.Bytes -= m.Position.Pos - p.From.Pos
			r.summary.From, r.summary.Next = m.Position, new(m.Position)
			r.oldest = m.Time
			return nil
		}
	}
	return r.sayFrom(p, p.From)
}

// record remembers the DDL that matters for earlier transactions.
func (r *run) record(tx *scan.Transaction, e scan.Effect) {
	r.defs.record(tx, e)
	r.renames.record(tx, e)
	r.hints.record(tx, e)
}

// open returns a reader for a range. It reports the progress, and leaves the CPU to commits.
func (r *run) open(from scan.Binlog, in scan.Range, counts bool) (*scan.Reader, error) {
	reader, err := scan.Open(r.ctx, from, in.From)
	if err != nil {
		return nil, err
	}
	reader.Until, reader.MaxEvent = in.To, r.memory.event
	reader.Memory = r.memory.hold.Another()
	reader.Pace(func(int) error {
		if !r.pacer.due() {
			return nil
		}
		at := reader.Position()
		r.progress.File = at.File
		if counts && at.File == in.From.File {
			r.progress.Done = max(r.progress.Done, min(r.summary.Bytes+at.Pos-in.From.Pos, r.progress.Total))
		}
		if err := r.report(); err != nil {
			return err
		}
		return r.pacer.rest(r.ctx)
	})
	return reader, nil
}

// report sends the progress if it is time for that.
func (r *run) report() error {
	if time.Since(r.reported) < progressEvery {
		return nil
	}
	r.reported = time.Now()
	return r.emit(Line{Progress: new(r.progress)})
}
