package late

import (
	"slices"
	"time"

	"kingbus/internal/mysql/binlog"
)

const (
	// tolerance is how long after its time a transaction may arrive, and not be late.
	tolerance = 2 * time.Second
	// near is how long a timely transaction stands for the late ones after it. A search for a time stops at the
	// timely one, so a busy source needs no spans.
	near = 1500 * time.Millisecond
	// current is how old the last proof of a current link may be, if the arrival is to count as the commit. The link
	// gets a proof every two seconds.
	current = 3 * time.Second
	// jitter is the error of a reading of the source's clock.
	jitter = time.Second
	// maxSpans limits the list to about 400 KB.
	maxSpans = 4000
)

// Watch keeps a List up to date. All times are those of the source's clock.
type Watch struct {
	List
	// Changed is set after each change of Spans.
	Changed bool

	known time.Time // the transactions after Read were committed after this time
	floor time.Time // a search for a time up to this one ends before Read
}

// Reach prepares a look at a binlog that ends at end. It begins a new list if there is none for this binlog.
func (w *Watch) Reach(end binlog.Position, now time.Time) {
	if len(w.Spans) == 0 || w.Read.After(end) {
		*w = Watch{List: List{[]Span{{Latest: now.UnixMilli()}}, end}, Changed: true}
	}
	// If the clock was set back, a span in the future would end all later restores.
	limit := now.Add(jitter)
	if w.Spans[len(w.Spans)-1].Latest > limit.UnixMilli() {
		i := slices.IndexFunc(w.Spans, func(s Span) bool { return s.Latest > limit.UnixMilli() })
		w.Spans, w.Changed = append(w.Spans[:i], Span{Position: w.Spans[i].Position, Latest: now.UnixMilli()}), true
	}
	if w.known.After(limit) || w.floor.After(limit) {
		w.known, w.floor = time.Time{}, time.Time{}
	}
}

// Had notes that the binlog up to Read has all that the source had committed at t.
func (w *Watch) Had(t time.Time) { w.known = later(w.known, t) }

// Arrived notes the transactions after Read. The first one begins at a position, and has a time in the binlog, which
// is zero if it cannot be read. The others were committed after the first one, so their times do not matter.
func (w *Watch) Arrived(first binlog.Position, logged, now time.Time) {
	if logged.After(now.Add(jitter)) { // a session can set any timestamp
		logged = time.Time{}
	}
	s := Span{first, max(0, later(w.known, logged).UnixMilli()), now.UnixMilli()}
	switch last := &w.Spans[len(w.Spans)-1]; {
	case now.Sub(logged) <= tolerance:
		w.known, w.floor = later(w.known, logged), later(w.floor, logged)
		return
	case now.Sub(w.floor) < near:
		return
	case now.Sub(w.known) <= current:
		s.Earliest, w.floor = s.Latest, now.Truncate(time.Second)
		w.Spans = append(w.Spans, s)
	case last.Earliest < last.Latest && s.Earliest <= last.Latest: // the link is still behind
		last.Earliest, last.Latest = min(last.Earliest, s.Earliest), s.Latest
	default:
		w.Spans = append(w.Spans, s)
	}
	w.Changed = true
}

// Forget merges the spans before the oldest binlog file into the first span, and as many more as maxSpans requires.
// oldest may be "".
func (w *Watch) Forget(oldest string) {
	n := 1
	for n < len(w.Spans) && (len(w.Spans)-n >= maxSpans || (binlog.Position{File: oldest}).After(w.Spans[n].Position)) {
		w.Spans[0].Latest = max(w.Spans[0].Latest, w.Spans[n].Latest)
		n++
	}
	w.Spans = slices.Delete(w.Spans, 1, n)
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
