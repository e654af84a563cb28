package roster

import (
	"context"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/doubtmark"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive/backups"
)

// Copying is the value of a key with copyingPrefix. It describes a rebuild until its copy has arrived.
type Copying struct {
	distrust.Copying
	Rebuild
}

// NoteCopying stores that a server is getting a copy. It inherits the doubts of the donor at once, because the copy
// can arrive at any time. A repeated call for the same Rebuild keeps the beginning.
func (s *Store) NoteCopying(ctx context.Context, to mysqlctl.Server, c Copying) error {
	return s.Update(meta.Automatic(ctx), func(r *Roster) (Change, error) {
		stored, values := c, Change{}
		stored.Began = time.Now().UTC()
		if old := r.Of(to.Name).Copying; old.Rebuild == c.Rebuild {
			stored.Began = old.Began
			if old.Donor != c.Donor { // the copy that runs may have either donor
				stored.Donor, stored.Source = "", false
			}
		}
		if stored != r.Of(to.Name).Copying {
			values[copyingPrefix+to.Name] = meta.Encode(stored)
		}
		return r.changeTable(values, func(t distrust.Table, now time.Time) distrust.Table {
			from := distrust.Copying{Donor: c.Donor, Source: c.Source, Began: stored.Began}
			return t.Inherit(to.UUID, to.Name, from, now)
		}), nil
	})
}

// EndCopying removes the record of a copy. If that has arrived, it ends the doubts about the data before it.
func (s *Store) EndCopying(ctx context.Context, to mysqlctl.Server, c Copying, arrived bool) error {
	return s.Update(meta.Automatic(ctx), func(r *Roster) (Change, error) {
		values := Change{copyingPrefix + to.Name: nil}
		switch {
		case r.Of(to.Name).Copying != c:
			return nil, nil
		case !arrived:
			return values, nil
		}
		for _, x := range r.Wrong.Open(to.UUID) {
			if x.Reason == distrust.Tested && x.Found.Before(c.Began) {
				r.endTested(values, x, backups.DriftRebuilt)
			}
		}
		return r.changeTable(values, func(t distrust.Table, now time.Time) distrust.Table {
			return t.Rebuilt(to.UUID, c.Copying, now)
		}), nil
	})
}

// NoteRestored stores what a server shows of a restore: its UUID, and its mark, which may be zero. The tables of the
// mark become suspect.
func (s *Store) NoteRestored(ctx context.Context, server mysqlctl.Server, shown string, mark doubtmark.Mark) error {
	return s.ChangeWrong(ctx, func(r *Roster, t distrust.Table, now time.Time) distrust.Table {
		if shown == server.UUID || len(r.WithUUID(shown)) == 0 {
			t = t.Alias(server.UUID, shown)
		}
		for _, x := range t.Unrecorded(server.UUID, mark, now) {
			x.Server = server.Name
			t = t.Add(x, now)
		}
		return t
	})
}
