package rejoin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/storage/stream"
)

// move is one change of a server's channel to kingbus.
type move struct {
	c   mysqlctl.Conn
	now func() stream.Status
	// account creates the login of the server at the nodes.
	account func(context.Context, string) (mysqlctl.Replication, error)
	// tried is how the server has connected in a trial, or nil.
	tried *mysqlctl.Replication
}

const moveParts = instance.Role | instance.GTIDs | instance.Channels

// rehearse finds the obstacles of another server's replica before it becomes read-only. It leaves out a server
// that may need a rebuild, which begins with that step.
func (m *move) rehearse(ctx context.Context, name string) error {
	st, err := instance.Need(ctx, m.c, moveParts)
	now := m.now()
	if err == nil && st.Channel.Foreign() && st.UUID != mysqlctl.UUIDOf(now.Source) && !wasSource(st, now) &&
		st.Errant(now.WithImported()).IsEmpty() && !fleet.NeedsCopy(now, st.Executed) {
		_, err = m.how(ctx, name)
	}
	return err
}

// wasSource reports whether a server is a former source that still has its transactions. Its channel can be a
// leftover from before that time.
func wasSource(st instance.State, now stream.Status) bool {
	if st.MariaDB() {
		return !mysqlctl.ResumeAt(st, mysqlctl.Replication{Stored: now.Executed}).Equal(st.Applied)
	}
	own := func(sid gtid.SID) bool { return sid.UUID.String() == st.UUID }
	return slices.Contains(now.Followed, st.UUID) && !slices.ContainsFunc(st.Lacks(now.Executed).SIDs(), own)
}

// how is the argument of mysqlctl.Conn.Attach. It returns mysqlctl.ErrNotMoved if the server could apply
// transactions twice, or would exchange its source for one that it cannot reach.
func (m *move) how(ctx context.Context, name string) (from mysqlctl.Replication, err error) {
	if m.tried != nil {
		return *m.tried, nil
	}
	now := m.now()
	st, err := instance.Need(ctx, m.c, moveParts)
	if err != nil {
		return from, err
	}
	at := health.Mark{UUID: now.Source.UUID, Executed: now.Executed, End: now.SourceEnd}
	found := health.OfPosition(st, at)
	if wasSource(st, now) && !found.Contains(health.GTIDHoles) && (st.MariaDB() || found != nil) {
		return m.account(ctx, name) // it continues after its own binlog, and not at the position of its channel
	}
	if err := found.Refusal(); err != nil && !fleet.NeedsCopy(now, st.Executed) {
		return from, fmt.Errorf("%w: %w", mysqlctl.ErrNotMoved, err)
	}
	if from, err = m.account(ctx, name); err != nil || !st.Channel.Foreign() {
		return from, err
	}
	if from, err = m.c.Try(ctx, st, from); err == nil {
		m.tried = &from
	}
	return from, err
}

// shutReplica makes a server read-only, unless it is the source. It returns the state with all its commits.
func (j *Rejoiner) shutReplica(
	ctx context.Context, c mysqlctl.Conn, s mysqlctl.Server, allowed func(context.Context) error,
) (instance.State, error) {
	source := func() string { return mysqlctl.UUIDOf(j.fleet.Stream.Status().Source) }
	st, err := Fence(ctx, j.fleet, c, s, fleet.NotSource(allowed, source)) // from here on, no client may write
	if err == nil {
		err = allowed(ctx)
	}
	if err == nil && st.SemiSync { // commits that still wait belong to the surplus
		if err = c.SemiSyncOff(ctx, allowed); err == nil {
			st, err = c.State(ctx)
		}
	}
	if err == nil {
		// The server may have transactions from a node that is ahead of this one.
		err = allowed(ctx)
	}
	return st, err
}

// Connect gives the new server of a switch a channel to kingbus. With here, it begins at this node.
func (j *Rejoiner) Connect(
	ctx context.Context, c mysqlctl.Conn, name string, here bool, allowed func(context.Context) error,
) error {
	account := func(ctx context.Context, name string) (mysqlctl.Replication, error) {
		from, err := j.replication(ctx, name)
		if here {
			from = from.Nearest()
		}
		return from, err
	}
	channel := move{c: c, now: j.fleet.Stream.Status, account: account}
	return c.Attach(ctx, name, allowed, channel.how)
}

// replication is Host.Attach with what the cluster knows about the server.
func (j *Rejoiner) replication(ctx context.Context, name string) (mysqlctl.Replication, error) {
	from, err := j.fleet.Host.Attach(ctx, name)
	from.Stored = j.fleet.Stream.Status().Executed
	record := j.fleet.Now().Of(name)
	from.Delay, from.Options = record.Delay, slices.Clone(record.Options)
	return from, cmp.Or(err, record.OptionsErr)
}
