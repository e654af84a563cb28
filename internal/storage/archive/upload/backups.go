package upload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/health/distrust"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/archive/inspect"
	"kingbus/internal/storage/stream"
)

// backupsEvery is the pause between two listings of the backups, which other machines write.
const backupsEvery = 15 * time.Second

// listBackups reads which backups the archive has.
func (t *term) listBackups(ctx context.Context) error { return t.readBackups(ctx, t.backups.List) }

// pollBackups is listBackups for the status. It sees changes of older backups late: see backups.Store.Update.
func (t *term) pollBackups(ctx context.Context) error {
	err := t.readBackups(ctx, func(ctx context.Context) (backups.Listing, error) {
		if last := t.backupList.Load(); last != nil {
			return t.backups.Update(ctx, *last)
		}
		return t.backups.List(ctx)
	})
	if err == nil {
		t.noteBackups(ctx)
		t.noteWrong(ctx)
	}
	return err
}

// noteWrong stores what the last listing adds to the reasons to distrust servers. It removes the ended ones once
// nothing from their time can be restored.
func (t *term) noteWrong(ctx context.Context) {
	st, settings := t.Stream.Status(), t.Stream.Settings()
	if !t.listed.Load() {
		return
	}
	l, now := *t.backupList.Load(), time.Now()
	in := backups.Binlog{Source: sourceOf(st), Drifts: backups.ParseDrifts(settings.Values[formats.DriftsKey])}
	in.Head, _ = t.Archive.Split()
	in.Wrong = distrust.Read(settings.Values).Stamp(now).Follow(settings.Values, now)
	drifts, wrong := in.Learn(l, distrust.Servers(settings.Values), now)
	if len(in.Head) > 0 && len(l.Damaged) == 0 && !t.Archive.Unread() {
		oldest := in.Head[0].Created // a snapshot needs only the binlog
		for _, b := range l.Backups {
			if from := b.Copy().From; from.Before(oldest) {
				oldest = from
			}
		}
		wrong = wrong.Expire(oldest)
		drifts = slices.DeleteFunc(drifts, func(d backups.Drift) bool { return !d.Open() && d.Until.Before(oldest) })
	}
	values := distrust.Changes(settings.Values, wrong.Encode(now), st.Node.Format)
	if !slices.Equal(drifts, in.Drifts) {
		values[formats.DriftsKey] = meta.Encode(append(backups.Drifts{}, drifts...))
	}
	if len(values) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(meta.Automatic(ctx), backupsEvery)
	defer cancel()
	if err := t.Stream.ChangeSettings(ctx, settings.Revision, values); err != nil { // the next listing tries again
		t.Log.Debug("cannot store which servers have failed a backup test", "error", err)
	}
}

func sourceOf(st stream.Status) archive.Source {
	return archive.Source{UUID: st.Source.UUID, ServerID: st.Source.ServerID, Version: st.Source.Version}
}

func (t *term) readBackups(ctx context.Context, list func(context.Context) (backups.Listing, error)) error {
	t.listing.Lock() // an earlier listing must not replace a later one
	defer t.listing.Unlock()
	l, err := list(ctx)
	if err != nil {
		return fmt.Errorf("%w. No binlog expires until this node can read backups/, because a backup may need it", err)
	}
	t.backupList.Store(&l)
	return nil
}

// keepMark stores the marks of the backups again if cluster/ has lost them. Without them, a leader that cannot
// list backups/ would remove their binlog, and so would an older release.
func (t *term) keepMark(ctx context.Context) error {
	if l := t.backupList.Load(); l == nil || len(l.Backups) == 0 {
		return nil
	}
	if had, err := t.Archive.HadBackups(ctx); had || err != nil {
		return err
	}
	return t.Archive.MarkBackups(ctx)
}

// inventory compares the last listing of the backups with the binlog. It returns false until this
// leader has listed both. ids are the keys that can read. The caller holds the lock.
func (u *Uploader) inventory(st stream.Status, ids []string) (backups.Inventory, bool) {
	l := u.backupList.Load()
	if l == nil || !u.listed.Load() {
		return backups.Inventory{}, false
	}
	in := backups.Binlog{
		Histories: st.Histories, Imports: st.Imports, Imported: st.Imported, Executed: st.Executed, Keys: ids,
	}
	if len(l.Backups) > 0 {
		in.Version, in.Needs = st.Source.Version, backups.ParseNeeds(u.Stream.Settings().Values[formats.NeedsKey])
		in.Stops = backups.ParseStops(u.Stream.Settings().Values[formats.StopsKey])
		in.Source, in.Drifts = sourceOf(st), backups.ParseDrifts(u.Stream.Settings().Values[formats.DriftsKey])
		in.Wrong = distrust.Read(u.Stream.Settings().Values)
		in.Head, in.Open = u.Archive.Split()
		all, recent := u.summarize(in.Head, in.Open, st.Files, ids)
		in.Unusable = inspect.Unusable(u.gaps(recent, st.Files), all.locked.Newest, u.Archive.Audited().Lacks)
		in.Cold, in.Open = u.Archive.Audited().Cold, slices.Clone(in.Open)
		for i, f := range in.Open { // no range begins before the first file
			in.Open[i].Created = created(f, st.Files)
		}
	}
	v := l.Judge(in)
	v.Overdue, v.Gone = u.Overdue(), u.seenIn(u.Stream.Settings()).Gone
	return v, true
}

// plan applies a policy to the last listing.
func (t *term) plan(p backups.Policy) backups.Plan {
	plan, _ := t.planner()
	return plan(p)
}

// planner returns a function that applies policies to the last listing. listed is that of inventory.
func (u *Uploader) planner() (plan func(backups.Policy) backups.Plan, listed bool) {
	nodes, _ := u.nodes()
	st, ids := u.Stream.Status(), readingKeys(u.recipientsIn(u.Stream.Settings()), nodes)
	u.mu.Lock()
	v, listed := u.inventory(st, ids)
	u.mu.Unlock()
	head, _ := u.Archive.Split()
	return func(p backups.Policy) backups.Plan { return v.Plan(p, head) }, listed
}

// removeBackups removes the backups that have expired, and the remains of interrupted ones. It returns
// the binlog files that can go then. Each decision rests on a new listing.
func (t *term) removeBackups(ctx context.Context, r archive.Retention) ([]archive.File, error) {
	now := t.Stream.Status().Now
	policy := backups.Policy{Retention: r, Now: now, StoreNow: now}
	if p := t.plan(policy); len(p.Backups)+len(p.Remains)+len(p.Files)+len(p.Failures) == 0 {
		return nil, nil
	}
	activity, err := t.Archive.Activity(ctx)
	if err != nil {
		return nil, err
	}
	policy.StoreNow = activity.Last
	for removed := map[string]bool{}; t.retention() == r; {
		if err := t.listBackups(ctx); err != nil {
			return nil, err
		}
		p := t.plan(policy)
		for _, id := range p.Failures {
			if err := t.backups.RemoveFailure(ctx, id); err != nil {
				return nil, err
			}
		}
		ids := slices.Concat(p.Backups, p.Remains)
		if len(ids) == 0 {
			return p.Files, nil
		}
		if removed[ids[0]] { // the store's listing is behind
			break
		}
		err := t.backups.Remove(ctx, ids[0])
		if errors.Is(err, backups.ErrPinned) {
			break
		}
		if err != nil {
			return nil, err
		}
		removed[ids[0]] = true
		t.Log.Info("removed a backup from the archive", "backup", ids[0], "finished", len(p.Backups) > 0)
	}
	return nil, nil
}
