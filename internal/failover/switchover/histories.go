package switchover

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
)

// A server without errant transactions can still have other data than the source: its GTIDs were reused in
// a new history, or it lacks transactions that are in no binlog of kingbus.

// ErrNeedsCopy is returned for a server that the nodes refuse until it has other data.
var ErrNeedsCopy = errors.New("it needs a new copy of the data")

// outsideHistory returns why a server with a GTID set cannot continue in the newest history, or nil.
func outsideHistory(now stream.Status, executed gtid.Set) *history.Refusal {
	var refusal *history.Refusal
	errors.As(now.Histories.Admit(history.Client{Have: executed, ByGTID: true}, now.HistoryNow()), &refusal)
	return refusal
}

// needsCopy reports whether the nodes refuse a server with a GTID set.
func needsCopy(now stream.Status, executed gtid.Set) bool {
	return !executed.ContainsSet(now.Imported) || outsideHistory(now, executed) != nil ||
		RewoundIn(now, executed) != nil
}

// Renew gives the managed server at an address another UUID. A new history may have
// required another identity.
func (s *Store) Renew(ctx context.Context, address, uuid string) error {
	return s.Update(ctx, func(now *Roster) (Change, error) {
		servers, err := now.Servers()
		for _, s := range servers {
			if s.Address() == address && !strings.EqualFold(s.UUID, uuid) {
				s.UUID = uuid
				return Change{keyPrefix + s.Name: encodeServer(s)}, nil
			}
		}
		return nil, err
	})
}

// errNeedsCopy adds the next step to the error of a server that the nodes have refused.
func errNeedsCopy(name string, maria bool, refused error) error {
	how := "`kingbus server rejoin " + input.Shell(name) + " --rebuild` makes it"
	if maria {
		how = mysqlctl.MariaRebuild
	}
	return fmt.Errorf("%w. So %w. %s", refused, ErrNeedsCopy, how)
}

// savable returns a surplus without the abandoned transactions that the server has purged. An earlier history
// has them. After a reset of the source, they are all that a replica has ever purged.
func savable(ctx context.Context, c mysqlctl.Conn, surplus gtid.Set, list history.List) (gtid.Set, error) {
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
