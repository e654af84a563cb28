package stream

import (
	"slices"
	"time"
)

// When names a time in the binlog, in one of two ways. The zero value names none.
//
// A point in time means the timestamps of the binlog. They come from the source, and a statement
// can have any timestamp. An age means the time that has passed by kingbus's own clock.
type When struct {
	at           time.Time
	age          time.Duration
	named, isAge bool
}

// At returns a point in time, by the timestamps of the binlog.
func At(t time.Time) When { return When{at: t, named: true} }

// Ago returns the time that was so long ago by kingbus's clock.
func Ago(age time.Duration) When { return When{age: age, named: true, isAge: true} }

// IsZero reports whether w names no time.
func (w When) IsZero() bool { return !w.named }

// Before reports whether w names a time before t. now is the present time by the source's clock.
func (w When) Before(t, now time.Time) bool { return w.named && w.Timestamp(now).Before(t) }

// filesBefore returns how many of the oldest files are older than w. The current file never is.
func (w When) filesBefore(files []File, now time.Time) int {
	n := slices.IndexFunc(files, func(f File) bool {
		if w.isAge {
			return f.Ended > now.Add(-w.age).Unix()
		}
		return int64(f.Written) >= w.at.Unix()
	})
	if n < 0 {
		n = len(files) - 1
	}
	return max(0, min(n, len(files)-1))
}

// Timestamp returns the timestamp that the source gave to events at that time. now is the present
// time by the source's clock.
func (w When) Timestamp(now time.Time) time.Time {
	if w.isAge {
		return now.Add(-w.age)
	}
	return w.at
}

// Timestamp returns the timestamp that the source gave to events at a time. now is the present time by
// the source's clock.
func (s *Stream) Timestamp(w When) (at, now time.Time) {
	s.mu.RLock()
	now = s.clockLocked().Add(time.Duration(s.state.source.ClockAhead) * time.Second)
	s.mu.RUnlock()
	return w.Timestamp(now), now
}

func (s *Stream) clock() time.Time {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.clockLocked()
}

// clockLocked returns the time by kingbus's clock. It is the median of the clocks of the nodes that
// report now. So a single wrong clock has no effect on three nodes, even if it has just become wrong.
// With two clocks, the earlier one counts, because retention then removes less.
func (s *Stream) clockLocked() time.Time {
	clocks := []time.Time{s.cfg.Now()}
	for _, p := range s.peerNeeds {
		if ago := time.Since(p.at); ago <= peerFresh {
			clocks = append(clocks, time.UnixMilli(p.Clock).Add(ago))
		}
	}
	slices.SortFunc(clocks, time.Time.Compare)
	return clocks[(len(clocks)-1)/2]
}
