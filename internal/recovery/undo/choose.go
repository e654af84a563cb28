package undo

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/recovery/search"
	"kingbus/internal/storage/stream"
)

// choose writes the positions at which the transactions of the request begin, the newest first.
func (j *job) choose(ctx context.Context, beginnings *spool) error {
	j.selection.Warn = func(text string) { j.warn("%s", text) }
	add := func(p binlog.Position) error {
		j.oldest = p
		return beginnings.add(binary.LittleEndian.AppendUint64(nil, p.Pos), []byte(p.File))
	}
	if j.inversion != nil {
		return j.chooseAll(ctx, add)
	}
	if len(j.req.Transactions) == 0 {
		return j.chooseMatches(ctx, add)
	}
	caughtUp := j.catchUp(ctx) == nil // otherwise, the transactions may be here all the same
	all, err := j.locate(ctx)
	if caughtUp && errors.Is(err, stream.ErrNotYet) {
		return j.nothingMatches(ctx, err.Error(),
			j.ifNode("kingbus is not behind the source, so ", "")+"check the GTID or position with "+j.searchWith(""))
	}
	if j.Origin == FromFiles && (errors.Is(err, stream.ErrPurged) || errors.Is(err, stream.ErrNoFile)) {
		return &Refusal{err.Error(), "check the GTID or position. If its file is purged, give copies of the files " +
			"with --binlog, for example from a backup"}
	}
	if err != nil {
		return err
	}
	for _, p := range all {
		if err := add(p); err != nil {
			return err
		}
	}
	return nil
}

// chooseMatches adds the transactions that the filters match, and notes their range of time.
func (j *job) chooseMatches(ctx context.Context, add func(binlog.Position) error) error {
	var newest time.Time
	return j.searcher().Run(ctx, search.Request{Filter: j.req.Filter, ByName: true}, true, func(l search.Line) error {
		switch {
		case l.Match != nil && l.Match.Time.After(newest):
			newest = l.Match.Time
		case l.Done != nil && !l.Done.Until.IsZero():
			j.plan.Range = rangeOf(j.req.Filter, *l.Done, newest)
		}
		return j.searched(l, add)
	})
}

// rangeOf returns the range of a search. newest is the latest time of a match.
func rangeOf(f search.Filter, done search.Summary, newest time.Time) *Range {
	// The binlog has microseconds, so rounding up changes no comparison.
	rounded := func(t time.Time) time.Time { return t.Add(time.Microsecond - 1).Truncate(time.Microsecond) }
	r := &Range{Until: rounded(done.Until)}
	if !r.Until.After(newest) { // the search has ended at its last transaction, but a range lacks its end
		r.Until = newest.UTC().Add(time.Microsecond)
	}
	if !f.Since.IsZero() || f.SinceSecondsAgo != nil {
		r.Since = rounded(done.Since)
	}
	return r
}

// searcher returns a Searcher that reads definitions with the account of the request.
func (j *job) searcher() *search.Searcher {
	s := *j.Search
	if j.req.User != "" {
		s.Define = func(ctx context.Context, database, table string) (*schema.Table, error) {
			return j.Define(ctx, j.req.Account, database, table)
		}
	}
	return &s
}

// beginningOf decodes a record that choose has written.
func beginningOf(record []byte) binlog.Position {
	return binlog.Position{Pos: binary.LittleEndian.Uint64(record), File: string(record[8:])}
}

// searched handles a line of the search for the filters.
func (j *job) searched(l search.Line, add func(binlog.Position) error) error {
	switch {
	case l.Progress != nil:
		return j.report(Progress{PhaseSearch, l.Progress.Done, l.Progress.Total})
	case l.Note != nil && (l.Note.Code == search.NoteFilter || l.Note.Code == search.NoteUnseen),
		l.Note != nil && l.Note.Code == search.NoteBehind && j.Origin == FromArchive: // see doubtUnread
	case l.Note != nil && l.Note.Code == search.NoteCascade:
		j.warn("%s", l.Note.Text) // the last pass refuses the cascades of the chosen changes
	case l.Note != nil && l.Note.Incomplete && l.Note.Code == search.NoteBehind:
		return &Refusal{l.Note.Text, j.whenCaughtUp()}
	case l.Note != nil && l.Note.Incomplete && l.Note.Code == search.NoteNoColumn:
		return &Refusal{l.Note.Text, "check the name of the column in --where"}
	case l.Note != nil && l.Note.Incomplete && l.Note.Code == search.NoteValue:
		return &Refusal{Why: l.Note.Text, Next: "check the value in --where"}
	case l.Note != nil && l.Note.Incomplete:
		next := "narrow the filters, or name the transactions that " + j.searchWith("") + " finds. " +
			"For changes that the binlog lacks, " + j.restoreToTime()
		switch l.Note.Code {
		case search.NoteNoRows:
			next += needsRowFormat
		case search.NoteRowImage:
			next += needsFullImage
		}
		return &Refusal{"the filters may miss transactions: " + l.Note.Text, next}
	case l.Note != nil:
		j.warn("%s", l.Note.Text)
	case l.Match == nil:
	case l.Match.Prepared:
		j.warn("the XA transaction at %s is left out, because it is not committed", l.Match.Position)
	case l.Match.Abandoned:
		j.warn("the transaction at %s is left out, because only an earlier history has it", l.Match.Position)
	default:
		return add(l.Match.Position)
	}
	return nil
}

// nothingMatches returns the refusal for a request without rows. The warnings so far may have the cause, and so may
// what the binlog lacks.
func (j *job) nothingMatches(ctx context.Context, why, next string) error {
	return &Refusal{Why: strings.Join(slices.Concat([]string{why}, j.plan.Warnings, j.unread(ctx)), "; "), Next: next}
}

// unread says why the binlog may lack changes that the server has got since the mistake.
func (j *job) unread(ctx context.Context) (reasons []string) {
	if j.Search.Unseen != nil {
		if why := j.Search.Unseen(ctx); why != "" {
			reasons = append(reasons, "the newest transactions may be missing: "+why)
		}
	}
	if j.unasked != nil {
		reasons = append(reasons, fmt.Sprintf("the newest transactions may be missing: %v", j.unasked))
	}
	if j.Search.Omits != nil {
		reasons = append(reasons, j.Search.Omits().Reasons()...)
	}
	return reasons
}

// catchUp waits until the node has all transactions of the source.
func (j *job) catchUp(ctx context.Context) error {
	if j.Search.CatchUp == nil {
		return nil
	}
	return j.Search.CatchUp(ctx)
}

// end returns the end of the binlog. That must include each DDL that the definitions read so far reflect.
func (j *job) end(ctx context.Context) (binlog.Position, error) {
	err := j.catchUp(ctx)
	if errors.Is(err, search.ErrBehind) {
		return binlog.Position{}, &Refusal{
			fmt.Sprintf("it is unknown whether the tables were altered since: %v", err),
			j.whenCaughtUp(),
		}
	}
	j.unasked = err
	return j.Search.Binlog.Brief().End, nil
}
