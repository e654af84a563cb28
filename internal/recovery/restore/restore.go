package restore

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/doubtmark"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/account"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/stream"
)

// Restorer restores servers. It works on any node, and is safe for concurrent use.
type Restorer struct {
	Binlog Binlog
	Users  *account.Store
	// Archive explains why a part of the binlog cannot be had. It is nil if the node has none.
	Archive *archive.Archive
	// InCluster means that the nodes serve the replay, some of which may run an earlier release.
	InCluster bool
	// Ending is zero in a node.
	Ending Ending
	// Managed returns the servers that the cluster manages.
	Managed func() ([]mysqlctl.Server, error)
	// Followed returns host:port of the source in the settings, or "" if kingbus does not follow it
	// now.
	Followed func() string
	// WasSource reports whether a server_uuid is that of a former source which Binlog does not name. It may be nil.
	WasSource func(ctx context.Context, uuid string) (bool, error)
	// Source asks the source for its state. It is not needed with Ending.Reaches.
	Source func(ctx context.Context) (stream.SourceNow, error)
	// Vouch refuses a time for which the source may lack transactions: see source.Witness. It may be nil.
	Vouch func(context.Context, stream.When, stream.Place) error
	// Nodes returns the addresses of kingbus's nodes for replicas, in the order in which a server
	// should use them.
	Nodes func() []mysqlctl.Node
	// Replication gives a server its account.
	Replication Replication
	// Dialer is that of the node. It may be nil.
	Dialer *dialer.Dialer

	dial mysqlctl.Dialer
}

// New returns a Restorer with the fields of r.
func New(r Restorer) *Restorer {
	r.dial = mysqlctl.Visiting(r.Dialer)
	return &r
}

// Options says how a server is restored. The plan and all steps of a restore need the same ones.
type Options struct {
	// Backup says where the replay begins.
	Backup Backup
	// Skip has the transactions that the server leaves out.
	Skip gtid.Set
	// From is the address at which the server reaches kingbus. Zero means those of the nodes.
	From mysqlctl.Node
	// History is the history of the moment and of the backup, or 0 if the operator has named none.
	History int
	// Doubts are the inherited doubts of the plan. Only Step uses them, to mark the server at the end.
	Doubts []doubtmark.Entry
	// JudgeAfter is that of the plan. Only Step uses it.
	JudgeAfter *gtid.Set
}

// Progress is how far a server is restored.
type Progress struct {
	// Left is how many transactions the server still has to apply.
	Left uint64 `json:"left"`
	// Done means that the server has the data of the moment, and does not replicate any more.
	Done bool `json:"done"`
	// EventsOff means that the event scheduler was on before, and is off now.
	EventsOff bool `json:"events_off,omitempty"`
	// Waits says why the server receives nothing now. It tries again by itself.
	Waits string `json:"waits,omitempty"`
	// Warnings say what the operator has to do on a server that is done.
	Warnings []string `json:"warnings,omitempty"`
	// Doubts are those about statements that a server shows when it is done. The plan may have had some of them.
	Doubts Doubts `json:"doubts,omitempty"`
}

// queryTime limits the slow queries of a Step. Its connection waits 10 s for a response.
const queryTime = 8 * time.Second

// Step does the next step of a restore up to a boundary. Repeat it until the progress says that it
// is done. With begin, it starts or continues the replay. Without it, it only looks after a running
// one. A replay begins only after the checks of Plan.
func (r *Restorer) Step(
	ctx context.Context, s mysqlctl.Server, end binlog.Position, how Options, begin bool,
) (p Progress, err error) {
	if err := r.Binlog.CatchUp(ctx); err != nil {
		return p, err
	}
	if err := r.supported(); err != nil {
		return p, err
	}
	r = r.at(end)
	err = r.dial.On(ctx, s, func(c mysqlctl.Conn) error {
		var found obstacles
		st, err := r.look(ctx, c, s, how, &found)
		if err := found.and(err); err != nil {
			return err
		}
		place, err := r.place(ctx, st, end, begin)
		if err != nil {
			return err
		}
		var k checked
		if begin {
			st, k, err = r.begin(ctx, c, s, st, place)
		} else {
			err = r.fits(ctx, st, place)
		}
		if err != nil {
			return err
		}
		if p.Left, p.Waits = st.left(place), st.Waits; p.Left > 0 {
			return r.replay(ctx, c, st, place, k.again, begin)
		}
		if p.Doubts, err = r.judge(ctx, c, st, place); err != nil {
			return err
		}
		orphans, err := r.goalOf(st, place).orphans(ctx, c, how.Skip, queryTime)
		if err != nil {
			return err
		}
		p.Doubts = append(p.Doubts, orphans...)
		if p.Warnings, err = remains(ctx, c); err != nil {
			return err
		}
		p.Done, p.Waits, p.Warnings = true, "", append(p.Warnings, skipWarnings(how.Skip)...)
		p.Warnings = append(p.Warnings, mark(ctx, c, slices.Concat(how.Doubts, p.Doubts.Inherited()))...)
		if p.EventsOff, err = r.finish(ctx, c, st, false); err != nil {
			return err
		}
		return c.SetSkipNote(ctx, mysqlctl.SkipNote{})
	})
	return p, r.explain(err)
}

// judge returns the doubts about the statements of a replay that has ended. The server now has the tables, keys and
// triggers that the plan could not see.
func (r *Restorer) judge(ctx context.Context, c mysqlctl.Conn, st looked, end stream.Place) (Doubts, error) {
	if st.how.JudgeAfter == nil {
		return nil, nil
	}
	followed, err := r.goalOf(st, end).follow(ctx, *st.how.JudgeAfter, nil)
	if err != nil {
		return nil, err
	}
	return followed.after(ctx, c)
}

// begin does the checks of Plan, and returns the state of the server at that time. A server that
// replays something else is paused first, so that it does not pass the place.
func (r *Restorer) begin(
	ctx context.Context, c mysqlctl.Conn, s mysqlctl.Server, st looked, to stream.Place,
) (_ looked, k checked, err error) {
	var found obstacles
	other := st.attached() && !st.replays(to)
	if other {
		if err := c.Pause(ctx); err != nil {
			return st, k, err
		}
		st, err = r.look(ctx, c, s, st.how, &found)
	}
	if err == nil {
		k, err = r.check(ctx, c, st, to, &found)
	}
	if err = found.and(err); err != nil && other {
		err = errors.Join(err, c.Resume(ctx))
	}
	return st, k, err
}

// place returns the place at which the binlog ends for a server. While the server replays, the account
// has it, so the archive need not answer.
func (r *Restorer) place(ctx context.Context, st looked, end binlog.Position, begin bool) (stream.Place, error) {
	if !begin && st.replay != nil && st.replay.End == end {
		place := stream.Place{Position: end, Executed: st.replay.Executed.Clone()}
		place.Executed.AddSet(st.how.Skip)
		return place, nil
	}
	place, err := r.Binlog.Find(ctx, stream.Target{Position: end})
	if err == nil && place.Position != end {
		err = refuse("", "no transaction ends at %s", end)
	}
	if err == nil {
		_, _, err = r.around(ctx, place) // for its check
	}
	if err == nil {
		place, err = r.awaited(ctx, st, place)
	}
	return place, err
}

// attached reports whether the server is a replica with the account of a restore.
func (st looked) attached() bool { return st.From != "" && st.From == st.account.User }

// replays reports whether the server is set up to replay up to a place, with its options.
func (st looked) replays(to stream.Place) bool {
	return st.attached() && st.replay != nil && st.replay.End == to.Position &&
		st.replay.Executed.Equal(to.Executed.Subtract(st.how.Skip)) && st.Executed.ContainsSet(st.how.Skip)
}

// replay makes the server replay the binlog up to a place. again is that of checked.
func (r *Restorer) replay(
	ctx context.Context, c mysqlctl.Conn, st looked, to stream.Place, again gtid.Set, begin bool,
) error {
	attached := st.replays(to)
	switch {
	case !attached && !begin:
		return refuse("run the command again", "the replay was ended on the server, or by another restore")
	case attached && !st.Running && !begin && st.Failed == "":
		return refuse("run the command again", "the replay was stopped on the server")
	case attached && !st.Running && !begin:
		return refuse(st.remedy(), "the server cannot continue: %s", st.Failed)
	}
	now, persisted, err := c.Unready(ctx, st.serverID)
	if err == nil && (begin || len(now) > 0) {
		err = openChildren(ctx, c, queryTime)
	}
	// A MySQL tries all nodes by itself, but only at the addresses that it was given.
	moves := begin && st.Waits != "" && (st.maria || st.how.From.Host != "" || !slices.ContainsFunc(st.nodes, st.uses))
	switch {
	case err != nil:
		return err
	case !attached || moves:
		return r.attach(ctx, c, st, again, account.Replay{
			End: to.Position, Executed: to.Executed.Subtract(st.how.Skip), Was: now, Persisted: persisted,
		})
	case len(now) > 0: // the server was started again without its persisted variables
		if err := c.Pause(ctx); err != nil {
			return err
		}
		if err := c.Ready(ctx, st.serverID, now); err != nil {
			return err
		}
	case st.Running && st.Receives:
		return nil
	}
	return c.Resume(ctx)
}

// uses reports whether the server replicates from a node.
func (st looked) uses(n mysqlctl.Node) bool {
	return st.Source == net.JoinHostPort(n.Host, strconv.Itoa(int(n.Port)))
}

// attach makes the server a replica. The replay has the variables that the server must change now.
func (r *Restorer) attach(
	ctx context.Context,
	c mysqlctl.Conn,
	st looked,
	again gtid.Set,
	replay account.Replay,
) error {
	// The account remembers the settings of the server, so it comes first.
	unready := replay.Was
	if st.replay != nil {
		replay.Was, replay.Persisted = st.replay.Was, st.replay.Persisted
	}
	a := st.account
	a.Replay = &replay
	from, err := r.Replication(ctx, a)
	if err != nil {
		return err
	}
	from.Nodes = st.nodes
	if st.maria { // it tries only one node, so each attempt takes the next one
		from.Nodes = st.nodes[(slices.IndexFunc(st.nodes, st.uses)+1)%len(st.nodes):]
	}
	if err := c.LoadAccounts(ctx); err != nil {
		return err
	}
	if err := c.Ready(ctx, st.serverID, unready); err != nil {
		return err
	}
	if err := noteSkip(ctx, c, st, again); err != nil {
		return err
	}
	if err := c.Adjust(ctx, st.Replayed, again, r.leftOut(st)); err != nil {
		return err
	}
	if err = c.Replay(ctx, from); errors.Is(err, mysqlctl.ErrFiltered) {
		st.From, st.account, st.replay = a.User, a, a.Replay
		_, undo := r.finish(ctx, c, st, true)
		return errors.Join(refuse("remove the filter from its configuration. "+oneDatabase, "%w", err), undo)
	}
	return err
}

// oneDatabase is the way on with the dump of some databases.
const oneDatabase = "Load a backup of all databases into an empty server. With the dump of a single database, " +
	"replay with mysqlbinlog --database: see docs/own-backups.md#a-single-database"

// remedy returns what the operator can do about the error of the replay.
func (st looked) remedy() string {
	const again = "run the same command again. It continues where the replay has stopped"
	switch {
	case strings.Contains(st.Failed, "XAER_NOTA"):
		return "this XA transaction was prepared before the backup, which lacks its changes. Use a backup from " +
			"before its XA PREPARE, or from after its end"
	case !st.maria && strings.Contains(st.Failed, "Table 'mysql."):
		return "if this table belongs to the provider of a managed service, run this on the server: STOP REPLICA; " +
			mysqlctl.ProviderFilter() + "; Then " + again
	case st.how.Skip.IsEmpty() && st.LacksTable:
		return "the backup lacks a database or a table, and the replay needs all of them. " + oneDatabase
	case st.LacksAccount:
		return "if the dump has the accounts, run FLUSH LOCAL PRIVILEGES on the server. Otherwise, create the " +
			"missing account with sql_log_bin = OFF. Then " + again
	case !st.how.Skip.IsEmpty():
		return "this transaction may depend on a skipped one. Correct the rows on the server with sql_log_bin = OFF, " +
			"or add the transaction to --skip-gtid. Then " + again
	}
	return "fix the cause on the server, and " + again
}

// remains returns what a replay leaves to the operator.
func remains(ctx context.Context, c mysqlctl.Conn) (warnings []string, err error) {
	events, known, err := c.DisabledEvents(ctx)
	const enable = "If the server becomes a source, enable those that ran on the old one: " +
		"ALTER DEFINER = … EVENT … ENABLE"
	switch {
	case errors.As(err, new(*wire.Error)): // as on a MariaDB with event_scheduler=DISABLED
		warnings = append(warnings, fmt.Sprintf("it is unknown whether replication has disabled scheduled events: "+
			"%v. %s", err, enable))
	case err != nil:
		return nil, err
	case !known:
		warnings = append(warnings, "replication disables each scheduled event that it creates or alters. It is "+
			"unknown whether the server has such events, because the account lacks EVENT ON *.*. "+enable)
	case len(events) > 0:
		warnings = append(warnings, fmt.Sprintf("replication has disabled the scheduled events %s. %s", some(events),
			enable))
	}
	xids, known, err := c.PreparedXA(ctx)
	if errors.As(err, new(*wire.Error)) {
		return append(warnings, fmt.Sprintf("it is unknown whether XA transactions have locks: %v", err)), nil
	}
	if !known {
		warnings = append(warnings, "it is unknown whether XA transactions have locks on the server, because the "+
			"account lacks XA_RECOVER_ADMIN. XA RECOVER lists them")
	}
	for _, xid := range xids {
		warnings = append(warnings, fmt.Sprintf("the XA transaction %s is open. %s", xid, endXA(xid)))
	}
	return warnings, err
}

// finish detaches the server, gives it its settings back, and drops its account. events says
// whether scheduled events run again.
func (r *Restorer) finish(ctx context.Context, c mysqlctl.Conn, st looked, events bool) (eventsOff bool, err error) {
	if st.From != "" {
		if err := c.Leave(ctx); err != nil {
			return false, err
		}
	}
	if st.replay == nil {
		return false, nil
	}
	if err := c.Return(ctx, st.replay.Was, st.replay.Persisted, events); err != nil {
		return false, err
	}
	return st.replay.Was["event_scheduler"] == "ON", r.Users.Change(ctx,
		func(*account.Table) ([]account.Change, error) {
			return []account.Change{{Account: st.account, Drop: true}}, nil
		})
}
