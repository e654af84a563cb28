package backups

import (
	"context"
	"slices"
	"time"
)

const (
	// pageObjects is how many objects a bucket lists in one response.
	pageObjects = 1000
	// afterPieces sorts after the names of pieces, which begin with a digit, and before all other names.
	afterPieces = ":"
)

// nextListing returns when to list all directories again: after a minute for each full response, and within an
// hour. It returns zero if one response has them all.
func nextListing(all map[string]directory) time.Time {
	objects := 0
	for _, d := range all {
		objects += len(d)
	}
	if objects < pageObjects {
		return time.Time{}
	}
	return time.Now().Add(min(time.Duration(objects/pageObjects)*time.Minute, time.Hour))
}

// Update is List for a caller that polls. In a large archive, most calls list only what follows the pieces of
// the second newest backup, and take the rest from last. That rest can be an hour old, so a removal needs List.
func (s *Store) Update(ctx context.Context, last Listing) (Listing, error) {
	if len(last.Backups) == 0 || !time.Now().Before(last.due) {
		return s.List(ctx)
	}
	var ids []string
	for _, b := range last.Backups {
		ids = append(ids, b.ID)
	}
	slices.Sort(ids)
	from := ids[max(0, len(ids)-2)] // its test may end after the next backup
	l, err := s.list(ctx, objectName(from, afterPieces))
	if err != nil {
		return Listing{}, err
	}
	if _, stays := l.Find(from); !stays {
		return s.List(ctx)
	}
	for i, b := range l.Backups {
		was, _ := last.Find(b.ID)
		if b.ID == from {
			l.Backups[i].Missing, l.Backups[i].Cold = was.Missing, was.Cold
		} else if !slices.Equal(b.Missing, was.Missing) {
			return s.List(ctx)
		}
	}
	l.Backups = replaced(last.Backups, l.Backups, func(b Backup) bool { return b.ID >= from })
	l.Damaged = replaced(last.Damaged, l.Damaged, func(d Damage) bool { return d.ID >= from })
	l.Unfinished = replaced(last.Unfinished, l.Unfinished, func(u Unfinished) bool { return u.ID >= from })
	slices.SortStableFunc(l.Backups, byPosition)
	l.due = last.due
	return l, nil
}

// replaced returns a copy of old that has fresh instead of the outdated elements.
func replaced[T any](old, fresh []T, outdated func(T) bool) []T {
	return slices.Concat(slices.DeleteFunc(slices.Clone(old), outdated), fresh)
}
