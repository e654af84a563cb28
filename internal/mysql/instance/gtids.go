package instance

import (
	"context"
	"fmt"
	"strconv"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
)

func (s *State) readGTIDs(ctx context.Context, c Conn) error {
	query := "SELECT @@GLOBAL.gtid_executed AS executed"
	if c.MariaDB() { // a transaction that is applied now may be in the binlog a moment later
		query = "SELECT @@GLOBAL.server_id AS id, @@GLOBAL.gtid_slave_pos AS applied, " +
			"@@GLOBAL.gtid_binlog_state AS executed, @@GLOBAL.gtid_binlog_pos AS last"
	}
	v, err := Row(ctx, c, query)
	switch {
	case wire.IsCode(err, wire.ErUnknownSystemVariable): // version 5.5 has no GTIDs
		return nil
	case err != nil:
		return err
	case !c.MariaDB():
		s.Executed, err = gtid.ParseSet(v["executed"])
		return err
	}
	id, err := strconv.ParseUint(v["id"], 10, 32)
	if err != nil {
		return fmt.Errorf("the server_id: %w", err)
	}
	s.ServerID = uint32(id)
	if s.Executed, err = gtid.ParseBinlogState(v["executed"], v["last"]); err != nil {
		return err
	}
	s.Applied, err = gtid.ParsePosition(v["applied"])
	return err
}

// Progress returns which transactions the server has.
func (s State) Progress() gtid.Progress { return gtid.Progress{Logged: s.Executed, Applied: s.Applied} }

// Lacks returns which of the transactions in set the server does not have.
func (s State) Lacks(set gtid.Set) gtid.Set {
	lacks := s.Progress().Lacks(set)
	// A MariaDB replica skips transactions with its own server_id, and counts them as applied.
	for _, sid := range s.Executed.SIDs() {
		if s.Owns(sid) {
			lacks.AddSet(set.FilterUUID(sid.UUID).Subtract(s.Executed))
		}
	}
	return lacks
}

// Errant returns the transactions of the server that known does not have.
func (s State) Errant(known gtid.Set) gtid.Set { return s.Progress().Beyond(known, s.ServerID) }

// Owns reports whether a SID has the server_id of this MariaDB.
func (s State) Owns(sid gtid.SID) bool {
	_, server, maria := sid.Maria()
	return maria && server == s.ServerID
}

// LostItsOwn returns which of the transactions in set a MariaDB has written itself, and lost in a crash. As a
// replica, it would skip them, because they have its server_id. The nodes themselves refuse a MySQL server
// that lacks its own.
func (s State) LostItsOwn(set gtid.Set) (lost gtid.Set) {
	lacks := s.Lacks(set)
	for _, sid := range lacks.SIDs() {
		if s.Owns(sid) {
			lost.AddSet(lacks.FilterUUID(sid.UUID))
		}
	}
	return lost
}
