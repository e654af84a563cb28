package fleet

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
)

// This file begins and ends the state of kingbus_source_syncs = innodb. roster.Relaxed.Own is its record. The record
// comes before the statement, and ends after a rotation, so it covers each commit that was not synced. Package
// binlogsync decides when the state holds.

// SkipBinlogSync lets the source skip the sync of its binlog, unless the settings have changed since a revision.
func (y Syncs) SkipBinlogSync(ctx context.Context, source mysqlctl.Server, revision uint64) error {
	return y.fleet.Dial.On(ctx, source, func(c mysqlctl.Conn) error {
		return c.SkipBinlogSync(ctx, source.UUID, func(started int64, file string) error {
			x := roster.Relaxed{UUID: source.UUID, Started: started, File: file}
			return y.fleet.Store.AddOwnRelaxed(ctx, revision, x)
		})
	})
}

// SyncBinlog makes a server durable again after SkipBinlogSync, and ends its record. After a restart, it stores how
// the process has ended instead. It waits for the commits that wait for semi-sync.
//
// A connection ends with its process, so no restart comes between the statements. A later record has a later file
// because of the rotation, so a caller that was delayed cannot remove it.
func (y Syncs) SyncBinlog(ctx context.Context, c mysqlctl.Conn, s mysqlctl.Server) error {
	old, runs, err := y.ownProcess(ctx, c, s)
	if err != nil || !runs {
		return err
	}
	if err := c.SyncBinlog(ctx); err != nil {
		return err
	}
	if err := c.Rotate(ctx); err != nil {
		return err
	}
	st, err := instance.Need(ctx, c, instance.Settings)
	if err != nil {
		return err
	}
	next := old
	next.Own = false
	if !health.Relaxed(st) { // otherwise, the record goes on for the values of an operator
		next.Started, next.File = 0, ""
	}
	if err := y.fleet.Store.SwapRelaxed(ctx, s.Name, old, next); !errors.Is(err, roster.ErrChanged) {
		return err
	}
	return y.SyncBinlog(ctx, c, s) // another node was quicker, and there may be a newer record
}

// SyncBinlogNow is SyncBinlog with a login, which only a server with a record gets.
func (y Syncs) SyncBinlogNow(ctx context.Context, s mysqlctl.Server) error {
	if !y.fleet.Now().Relaxed(s.UUID).Own {
		return nil
	}
	return y.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) error { return y.SyncBinlog(ctx, c, s) })
}

// SyncLaterCommits is the part of SyncBinlog that waits for no commit. The record of a running process stays.
func (y Syncs) SyncLaterCommits(ctx context.Context, s mysqlctl.Server) error {
	return y.fleet.Polling().On(ctx, s, func(c mysqlctl.Conn) error {
		if _, runs, err := y.ownProcess(ctx, c, s); err != nil || !runs {
			return err
		}
		return c.SyncBinlog(ctx)
	})
}

// ownProcess returns the record of a server, and whether SkipBinlogSync has changed its present process.
func (y Syncs) ownProcess(ctx context.Context, c mysqlctl.Conn, s mysqlctl.Server) (roster.Relaxed, bool, error) {
	x := y.fleet.Now().Relaxed(s.UUID)
	if !x.Own {
		return x, false, nil
	}
	if uuid, err := c.UUID(ctx); err != nil {
		return x, false, err
	} else if uuid != s.UUID { // an operator has replaced its data, so nothing shows how the process has ended
		gone := roster.Relaxed{UUID: x.UUID, Crash: crashOf(x, true)}
		return x, false, y.fleet.Store.SwapRelaxed(ctx, s.Name, x, gone)
	}
	started, err := c.StartTime(ctx)
	if err == nil && started != x.Started {
		_, err = y.NoteRestarts(ctx, c, s)
	}
	return x, err == nil && started == x.Started, err
}

// WholeServers counts the servers of a list that have all data and work, without the one with a name.
func WholeServers(list []Listed, without string) int {
	whole := map[string]bool{} // one server can have two names
	for _, l := range list {
		if l.Name != without && l.err == nil && (l.Source || l.state.Replicating) &&
			len(l.Findings.With(health.BlocksCopy|health.Doubt)) == 0 && len(l.state.Channel.Filters()) == 0 {
			whole[l.state.UUID] = true
		}
	}
	return len(whole)
}

// NoRedundancy is why kingbus does not replace the data of a server by itself.
const NoRedundancy = "the cluster has neither a tested backup nor a third server that works"

// SyncsSurvey looks at the servers for kingbus_source_syncs. It is not safe for concurrent use.
type SyncsSurvey struct {
	Fleet *Fleet
	// tables has the schema of the source, which is costly to read. It is valid until a time.
	tables instance.State
	until  time.Time
}

// Obstacle returns why a crash of the source might not end with a failover and a copy, or "". tested means that the
// cluster has a tested backup.
func (v *SyncsSurvey) Obstacle(ctx context.Context, source mysqlctl.Server, tested bool) string {
	f := v.Fleet
	list, _ := f.Poll(ctx) // the leader logs the error
	i := slices.IndexFunc(list, func(l Listed) bool { return l.Name == source.Name && l.Source })
	if i < 0 {
		return "kingbus cannot read the state of the source"
	}
	from := list[i]
	c, x := f.caseOf(&from), f.Now().Relaxed(source.UUID)
	if why := health.SyncsObstacle(c); why != "" {
		return source.Name + ": " + why
	}
	switch {
	case len(f.Now().Differences(source.UUID)) > 0:
		return "a comparison has found different rows, so kingbus would not rebuild " + source.Name + " by itself"
	case len(f.Now().Doubted(source, "").Suspect) > 0:
		return "some tables are suspect, so kingbus might not rebuild " + source.Name + " by itself"
	case x.Exists() && !x.Own:
		return source.Name + " has had relaxed syncs until a moment ago"
	case !slices.ContainsFunc(list, func(l Listed) bool { return !l.Source && v.replaces(ctx, l, from) }):
		return "no replica syncs each commit, and is ready for a failover and for a copy: see `kingbus server list`"
	case !tested && WholeServers(list, source.Name) < 2:
		return NoRedundancy
	}
	return v.inUse(ctx, source)
}

// replaces reports whether a replica could take over after a power loss of all machines, and then be copied.
func (v *SyncsSurvey) replaces(ctx context.Context, l, source Listed) bool {
	return l.err == nil && !l.stopping && len(l.Findings.With(health.Unfit|health.Doubt|health.Avoid)) == 0 &&
		!health.Relaxed(l.state) && !v.Fleet.Now().Relaxed(l.state.UUID).Exists() &&
		v.Fleet.Polling().judgeDonor(ctx, &l, source) == nil
}

// inUse returns what in the use of the source prevents the setting, or "".
func (v *SyncsSurvey) inUse(ctx context.Context, source mysqlctl.Server) string {
	r := v.Fleet.Polling()
	var users []string
	err := r.On(ctx, source, func(c mysqlctl.Conn) (err error) {
		users, err = c.DirectReaders(ctx)
		return err
	})
	if began := time.Now(); err == nil && (began.After(v.until) || v.tables.UUID != source.UUID) {
		v.tables, err = r.Read(ctx, source, instance.Settings|instance.Privileges|instance.Schema)
		v.until = time.Now().Add(max(time.Minute, 100*time.Since(began)))
	}
	own := []string{v.Fleet.Host.Link().User, source.User}
	users = slices.DeleteFunc(users, func(user string) bool { return slices.Contains(own, user) })
	switch other := slices.Concat(v.tables.Schema.NonTransactional, v.tables.Schema.Memory); {
	case err != nil || !v.tables.Knows(instance.Schema):
		return "kingbus cannot read the tables and the sessions of the source"
	case len(other) > 0:
		return "CLONE would not copy " + other[0] + ", which is not an InnoDB table"
	case len(users) > 0:
		return "a crash could take transactions away that " + strings.Join(users, ", ") +
			" has read directly from the source: let such clients read from kingbus"
	}
	return ""
}
