package roster

import (
	"context"
	"slices"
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

// NoteUnverified stores why the copy that a server is getting may be incomplete. Call it after NoteCopying. The doubt
// begins again, so that the arrival of this copy does not end it.
func (s *Store) NoteUnverified(ctx context.Context, to mysqlctl.Server, why string) error {
	return s.Update(meta.Automatic(ctx), func(r *Roster) (Change, error) {
		values := Change{UnverifiedPrefix + to.Name: meta.Encode(why)}
		if !r.foundSince(to, distrust.Unverified, r.Of(to.Name).Copying.Began) {
			return r.changeTable(values, func(t distrust.Table, now time.Time) distrust.Table {
				return t.End(func(x distrust.Record) bool {
					return x.Reason == distrust.Unverified && x.IsOf(to.UUID)
				}, now)
			}), nil // the key then begins another record
		}
		if r.Of(to.Name).Unverified == why {
			return nil, nil
		}
		return values, nil
	})
}

// foundSince reports whether a server has an open record of a reason that was found at a time, or later.
func (r *Roster) foundSince(s mysqlctl.Server, reason distrust.Reason, since time.Time) bool {
	return slices.ContainsFunc(r.Wrong.Open(s.UUID), func(x distrust.Record) bool {
		return x.Reason == reason && !x.Found.Before(since)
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
		if !r.foundSince(to, distrust.Unverified, c.Began) {
			values[UnverifiedPrefix+to.Name] = nil
		}
		values[CrashedPrefix+to.Name] = nil // it has not been the source since
		for _, x := range r.Wrong.Open(to.UUID) {
			if x.Reason == distrust.Tested && x.Found.Before(c.Began) {
				r.endTested(values, x, backups.DriftRebuilt)
			}
		}
		return r.changeTable(values, func(t distrust.Table, now time.Time) distrust.Table {
			return t.Rebuilt(to.UUID, c.Copying, now).SuspectOthers(to.UUID, c.Copying, distrust.Servers(r.Values), now)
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
