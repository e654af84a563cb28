package switchover

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/failover/routing"
	"kingbus/internal/health/verdict"
	"kingbus/internal/raftlog/meta"
)

// Commands carries out the requests of operators that add and remove servers, or begin a switch. It works on any node.
type Commands struct {
	fleet *fleet.Fleet
	ports routing.Ports // may be nil
	// RecentDDL returns the leader's result of Runner.RecentDDL. Optional.
	RecentDDL func(context.Context) (RecentDDL, error)
}

// NewCommands returns the Commands of a node.
func NewCommands(f *fleet.Fleet) *Commands { return &Commands{fleet: f} }

// WithPorts returns Commands that drain the ports before a handover ends the sessions of applications.
func (m *Commands) WithPorts(ports routing.Ports) *Commands {
	return &Commands{m.fleet, ports, m.RecentDDL}
}

// Start calls Store.Begin. It catches up first, because this node may not know the last switch yet.
func (m *Commands) Start(ctx context.Context, want roster.Switch, now time.Time) (roster.Switch, error) {
	if err := m.fleet.Stream.CatchUp(ctx); err != nil {
		return roster.Switch{}, err
	}
	started, err := m.fleet.Store.Begin(ctx, want, now)
	started.Warnings = append(m.forceWarnings(want), want.Costs()...)
	return started, err
}

// forceWarnings returns a warning if the source could go on confirming commits after a forced failover.
func (m *Commands) forceWarnings(want roster.Switch) []string {
	if !want.Force {
		return nil
	}
	source, _ := m.fleet.LastSource() // the failover refuses a source that is not managed
	g := fleet.GuaranteeOf(m.fleet.Now(), source.UUID, m.fleet.Host.Link())
	if warning := verdict.Forced(g, m.fleet.Stream.Status().Executed.IsMaria()); warning != "" {
		return []string{warning}
	}
	return nil
}

// Remove stops managing a server. The source starts writable from then on, because kingbus no
// longer makes it writable after a start.
func (m *Commands) Remove(ctx context.Context, name string) error {
	s, err := m.fleet.Store.Server(name)
	if err := m.fleet.Store.RemoveServer(ctx, name); err != nil {
		return err
	}
	if err := m.fleet.Syncs().ResyncNow(ctx, s); err != nil && !errors.Is(err, roster.ErrNeedsCopy) {
		return fmt.Errorf("%s is no longer managed, but may still skip syncs: set sync_binlog and "+
			"innodb_flush_log_at_trx_commit to 1 there: %w", name, err)
	}
	unsynced := m.fleet.Syncs().SyncBinlogNow(ctx, s) // a former source may be gone for good
	if err != nil || m.fleet.Replaced(name) ||
		!strings.EqualFold(s.UUID, mysqlctl.UUIDOf(m.fleet.Stream.Status().Source)) {
		return nil //nolint:nilerr // this node did not know the server yet
	}
	if unsynced != nil {
		unsynced = fmt.Errorf("%s is no longer managed, but may not sync its binlog: run SET GLOBAL sync_binlog = 1 "+
			"and FLUSH LOCAL BINARY LOGS there: %w", name, unsynced)
	}
	err = m.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) error {
		if s.Unguarded != "" { // this may have changed since the server was added
			if why, err := c.Unguarded(ctx); err != nil || why != "" {
				return err
			}
		}
		return c.Release(ctx)
	})
	if err != nil && s.Unguarded == "" {
		return errors.Join(unsynced, fmt.Errorf("%s is no longer managed, but still starts read-only: "+
			"run RESET PERSIST super_read_only and RESET PERSIST read_only there: %w", name, err))
	}
	return unsynced
}

// Examine calls mysqlctl.Dialer.Examine.
func (m *Commands) Examine(ctx context.Context, s mysqlctl.Server) (mysqlctl.Server, error) {
	return m.fleet.Dial.Examine(ctx, s)
}

// Add adds an examined server.
func (m *Commands) Add(ctx context.Context, s mysqlctl.Server) error {
	// A switch must never see the server without the doubts of its restore.
	if !m.fleet.Now().Manages(s.Name) {
		err := m.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) error {
			return m.fleet.Rebuilds().NoteRestored(ctx, c, s)
		})
		if err != nil {
			return err
		}
	}
	return m.fleet.Store.AddServer(ctx, s)
}

// Pause prevents automatic failovers for some time from now. It replaces an earlier pause, and 0 ends it. It
// returns ErrBusy if it comes too late to cancel a failover.
func (m *Commands) Pause(ctx context.Context, length time.Duration) error {
	var value json.RawMessage
	if length > 0 {
		value = meta.Encode(roster.Pause{ID: rand.Text(), Left: length})
	}
	return m.fleet.Store.Update(ctx, func(now *roster.Roster) (roster.Change, error) {
		if bytes.Equal(now.Values[roster.PauseKey], value) {
			return nil, nil
		}
		if sw, err := now.Switch(); err != nil || length > 0 && sw != nil && sw.Failover && sw.NeedsSource() {
			return nil, cmp.Or(err, roster.ErrBusy)
		}
		return roster.Change{roster.PauseKey: value}, nil
	})
}
