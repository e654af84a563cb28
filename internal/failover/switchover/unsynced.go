package switchover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/meta"
)

// A server that skips syncs can lose rows in a crash of its machine, and keep their GTIDs. So the cluster has a
// record from before the first skipped sync until the same process has synced both logs. After a restart, only
// a rebuild or an operator removes the record. It belongs to the UUID, so it outlasts `kingbus server remove`.

// storedUnsynced is an element of the value of formats.UnsyncedKey.
type storedUnsynced struct {
	// ID is random. So a leader does not remove a later record than the one for which it has synced.
	ID   string `json:"id"`
	UUID string `json:"uuid"`
	// Started is the mysqlctl.Conn.StartTime of the process that skips syncs.
	Started int64 `json:"started"`
	// Copy has transactions of the donor of a rebuild. CopyStarted is the start of the process that gets the copy.
	Copy        string `json:"copy,omitempty"`
	CopyStarted int64  `json:"copy_started,omitempty"`
}

// Unsynced returns the record of the server with a UUID.
func (r *Roster) Unsynced(uuid string) (_ storedUnsynced, found bool) {
	for _, u := range r.unsynced {
		if strings.EqualFold(u.UUID, uuid) {
			return u, true
		}
	}
	return storedUnsynced{}, false
}

// SkipsSyncs reports whether a server skips syncs, or has restarted meanwhile.
func (r *Roster) SkipsSyncs(uuid string) bool {
	_, found := r.Unsynced(uuid)
	return found
}

func encodeUnsynced(all []storedUnsynced) json.RawMessage {
	if len(all) == 0 {
		return nil
	}
	return meta.Encode(all)
}

// swapUnsynced replaces the record of a server if that has the ID of old. The ID "" means no record. Otherwise it
// returns errChanged.
func (s *Store) swapUnsynced(ctx context.Context, old storedUnsynced, with ...storedUnsynced) error {
	return s.Update(meta.Automatic(ctx), func(now *Roster) (Change, error) {
		if u, _ := now.Unsynced(old.UUID); u.ID != old.ID {
			return nil, errChanged
		}
		rest := slices.DeleteFunc(slices.Clone(now.unsynced), func(u storedUnsynced) bool { return u.ID == old.ID })
		return Change{formats.UnsyncedKey: encodeUnsynced(append(rest, with...))}, nil
	})
}

// fate is what has become of a server with a record.
type fate int

const (
	fateRestarted fate = iota
	fateRunning
	fateRebuilt
)

// fateAt asks the server. After CLONE, it has restarted, and has the donor's transactions without their binlog.
func (u storedUnsynced) fateAt(ctx context.Context, c mysqlctl.Conn) (fate, error) {
	switch started, err := c.StartTime(ctx); {
	case err == nil && started == u.Started:
		return fateRunning, nil
	case err != nil || u.Copy == "" || started == u.CopyStarted:
		return fateRestarted, err
	}
	copied, err := gtid.ParseSet(u.Copy)
	if err != nil {
		return fateRestarted, err
	}
	if cloned, err := c.BeginsWith(ctx, copied); err != nil || !cloned {
		return fateRestarted, err
	}
	return fateRebuilt, nil
}

// crashOf returns health.Standing.Crash. It asks the server only if there is a record.
func (r reader) crashOf(ctx context.Context, server mysqlctl.Server) (id string, err error) {
	u, found := r.fleet.Now().Unsynced(server.UUID)
	if !found {
		return "", nil
	}
	err = r.On(ctx, server, func(c mysqlctl.Conn) error {
		f, err := u.fateAt(ctx, c)
		if f == fateRestarted {
			id = u.ID
		}
		return err
	})
	return id, err
}

// resync makes the commits of a server with a record durable, and removes the record. It returns ErrNeedsCopy if
// the server has restarted. A connection ends with its process, so no restart comes between the statements.
func (f *Fleet) resync(ctx context.Context, c mysqlctl.Conn, server mysqlctl.Server) error {
	u, found := f.Now().Unsynced(server.UUID)
	if !found {
		return nil
	}
	switch former, err := u.fateAt(ctx, c); {
	case err != nil:
		return err
	case former == fateRestarted:
		return fmt.Errorf("%w, or a check: %s", ErrNeedsCopy, health.Crashed(server.Name, u.ID, c.MariaDB()).Line())
	case former == fateRunning:
		if err := c.Resync(ctx); err != nil {
			return err
		}
	}
	if err := f.Store.swapUnsynced(ctx, u); !errors.Is(err, errChanged) {
		return err
	}
	return f.resync(ctx, c, server) // another node was quicker, and there may be a newer record
}

// resyncNow is resync with a login, which only a server with a record gets.
func (f *Fleet) resyncNow(ctx context.Context, s mysqlctl.Server) error {
	if !f.Now().SkipsSyncs(s.UUID) {
		return nil
	}
	return f.Dial.On(ctx, s, func(c mysqlctl.Conn) error { return f.resync(ctx, c, s) })
}

// noteCopy adds a rebuild to the record of its server, if that has one.
func (j *Rejoiner) noteCopy(ctx context.Context, p copyPlan) error {
	u, found := j.fleet.Now().Unsynced(p.to.UUID)
	if !found {
		return nil
	}
	return j.fleet.Dial.On(ctx, p.to, func(c mysqlctl.Conn) error {
		started, err := c.StartTime(ctx)
		if err != nil || started == u.CopyStarted { // the copy may be running
			return err
		}
		u.Copy, u.CopyStarted = p.copied.Line(), started
		return j.fleet.Store.swapUnsynced(ctx, u, u)
	})
}

// acceptCrashes adds to a change of the settings that an operator has verified the servers of some findings.
func acceptCrashes(now *Roster, findings health.Findings, values Change) error {
	rest := slices.Clone(now.unsynced)
	for _, f := range findings {
		if f.ID != health.CrashedUnsynced {
			continue
		}
		// The switch may have seen transactions that the server has lost since.
		if sw := now.Last(); sw != nil && sw.Fenced() && sw.To == f.Server {
			return ErrBusy
		}
		rest = slices.DeleteFunc(rest, func(u storedUnsynced) bool { return u.ID == f.Detail })
		values[formats.UnsyncedKey] = encodeUnsynced(rest)
	}
	return nil
}
