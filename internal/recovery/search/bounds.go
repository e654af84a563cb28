package search

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/stream"
)

// begin finds the range of the search.
func (r *run) begin() error {
	since, now := r.Binlog.Timestamp(r.since)
	until, _ := r.Binlog.Timestamp(r.until)
	r.began = now
	switch {
	case r.since.IsZero():
	case since.After(now):
		return invalid("the range begins in the future: it is %s at the source. A time without an offset is UTC",
			timeText(now))
	case !r.until.IsZero() && !until.After(since):
		return invalid("the range from %s to %s is empty: since must be earlier than until", timeText(since),
			timeText(until))
	}
	if !r.since.IsZero() {
		r.span.since = since
	}
	if !r.until.IsZero() {
		r.span.until = until
	}
	var behind error
	if r.CatchUp != nil && r.req.Before == nil {
		behind = r.CatchUp(r.ctx)
	}
	r.status, r.hints.down = r.Binlog.Status(), behind
	r.abandoned.List = r.status.Histories
	if len(r.status.Files) == 0 {
		return fmt.Errorf("there are no binlog files: %w", stream.ErrNotYet)
	}
	to, err := r.findEnd(!r.until.IsZero() && !until.After(now))
	if err != nil {
		return err
	}
	var from binlog.Position
	if r.openStart = r.since.IsZero(); !r.openStart {
		from, err = r.findTime(r.since, slices.Min)
		if errors.Is(err, stream.ErrPurged) { // a note at the end says so
			r.openStart, err = true, nil
		}
		if err != nil {
			return err
		}
	}
	r.setRange(scan.Range{From: from, To: to})
	if r.openStart {
		r.parts.Rest.From = binlog.Position{File: r.parts.Files[0].Name, Pos: binlog.MagicSize}
	}
	r.progress.Total = r.parts.Rest.Size(r.parts.Files)
	if behind != nil && !r.status.End.After(to) {
		text := fmt.Sprintf("the newest transactions may be missing: %v", behind)
		if !r.WithoutNode {
			text += ". See `kingbus status`"
		}
		err = r.say("", Note{NoteBehind, text, true})
	}
	if err == nil && !r.values {
		const text = "this token may not read data, so statements and rows are left out"
		err = r.say("", Note{Code: NoteHidden, Text: text})
	}
	return err
}

// setRange sets what the search reads.
func (r *run) setRange(in scan.Range) {
	r.parts = scan.Backwards{Finder: r.Binlog, Files: r.Binlog.Status().Files, Rest: in}
	r.parts.Sieve = &scan.Sieve{Binlog: r.Binlog, Needs: r.needs}
	r.summary.From, r.summary.To, r.later.from = in.To, in.To, in.To
}

// findEnd returns where the range ends. byTime says that Filter.Until is in the past.
func (r *run) findEnd(byTime bool) (to binlog.Position, err error) {
	to = r.status.End
	if byTime {
		if r.untilAt, err = r.findTime(r.until, slices.Max); err != nil {
			return to, fmt.Errorf("the end of the range: %w", err)
		}
		to = r.untilAt
	}
	if before := r.req.Before; before != nil && to.After(*before) {
		return scan.Boundary(r.ctx, r.Binlog, *before)
	}
	return to, nil
}

// findTime returns the boundary for a time. If several histories have the time, choose picks one.
func (r *run) findTime(w stream.When, choose func([]int) int) (binlog.Position, error) {
	place, err := r.Binlog.Find(r.ctx, stream.Target{Time: w})
	if several := (*history.AmbiguousError)(nil); errors.As(err, &several) {
		place, err = r.Binlog.Find(r.ctx, stream.Target{Time: w, History: choose(several.Numbers)})
	}
	return place.Position, err
}

// extend moves an open start back to the oldest file, and reports whether that is an older one. Only
// then does the search wait for the list of the archive.
func (r *run) extend() (bool, error) {
	if !r.openStart {
		return false, nil
	}
	older := func() bool { return r.Binlog.Status().Files.Index(r.parts.Rest.From.File) > 0 }
	if err := r.Binlog.ReadBack(r.ctx, older); err != nil {
		return false, fmt.Errorf("look for older files: %w", err)
	}
	start := binlog.Position{Pos: binlog.MagicSize}
	files := r.Binlog.Status().Files
	if len(files) > 0 && files[0].Archived && r.parts.Sieve.Knows(r.ctx, files[0].Name) {
		start.File = files[0].Name // the archive is listed, and the sieve opens the file without fetching it
	}
	oldest, err := scan.Open(r.ctx, r.parts.Sieve, start)
	if err != nil {
		return false, fmt.Errorf("look for older files: %w", err)
	}
	defer oldest.Close()
	if !r.parts.Rest.From.After(oldest.Position()) {
		return false, nil
	}
	r.parts.Rest.From, r.parts.Files = oldest.Position(), r.Binlog.Status().Files
	r.progress.Total = r.summary.Bytes + r.parts.Rest.Size(r.parts.Files)
	return true, nil
}

// reached notes the time of a transaction in the range.
func (r *run) reached(t time.Time) {
	if t.After(r.newest) {
		r.newest = t
	}
}

// times returns the range of time that was searched, or zeros. A side has the time of the filter only if the search
// has got that far. Otherwise, it has the time of the last transaction that was read there.
func (r *run) times() (since, until time.Time) {
	since, until = r.span.since, r.span.until
	if r.openStart || r.summary.Next != nil || r.foundNamed() {
		since = r.oldest
	}
	if until.IsZero() || until.After(r.began) {
		until = r.began
	}
	continued := r.req.Before != nil && r.summary.To != r.untilAt
	mayEndEarly := (r.WithoutNode || r.hints.down != nil) && !r.status.End.After(r.summary.To)
	if continued || mayEndEarly && !r.newest.IsZero() || r.untilAt.File == "" && r.newest.After(until) {
		until = r.newest
	}
	if since.IsZero() || until.Before(since) {
		return time.Time{}, time.Time{}
	}
	return since.UTC(), until.UTC()
}

// end says what is missing in the range that was searched.
func (r *run) end() error {
	explained, err := r.explanations()
	if err != nil {
		return err
	}
	list := slices.Concat(r.gaps(), r.renameNotes(), r.omitted(), explained)
	if r.Lacks != nil && r.req.Before == nil && !r.status.End.After(r.summary.To) && !r.foundNamed() {
		if text := r.Lacks(r.ctx, r.span.since, r.span.until); text != "" {
			// The missing part may have the table, so nothing suggests that its name is wrong.
			list = slices.DeleteFunc(list, func(n Note) bool { return n.Code == NoteNoTable })
			list = append(list, Note{NoteBehind, text, true})
		}
	}
	if r.lacking != "" && !r.tested {
		list = append(list, Note{NoteNoColumn, fmt.Sprintf("no table in the range has the column %s", r.lacking), true})
	}
	if r.summary.Next == nil && !r.foundNamed() {
		list = slices.Concat(list, r.earlierXA(), r.older(), r.unseenNamed())
	}
	for _, n := range list {
		if err := r.say(n.Text, n); err != nil {
			return err
		}
	}
	return nil
}

// gaps returns the notes about transactions in the range that are in no binlog file.
func (r *run) gaps() (list []Note) {
	from := r.oldest
	if !r.since.IsZero() && r.summary.Next == nil {
		from, _ = r.Binlog.Timestamp(r.since)
	}
	for _, i := range r.status.Imports {
		if i.Noticed.After(from) {
			list = append(list, Note{NoteGap, fmt.Sprintf("the source got the GTIDs %s without a binlog, before %s. "+
				"Their changes cannot be searched", setText(i.GTIDs.String()), timeText(i.Noticed)), true})
		}
	}
	for _, g := range r.status.Gaps {
		if r.endsAfter(g) && g.Ended(r.Binlog.Status().Files).After(from) {
			list = append(list, Note{NoteGap, g.String() + ". These cannot be searched", true})
		}
	}
	for _, h := range r.status.Histories {
		if r.summary.From.After(h.End) || !r.summary.To.After(h.End) {
			continue
		}
		list = append(list, Note{Code: NoteHistory, Text: fmt.Sprintf(
			"history %d begins after %s. The source may lack earlier transactions", h.Number, h.End)})
		if !h.Missing.IsEmpty() {
			list = append(list, Note{NoteGap, fmt.Sprintf("kingbus never got the transactions %s of history %d. "+
				"They cannot be searched", setText(h.Missing.String()), h.Number), true})
		}
	}
	return list
}

// endsAfter reports whether the range ends after the last transaction before a gap.
func (r *run) endsAfter(g stream.PurgeGap) bool {
	if !g.From.After(r.summary.To) {
		return true
	}
	last, err := r.Binlog.Find(r.ctx, stream.Target{Position: g.From})
	return r.req.Before == nil && (err != nil || r.span.until.After(last.Time))
}

// earlierXA returns a note if XA transactions were committed in the range, and prepared before it.
func (r *run) earlierXA() []Note {
	for _, xid := range slices.Sorted(maps.Keys(r.xa)) {
		if end := r.xa[xid]; r.counts(end) {
			return []Note{{NoteXA, fmt.Sprintf("the XA COMMIT at %s belongs to changes that were prepared before the "+
				"range. To search them, begin earlier", end.at), true}}
		}
	}
	return nil
}

// older returns a note if the range begins before the oldest file, and that is not the source's first.
func (r *run) older() []Note {
	if !r.openStart {
		return nil
	}
	st := r.Binlog.Status()
	// The time of that file may be known only since ReadBack.
	first := st.Files[0]
	number, _ := strconv.Atoi(first.Name[strings.LastIndexByte(first.Name, '.')+1:]) // a name ends with its number
	if r.since.IsZero() && number == 1 && st.Purged.IsEmpty() {
		if r.untilAt.File == "" || !r.oldest.IsZero() {
			return nil
		}
		return []Note{{Code: NoteOldest, Text: fmt.Sprintf("the range ends at %s, before the first transaction. The "+
			"binlog begins at %s", timeText(r.span.until), timeText(time.Unix(int64(first.Created), 0)))}}
	}
	text := fmt.Sprintf("the oldest binlog file, %s, begins at %s. Earlier transactions cannot be searched", first.Name,
		timeText(time.Unix(int64(first.Created), 0)))
	if !st.Purged.IsEmpty() {
		text += ": " + setText(st.Purged.String())
	}
	return []Note{{NoteOldest, text, !r.since.IsZero()}}
}

func timeText(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// setText shortens a GTID set for a note.
func setText(set string) string {
	text, cut := shorten(strings.ReplaceAll(set, "\n", ""), 300)
	if cut {
		text += "…"
	}
	return text
}
