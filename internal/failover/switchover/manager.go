package switchover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/stream"
)

// Manager answers requests of operators about the managed servers. It works on any node.
type Manager struct {
	*Store
	stream Stream
	host   Host
	dial   mysqlctl.Dialer
	poller *Poller
	// rehearses means that a source which counts as lost may still write. A replica can then be ahead of
	// this node.
	rehearses bool
	rewinder  Rewinder
}

// NewManager returns a Manager. d is the dialer of the node, and may be nil.
func NewManager(s Stream, h Host, d *dialer.Dialer) *Manager {
	return &Manager{Store: NewStore(s), stream: s, host: h, dial: mysqlctl.Network(nil).Through(d), poller: &Poller{}}
}

// source returns the managed server that the cluster follows, or followed last.
func (m *Manager) source() (s mysqlctl.Server, known bool) {
	servers := m.Now().Managed()
	if len(servers) == 0 {
		return mysqlctl.Server{}, false
	}
	address := m.host.Source()
	i := slices.IndexFunc(servers, func(s mysqlctl.Server) bool { return s.Address() == address })
	if i < 0 { // the cluster may use another name for its host
		i = indexOf(servers, m.stream.Status().Source)
	}
	if i < 0 {
		return mysqlctl.Server{}, false
	}
	return servers[i], true
}

// replaced reports whether the cluster tries to follow another managed server than this one. The stream names
// the previous source until that link has started.
func (m *Manager) replaced(name string) bool {
	s, known := m.source()
	return known && s.Name != name && !m.host.Link().Followed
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
// be another name of the server, or a proxy. Unlike source, it never returns a former source.
func (m *Manager) Source() (s mysqlctl.Server, known bool) {
	s, known = m.source()
	address, last := m.host.Source(), m.stream.Status().Source
	if address != s.Address() && address != (mysqlctl.Server{Host: last.Host, Port: last.Port}).Address() {
		return mysqlctl.Server{}, false
	}
	return s, known
}

// Attach makes a managed server a replica of kingbus, for example the old source. It catches up
// first, because this node may not know the present source yet.
func (m *Manager) Attach(ctx context.Context, name string) error {
	err := m.attach(ctx, name)
	if err == nil || errors.Is(err, ErrSurplus) || errors.Is(err, mysqlctl.ErrNotReceiving) {
		m.awaitFenced(ctx, name)
	}
	if err == nil {
		err = errors.Join(m.putDelay(ctx, name, 0), m.attend(ctx))
	}
	return err
}

// fenceWait limits how long Attach waits for the leader, which may not reach the server.
const fenceWait = 5 * time.Second

// awaitFenced waits until the leader has fenced a lost source that answers again. A later fence would end the
// connections of the operator's next step.
func (m *Manager) awaitFenced(ctx context.Context, name string) {
	ctx, cancel := context.WithTimeout(ctx, fenceWait)
	defer cancel()
	var err error
	for now := m.Now(); err == nil && now.Of(name).Unfenced; {
		now, err = m.Await(ctx, now.Revision)
	}
}

func (m *Manager) attach(ctx context.Context, name string) error {
	s, err := m.idleReplica(ctx, name)
	if err == nil {
		err = m.awaitLeader(ctx, s)
	}
	if err == nil {
		err = m.liftBar(ctx, s)
	}
	if err != nil {
		return err
	}
	if err := m.Now().Barred(s); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	seen := m.Now()
	if s.Unguarded != "" { // it must not become read-only if the next steps would fail
		err := m.dial.On(ctx, s, func(c mysqlctl.Conn) error {
			why, err := c.Unguarded(ctx)
			if err == nil && why != "" {
				err = errors.New("kingbus can only follow it: " + why)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	if err := m.Store.attach(ctx, m.dial, s, m.mayChange(name), m.replication, m.stream); err != nil || seen.Values[formerPrefix+name] == nil {
		return err
	}
	return m.Replace(ctx, seen, formerPrefix+name, nil)
}

// replica returns the managed server with the given name. It returns an error for the source in the
// settings, even if kingbus does not follow this source yet.
func (m *Manager) replica(name string) (mysqlctl.Server, error) {
	s, err := m.Server(name)
	if err == nil && m.host.Source() == s.Address() {
		err = fmt.Errorf("%s: %w", name, errSource)
	}
	return s, err
}

// idleReplica is replica, but returns ErrBusy during a switch. It asks a majority of the nodes.
func (m *Manager) idleReplica(ctx context.Context, name string) (mysqlctl.Server, error) {
	if err := m.idle(ctx); err != nil {
		return mysqlctl.Server{}, err
	}
	return m.replica(name)
}

// idle returns ErrBusy during a switch. It asks a majority of the nodes.
func (m *Manager) idle(ctx context.Context) error {
	if err := m.stream.CatchUp(ctx); err != nil {
		return err
	}
	return m.Now().Idle()
}

// Start calls Store.Start. It catches up first, because this node may not know the last switch yet.
func (m *Manager) Start(ctx context.Context, want Switch, now time.Time) (Switch, error) {
	if err := m.stream.CatchUp(ctx); err != nil {
		return Switch{}, err
	}
	if err := m.fits(ctx, want); err != nil {
		return Switch{}, err
	}
	started, err := m.Store.Start(ctx, want, now)
	started.Warnings = append(m.forceWarnings(want), want.costs()...)
	return started, err
}

// forceWarnings returns a warning if the source could go on confirming commits after a forced failover.
func (m *Manager) forceWarnings(want Switch) []string {
	if !want.Force {
		return nil
	}
	source, _ := m.source() // the failover refuses a source that is not managed
	g := guaranteeFrom(m.Now(), source.UUID, m.host.Link())
	if warning := verdict.Forced(g, m.stream.Status().Executed.IsMaria()); warning != "" {
		return []string{warning}
	}
	return nil
}

// fits returns meta.ErrOldFormat if some nodes could not read an operator's switch.
func (m *Manager) fits(ctx context.Context, want Switch) error {
	if want.Automatic {
		return nil
	}
	_, err := meta.Fit(ctx, m.stream.Status().Node.Format, Change{switchKey: encodeSwitch(want)})
	return err
}

// Remove stops managing a server. The source starts writable from then on, because kingbus no
// longer makes it writable after a start.
func (m *Manager) Remove(ctx context.Context, name string) error {
	s, err := m.Server(name)
	if err := m.Store.Remove(ctx, name); err != nil {
		return err
	}
	if err := m.resyncNow(ctx, s); err != nil && !errors.Is(err, ErrNeedsCopy) {
		return fmt.Errorf("%s is no longer managed, but may still skip syncs: set sync_binlog and "+
			"innodb_flush_log_at_trx_commit to 1 there: %w", name, err)
	}
	if err != nil || m.replaced(name) || !strings.EqualFold(s.UUID, mysqlctl.UUIDOf(m.stream.Status().Source)) {
		return nil //nolint:nilerr // this node did not know the server yet
	}
	err = m.dial.On(ctx, s, func(c mysqlctl.Conn) error {
		if s.Unguarded != "" { // this may have changed since the server was added
			if why, err := c.Unguarded(ctx); err != nil || why != "" {
				return err
			}
		}
		return c.Release(ctx)
	})
	if err != nil && s.Unguarded == "" {
		return fmt.Errorf("%s is no longer managed, but still starts read-only: "+
			"run RESET PERSIST super_read_only and RESET PERSIST read_only there: %w", name, err)
	}
	return nil
}

// Poller returns the Poller, for the Runner and the Monitor of the same node.
func (m *Manager) Poller() *Poller { return m.poller }

// Examine calls mysqlctl.Dialer.Examine.
func (m *Manager) Examine(ctx context.Context, s mysqlctl.Server) (mysqlctl.Server, error) {
	return m.dial.Examine(ctx, s)
}

// limitedFormat is the cluster format from which on all nodes know MariaDB servers, and servers that kingbus can
// only follow. Older nodes could not read the settings of any managed server.
const limitedFormat = formats.LimitedServers

// ErrUpgrade is returned for a server that older nodes of the cluster do not know.
var ErrUpgrade = errors.New("some nodes run an older version of kingbus, which cannot manage")

// Add adds an examined server, unless some nodes cannot manage it yet.
func (m *Manager) Add(ctx context.Context, s mysqlctl.Server) error {
	kind := ""
	if s.Maria() {
		kind = "a MariaDB"
	} else if s.Unguarded != "" {
		kind = "a server with few privileges"
	}
	if kind != "" && m.stream.Status().Node.Format < limitedFormat {
		return fmt.Errorf("%s: %w %s", s.Name, ErrUpgrade, kind)
	}
	return m.Store.Add(ctx, s)
}
