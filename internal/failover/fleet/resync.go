package fleet

import (
	"context"
	"errors"
	"fmt"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
)

// fate is what has become of a server with a record.
type fate int

const (
	fateRestarted fate = iota
	fateRunning
	fateRebuilt
)

// fateOf asks the server.
func fateOf(ctx context.Context, c mysqlctl.Conn, u roster.Unsynced) (fate, error) {
	started, err := c.StartTime(ctx)
	if err != nil {
		return fateRestarted, err
	}
	if started == u.Started {
		return fateRunning, nil
	}
	if rebuilt, err := hasCopy(ctx, c, u.Rebuild, started); err != nil || !rebuilt {
		return fateRestarted, err
	}
	return fateRebuilt, nil
}

// CrashOf returns Observed.Crash. It asks the server only if there is a record.
func (r Reader) CrashOf(ctx context.Context, server mysqlctl.Server) (id string, err error) {
	u, found := r.fleet.Now().Unsynced(server.UUID)
	if !found {
		return "", nil
	}
	err = r.On(ctx, server, func(c mysqlctl.Conn) error {
		f, err := fateOf(ctx, c, u)
		if f == fateRestarted {
			id = u.ID
		}
		return err
	})
	return id, err
}

// Resync makes the commits of a server with a record durable, and removes the record. It returns ErrNeedsCopy if
// the server has restarted. A connection ends with its process, so no restart comes between the statements.
func (y Syncs) Resync(ctx context.Context, c mysqlctl.Conn, server mysqlctl.Server) error {
	u, found := y.fleet.Now().Unsynced(server.UUID)
	if !found {
		return nil
	}
	switch fate, err := fateOf(ctx, c, u); {
	case err != nil:
		return err
	case fate == fateRestarted:
		return fmt.Errorf("%w, or a check: %s", roster.ErrNeedsCopy,
			health.Crashed(server.Name, u.ID, c.MariaDB()).Line())
	case fate == fateRunning:
		if err := c.Resync(ctx); err != nil {
			return err
		}
	}
	if err := y.fleet.Store.SwapUnsynced(ctx, u, roster.Unsynced{}); !errors.Is(err, roster.ErrChanged) {
		return err
	}
	return y.Resync(ctx, c, server) // another node was quicker, and there may be a newer record
}

// ResyncNow is Resync with a login, which only a server with a record gets.
func (y Syncs) ResyncNow(ctx context.Context, s mysqlctl.Server) error {
	if !y.fleet.Now().SkipsSyncs(s.UUID) {
		return nil
	}
	return y.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) error { return y.Resync(ctx, c, s) })
}
