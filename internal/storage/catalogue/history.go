package catalogue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/late"
	"kingbus/internal/storage/stream"
)

// Find finds a place, also in the archive: see WithProgress. If the target names no history, Find chooses the one
// that has the place. Errors: stream.ErrPurged, stream.ErrNotYet, stream.ErrNoFile,
// *stream.PositionError, stream.ErrNoHistory, *history.AmbiguousError, *history.Refusal.
func (c Catalogue) Find(ctx context.Context, t stream.Target) (stream.Place, error) {
	place, err := c.findLogged(ctx, t)
	if err != nil || t.Time.IsZero() || !place.Executed.IsMaria() {
		return place, err
	}
	at, _ := c.Timestamp(t.Time)
	from := c.Histories().Before(place.Position.File)
	if s, found := late.Parse(c.Settings().Values).First(at, from, place.Position); found {
		return c.findLogged(ctx, stream.Target{Position: s.Position})
	}
	return place, nil
}

// findLogged is Find by the times in the binlog alone.
func (c Catalogue) findLogged(ctx context.Context, t stream.Target) (stream.Place, error) {
	list := c.Histories()
	switch {
	case len(list) == 0 || t.History < 0 || t.History > list.Current():
	case t.Position.File != "":
		t.History = list.Of(t.Position.File)
	case !t.Time.IsZero():
		return c.findTime(ctx, list, t)
	case t.History != 0:
	case !t.GTID.IsZero():
		numbers := list.Storing(t.GTID, c.Executed())
		if len(numbers) > 1 {
			return stream.Place{}, &history.AmbiguousError{What: t.GTID.String(), Numbers: numbers, List: list}
		}
		if len(numbers) == 1 {
			t.History = numbers[0]
		}
	default:
		client := history.Client{Have: t.Executed, ByGTID: true}
		if err := list.Admit(client, c.Stream.Status().HistoryNow()); err != nil {
			return stream.Place{}, err
		}
		t.History = list.Begin(t.Executed)
		t.Executed = list.Unneeded(t.Executed, t.History)
	}
	return c.findIn(ctx, t)
}

// findTime is Find for a time. A history can have transactions from before it began, because its
// source was writable by then. So several histories can have the same time.
func (c Catalogue) findTime(ctx context.Context, list history.List, t stream.Target) (stream.Place, error) {
	at, _ := c.Timestamp(t.Time)
	t.Time = stream.At(at)
	followed := list.At(at)
	if t.History != 0 {
		place, err := c.findIn(ctx, t)
		if t.History > followed && (err == nil && place.Time.IsZero() || errors.Is(err, stream.ErrPurged)) {
			err = fmt.Errorf("history %d began later, and has no transaction before this time, or %w", t.History,
				stream.ErrPurged)
		}
		return place, err
	}
	var numbers []int
	var found stream.Place
	for t.History = list.Current(); t.History > followed; t.History-- {
		place, err := c.findIn(ctx, t)
		if err != nil && !errors.Is(err, stream.ErrPurged) && !errors.Is(err, stream.ErrNotYet) {
			return place, err
		}
		if err == nil && !place.Time.IsZero() {
			numbers, found = append(numbers, t.History), place
		}
	}
	place, err := c.findIn(ctx, t)
	if len(numbers) == 0 || err != nil && !errors.Is(err, stream.ErrPurged) {
		return place, err
	}
	if err == nil && place.Position != list.Get(followed+1).End { // it went on after that time
		numbers = append(numbers, followed)
	}
	if len(numbers) > 1 {
		slices.Sort(numbers)
		what := at.UTC().Format(time.DateTime + " MST")
		return stream.Place{}, &history.AmbiguousError{What: what, Numbers: numbers, List: list}
	}
	return found, nil
}

// fork returns History.Fork for the next history.
func (c Catalogue) fork(ctx context.Context, h history.History) (binlog.Position, error) {
	if h.WithoutGTIDs {
		return binlog.Position{}, nil
	}
	list, common := c.Histories(), h.Before.Subtract(h.Abandoned)
	if h.Abandoned.IsEmpty() && common.IsMaria() {
		return h.End, nil
	}
	n := list.Begin(common)
	common.AddSet(list.Get(n).Base.Intersect(list.AbandonedAfter(n))) // no client needs these any more
	place, err := c.Find(ctx, stream.Target{Executed: common, Fork: true, History: n})
	switch {
	case errors.Is(err, stream.ErrPurged):
		return binlog.Position{}, nil
	case errors.Is(err, stream.ErrNotYet):
		return h.End, nil
	}
	return place.Position, err
}

// viewOf returns the archived files of history n, and its transactions before the files on the disk.
// 0 is the newest history. st is a status of the stream, which has files.
func (c Catalogue) viewOf(st stream.Status, n int) (v view, purged gtid.Set) {
	v = c.Archived.view(st.Files[0].Name)
	if len(st.Histories) == 0 {
		return v, st.Purged
	}
	if n == 0 {
		n = st.Histories.Current()
	}
	other := func(name string) bool { return st.Histories.Of(name) != n }
	v.files = slices.DeleteFunc(slices.Clone(v.files), func(f archive.File) bool { return other(f.Name) })
	v.before = slices.DeleteFunc(slices.Clone(v.before), func(f stream.File) bool { return other(f.Name) })
	v.added = gtid.Set{}
	for _, f := range v.files[:len(v.before)] {
		v.added.AddSet(f.Added)
	}
	return v, c.PurgedIn(n)
}

// oldestFile returns the number of the oldest file that can be had, in any history. st is a status
// of the stream, which has files.
func (c Catalogue) oldestFile(st stream.Status) uint64 {
	if v := c.Archived.view(st.Files[0].Name); len(v.before) > 0 {
		return number(v.before[0].Name)
	}
	return number(st.Files[0].Name)
}

// OldestKnown returns the oldest file that can be had, or "" if this node does not know it now. It never waits.
func (c Catalogue) OldestKnown() string {
	if c.Archived != nil {
		file, _ := c.Archived.first() // "" also until the archive is listed
		return file
	}
	if c.Elsewhere != nil && c.Elsewhere() != nil {
		return ""
	}
	return c.Oldest()
}

// oneHistory is the binlog up to the end of the history in which it begins.
type oneHistory struct {
	stream.Binlog
	list history.List
	n    int
}

func (c Catalogue) oneHistory(in stream.Binlog) oneHistory {
	list := c.Histories()
	return oneHistory{in, list, list.Of(in.Start().File)}
}

func (o oneHistory) Next() (stream.Chunk, error) {
	c, err := o.Binlog.Next()
	if err == nil && o.list.Of(c.File) != o.n {
		return stream.Chunk{}, stream.ErrEnd
	}
	return c, err
}
