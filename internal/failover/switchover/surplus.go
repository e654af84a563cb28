package switchover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/storage/stream"
)

// compare returns the state of a server, and then the status of the cluster. The server may have
// transactions from a node that is ahead of this one. So this node catches up in between.
func (j *Rejoiner) compare(ctx context.Context, c mysqlctl.Conn) (instance.State, stream.Status, error) {
	st, err := c.State(ctx)
	if err == nil {
		err = j.fleet.Stream.CatchUp(ctx)
	}
	return st, j.fleet.Stream.Status(), err
}

// WriteSurplus writes the transactions of a managed server that kingbus lacks to w, as a binlog
// file. The file is complete only if there is no error.
func (j *Rejoiner) WriteSurplus(ctx context.Context, name string, w io.Writer) error {
	s, err := j.fleet.Store.Server(name)
	if err != nil {
		return err
	}
	if err := j.fleet.Now().Barred(s); errors.Is(err, ErrRewinding) {
		return fmt.Errorf("%s: %w", name, err)
	}
	var surplus gtid.Set
	err = j.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) error {
		st, now, err := j.compare(ctx, c)
		if err != nil {
			return err
		}
		surplus = st.Errant(now.WithImported())
		switch {
		case strings.EqualFold(st.UUID, mysqlctl.UUIDOf(now.Source)):
			return errors.New("it is the source")
		case !st.ReadOnly:
			return fmt.Errorf("it still accepts writes, which the file would lack: "+
				"`kingbus server rejoin %s` makes it read-only", input.Shell(s.Name))
		case surplus.IsEmpty():
			return fmt.Errorf("kingbus has all of its transactions: `kingbus server rejoin %s` makes it a replica",
				input.Shell(s.Name))
		}
		surplus, err = savable(ctx, c, surplus, now.Histories)
		return err
	})
	if err != nil {
		return err
	}
	return j.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) error { return c.CopyTransactions(ctx, surplus, w) })
}

// keepsErrant reports whether a server can be a replica with its errant transactions, because they are harmless.
// kingbus gets them if it becomes the source.
//
// A MariaDB asks for what comes after the last transaction of its binlog, or after the last one that it has
// replicated if it is a replica already. kingbus must have that one.
func keepsErrant(ctx context.Context, c mysqlctl.Conn, st instance.State, stored gtid.Set) bool {
	if c.MariaDB() && !st.Replicating && !st.Channel.Foreign() && !hasAll(stored, st.Executed) {
		return false
	}
	_, harm := c.Harmless(ctx, st.Errant(stored))
	return harm == nil
}
