package mysqlctl

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/storage/stream"
)

// MariaDB needs other statements than MySQL for nearly everything in this package. The files that begin with
// maria have them.

// UUIDOf returns the UUID that a source has as a managed server. If the server_id of a MariaDB has
// changed, the stream still has the old one in s.UUID.
func UUIDOf(s stream.Source) string {
	if (s.UUID == "" || binlog.IsMariaDB(s.Version)) && s.ServerID != 0 {
		return instance.MariaUUID(strconv.FormatUint(uint64(s.ServerID), 10))
	}
	return s.UUID
}

// Maria reports whether the server is a MariaDB.
func (s Server) Maria() bool { return strings.HasPrefix(s.UUID, instance.MariaUUID("")) }

// Unblock makes a MariaDB apply what it receives. With the configuration of a source, a replica starts with
// semi-sync. Then its own commits wait for semi-sync replicas, and it has none. Unblock also ends a
// pause of the event scheduler that is no longer needed.
func (c Conn) Unblock(ctx context.Context) error {
	st, err := c.State(ctx)
	if err != nil {
		return err
	}
	if err := c.unblock(ctx, st); err != nil {
		return err
	}
	if v, err := c.row(ctx, "SELECT "+mariaPause+" AS pause"); err != nil || v["pause"] != "1" {
		return err
	}
	return c.resumeScheduler(ctx)
}

func (c Conn) unblock(ctx context.Context, st instance.State) error {
	if !st.Replicating || !st.ReadOnly || !st.SemiSync {
		return nil
	}
	errPromoted := errors.New("it no longer replicates")
	err := c.SemiSyncOff(ctx, func(ctx context.Context) error { // a promotion begins with STOP SLAVE
		st, err := c.State(ctx)
		if err == nil && !st.Replicating {
			return errPromoted
		}
		return err
	})
	if errors.Is(err, errPromoted) {
		return nil
	}
	return err
}

// mariaAwait waits until the server has all transactions in set, or until the time limit.
//
// MASTER_GTID_WAIT only saves polling, and the state decides. The function ignores what the server has
// written itself. It also compares only numbers, which can go back unless gtid_strict_mode is on.
func (c Conn) mariaAwait(ctx context.Context, set gtid.Set, limit time.Duration) error {
	st, err := c.State(ctx)
	if err != nil {
		return err
	}
	if err := c.unblock(ctx, st); err != nil {
		return err
	}
	for end := time.Now().Add(limit); ; {
		lacks := st.Lacks(set)
		if lacks.IsEmpty() {
			return nil
		}
		left := min(time.Until(end), answerTime/2) // a single query must end before the connection's time limit
		if left <= 0 {
			return ErrLags
		}
		_, err := c.row(
			ctx,
			fmt.Sprintf("SELECT MASTER_GTID_WAIT('%s', %.3f) AS late", lacks.Position(), left.Seconds()),
		)
		if err != nil {
			return err
		}
		if err := st.Add(ctx, c, instance.GTIDs); err != nil {
			return err
		}
		if !st.Lacks(set).IsEmpty() {
			time.Sleep(time.Millisecond)
		}
	}
}

// closeServer returns the statement that makes the server read-only.
func (c Conn) closeServer() string {
	if c.MariaDB() {
		return closeMaria
	}
	if c.administrator { // kingbus may not manage the server, and would then not open it after its start
		return "SET GLOBAL super_read_only = ON"
	}
	return closeServer
}
