package restore

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"slices"
	"strings"

	"kingbus/internal/archive"
	"kingbus/internal/catalogue"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysqlctl"
	"kingbus/internal/settings/account"
	"kingbus/internal/stream"
)

// Restorer restores servers. It works on any node, and is safe for concurrent use.
type Restorer struct {
	Binlog Binlog
	Users  *account.Store
	// Archive explains why a part of the binlog cannot be had. It is nil if the node has none.
	Archive *archive.Archive
	// Managed returns the servers that the cluster manages.
	Managed func() ([]mysqlctl.Server, error)
	// Followed returns host:port of the source in the settings, or "" if kingbus does not follow it
	// now.
	Followed func() string
	// Source asks the source for its state.
	Source func(ctx context.Context) (stream.SourceNow, error)
	// Vouch refuses a time for which the source may lack transactions: see source.Witness. It may be nil.
	Vouch func(context.Context, stream.When, stream.Place) error
	// Nodes returns the addresses of kingbus's nodes for replicas, in the order in which a server
	// should use them.
	Nodes func() []mysqlctl.Node
	// Replication creates or replaces an account, and returns how a server replicates with it.
	Replication func(ctx context.Context, a account.Account) (mysqlctl.Replication, error)
	// Dialer is that of the node. It may be nil.
	Dialer *dialer.Dialer

	dial mysqlctl.Dialer
}

// New returns a Restorer with the fields of r.
func New(r Restorer) *Restorer {
	r.dial = mysqlctl.Network(nil).Through(r.Dialer)
	return &r
}

// Refusal is why a server is not restored, and what the operator can do. Nothing was changed, or
// the same request continues.
type Refusal struct {
	Err  error
	Next string // "" if the error says it
}

func (r *Refusal) Error() string { return r.Err.Error() }
func (r *Refusal) Unwrap() error { return r.Err }

func refuse(next, format string, args ...any) error {
	return &Refusal{fmt.Errorf(format, args...), next}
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
}

// Step does the next step of a restore up to a boundary. Repeat it until the progress says that it
// is done. With begin, it starts or continues the replay. Without it, it only looks after a running
// one. A replay begins only after the checks of Plan.
func (r *Restorer) Step(
	ctx context.Context, s mysqlctl.Server, end binlog.Position, backup Backup, begin bool,
) (p Progress, err error) {
	if err := r.Binlog.CatchUp(ctx); err != nil {
		return p, err
	}
	if err := r.supported(); err != nil {
		return p, err
	}
	err = r.dial.On(ctx, s, func(c mysqlctl.Conn) error {
		st, err := r.look(ctx, c, s)
		// A server that replays up to another end must not go on beyond this one.
		other := err == nil && begin && st.replay != nil && st.From != "" && st.replay.End != end
		if other {
			if err = c.Pause(ctx); err == nil {
				st, err = r.look(ctx, c, s)
			}
		}
		if err != nil {
			return err
		}
		place, err := r.place(ctx, st, end)
		if err == nil && begin {
			err = r.confirm(ctx, c, st, backup)
		}
		var lacks gtid.Set
		if err == nil {
			lacks, err = r.fits(ctx, st, place)
		}
		if err != nil && other {
			err = errors.Join(err, c.Resume(ctx))
		}
		if err != nil {
			return err
		}
		if p.Left, p.Waits = lacks.Count(), st.Waits; p.Left > 0 {
			return r.replay(ctx, c, st, place, begin)
		}
		p.Done, p.Waits = true, ""
		p.EventsOff, err = r.finish(ctx, c, st, false)
		return err
	})
	return p, r.explain(err)
}

// place returns the place at which the binlog ends for a server. While the server replays, the account
// has it, so the archive need not answer.
func (r *Restorer) place(ctx context.Context, st looked, end binlog.Position) (stream.Place, error) {
	if st.replay != nil && st.replay.End == end {
		return stream.Place{Position: end, Executed: st.replay.Executed}, nil
	}
	place, err := r.Binlog.Find(ctx, stream.Target{Position: end})
	if err == nil && place.Position != end {
		err = refuse("", "no transaction ends at %s", end)
	}
	if err == nil {
		_, _, err = r.around(ctx, place) // for its check
	}
	return place, err
}

// looked is a server that can be restored.
type looked struct {
	mysqlctl.Replayed
	uuid     string
	serverID uint32          // that it has while it replays
	nodes    []mysqlctl.Node // from which it replicates
	// account is the one for this server. replay is nil if there is none.
	account account.Account
	replay  *account.Replay
}

// accountPrefix begins the names of the accounts with which servers are restored.
const accountPrefix = "kingbus-restore-"

// look returns the state of a server, unless the server must not be restored.
func (r *Restorer) look(ctx context.Context, c mysqlctl.Conn, s mysqlctl.Server) (st looked, err error) {
	if st.uuid, err = c.UUID(ctx); err != nil {
		return st, err
	}
	if err := r.mayChange(st.uuid, s.Address()); err != nil {
		return st, err
	}
	hex := strings.ToLower(strings.ReplaceAll(st.uuid, "-", ""))
	st.account.User, st.account.Host = accountPrefix+hex[:min(len(hex), account.MaxUser-len(accountPrefix))], "%"
	st.serverID = 1<<31 | crc32.ChecksumIEEE([]byte(hex))>>1 // kingbus's own is lower
	if known, there := r.Users.Table().Get(st.account.User, st.account.Host); there {
		st.account, st.replay = known, known.Replay
	}
	const detach = "a copy has the replication settings of its original. If the server does not need them, run " +
		"STOP REPLICA and RESET REPLICA ALL on it"
	if st.Replayed, err = c.Replayed(ctx); errors.Is(err, mysqlctl.ErrChannel) {
		return st, &Refusal{err, detach}
	} else if err != nil {
		return st, &Refusal{err, "correct this on the server, and run the command again"}
	}
	if st.From != "" && st.From != st.account.User {
		return st, refuse(detach, "it is a replica of %s", st.Source)
	}
	if skips, err := c.Skips(ctx, st.Replayed); err != nil {
		return st, err
	} else if skips != "" {
		return st, refuse("remove this setting from the server. If the server has replayed transactions with it, "+
			"restore the backup again", "it can leave out changes without an error, because %s", skips)
	}
	st.nodes, err = reachable(ctx, c, r.Nodes())
	return st, err
}

// mayChange refuses servers that others use.
func (r *Restorer) mayChange(uuid, address string) error {
	const remove = "restore the backup on another server. If this is one, it has a copy of auto.cnf: remove that " +
		"file from its data folder, and start it again"
	now := r.Binlog.Status()
	switch servers, err := r.Managed(); {
	case err != nil:
		return err
	case strings.EqualFold(uuid, now.Identity.ServerUUID):
		return refuse("give the address of the server on which the backup was restored", "this is kingbus itself")
	case strings.EqualFold(uuid, now.Source.UUID):
		return refuse(remove, "it has the server_uuid of the source")
	case address == r.Followed():
		return refuse("if the source is lost, run `kingbus source stop` first", "it has the address of the source")
	case slices.ContainsFunc(servers, func(s mysqlctl.Server) bool {
		return strings.EqualFold(s.UUID, uuid) || s.Address() == address
	}):
		return refuse("restore the backup on another server, or run `kingbus server remove` first",
			"it is a managed server")
	case slices.ContainsFunc(now.Followed, func(u string) bool { return strings.EqualFold(u, uuid) }):
		return refuse(remove, "it has the server_uuid of a former source, so its next transactions would get GTIDs "+
			"that others have already")
	}
	return nil
}

// fits returns the transactions that the server lacks before a place. The server must have no others.
func (r *Restorer) fits(ctx context.Context, st looked, place stream.Place) (lacks gtid.Set, err error) {
	more := st.Executed.Subtract(place.Executed).Subtract(r.importsUpTo(place).GTIDs())
	if own := more.Subtract(r.known()); !own.IsEmpty() {
		return lacks, refuse("if they come from loading a dump or from creating an account, give --backup-gtids with "+
			"the backup's file, such as @.json of MySQL Shell. Otherwise, restore the backup again",
			"it has transactions that kingbus never had: %s", brief(own))
	}
	if !more.IsEmpty() {
		when := ""
		newest, err := r.Binlog.Find(ctx, stream.Target{Executed: st.Executed})
		if err == nil && !newest.Time.IsZero() {
			when = fmt.Sprintf(": its data are from %s", timeText(newest.Time))
		}
		return lacks, refuse("use an older backup, or a later moment",
			"the backup is newer than this moment%s. It already has %s", when, brief(more))
	}
	return place.Executed.Subtract(st.Executed), nil
}

// available returns nil if kingbus has everything that follows the backup on a server.
func (r *Restorer) available(ctx context.Context, st looked) error {
	in, err := catalogue.Await(ctx, func() (catalogue.Reader, error) { return r.Binlog.SeekGTID(st.Executed) })
	var purged *stream.PurgedError
	switch {
	case err == nil && st.Executed.IsEmpty():
		return errors.Join(in.Close(), r.beginsWithGTIDs(ctx))
	case err == nil:
		return in.Close()
	case errors.As(err, &purged) && st.Executed.IsEmpty():
		return refuse("restore a backup first. If there is one, give --backup-gtids with its file", "%w",
			reworded{err, "the server has no GTIDs, and kingbus no longer has the oldest transactions"})
	case errors.As(err, &purged):
		return refuse("use a newer backup", "%w. The first ones that are missing: %s",
			reworded{err, "kingbus cannot send all transactions after this backup"}, brief(purged.Missing))
	}
	return err
}

func brief(s gtid.Set) string {
	const most = 300
	if text := s.Line(); len(text) > most {
		return text[:most] + "…"
	}
	return s.Line()
}

// attached reports whether the server is set up to replay up to end.
func (st looked) attached(end binlog.Position) bool {
	return st.From != "" && st.replay != nil && st.replay.End == end
}

// replay makes the server replay the binlog up to a place.
func (r *Restorer) replay(ctx context.Context, c mysqlctl.Conn, st looked, to stream.Place, begin bool) error {
	attached := st.attached(to.Position)
	switch {
	case !attached && !begin:
		return refuse("run the command again", "the replay was ended on the server, or by another restore")
	case attached && !st.Running && !begin && st.Failed == "":
		return refuse("run the command again", "the replay was stopped on the server")
	case attached && !st.Running && !begin:
		return refuse("fix the cause on the server, and run the same command again. It continues where the replay has "+
			"stopped", "the server cannot continue: %s", st.Failed)
	}
	now, persisted, err := c.Unready(ctx, st.serverID)
	switch {
	case err != nil:
		return err
	case attached && len(now) > 0: // the server was started again without its persisted variables
		if err := c.Pause(ctx); err != nil {
			return err
		}
		if err := c.Ready(ctx, st.serverID, now); err != nil {
			return err
		}
		return c.Resume(ctx)
	case attached && st.Running && st.Receives:
		return nil
	case attached:
		return c.Resume(ctx)
	}
	if err := r.available(ctx, st); err != nil {
		return err
	}
	// The account remembers the settings of the server, so it comes first.
	replay := account.Replay{End: to.Position, Executed: to.Executed, Was: now, Persisted: persisted}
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
	if err := c.Ready(ctx, st.serverID, now); err != nil {
		return err
	}
	if err = c.Replay(ctx, from); errors.Is(err, mysqlctl.ErrFiltered) {
		st.From, st.account, st.replay = a.User, a, a.Replay
		_, undo := r.finish(ctx, c, st, true)
		return errors.Join(refuse("remove the filter from its configuration", "%w", err), undo)
	}
	return err
}

// reachable returns the addresses that a server can use. A node that listens on all addresses, and
// has no others in its cluster, does not know one for itself.
func reachable(ctx context.Context, c mysqlctl.Conn, nodes []mysqlctl.Node) ([]mysqlctl.Node, error) {
	seen, err := c.SeenAs(ctx)
	if err != nil {
		return nil, err
	}
	here := func(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }
	all, local := slices.Clone(nodes), 0
	for i := range all {
		if ip := net.ParseIP(all[i].Host); ip != nil && ip.IsUnspecified() {
			all[i].Host = seen
		}
		if here(all[i].Host) {
			local++
		}
	}
	if local == len(all) && !here(seen) {
		return nil, refuse("set --mysql-listen to an address that the server can reach, and check --mysql-advertise",
			"the server cannot reach kingbus, which accepts replicas only from its own machine")
	}
	return all, nil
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
