package catalogue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/stream"
)

// findIn is Find in the history of the target. It may read a whole file.
func (c Catalogue) findIn(ctx context.Context, t stream.Target) (stream.Place, error) {
	place, err := c.Stream.Find(ctx, t)
	// A place before all transactions on the disk does not show that the archived ones are before a
	// time. After a change of the source, the oldest file on the disk may have been created long
	// before kingbus began to read it.
	first := err == nil && c.Archived != nil && place.Time.IsZero() &&
		c.PurgedIn(t.History).ContainsSet(place.Executed)
	if first && t.Time.IsZero() {
		place.Time = c.timeBefore(ctx, place.Position)
		return place, nil
	}
	if !first && !c.removed(err) {
		return place, err
	}
	if _, e := Await(ctx, c.Archived.first); e != nil {
		return place, e
	}
	st := c.Stream.Status()
	if len(st.Files) == 0 {
		return place, err
	}
	v, purged := c.viewOf(st, t.History)
	s := archiveSearch{c, v, purged, t}
	if len(s.before) == 0 && first {
		return place, nil
	}
	if !t.Time.IsZero() {
		at, _ := c.Timestamp(t.Time)
		s.target = stream.Target{Time: stream.At(at)}
		later := func(f stream.File) bool { return int64(f.Written) >= at.Unix() }
		return s.find(ctx, slices.IndexFunc(s.before, later), err)
	}
	if p := t.Position; p.File != "" {
		i := s.before.Index(p.File)
		if i >= 0 && (p.Pos < binlog.MagicSize || p.Pos > s.before[i].Size) {
			return place, &stream.PositionError{At: p, Start: s.before[i].Size}
		}
		if i < 0 {
			return place, err
		}
		return s.find(ctx, i, err)
	}
	have := t.Executed
	if !t.GTID.IsZero() {
		var one gtid.Set
		executed := st.Histories.Executed(cmp.Or(t.History, st.Histories.Current()), st.Executed)
		one.AddAfter(t.GTID, executed) // this transaction alone, also with MariaDB
		have = executed.Subtract(one)
	}
	var at stream.MariaStart
	file, err := Await(ctx, func() (file string, e error) {
		if t.ByDomain() {
			file, at, e = c.holdsMaria(t.History, t.Executed.Position(), err)
			return file, e
		}
		return c.holds(t.History, have, err)
	})
	if err != nil {
		return place, err
	}
	if t.ByDomain() { // find searches from a place before the file, and cannot tell what a replica has there
		place, e := s.search(ctx, binlog.Position{File: file, Pos: binlog.MagicSize}, at.Before.Clone())
		if e != nil {
			return place, e
		}
		s.target = stream.Target{Position: place.Position}
	}
	return s.find(ctx, s.before.Index(file), err)
}

// timeBefore returns when the last transaction before a place on the disk was committed, if only the archive
// has it. It returns zero if the archive does not answer soon: the place itself is known.
func (c Catalogue) timeBefore(ctx context.Context, at binlog.Position) time.Time {
	st := c.Stream.Status()
	if len(st.Files) == 0 {
		return time.Time{}
	}
	v, purged := c.viewOf(st, st.Histories.Of(at.File))
	if len(v.before) == 0 {
		return time.Time{}
	}
	ctx, cancel := context.WithTimeout(ctx, timePatience)
	defer cancel()
	place, err := archiveSearch{c, v, purged, stream.Target{Position: at}}.find(ctx, len(v.before), nil)
	if err != nil {
		return time.Time{}
	}
	return place.Time
}

// timePatience limits how long timeBefore waits for the archive.
const timePatience = 5 * time.Second

// archiveSearch finds a place in archived files.
type archiveSearch struct {
	Catalogue
	view
	purged gtid.Set // transactions before the oldest file on the disk
	target stream.Target
}

// find searches the archived file i, or what comes after the last one if i is negative. If the place is
// the beginning of the file, the time of the transaction before it is in the file before. So the search
// begins in the last frame there. removed is the error for a place before the oldest file.
func (s archiveSearch) find(ctx context.Context, i int, removed error) (stream.Place, error) {
	if len(s.before) == 0 {
		return stream.Place{}, removed
	}
	if i < 0 {
		i = len(s.before)
	}
	for ; ; i-- {
		executed, from := s.purged.Clone(), binlog.Position{File: s.before[0].Name, Pos: binlog.MagicSize}
		for _, f := range s.files[i:len(s.before)] {
			executed = executed.Subtract(f.Added)
		}
		if i < len(s.before) && s.files[i].Previous.IsMaria() {
			executed = s.files[i].Previous.Unpack() // this also has the last one of each domain
		}
		if i > 0 {
			f := s.files[i-1]
			from = binlog.Position{File: f.Name, Pos: max(f.Frames[len(f.Frames)-1].Pos, binlog.MagicSize)}
		}
		// An older release has archived the file without its GTIDs, so executed includes them.
		unknown := i < len(s.before) && executed.IsMaria() && s.files[i].Previous.IsEmpty() &&
			s.files[i].Added.IsEmpty()
		place, err := s.search(ctx, from, executed)
		if err != nil {
			return place, err
		}
		if unknown {
			place.Executed, place.Unknown = gtid.Set{}, true
		}
		if i > 0 && place.Position.File == from.File && place.Position.Pos < s.before[i-1].Size {
			continue // the place is in the file before
		}
		if i > 0 && place.Time.IsZero() {
			if place.Time, err = s.lastTime(ctx, i); err != nil {
				return place, err
			}
			if at, _ := s.Timestamp(s.target.Time); !s.target.Time.IsZero() && !place.Time.Before(at) {
				continue // that transaction began before the time, and was committed after it
			}
		}
		first := s.before[0]
		if !s.target.Time.IsZero() && place.Time.IsZero() && i == 0 && (!executed.IsEmpty() || number(first.Name) > 1) {
			return place, fmt.Errorf("%w: the oldest file, %s, begins at %s", stream.ErrPurged, first.Name,
				time.Unix(int64(first.Created), 0).UTC().Format(time.RFC3339))
		}
		return place, nil
	}
}

// maxFramesBack limits how many frames lastTime reads.
const maxFramesBack = 100

// lastTime returns when the last transaction before the archived file i was committed, or zero.
// Files, and the last frame of a file, may have no transaction.
func (s archiveSearch) lastTime(ctx context.Context, i int) (time.Time, error) {
	left := maxFramesBack
	for _, f := range slices.Backward(s.files[:i]) {
		s.target = stream.Target{Position: binlog.Position{File: f.Name, Pos: f.Size}}
		for _, frame := range slices.Backward(f.Frames) {
			from := binlog.Position{File: f.Name, Pos: max(frame.Pos, binlog.MagicSize)}
			place, err := s.search(ctx, from, gtid.Set{})
			if left--; err != nil || !place.Time.IsZero() || left == 0 {
				return place.Time, err
			}
		}
	}
	return time.Time{}, nil
}

func (s archiveSearch) search(ctx context.Context, from binlog.Position, executed gtid.Set) (stream.Place, error) {
	r, err := Await(ctx, func() (Reader, error) { return s.SeekPosition(from.File, from.Pos) })
	if errors.Is(err, stream.ErrNoFile) { // the archive has removed it
		err = fmt.Errorf("%s: %w", from.File, stream.ErrPurged)
	}
	if err != nil {
		return stream.Place{}, err
	}
	defer func() { _ = r.Close() }() // always nil
	return stream.Search(ctx, s.oneHistory(patient{r, ctx}), executed, s.target)
}
