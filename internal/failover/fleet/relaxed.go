package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
)

// This file keeps roster.Relaxed. The record and the server's binlog files together show each crash, so a judgement
// does not depend on who was watching. Storing the result only protects it from a purge.

// Syncs keeps the records of servers that do not sync each commit, and makes these servers durable again.
type Syncs struct {
	fleet *Fleet
	*syncsState
}

type syncsState struct {
	durable byServer[durable]
	hung    byServer[time.Time] // when noteRelaxed has last timed out
}

// untracked returns why the cluster keeps no record of a server's relaxed syncs, or "".
func (y Syncs) untracked(st instance.State) string {
	switch {
	case st.Variables["log_bin"] == "OFF":
		return "the server has no binlog"
	case st.Variables["wsrep_on"] == "ON":
		return "it leaves the recovery of a member to Galera"
	case st.MariaDB() && len(y.fleet.Now().WithUUID(st.UUID)) > 1:
		return "another managed server has the same server_id"
	}
	return ""
}

// afterRestarts returns a record with what has happened to its server since, and the start of the present process.
func afterRestarts(ctx context.Context, c mysqlctl.Conn, x roster.Relaxed) (roster.Relaxed, int64, error) {
	started, err := c.StartTime(ctx)
	if err != nil {
		return x, 0, err
	}
	rebuilt, err := hasCopy(ctx, c, x.Rebuild, started)
	if err != nil {
		return x, 0, err
	}
	if x.CopyStarted != started {
		x.Rebuild = roster.Rebuild{}
	}
	if rebuilt { // it can have crashed after the copy
		x.Crash, x.File = health.RelaxedCrash{}, ""
	}
	if x.Started == 0 || x.Started == started {
		return x, started, nil
	}
	switch end, err := c.EndSince(ctx, x.File); {
	case err != nil:
		return x, 0, fmt.Errorf("it has restarted with relaxed syncs; look for a normal stop in its binlog: %w", err)
	case end == mysqlctl.EndStop, end == mysqlctl.EndOpen && rebuilt:
	default:
		x.Crash = crashOf(x, end != mysqlctl.EndCrash)
	}
	x.Started, x.File, x.Own = 0, "", false
	return x, started, nil
}

// crashOf returns the crash of the process in a record.
func crashOf(x roster.Relaxed, unproven bool) health.RelaxedCrash {
	crash := health.RelaxedCrash{ID: fmt.Sprint(x.UUID, "@", x.Started), Unproven: unproven}
	if x.ByKingbus() {
		crash.ID += health.OwnCrash
	}
	return crash
}

// relaxedCrash returns Observed.Relaxed. It asks the server only if there is a record.
func (r Reader) relaxedCrash(ctx context.Context, s mysqlctl.Server, uuid string) (health.RelaxedCrash, error) {
	x := r.fleet.Now().Relaxed(uuid)
	if !x.Exists() {
		return x.Crash, nil
	}
	err := r.On(ctx, s, func(c mysqlctl.Conn) (err error) {
		x, _, err = afterRestarts(ctx, c, x)
		return err
	})
	return x.Crash, err
}

// NoteRestarts stores what has happened to a server with a record, and returns its crash.
func (y Syncs) NoteRestarts(ctx context.Context, c mysqlctl.Conn, s mysqlctl.Server) (health.RelaxedCrash, error) {
	x := y.fleet.Now().Relaxed(s.UUID)
	if !x.Exists() {
		return x.Crash, nil
	}
	if next, _, err := afterRestarts(ctx, c, x); err != nil || next == x {
		return x.Crash, err
	}
	err := y.noteRelaxed(ctx, c, s, nil)
	return y.fleet.Now().Relaxed(s.UUID).Crash, err
}

// AroundReset calls a function that removes the binlog files of a server. It saves what they show before that, and
// records the new file afterwards.
func (y Syncs) AroundReset(ctx context.Context, s mysqlctl.Server, reset func() error) error {
	if !y.fleet.Now().Relaxed(s.UUID).Exists() {
		return reset()
	}
	note := func(c mysqlctl.Conn) error { return y.noteRelaxed(ctx, c, s, nil) }
	if err := y.fleet.Dial.On(ctx, s, note); err != nil {
		return err
	}
	defer func() { _ = y.fleet.Dial.On(ctx, s, note) }() // the next survey tries again
	return reset()
}

// noteRelaxed updates the record of a server. copied is nil, or has the transactions of a rebuild that begins.
// A connection ends with its process, so no restart comes between the statements.
func (y Syncs) noteRelaxed(ctx context.Context, c mysqlctl.Conn, s mysqlctl.Server, copied *gtid.Set) error {
	before := y.fleet.Now()
	st, err := instance.Need(ctx, c, instance.Settings|instance.GTIDs)
	old := before.Relaxed(st.UUID)
	own := before.SkipsSyncs(st.UUID) || y.fleet.Now().SkipsSyncs(st.UUID)
	relaxed := health.Relaxed(st) && !own && y.untracked(st) == ""
	if err != nil || !relaxed && !old.Exists() {
		return err
	}
	x, started, err := afterRestarts(ctx, c, old)
	if err != nil {
		return err
	}
	link := StoredIn(y.fleet.Stream.Status())
	switch synced := y.synced(s, st, started); {
	case !relaxed && !x.Own && (synced || x.Started == 0):
		x.Started, x.File = 0, ""
	case x.Started == 0 || link.UUID != st.UUID || link.File != x.File: // at the source, this can wait for a commit
		end, err := instance.BinlogEnd(ctx, c, st.Version)
		if err != nil {
			return err
		}
		x.Started, x.File = started, end.File
	}
	if copied != nil && x.CopyStarted == 0 { // otherwise, the copy may be running
		x.Copy, x.CopyStarted = copied.Line(), started
		if x.CopyFiles, err = c.FilesSinceCopy(ctx, *copied); err != nil {
			return err
		}
	}
	if x == old {
		return nil
	}
	if err := y.fleet.Store.SwapRelaxed(ctx, s.Name, old, x); !errors.Is(err, roster.ErrChanged) {
		return err
	}
	return y.noteRelaxed(ctx, c, s, copied) // another node was quicker
}

// noteAllRelaxed calls noteRelaxed for the servers that need it. A later call repeats what fails.
func (y Syncs) noteAllRelaxed(ctx context.Context, r Reader, list []Listed) {
	ctx, cancel := context.WithTimeout(ctx, CheckTime)
	defer cancel()
	each(list, func(l *Listed) {
		hung := r.regular && time.Since(y.hung.get(l.Server)) < time.Minute // each query that hangs keeps a connection
		relaxed := health.Relaxed(l.state) && y.untracked(l.state) == ""
		if l.err != nil || hung || !relaxed && !y.fleet.Now().Relaxed(l.state.UUID).Exists() {
			return
		}
		err := r.On(ctx, l.login, func(c mysqlctl.Conn) error { return y.noteRelaxed(ctx, c, l.login, nil) })
		if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			y.hung.set(l.login, time.Now())
		}
	})
}

// durable is the first look at which a process had no relaxed syncs any more.
type durable struct {
	started  int64
	at       time.Time
	executed gtid.Set
}

// writeBackTime is twice the time for which Linux keeps written pages only in memory by default.
const writeBackTime = time.Minute

// synced reports whether the commits from a time with relaxed syncs have reached the disk. Restoring the values syncs
// nothing. But InnoDB syncs regularly, and the next commit or the kernel syncs the binlog.
func (y Syncs) synced(s mysqlctl.Server, st instance.State, started int64) bool {
	first := y.durable.get(s)
	switch {
	case health.Relaxed(st):
		y.durable.set(s, durable{})
		return false
	case first.started != started:
		y.durable.set(s, durable{started, time.Now(), st.Executed})
		return false
	}
	seconds, _ := strconv.Atoi(st.Variables["innodb_flush_log_at_timeout"]) // 1 is the default
	wait := 2 * time.Duration(cmp.Or(seconds, 1)) * time.Second
	if st.Executed.Equal(first.executed) {
		wait = max(wait, writeBackTime)
	}
	if time.Since(first.at) < wait {
		return false
	}
	y.durable.set(s, durable{})
	return true
}
