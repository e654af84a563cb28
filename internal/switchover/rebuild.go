package switchover

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/version"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/mysqlctl"
	"kingbus/internal/stream"
)

// A server with transactions that kingbus never received cannot become a replica. MySQL's CLONE
// plugin then replaces all data of the server with a copy of another one. The plugin continues
// without the connection that started it, and refuses a second copy at the same time. So kingbus
// needs no state for this. Each request starts the copy, or finds that it is running or complete.

// Rebuild is the progress of a rebuild.
type Rebuild struct {
	// From is the server whose data is copied.
	From string `json:"from,omitempty"`
	// Started reports that this request has started the copy. If an earlier request had also
	// started one, that copy has failed.
	Started bool `json:"started,omitempty"`
	// Done reports that the server is a replica of kingbus.
	Done bool `json:"done,omitempty"`
	// Down reports that the copy is complete, but that no supervisor has started the server again.
	Down bool `json:"down,omitempty"`
}

// cloneTime limits how long a request waits for the end of a copy.
const cloneTime = 5 * time.Second

// erCloneRunning is an error of CLONE (mysqld_error.h).
const erCloneRunning = 3634

// Rebuild replaces the data of a managed server with a copy of another one, and makes the server a
// replica of kingbus. Repeat the call until the rebuild is done. lose has the transactions that may
// get lost: those that kingbus never received. If the server has others, too, Rebuild changes
// nothing.
func (m *Manager) Rebuild(ctx context.Context, name string, lose gtid.Set) (Rebuild, error) {
	if err := m.stream.CatchUp(ctx); err != nil {
		return Rebuild{}, err
	}
	servers, err := m.Servers()
	if err != nil {
		return Rebuild{}, err
	}
	s, err := m.replica(servers, name)
	if err != nil {
		return Rebuild{}, err
	}
	var st mysqlctl.State
	copying := false
	err = m.dial.On(ctx, s, func(c mysqlctl.Conn) (err error) {
		if copying, err = c.Copying(ctx); err != nil {
			return err
		}
		var now stream.Status
		if st, now, err = m.compare(ctx, c); err != nil {
			return err
		}
		return mayRebuild(ctx, c, st, now, lose)
	})
	if err != nil {
		return Rebuild{}, err
	}
	now := m.stream.Status()
	if !copying && st.Errant(now.WithImported()).IsEmpty() && !needsCopy(now, st.Executed) {
		return Rebuild{Done: true}, m.Attach(ctx, name)
	}
	donor, err := m.donor(ctx, s, st, servers)
	if err != nil {
		return Rebuild{}, err
	}
	r := Rebuild{From: donor.Name}
	limit, cancel := context.WithTimeout(ctx, cloneTime)
	defer cancel()
	allowed := func(ctx context.Context) error {
		_, err := m.idleReplica(ctx, name)
		return err
	}
	err = m.dial.On(limit, s, func(c mysqlctl.Conn) error { return c.CloneFrom(limit, donor, allowed) })
	switch {
	case wire.IsCode(err, wire.ErRestartRefused):
		r.Down = true
	case wire.IsCode(err, wire.ErOptionPreventsStatement): // the leader has just fenced the old source, see guard
	case wire.Alive(err) && !wire.IsCode(err, erCloneRunning), errors.Is(err, ErrBusy), errors.Is(err, errSource):
		return Rebuild{}, err
	}
	r.Started = limit.Err() != nil
	return r, nil // the copy continues, or the server restarts
}

// mayRebuild returns an error unless only the transactions in lose would be lost.
func mayRebuild(ctx context.Context, c mysqlctl.Conn, st mysqlctl.State, now stream.Status, lose gtid.Set) error {
	more := st.Executed.Subtract(now.WithImported()).Subtract(lose)
	switch {
	case strings.EqualFold(st.UUID, mysqlctl.UUIDOf(now.Source)):
		return errSource
	case !st.ReadOnly:
		return errors.New("it still accepts writes, which would be lost; `kingbus server rejoin` makes it read-only")
	case !more.IsEmpty():
		return fmt.Errorf("%w, and that were not saved: %s", ErrSurplus, more.Line())
	}
	return c.Cloneable(ctx)
}

// donor returns the server whose data is copied to s. It prefers a replica, to avoid load on the
// source.
func (m *Manager) donor(
	ctx context.Context, s mysqlctl.Server, have mysqlctl.State, servers []mysqlctl.Server,
) (best mysqlctl.Server, err error) {
	var obstacles []error
	for _, other := range servers {
		if other.Name == s.Name {
			continue
		}
		err := m.dial.On(ctx, other, func(c mysqlctl.Conn) error {
			st, now, err := m.compare(ctx, c)
			if err != nil {
				return err
			}
			isSource := strings.EqualFold(st.UUID, mysqlctl.UUIDOf(now.Source))
			switch {
			case !isSource && !st.Executed.Subtract(now.WithImported()).IsEmpty():
				return ErrSurplus
			case !st.Executed.ContainsSet(now.Imported):
				return errors.New("it lacks transactions that the source has imported")
			case needsCopy(now, st.Executed) && isSource:
				return errors.New("the nodes would refuse a copy of it, because it has reused GTIDs and none of its " +
					"own yet: commit a transaction on it first")
			case needsCopy(now, st.Executed):
				return ErrNeedsCopy
			case version.Older(st.Version, have.Version) || version.Older(have.Version, st.Version):
				return fmt.Errorf("its version is %s, not %s", st.Version, have.Version)
			case other.User != s.User || other.Password != s.Password:
				return errors.New("its managing account has another name or password, so kingbus could not log in " +
					"after the copy")
			}
			return c.Cloneable(ctx)
		})
		if err != nil {
			obstacles = append(obstacles, err)
			continue
		}
		if best.Name == "" || strings.EqualFold(best.UUID, mysqlctl.UUIDOf(m.stream.Status().Source)) {
			best = other
		}
	}
	if best.Name == "" {
		if _, managed := m.source(); !managed {
			obstacles = append(
				obstacles,
				errors.New("the source is not a managed server: `kingbus server add` adds it"),
			)
		}
		// The obstacles are those of other servers, so they must not decide the code of the answer.
		return best, errors.New("no managed server can be copied: " + fmt.Sprint(errors.Join(obstacles...)))
	}
	return best, nil
}
