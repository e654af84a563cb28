package rejoin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
)

// Rejoiner makes managed servers replicas of kingbus: as they are, after a rewind, or after a rebuild. It works on
// any node.
type Rejoiner struct {
	fleet    *fleet.Fleet
	rewinder Rewinder
	archive  Archive
}

// NewRejoiner returns a Rejoiner.
func NewRejoiner(f *fleet.Fleet, r Rewinder, a Archive) *Rejoiner { return &Rejoiner{f, r, a} }

// Attach makes a managed server a replica of kingbus, for example the old source. It catches up
// first, because this node may not know the present source yet.
func (j *Rejoiner) Attach(ctx context.Context, name string) error {
	err := j.attach(ctx, name)
	if err == nil || errors.Is(err, ErrSurplus) || errors.Is(err, roster.ErrNeedsCopy) ||
		errors.Is(err, mysqlctl.ErrNotReceiving) {
		j.awaitFenced(ctx, name)
	}
	if err == nil {
		err = errors.Join(j.putDelay(ctx, name, 0), j.fleet.Store.Attend(ctx))
	}
	return err
}

// fenceWait limits how long Attach waits for the leader, which may not reach the server.
const fenceWait = 5 * time.Second

// awaitFenced waits until the leader has fenced a lost source that answers again. A later fence would end the
// connections of the operator's next step.
func (j *Rejoiner) awaitFenced(ctx context.Context, name string) {
	ctx, cancel := context.WithTimeout(ctx, fenceWait)
	defer cancel()
	var err error
	for now := j.fleet.Now(); err == nil && now.Of(name).Unfenced; {
		now, err = j.fleet.Store.Await(ctx, now.Revision)
	}
}

func (j *Rejoiner) attach(ctx context.Context, name string) error {
	s, err := j.fleet.IdleReplica(ctx, name)
	if err == nil {
		err = j.awaitLeader(ctx, s)
	}
	if err == nil {
		err = j.liftBar(ctx, s)
	}
	if err != nil {
		return err
	}
	if err := j.fleet.Now().Barred(s); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	j.noteCrash(ctx, s)
	seen := j.fleet.Now()
	if err := j.checkGuarded(ctx, s); err != nil {
		return err
	}
	if err := j.AttachServer(ctx, s, true, j.mayChange(name)); err != nil {
		return err
	}
	if _, former := j.fleet.Now().Former(name); !former {
		return nil
	}
	// The fence may have changed the record. A newer one would come from a newer switch.
	sameSwitch := func(now *roster.Roster) bool { return now.Same(seen, roster.SwitchKey) }
	return j.fleet.Store.PutIf(ctx, roster.FormerPrefix+name, nil, sameSwitch)
}

// checkGuarded refuses a server that kingbus can only follow. It must not become read-only, because the next steps
// would fail.
func (j *Rejoiner) checkGuarded(ctx context.Context, s mysqlctl.Server) error {
	if s.Unguarded == "" {
		return nil
	}
	return j.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) error {
		why, err := c.Unguarded(ctx)
		if err == nil && why != "" {
			err = errors.New("kingbus can only follow it: " + why)
		}
		return err
	})
}

// ErrRejoining is returned while the leader makes a server a replica by itself.
var ErrRejoining = errors.New("kingbus is making it a replica by itself")

// rejoinWait limits how long a request waits for the leader's own work on a server.
const rejoinWait = 6 * time.Second

// awaitLeader waits until the leader has rejoined a server, or has left it to an operator. Two rejoins at once would
// each replace the password of the other. A server that the leader cannot fence is the caller's matter.
func (j *Rejoiner) awaitLeader(ctx context.Context, s mysqlctl.Server) error {
	pending := func() bool {
		_, awaited := j.Awaited(s.Name)
		f, _ := j.fleet.Now().Former(s.Name)
		return awaited && f.Left == ""
	}
	if !pending() {
		return nil
	}
	if _, err := j.fleet.Dial.Probe(ctx, s); err != nil {
		return fmt.Errorf("%w. kingbus continues by itself when the server answers", err)
	}
	for end := time.Now().Add(rejoinWait); pending() && time.Now().Before(end) && notify.Pause(ctx, rejoinEvery); {
	}
	if pending() && j.fleet.Now().Barred(s) == nil && !j.fleet.Now().Of(s.Name).Unfenced {
		return fmt.Errorf("%s: %w", s.Name, ErrRejoining)
	}
	return nil
}

// AttachServer makes a server a replica of kingbus, and waits until it is connected. It refuses a server with
// changes of data that kingbus lacks, and a MariaDB that would skip some.
//
// It calls allowed to check that the caller still has the right to do this. The network may delay the
// statement that makes the server read-only, and a switch may make the server the source meanwhile.
// So AttachServer also calls allowed after that statement.
//
// Unless an operator has asked, it also refuses a server whose crash may have changed rows.
func (j *Rejoiner) AttachServer(
	ctx context.Context, server mysqlctl.Server, asked bool, allowed func(context.Context) error,
) error {
	binlog, now := j.fleet.Stream, j.fleet.Stream.Status
	return j.fleet.Change(ctx, j.fleet.Dial, server, func(c mysqlctl.Conn) error {
		channel := move{c: c, now: now, account: j.replication}
		if err := channel.rehearse(ctx, server.Name); err != nil {
			return err
		}
		st, err := j.shutReplica(ctx, c, server, allowed)
		if err != nil {
			return err
		}
		stored := now().WithImported()
		if err := recordHidden(ctx, j.fleet, c, server, st, asked); err != nil {
			return err
		}
		if crashed, err := j.hasCrashed(ctx, c, server); err != nil || crashed {
			return cmp.Or(err, roster.CopyAdvice(server.Name, false, ErrCrashed))
		}
		surplus := st.Errant(stored)
		if !surplus.IsEmpty() && !keepsErrant(ctx, j.fleet.Errants().At(c, server), st, stored) {
			return errSurplus(server.Name, c.MariaDB(), surplus, now().Histories)
		}
		if err := j.fleet.Rebuilds().EndDifferences(ctx, c, server); err != nil {
			return err
		}
		if err := j.fleet.Rebuilds().NoteData(ctx, c, server); err != nil { // a copy ends the doubt of a crash
			return err
		}
		if !asked {
			if err := j.crashedTables(ctx, c, server.Name); err != nil {
				return err
			}
		}
		if err := j.fleet.Syncs().Resync(ctx, c, server); err != nil {
			return err
		}
		if err := j.fleet.Rebuilds().Unmark(ctx, c, server); err != nil {
			return err
		}
		if err := j.fleet.Rebuilds().UnmarkFiltered(ctx, c, server); err != nil {
			return err
		}
		if refusal := roster.RewoundIn(now(), st.Executed); refusal != nil {
			return roster.CopyAdvice(server.Name, c.MariaDB(), errors.New(refusal.Reason))
		}
		if lost := st.LostItsOwn(stored); !lost.IsEmpty() {
			return fmt.Errorf("it was the source before, and has lost transactions of its own, which kingbus has: %s. "+
				"A crash with init_rpl_role = SLAVE, a power loss with relaxed syncs, or an old dump can cause that. "+
				"As a replica, it would skip the transactions, because they have its server_id. "+formerLogBin+
				". Otherwise, run RESET MASTER on it, copy the data of another server to it, and then run "+
				"`kingbus server rejoin %s` again. docs/mariadb.md#rebuild-from-a-dump has the script",
				lost.Line(), input.Shell(server.Name))
		}
		if err := checkDomains(ctx, binlog, mysqlctl.ResumeAt(st, mysqlctl.Replication{Stored: stored})); err != nil {
			return err
		}
		if err := j.checkRelayLog(server.Name, st); err != nil {
			return err
		}
		if err = c.Attach(ctx, server.Name, allowed, channel.how); err == nil {
			err = c.AwaitReceiver(ctx)
		}
		refused := errors.Is(err, mysqlctl.ErrNotReceiving) || errors.Is(err, mysqlctl.ErrNotMoved)
		if refused && cannotResume(now(), st) {
			return roster.CopyAdvice(server.Name, c.MariaDB(), err)
		}
		return err
	})
}
