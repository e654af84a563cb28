package fleet

import (
	"context"
	"strings"
	"sync"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/replication/source"
	"kingbus/internal/settings/variable"
)

// Listed is the present state of a managed server.
type Listed struct {
	mysqlctl.Server // without the password
	// Source reports whether kingbus follows the server.
	Source bool `json:"source"`
	// State is missing if the server does not answer. Error then says why.
	State *mysqlctl.State `json:"state,omitempty"`
	Error string          `json:"error,omitempty"`
	// Lacks are the transactions that kingbus has and the server lacks. Errant are those that the
	// server has and kingbus lacks. Errant transactions of the source are still on their way to
	// kingbus. While kingbus follows the source, Lacks omits what the source has sent.
	Lacks  gtid.Set `json:"lacks"`
	Errant gtid.Set `json:"errant"`
	// Findings are all findings of the server in its role.
	Findings health.Findings `json:"findings,omitempty"`
	// Obstacle is why the server cannot become the source now. It is empty if the server can.
	Obstacle string `json:"obstacle,omitempty"`
	// OnlyFailover means that Obstacle prevents only a switchover, so a failover can still promote the server.
	OnlyFailover bool `json:"only_failover,omitempty"`
	// Warnings are what will not work after a switchover to the server.
	Warnings []string `json:"warnings,omitempty"`
	// Upgrade are the settings, accounts and plugins of the server that a newer MySQL does not support.
	Upgrade []string `json:"upgrade,omitempty"`
	// Compared is the last comparison of its rows with those of the source. It is missing if there was none.
	Compared *roster.Comparison `json:"compared,omitempty"`
	// Stale is why a server that replicates should get no reads, or "". Only Roles sets it.
	Stale string `json:"-"`
	// Unfenced means that a switch could not make the server read-only, and that kingbus has not done so since.
	Unfenced bool `json:"-"`
	// Inconsistent means that its GTIDs may not describe its data, because of a rewind, table grants, or a restart
	// without syncs. It must get no reads.
	Inconsistent bool `json:"inconsistent,omitempty"`

	login   mysqlctl.Server // with the password
	state   instance.State
	node    source.Node // zero for a MySQL
	seen    roster.Observed
	partial health.Partial
	err     error
	// scan is that of health.Standing.
	scan uint64
	// stopping is the result of Fleet.Stopping.
	stopping bool
	// overruled means that the present switch overrules all findings that would rule the server out.
	overruled bool
	// late means that its binlog begins after the end of the stream. Only markLate sets it.
	late bool
}

// Read returns all that the server has shown.
func (l Listed) Read() instance.State { return l.state }

// Login returns the server with its password.
func (l Listed) Login() mysqlctl.Server { return l.login }

// Err returns the cause of Error.
func (l Listed) Err() error { return l.err }

// Observed returns the evidence for Roster.Distrust.
func (l Listed) Observed() roster.Observed { return l.seen }

// WithUUID returns the server with another recorded UUID.
func (l Listed) WithUUID(uuid string) Listed {
	l.UUID, l.login.UUID = uuid, uuid
	return l
}

// Failure says in a few words why the server has an Error.
func (l Listed) Failure() string {
	if wire.Alive(l.err) {
		return "answers, but cannot be read"
	}
	return "does not answer"
}

// The parts that kingbus reads. A failover leaves out those that cannot block it.
const (
	roleParts     = instance.Settings | instance.GTIDs | instance.Channels | instance.Group
	failoverParts = health.Parts&^instance.Start | instance.Binlog | instance.Locks
	sourceParts   = health.Parts | instance.Password | instance.Users
	replicaParts  = sourceParts | instance.Binlog | instance.Accounts | instance.Locks
)

// List logs in to all servers at once, and judges them.
func (f *Fleet) List(ctx context.Context) ([]Listed, error) {
	r, done := f.Asking(CheckTime)
	defer done()
	var ofSource instance.Part
	if len(f.Now().Managed()) > 0 && f.Rejoins() {
		ofSource = instance.Schema
		if f.Host.Variables().Rejoin != variable.RejoinClean {
			ofSource |= instance.Keyless
		}
	}
	before := f.Now()
	list, err := r.list(ctx, instance.Tables|instance.LockTrial|instance.Installed|instance.Handshake, ofSource)
	f.Syncs().noteAllRelaxed(ctx, r, list) // what an operator has seen is on record
	r.markFiltered(ctx, list)
	r.noteAllRestored(ctx, list)
	f.rememberLacks(ctx, before, list)
	return list, err
}

// Poll is List for a caller that asks regularly. It does not look at the tables.
func (f *Fleet) Poll(ctx context.Context) ([]Listed, error) {
	return f.Polling().list(ctx, 0, 0)
}

// Roles is Poll for load balancers. It has no findings.
func (f *Fleet) Roles(ctx context.Context) ([]Listed, error) {
	list, err := f.Polling().lookAll(ctx, roleParts, roleParts)
	for i, l := range list {
		if l.err == nil && !l.Source {
			list[i].Stale = f.Lag.stale(l, f.Host.Variables().ReplicaMaxLag, time.Now())
		}
	}
	return list, err
}

func (r Reader) list(ctx context.Context, more, ofSource instance.Part) ([]Listed, error) {
	list, err := r.lookAll(ctx, sourceParts|more|ofSource, replicaParts|instance.Definers|more)
	if len(list) == 0 {
		return list, err
	}
	r.judgeAll(ctx, list)
	each(list, func(l *Listed) {
		if l.Source && r.fleet.Host.Link().Followed { // kingbus receives a transaction before the source commits it
			l.Lacks = l.state.Lacks(r.fleet.Stream.Status().Imported)
		}
		if l.err != nil || !mysqlctl.HasUpgradeChecks(l.state) {
			return
		}
		err := r.On(ctx, l.login, func(c mysqlctl.Conn) (err error) {
			l.Upgrade, err = c.UpgradeObstacles(ctx, l.state)
			return err
		})
		if err != nil {
			l.Upgrade = append(l.Upgrade, "the check has failed: "+err.Error())
		}
	})
	return list, err
}

// each calls f for all servers at once.
func each(list []Listed, f func(*Listed)) {
	var wait sync.WaitGroup
	for i := range list {
		wait.Go(func() { f(&list[i]) })
	}
	wait.Wait()
}

// lookAll reads all servers at once. It leaves the source out if ofSource is 0.
func (r Reader) lookAll(ctx context.Context, ofSource, ofOthers instance.Part) ([]Listed, error) {
	servers, err := r.fleet.Store.Servers()
	from, _ := r.fleet.LastSource()
	list := []Listed{}
	for _, s := range servers {
		if s.Name != from.Name || ofSource != 0 {
			list = append(list, Listed{login: s})
		}
	}
	each(list, func(l *Listed) {
		parts := ofOthers
		if l.login.Name == from.Name {
			parts = ofSource
		}
		*l = r.Look(ctx, l.login, parts)
	})
	return list, err
}

// Look reads some parts of a server. It does not judge them.
func (r Reader) Look(ctx context.Context, s mysqlctl.Server, parts instance.Part) Listed {
	l := Listed{Server: s, login: s, Unfenced: r.fleet.Now().Of(s.Name).Unfenced}
	l.Password, l.Compared = "", r.fleet.Now().LastComparison(s)
	if l.state, l.err = r.Read(ctx, s, parts); l.err == nil {
		l.seen.Crash, l.err = r.CrashOf(ctx, s)
	}
	if l.err == nil && parts&instance.BinlogFilter != 0 { // both can wait for a commit, and only a judgement needs them
		l.seen.Relaxed, l.err = r.relaxedCrash(ctx, s, l.state.UUID)
		if l.err == nil && r.fleet.Now().Of(s.Name).Stopping.Started != 0 {
			l.err = r.On(ctx, s, func(c mysqlctl.Conn) (err error) {
				l.stopping, err = r.fleet.Stopping(ctx, c, s.Name)
				return err
			})
		}
	}
	if l.err != nil {
		l.Error = l.err.Error()
		return l
	}
	st, now := l.state, r.fleet.Stream.Status()
	if st.MariaDB() {
		l.node = source.NodeOf(st.Variables)
		l.node.Cluster = st.Member.Cluster
	}
	l.Source = strings.EqualFold(st.UUID, mysqlctl.UUIDOf(now.Source)) &&
		!l.node.Differs(source.NodeFollowed(now.Source))
	l.seen.Removed = roster.RewoundIn(now, st.Executed)
	seen := l.seen
	if l.Source { // whatever it has lost, its data are the truth now
		seen.Crash = ""
	}
	l.partial = r.fleet.Now().Partial(s.UUID).Reason()
	l.Inconsistent = r.fleet.Now().Gate(health.BlocksReads, s, seen) != nil
	l.State, l.Lacks, l.Errant = mysqlctl.Shown(st), st.Lacks(now.WithImported()), st.Errant(now.WithImported())
	return l
}
