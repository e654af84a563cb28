package series

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/stream"
)

// Find finds a place, as stream.Stream.Find does. Place.Executed is unknown for a position and for a GTID.
func (s *Series) Find(ctx context.Context, t stream.Target) (stream.Place, error) {
	switch {
	case t.History > 1:
		return stream.Place{}, fmt.Errorf("history %d: %w", t.History, stream.ErrNoHistory)
	case !t.Time.IsZero():
		return s.findTime(ctx, t.Time)
	case t.GTID.IsZero() && t.Position.File != "":
		return s.findPosition(ctx, t.Position)
	}
	i, err := s.newest(func(f *file, _ int) (bool, error) {
		if t.GTID.IsZero() {
			return t.Executed.ContainsSet(f.previous), nil
		}
		return !f.previous.Contains(t.GTID), nil
	})
	if err != nil {
		return stream.Place{}, err
	}
	if i < 0 {
		return stream.Place{}, s.outside(stream.ErrPurged)
	}
	if !t.GTID.IsZero() {
		place, err := s.findGTID(ctx, i, t.GTID)
		if i > 0 && errors.Is(err, stream.ErrNotYet) && !s.files[i].previous.IsMaria() {
			// MySQL can leave an XA COMMIT that races with a rotation out of the next PREVIOUS_GTIDS.
			return s.findGTID(ctx, i-1, t.GTID)
		}
		return place, err
	}
	r := s.reader(i, binlog.MagicSize)
	defer r.release()
	return stream.Search(ctx, r, s.files[i].previous.Clone(), t)
}

// findGTID finds exactly one transaction, from file i on. The numbers of MariaDB may be out of order.
func (s *Series) findGTID(ctx context.Context, i int, g gtid.GTID) (stream.Place, error) {
	if err := s.verify(i); err != nil {
		return stream.Place{}, err
	}
	pos, _ := s.files[i].skip(func(p point) bool { return p.added.Contains(g) })
	r, err := scan.Open(ctx, s, binlog.Position{File: s.files[i].name, Pos: pos})
	if err != nil {
		return stream.Place{}, err
	}
	defer r.Close()
	for {
		switch tx, err := r.Next(); {
		case errors.Is(err, io.EOF):
			return stream.Place{}, s.outside(stream.ErrNotYet)
		case err != nil:
			return stream.Place{}, err
		case tx.GTID == g:
			return stream.Place{Position: tx.Position, Unknown: true, Next: stream.Following{GTID: g}}, nil
		}
	}
}

// newest returns the number of the newest file that fits, or -1. fits can use the file's head.
func (s *Series) newest(fits func(f *file, i int) (bool, error)) (int, error) {
	for i := len(s.files) - 1; i >= 0; i-- {
		if err := s.readHead(i); err != nil {
			return 0, err
		}
		if ok, err := fits(s.files[i], i); ok || err != nil {
			return i, err
		}
	}
	return -1, nil
}

func (s *Series) findPosition(ctx context.Context, at binlog.Position) (stream.Place, error) {
	i, err := s.index(at.File)
	if err == nil {
		err = s.verify(i)
	}
	if err != nil {
		return stream.Place{}, err
	}
	f := s.files[i]
	if at.Pos < binlog.MagicSize || at.Pos > f.size {
		return stream.Place{}, s.outside(stream.ErrNotYet)
	}
	r := s.reader(i, uint64(f.pointAt(at.Pos)))
	defer r.release()
	place, err := stream.Search(ctx, r, gtid.Set{}, stream.Target{Position: at})
	place.Executed, place.Unknown = gtid.Set{}, true
	return place, err
}

// findTime searches from the newest file that begins with an earlier transaction. The timestamp of a file is
// not enough: it can be that of a slow statement, which was committed much later in the previous file.
func (s *Series) findTime(ctx context.Context, w stream.When) (stream.Place, error) {
	t, _ := s.Timestamp(w)
	i, err := s.newest(func(f *file, i int) (bool, error) {
		if !f.created().Before(t) {
			return false, nil
		}
		err := s.verify(i)
		return !f.first.IsZero() && f.first.Before(t), err
	})
	if err != nil {
		return stream.Place{}, err
	}
	oldest := s.files[0]
	if i < 0 && t.Unix() <= oldest.created().Unix() && !strings.HasSuffix(oldest.name, ".000001") {
		return stream.Place{}, s.outside(stream.ErrPurged)
	}
	i = max(i, 0)
	if err := s.verify(i); err != nil {
		return stream.Place{}, err
	}
	f := s.files[i]
	pos, skipped := f.skip(func(p point) bool { return !p.newest.Before(t) })
	executed, last := f.previous.Clone(), time.Time{}
	for _, p := range skipped {
		executed.AddSet(p.added)
		last = p.last
	}
	r := s.reader(i, pos)
	defer r.release()
	place, err := stream.SearchTime(ctx, r, executed, t, binlog.Position{File: f.name, Pos: f.size})
	if place.Time.IsZero() {
		place.Time = last
	}
	return place, err
}
