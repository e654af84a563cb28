package switchover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"

	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/storage/stream"
)

// During a rewind, the GTIDs of a server do not describe its data. At one point, it has none. So only the stored
// rewind keeps kingbus from using the server.

// ErrRewinding is returned for a server whose rewind is in progress.
var ErrRewinding = errors.New("kingbus is removing its errant transactions")

// bar returns the error for the server of an unfinished rewind.
func (w storedRewind) bar(s mysqlctl.Server) error {
	if w.Error == "" {
		return fmt.Errorf("%w: rewind %d is at the step %q, and continues while the server answers", ErrRewinding,
			w.ID, w.Step)
	}
	failed := fmt.Errorf("rewind %d has failed at the step %q: %s", w.ID, w.Step, w.Error)
	return fmt.Errorf("%w. If you have removed the cause, `kingbus server rejoin %s --rewind` continues instead",
		errNeedsCopy(s.Name, s.Maria(), failed), input.Shell(s.Name))
}

// Unreadable returns an error if a server must get no reads, because its rewind is unfinished. The server may have
// several addresses, so Unreadable asks for its mysqlctl.Server.UUID while there is such a rewind.
func (s *Store) Unreadable(address string, identify func() (string, error)) error {
	now := s.Now()
	if !slices.ContainsFunc(now.Rewinds, storedRewind.unfinished) {
		return nil
	}
	uuid, err := identify()
	if err != nil {
		return err
	}
	host, port, _ := net.SplitHostPort(address) // the UUID is enough
	number, _ := strconv.ParseUint(port, 10, 16)
	return now.Gate(health.BlocksReads, mysqlctl.Server{Host: host, Port: uint16(number), UUID: uuid}, Observed{})
}

// checkFollowed returns an error if a value of follow.Key names the server of an unfinished rewind.
func checkFollowed(now *Roster, value json.RawMessage) error {
	var s mysqlctl.Server // its host and its port
	_ = json.Unmarshal(value, &s)
	return now.Gate(health.BlocksFollowing, s, Observed{})
}

// replacedBy reports whether a server has got a copy from after the rewind began. No step of a rewind gives it newer
// transactions. Without newer ones in kingbus, the last step alone leaves exactly the kept ones.
func (w storedRewind) replacedBy(st instance.State, now stream.Status) bool {
	stored := now.WithImported()
	newer := stored.Subtract(w.Plan.Keep)
	lacks := st.Lacks(stored)
	return st.Errant(stored).IsEmpty() && !needsCopy(now, st.Executed) &&
		(lacks.IsEmpty() || lacks.Intersect(w.Plan.Keep).IsEmpty() && !lacks.ContainsSet(newer))
}

// liftBar ends a failed rewind if its server has been rebuilt.
func (j *Rejoiner) liftBar(ctx context.Context, s mysqlctl.Server) error {
	w, unfinished := j.fleet.Now().Unfinished(s)
	if !unfinished || w.Error == "" {
		return nil
	}
	return j.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) error {
		if copying, err := c.Copying(ctx); err != nil || copying {
			return err
		}
		st, now, err := j.compare(ctx, c)
		if err != nil || !w.replacedBy(st, now) {
			return err
		}
		return j.finishRewind(ctx, w, RewindRebuilt)
	})
}
