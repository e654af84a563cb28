package switchover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysqlctl"
)

// choose returns the server with the most transactions among those that can replace a lost source. failed
// has the time of the last failed switch to each server. choose prefers servers without one within
// failoverEvery, and then the one for which it was longest ago.
func (m *Manager) choose(
	ctx context.Context, old mysqlctl.State, from mysqlctl.Server, failed map[string]time.Time,
) (name string, err error) {
	servers, err := m.Servers()
	if err != nil {
		return "", err
	}
	var least uint64
	var earliest time.Time
	var obstacles []error
	for _, s := range servers {
		if s.Name == from.Name {
			continue
		}
		err := m.dial.On(ctx, s, func(c mysqlctl.Conn) error {
			if err := m.obstacle(ctx, c, old, from, true); err != nil {
				return err
			}
			st, err := c.State(ctx)
			if err != nil {
				return err
			}
			if !st.ReadOnly && slices.Contains(m.unfenced(), s.Name) { // its fence could arrive after the promotion
				return errors.New("it still accepts writes after an earlier switch; kingbus makes it read-only, " +
					"so try again in a moment")
			}
			lacks, last := st.Lacks(m.stream.Status().WithImported()).Count(), failed[s.Name]
			if time.Since(last) >= failoverEvery {
				last = time.Time{}
			}
			if name == "" || last.Before(earliest) || last.Equal(earliest) && lacks < least {
				name, least, earliest = s.Name, lacks, last
			}
			return nil
		})
		obstacles = append(obstacles, err)
	}
	if len(obstacles) == 0 {
		obstacles = append(obstacles, errors.New("there is no other one; add a replica with `kingbus server add`"))
	}
	if name == "" {
		return "", fmt.Errorf("no managed server can replace the source: %w", errors.Join(obstacles...))
	}
	return name, nil
}

// lostState returns what the cluster remembers of a source that does not answer.
func (m *Manager) lostState(source mysqlctl.Server) mysqlctl.State {
	now := m.stream.Status()
	last := now.Source // as it was when the last link began
	stored, known := guaranteeOf(m.stream.Settings(), source.UUID)
	return mysqlctl.State{
		Version: last.Version, Executed: now.Imported,
		SemiSync: last.Variables["rpl_semi_sync_source_enabled"] == "ON" ||
			last.Variables["rpl_semi_sync_master_enabled"] == "ON" ||
			known && stored.SemiSync || m.host.Link().SemiSync,
	}
}

// judgeForFailover adds why a server cannot replace a source that does not answer.
func (m *Manager) judgeForFailover(ctx context.Context, l *Listed, s, lost mysqlctl.Server) {
	old := m.lostState(lost)
	l.refuse(m.dial.On(ctx, s, func(c mysqlctl.Conn) error { return m.obstacle(ctx, c, old, lost, true) }))
}

// executed returns the transactions that kingbus has.
func (m *Manager) executed() gtid.Set { return m.stream.Status().Executed }

// lacksImported returns an error if a server lacks GTIDs that the source has imported.
func (m *Manager) lacksImported(ctx context.Context, c mysqlctl.Conn) error {
	imported := m.stream.Status().Imported
	if imported.IsEmpty() {
		return nil
	}
	has, err := c.Executed(ctx)
	if lacks := imported.Subtract(has); err == nil && !lacks.IsEmpty() {
		return fmt.Errorf("it lacks transactions that the source has imported, and that are in no binlog: %s. "+
			"Load the same dump on it, or copy the source's data to it", lacks.Line())
	}
	return err
}

// unimported names the servers that lack GTIDs which the source has imported, or that do not answer.
func (m *Manager) unimported(ctx context.Context, source mysqlctl.Server) string {
	if m.stream.Status().Imported.IsEmpty() {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, checkTime)
	defer cancel()
	servers, _ := m.Servers() // the Runner logs the error
	var names []string
	for _, s := range servers {
		check := func(c mysqlctl.Conn) error { return m.lacksImported(ctx, c) }
		if s.Name != source.Name && m.dial.On(ctx, s, check) != nil {
			names = append(names, s.Name)
		}
	}
	return strings.Join(names, ", ")
}

// Promotes reports whether a failover is making the server with a server_uuid the source.
func (m *Manager) Promotes(uuid string) bool {
	sw, err := m.Switch()
	if err != nil || sw == nil || sw.Ended() || !sw.Failover {
		return false
	}
	servers, _ := m.Servers() // the Runner logs the error
	return slices.ContainsFunc(servers, func(s mysqlctl.Server) bool {
		return (sw.To == "" || s.Name == sw.To) && strings.EqualFold(s.UUID, uuid)
	})
}

// admit returns why the new server of a switch cannot replace the source, unless the operator has
// overruled that. old is the state of the source.
func (r *Runner) admit(
	ctx context.Context,
	c mysqlctl.Conn,
	sw *Switch,
	old mysqlctl.State,
	from mysqlctl.Server,
) error {
	if err := r.manager().obstacle(ctx, c, old, from, sw.Failover); err != nil && !sw.allows(err) {
		return err
	}
	if sw.Failover {
		return nil
	}
	warning, err := c.LoginWarning(ctx, old)
	if warning != "" {
		r.cfg.Log.Warn("cannot check the accounts of the new source", "server", sw.To, "reason", warning)
	}
	return err
}

// obstacle returns the reason why a server cannot replace the source, or nil. old is the state of the source.
func (m *Manager) obstacle(
	ctx context.Context, c mysqlctl.Conn, old mysqlctl.State, from mysqlctl.Server, lost bool,
) error {
	if err := m.inHistory(ctx, c); err != nil {
		return err
	}
	if !lost && m.host.Link().Diverged {
		return errDiverged
	}
	if !lost { // in a failover, it is better than no source
		if err := m.lacksImported(ctx, c); err != nil {
			return err
		}
	}
	return c.Obstacle(ctx, m.executed, func() (mysqlctl.State, error) {
		if lost && m.rehearses {
			return old, m.stream.CatchUp(ctx)
		}
		if lost {
			return old, nil
		}
		return m.dial.Probe(ctx, from)
	})
}
