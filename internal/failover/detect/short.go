package detect

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/scan"
)

// With kingbus_source_syncs = innodb, a source can return from a power loss without the end of its binlog, before a
// failover has begun. A restored snapshot looks the same, and a failover would undo that restore. So the leader
// replaces such a source only if all of this holds:
//
//   - The roster says that the last process which kingbus has followed skipped the sync, and has crashed.
//   - No node has seen a shutdown, and nobody has made the server writable.
//   - The first commit that the server lacks came at most shortWindow before the server vanished. Its GTIDs do not
//     show that, because a snapshot can be rolled forward, also with an empty transaction in place of a mistake. So a
//     commit also counts as missing if it is not at its place in the server's binlog.
//
// Each input is stored, or comes from the server, because the nodes may have lost power, too. The last stored commit
// shows until when a busy source has lived. For an idle one, the leader stores roster.Heard. Without that, the
// restore of a snapshot from just before the last commit would count as a power loss, even hours later.

const (
	// shortWindow is twice the time for which Linux keeps written pages only in memory by default.
	shortWindow = time.Minute
	// heardEvery is how long a source must be idle until the leader stores roster.Heard again. So a source has
	// vanished at most heardSlack after its last stored sign of life.
	heardEvery = 4 * time.Second
	heardSlack = heardEvery + time.Second
)

// noteHeard runs on the leader. It keeps roster.Heard, and stores nothing for a busy source, or for one that has been
// idle for longer than shortWindow.
func (m *Monitor) noteHeard(ctx context.Context) {
	var began, committed time.Time // by the source's clock
	transactions := m.fleet.Stream.Status().Transactions
	for notify.Pause(ctx, notify.Next(time.Second)) {
		source, _ := m.fleet.LastSource()
		seen, st, link := m.fleet.Now(), m.fleet.Stream.Status(), m.fleet.Host.Link() // the link comes after the crash
		x, now := seen.Relaxed(source.UUID), st.Now.Add(time.Duration(st.Source.ClockAhead)*time.Second)
		if st.Transactions != transactions {
			transactions, committed = st.Transactions, now
		}
		if !x.ByKingbus() || link.Since.IsZero() || link.Silent() {
			began = time.Time{}
			continue
		}
		if began.IsZero() {
			began = now
		}
		old := seen.Source.Heard(source.UUID)
		idle := now.Sub(committed).Abs() >= heardEvery && now.Sub(old.At).Abs() >= heardEvery
		matters := old.At.Sub(committed) <= shortWindow || old.At.Before(began)
		if old.After == x.Crash.ID && (!x.Own || !idle || !matters) {
			continue
		}
		next := roster.Heard{UUID: source.UUID, At: now.UTC(), After: x.Crash.ID}
		if err := m.fleet.Store.Replace(ctx, seen, roster.HeardKey, meta.Encode(next)); err != nil {
			m.cfg.Log.Debug("cannot store that the source is alive", "error", err)
		}
	}
}

// replaceShort runs on the leader. It begins the failover of a source that has lost the end of its binlog. It does
// not wait for kingbus_failover_delay, because that source is back already.
func (m *Monitor) replaceShort(ctx context.Context) {
	var source mysqlctl.Server
	set := func(short bool, doubt string) {
		m.shortDoubt.Store(&doubt)
		if short || m.seen(source.UUID).Short {
			m.update(source.UUID, func(r *watchReport) { r.Short = short })
		}
	}
	defer set(false, "")
	for notify.Pause(ctx, notify.Next(time.Second)) {
		source, _ = m.fleet.LastSource()
		if !m.fleet.Host.Link().Short || !m.fleet.Now().Relaxed(source.UUID).ByKingbus() {
			set(false, "")
			continue
		}
		if err := m.lostPower(ctx, source); err != nil {
			set(false, err.Error())
			continue
		}
		set(true, "")
		last, err := m.fleet.Now().Unattended() // the Runner logs the error
		if err != nil || !MayFailOver(last, time.Now()) || m.Facts().Candidate == "" || m.Objection() != nil {
			continue
		}
		want := roster.Switch{Failover: true, Automatic: true, Seconds: roster.FailoverTime.Seconds()}
		if _, err := m.fleet.Store.Begin(ctx, want, time.Now()); err != nil {
			m.cfg.Log.Error("the source has lost the end of its binlog, but no failover can begin", "error", err)
			continue
		}
		m.cfg.Log.Warn("the source has lost the end of its binlog; starting a failover", "server", source.Name)
	}
}

// lostPower returns nil if a power loss explains the short binlog of the source. Otherwise, it returns the doubt.
func (m *Monitor) lostPower(ctx context.Context, source mysqlctl.Server) error {
	ctx, cancel := context.WithTimeout(ctx, fleet.SlowTime)
	defer cancel()
	st, err := stateOf(ctx, m.fleet, source)
	if err == nil && m.fleet.Now().Relaxed(source.UUID).Own {
		err = m.fleet.Dial.On(ctx, source, func(c mysqlctl.Conn) error {
			_, err := m.fleet.Syncs().NoteRestarts(ctx, c, source)
			return err
		})
	}
	if err != nil {
		return fmt.Errorf("it cannot read the state of the source: %w", err)
	}
	now, f, cut := m.fleet.Now(), m.Facts(), m.fleet.Host.Link().Cut
	crash, heard := now.Relaxed(source.UUID).Crash, now.Source.Heard(source.UUID)
	switch {
	case f.Ending == verdict.EndShutdown, f.Ending == verdict.EndRead:
		return errors.New("the source was stopped normally")
	case f.Unwatched:
		return errors.New("no node has watched the source while kingbus was down")
	case !crash.Own() || heard.After == crash.ID:
		return errors.New("it has not seen that the source has crashed while it skipped the sync")
	case !st.ReadOnly:
		return errors.New("somebody has made the source writable")
	case cut == 0: // a server syncs the beginning of each file
		return errors.New("the source lacks a whole binlog file")
	}
	var first, last time.Time
	inPlace, err := m.fleet.BeforeEnd(ctx, cut)
	if err == nil {
		first, last, err = m.missingCommits(ctx, inPlace.Intersect(st.Executed))
	}
	switch {
	case err != nil:
		return fmt.Errorf("it cannot read the commits that the source lacks: %w", err)
	case first.IsZero(): // its binlog has lost no commit
		return nil
	case max(last.Sub(first), heard.At.Sub(first))+heardSlack > shortWindow:
		return fmt.Errorf("the source lacks commits since %s UTC, which is too long before it vanished",
			first.UTC().Format(time.DateTime))
	}
	return nil
}

// missingCommits returns the times of the first stored commit that a set lacks, and of the last stored commit. Both
// are zero if it lacks none.
func (m *Monitor) missingCommits(ctx context.Context, has gtid.Set) (first, last time.Time, err error) {
	timeAfter := func(set gtid.Set) (at time.Time, err error) {
		err = m.fleet.Binlog(ctx, set, func(t *scan.Transaction, _ *scan.Statement) bool {
			at = t.Time
			return false
		})
		if err == nil && at.IsZero() {
			err = errors.New("the binlog does not have their time")
		}
		return at, err
	}
	stored := m.fleet.Stream.Status().Executed
	missing := stored.Subtract(has)
	if missing.IsEmpty() {
		return first, last, nil
	}
	if first, err = timeAfter(has.Intersect(stored)); err != nil {
		return first, last, err
	}
	for _, sid := range missing.SIDs() { // each tag has a series of its own
		var one gtid.Set
		one.Add(stored.Last(sid))
		at, err := timeAfter(stored.Subtract(one))
		if err != nil {
			return first, last, err
		}
		if at.After(last) {
			last = at
		}
	}
	return first, last, nil
}
