package rejoin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/storage/history"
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
	if err := j.fleet.Now().Barred(s); errors.Is(err, roster.ErrRewinding) {
		return fmt.Errorf("%s: %w", name, err)
	}
	var surplus gtid.Set
	err = j.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) error {
		st, now, err := j.compare(ctx, c)
		if err != nil {
			return err
		}
		if err := j.checkHidden(ctx, c, s, st); err != nil {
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
		if surplus, err = Savable(ctx, c, surplus, now.Histories); err == nil {
			surplus, err = j.readable(ctx, c, st.UUID, surplus)
		}
		return err
	})
	if err != nil {
		return err
	}
	err = j.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) error {
		return j.fleet.Errants().At(c, s).CopyTransactions(ctx, surplus, w)
	})
	if errors.Is(err, mysqlctl.ErrTorn) { // the file is complete
		return nil
	}
	return err
}

// harmless reports whether a server has errant transactions, and can keep them.
func (j *Rejoiner) harmless(ctx context.Context, s mysqlctl.Server) (harmless bool, err error) {
	err = j.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) error {
		st, now, err := j.compare(ctx, c)
		stored := now.WithImported()
		harmless = err == nil && !st.Errant(stored).IsEmpty() &&
			keepsErrant(ctx, j.fleet.Errants().At(c, s), st, stored)
		return err
	})
	return harmless, err
}

// keepsErrant reports whether a server can be a replica with its errant transactions, because they are harmless.
// kingbus gets them if it becomes the source.
//
// A MariaDB asks for what comes after the last transaction of its binlog, or after the last one that it has
// replicated if it is a replica already. kingbus must have that one.
func keepsErrant(ctx context.Context, c mysqlctl.Conn, st instance.State, stored gtid.Set) bool {
	if c.MariaDB() && !st.Replicating && !st.Channel.Foreign() && !fleet.HasAll(stored, st.Executed) {
		return false
	}
	_, harm := c.Harmless(ctx, st.Errant(stored))
	return harm == nil
}

// ErrSurplus is returned for a server that cannot become a replica as it is.
var ErrSurplus = errors.New("it has errant transactions, which kingbus never got")

// errSurplus returns the error for a server that has errant transactions.
func errSurplus(name string, maria bool, surplus gtid.Set, list history.List) error {
	rebuild := ", and `kingbus server rejoin " + input.Shell(name) +
		"` can rebuild the server from a copy of another one"
	if maria {
		rebuild = ". " + mysqlctl.MariaRebuild
	}
	// Even after a crash, somebody may have written to the server. So nothing proves that they are unconfirmed.
	kind := ErrSurplus
	rewind := "`kingbus server rejoin " + input.Shell(name) + " --rewind` tries to save and remove them without a " +
		"copy. Otherwise, "
	if !surplus.Intersect(list.AbandonedAfter(1)).IsEmpty() {
		kind, rewind = abandonedError{}, ""
	}
	return fmt.Errorf("%w: %s. Clients may have got a confirmation for them. The server is read-only now. "+
		"%s`kingbus server surplus %s` saves the transactions%s", kind, health.ErrantText(surplus), rewind,
		input.Shell(name), rebuild)
}

// Savable returns a surplus without the abandoned transactions that the server has purged. An earlier history
// has them. After a reset of the source, they are all that a replica has ever purged.
func Savable(ctx context.Context, c mysqlctl.Conn, surplus gtid.Set, list history.List) (gtid.Set, error) {
	abandoned := surplus.Intersect(list.AbandonedAfter(1))
	if abandoned.IsEmpty() || c.MariaDB() {
		return surplus, nil
	}
	purged, err := c.Purged(ctx)
	return surplus.Subtract(abandoned.Intersect(purged)), err
}

// abandonedError is ErrSurplus for a server that has transactions of an earlier history. kingbus may have
// these, and clients may have got a confirmation for them.
type abandonedError struct{}

func (abandonedError) Error() string { return "it has transactions of an abandoned history" }

func (abandonedError) Unwrap() error { return ErrSurplus }
