package fleet

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/replication/source"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/stream"
)

// Fleet is the view of one node on the managed servers. All parts of the node share it. It is safe for concurrent use.
type Fleet struct {
	Store  *roster.Store
	Stream Stream
	Host   Host
	Dial   mysqlctl.Dialer
	// Served is Stream.Status with what clients can get from the archive. Optional.
	Served func() stream.Status
	// Binlog is needed only for an automatic rebuild, and with kingbus_source_syncs = innodb.
	Binlog Binlog
	// BeforeEnd is needed only with kingbus_source_syncs = innodb.
	BeforeEnd BeforeEnd
	// NodeCAs returns the last report of each node by its name, or nil for one that has not reported. Optional.
	NodeCAs func() map[string]*NodeCA
	// Filters has the binlog filter that a leader has read from the source. Optional.
	Filters *source.Filters
	Lag     *Lag

	// Copies of a Fleet share this state. Each copy may have its own Dial, so the state does not refer to a Fleet.
	poller  *poller
	syncs   *syncsState
	errants *errantsState
	// rehearses means that a source which counts as lost may still write. A replica can then be ahead of
	// this node.
	rehearses bool
}

// New returns a Fleet.
func New(s Stream, h Host, dial mysqlctl.Dialer) *Fleet {
	p := &poller{clients: clients{seen: map[string]time.Time{}}, comparing: make(chan struct{}, mostComparing)}
	return &Fleet{
		Store: roster.NewStore(s), Stream: s, Host: h, Dial: dial,
		Lag: new(Lag), poller: p, syncs: new(syncsState), errants: new(errantsState),
	}
}

// Syncs returns the part that deals with commits without a sync.
func (f *Fleet) Syncs() Syncs { return Syncs{f, f.syncs} }

// Errants returns the part that deals with errant transactions.
func (f *Fleet) Errants() Errants { return Errants{f, f.errants} }

// Rebuilds returns the part that follows the copies of rebuilds.
func (f *Fleet) Rebuilds() Rebuilds { return Rebuilds{f} }

// Close closes the lasting connections. A later use opens them again.
func (f *Fleet) Close() { f.poller.pool.Close() }

// Now returns the Roster that this node has applied last.
func (f *Fleet) Now() *roster.Roster { return f.Store.Now() }

// AwaitManaged waits until the cluster has a managed server, or an unreadable list of them. It returns false if ctx
// ends or the node stops before that.
func (f *Fleet) AwaitManaged(ctx context.Context) bool {
	for now := f.Now(); ; {
		servers, err := now.Servers()
		if err != nil || len(servers) > 0 {
			return true
		}
		if now, err = f.Store.Await(ctx, now.Revision); err != nil {
			return false
		}
	}
}

// Rehearsal returns a Fleet that judges a failover while the source still writes.
func (f *Fleet) Rehearsal() *Fleet {
	rehearsal := *f
	rehearsal.rehearses = true
	return &rehearsal
}

// LastSource returns the managed server that the cluster follows, or followed last.
func (f *Fleet) LastSource() (s mysqlctl.Server, known bool) {
	servers := f.Now().Managed()
	if len(servers) == 0 {
		return mysqlctl.Server{}, false
	}
	address := f.Host.Source()
	i := slices.IndexFunc(servers, func(s mysqlctl.Server) bool { return s.Address() == address })
	if i < 0 { // the cluster may use another name for its host
		i = indexOf(servers, f.Stream.Status().Source)
	}
	if i < 0 {
		return mysqlctl.Server{}, false
	}
	return servers[i], true
}

// Replaced reports whether the cluster tries to follow another managed server than this one. The stream names
// the previous source until that link has started.
func (f *Fleet) Replaced(name string) bool {
	s, known := f.LastSource()
	return known && s.Name != name && !f.Host.Link().Followed
}

// indexOf returns the index of a stream's source among the servers, or -1. If several MariaDB servers have
// its server_id, only the address can show which one it is.
func indexOf(servers []mysqlctl.Server, last stream.Source) int {
	same := func(s mysqlctl.Server) bool { return strings.EqualFold(s.UUID, mysqlctl.UUIDOf(last)) }
	i := slices.IndexFunc(servers, same)
	if i < 0 || !servers[i].Maria() || !slices.ContainsFunc(servers[i+1:], same) {
		return i
	}
	return slices.IndexFunc(servers, func(s mysqlctl.Server) bool { return s.Host == last.Host && s.Port == last.Port })
}

// Source returns the managed server at the address that the cluster should follow. That address may
// be another name of the server, or a proxy. Unlike LastSource, it never returns a former source.
func (f *Fleet) Source() (s mysqlctl.Server, known bool) {
	s, known = f.LastSource()
	address, last := f.Host.Source(), f.Stream.Status().Source
	if address != s.Address() && address != (mysqlctl.Server{Host: last.Host, Port: last.Port}).Address() {
		return mysqlctl.Server{}, false
	}
	return s, known
}

// Replica returns the managed server with the given name. It returns an error for the source in the
// settings, even if kingbus does not follow this source yet.
func (f *Fleet) Replica(name string) (mysqlctl.Server, error) {
	s, err := f.Store.Server(name)
	if err == nil && f.Host.Source() == s.Address() {
		err = fmt.Errorf("%s: %w", name, ErrSource)
	}
	return s, err
}

// IdleReplica is Replica, but returns ErrBusy during a switch. It asks a majority of the nodes.
func (f *Fleet) IdleReplica(ctx context.Context, name string) (mysqlctl.Server, error) {
	if err := f.Idle(ctx); err != nil {
		return mysqlctl.Server{}, err
	}
	return f.Replica(name)
}

// Idle returns ErrBusy during a switch. It asks a majority of the nodes.
func (f *Fleet) Idle(ctx context.Context) error {
	if err := f.Stream.CatchUp(ctx); err != nil {
		return err
	}
	return f.Now().Idle()
}

// SourceUUID returns the server_uuid of the source. The stream still names the previous source
// until kingbus follows the new one.
func (f *Fleet) SourceUUID() string {
	if s, known := f.LastSource(); known {
		return s.UUID
	}
	return mysqlctl.UUIDOf(f.Stream.Status().Source)
}

// UnmanagedError is the error for a switch away from a server that is not managed.
func (f *Fleet) UnmanagedError() error {
	present := f.Stream.Status().Source
	return fmt.Errorf("the present source, %s:%d, is not a managed server; `kingbus server add` adds it",
		present.Host, present.Port)
}

// Strict reports whether a failover by kingbus relies on the semi-sync of the source.
func (f *Fleet) Strict() bool {
	_, managed := f.Source()
	return managed && f.Host.Variables().Failover != variable.FailoverFollow && f.Now().Source.Strict()
}

// Rejoins reports whether the leader makes a former source a replica by itself.
func (f *Fleet) Rejoins() bool {
	v := f.Host.Variables()
	return (v.Rejoin == variable.RejoinClean || variable.Rewinds(v.Rejoin)) &&
		v.Failover != variable.FailoverFollow
}

// Promotes reports whether a failover is making the server with a server_uuid the source.
func (f *Fleet) Promotes(uuid string) bool {
	sw, err := f.Store.Switch()
	if err != nil || sw == nil || sw.Ended() || !sw.Failover {
		return false
	}
	servers := f.Now().Managed()
	return slices.ContainsFunc(servers, func(s mysqlctl.Server) bool {
		return (sw.To == "" || s.Name == sw.To) && strings.EqualFold(s.UUID, uuid)
	})
}

// ForceAdvice ends the refusal of a switch because of a source that answers.
const ForceAdvice = "If it has lost its data, or if its commits hang, for example on a full disk, " +
	"`kingbus failover --force` replaces it"
