package server

import (
	"slices"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/sql"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/replication/server/dump"
	"kingbus/internal/settings/account"
)

// An account with table grants lacks ReplicationSlave. This file has its only ways to the binlog.

// mayDump returns the account's table grants, or an error if it may read no binlog. Use these grants for the
// dump: a later look could find none because the last one was revoked.
func (c *session) mayDump() (account.TableGrants, error) {
	if a := c.Account(); a.Partial() {
		return a.Tables, nil
	}
	return nil, c.may(account.ReplicationSlave)
}

// limited returns the client of a dump with some table grants. A whole dump has none, and ends if it gets some.
func (c *session) limited(tables account.TableGrants) dump.Client {
	client := c.replica()
	client.Tables = tableNames(tables)
	if listed := c.server.cfg.HiddenStatementTables; listed != nil {
		client.Harmless = func() []lexer.TableName { return tableNames(listed()) }
	}
	if users := c.server.cfg.Users; users != nil {
		var seen *account.Table
		client.Recheck = func() error {
			before := seen
			switch seen = users.Table(); {
			case seen == before:
			case c.endIfRevoked():
				return dump.ErrKilled
			case !slices.Equal(c.Account().Tables, tables):
				return dump.ErrRegranted
			}
			return nil
		}
	}
	return client
}

func tableNames(tables account.TableGrants) (names []lexer.TableName) {
	for _, g := range tables {
		names = append(names, lexer.TableName{Schema: g.Database, Table: g.Table})
	}
	return names
}

// mayListEvents is may for SHOW BINLOG EVENTS. Table grants allow only the format description of a file, with
// which canal finds the beginning of the binlog.
func (c *session) mayListEvents(st *sql.Show) error {
	tables, err := c.mayDump()
	first := st.From <= binlog.MagicSize && st.Limit != nil && st.Limit.Offset == 0 && st.Limit.Count == 1
	if len(tables) == 0 || first {
		return err
	}
	return wire.Errorf(wire.ErSpecificAccessDenied, "Access denied; SHOW BINLOG EVENTS needs REPLICATION SLAVE "+
		"ON *.*. With table grants, use mysqlbinlog --read-from-remote-server")
}
