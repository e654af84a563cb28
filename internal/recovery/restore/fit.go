package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
)

// The backups that kingbus makes have exact GTIDs and a known history. So this file judges them
// without a server.

// ErrUnarchived means that a copy has transactions that the binlog lacks. They are errant, or have not
// arrived yet.
var ErrUnarchived = errors.New("the archive lacks some of its transactions")

// Fit is the place of a copy in the binlog.
type Fit struct {
	History int
	// Position is the first boundary after all transactions of the copy.
	Position binlog.Position
	// Time is when the last transaction before it was committed, or zero if that is not known.
	Time time.Time
	// Next is when the first transaction after it was committed, or zero if there is none yet.
	Next time.Time
	// Executed has the transactions of the copy at Position.
	Executed gtid.Set
	// Exact is false if the copy lacks transactions before Position. It needs a replay then.
	Exact bool
}

// copyWith returns the state of a server that has a backup with these transactions.
func (r *Restorer) copyWith(set gtid.Set, how Options) (st looked) {
	st.how, st.Executed, st.maria = how, set, binlog.IsMariaDB(r.Binlog.Status().Source.Version)
	return st
}

// Fit finds the place of a copy in history n. 0 is the newest one, unless the GTIDs are ambiguous.
func (r *Restorer) Fit(ctx context.Context, set gtid.Set, n int) (Fit, error) {
	if err := r.supported(); err != nil {
		return Fit{}, err
	}
	end, err := r.latest(n)
	if errors.As(err, new(*Refusal)) {
		err = fmt.Errorf("%w: %w", ErrUnarchived, err)
	}
	if err != nil {
		return Fit{}, err
	}
	f, err := r.at(end).fit(ctx, r.copyWith(set, Options{History: n}))
	return f, r.explain(err)
}

func (r *Restorer) fit(ctx context.Context, st looked) (f Fit, err error) {
	now := r.Binlog.Status()
	f.History = cmp.Or(st.how.History, now.Histories.Current())
	if err := r.checkHistory(st); err != nil {
		return f, err
	}
	if foreign := st.Executed.Subtract(r.known()); !foreign.IsEmpty() {
		return f, fmt.Errorf("%w: %s", ErrUnarchived, brief(foreign))
	}
	if now.Histories.UpTo(f.History).Begin(withDeleted(st.Executed, now.Deleted)) < f.History {
		return f, refuse("make another copy when the server has caught up",
			"the copy lacks transactions from before history %d", f.History)
	}
	if err := r.available(ctx, st); err != nil {
		return f, err
	}
	place, err := r.Binlog.Find(ctx, stream.Target{Executed: st.Executed})
	if err != nil {
		return f, err
	}
	later := st.Executed.Subtract(r.whole(place).Executed).Subtract(now.Imports.GTIDs())
	if f.Exact = later.IsEmpty(); !f.Exact && st.maria { // see checkDomains
		return f, refuse("make another copy, at best of the source", "the position %s may be wrong for a domain: "+
			"it lacks the transaction at %s, but has later ones", brief(st.Executed), place.Position)
	}
	f.Executed = st.Executed.Clone()
	if !f.Exact {
		if place, err = r.after(ctx, place.Position, later); err != nil {
			return f, err
		}
		f.Executed.AddSet(place.Executed)
	}
	f.Position, f.Time = place.Position, place.Time
	err = r.scan(ctx, f.Position, func(_ binlog.Position, t Transaction) bool {
		f.Next = t.Committed
		return false
	})
	return f, err
}

// after returns the first place after the transactions of a set, which all follow a boundary.
func (r *Restorer) after(ctx context.Context, from binlog.Position, set gtid.Set) (stream.Place, error) {
	end, left := r.Binlog.Status().End, set.Count()
	err := r.scan(ctx, from, func(at binlog.Position, t Transaction) bool {
		if left == 0 {
			end = at
			return false
		}
		if set.Contains(t.id) {
			left--
		}
		return true
	})
	if err != nil {
		return stream.Place{}, err
	}
	return r.Binlog.Find(ctx, stream.Target{Position: end})
}

// Goal is a moment that was found in the binlog.
type Goal struct {
	// History is that of the moment.
	History int

	r     *Restorer
	place stream.Place
	skip  gtid.Set
	plan  Plan // what is the same for all backups
}

// Locate finds a moment.
func (r *Restorer) Locate(ctx context.Context, to Moment) (g Goal, err error) {
	if err := r.supported(); err != nil {
		return g, err
	}
	now := r.Binlog.Status()
	if g.place, err = r.locate(ctx, to, &g.plan); err != nil {
		return g, r.explain(err)
	}
	g.r, g.History, g.skip = r.at(g.place.Position), now.Histories.Of(g.place.Position.File), to.Skip
	g.plan.Doubt("skip", skipWarnings(g.skip)...)
	g.plan.Doubt("time", fractionWarnings(now, to, g.place.Time)...)
	g.plan.doubtEnd(r.Ending)
	nothing := r.copyWith(gtid.Set{}, Options{Skip: g.skip})
	if nothing.maria && !g.skip.IsEmpty() {
		return g, refuse("restore with --before-gtid, and continue on that server: see docs/own-backups.md#mariadb",
			"--skip-gtid needs MySQL's GTIDs")
	}
	return g, g.r.checkSkip(ctx, nothing, g.place)
}

// From returns the plan for a backup with a GTID set of history n, or a *Refusal if no replay leads from
// that backup to the moment.
func (g Goal) From(ctx context.Context, set gtid.Set, n int) (Plan, error) {
	r, p := g.r, g.plan
	if n < 1 || n > g.History {
		return p, refuse("use an older backup", "the backup is from history %d, and the moment is in history %d", n,
			g.History)
	}
	// The GTIDs alone cannot show this if the later history has reused them.
	if held := history.Holds(set, r.Binlog.Status().Histories.UpTo(g.History).AbandonedAfter(n)); !held.IsEmpty() {
		return p, refuse("use another backup", "the backup has transactions of history %d that were abandoned: %s", n,
			brief(held))
	}
	st := r.copyWith(set, Options{History: g.History, Skip: g.skip})
	err := r.checkHistory(st)
	if err == nil {
		err = r.checkSkip(ctx, st, g.place)
	}
	if err == nil {
		g.place, err = r.planDeleted(ctx, st, g.place, &p)
	}
	if more := set.Subtract(g.place.Executed).Subtract(r.importsUpTo(g.place).GTIDs()); err == nil && !more.IsEmpty() {
		err = refuse("use an older backup, or a later moment", "%w: it already has %s", ErrNewer, brief(more))
	}
	if err == nil && st.left(g.place) > 0 {
		err = r.reaches(ctx, st, g.place)
	}
	if err != nil {
		return p, r.explain(err)
	}
	p.Executed, p.Left = set, st.left(g.place)-r.leftOut(st).Count()
	p.Doubt("import", importWarnings(r.importsUpTo(g.place), set, g.place.Executed.Subtract(set))...)
	p.Doubt("gap", r.gapWarnings(set, g.place)...)
	return p, nil
}

// ErrNewer means that a backup has transactions from after the moment.
var ErrNewer = errors.New("the backup is newer than this moment")

// ErrIncomplete means that the archive has lost a file that a replay needs.
var ErrIncomplete = errors.New("the archive is incomplete")
