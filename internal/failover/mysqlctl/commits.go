package mysqlctl

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/mysql/instance"
)

// Commit describes the oldest commit in progress at a server.
type Commit struct {
	// Connection is "" if there is no such commit.
	Connection string
	// Transaction is InnoDB's id.
	Transaction string
	// Age is the time since its statement began, in whole seconds.
	Age time.Duration
	// Rows is how many rows all commits in progress have changed. The server writes them to its binlog.
	Rows int64
}

// committing selects the sessions that write their transaction to the disk, or wait for their turn.
// MySQL keeps its state for a while after the commit of a DDL statement, so the session must also have
// an open transaction. Sessions that wait for a lock have other states.
const (
	committing   = "p.state IN (" + commitStates + ") AND t.trx_rows_modified > 0"
	commitStates = "'waiting for handler commit', 'Commit', 'Writing to binlog', 'Waiting for someone to free space'"
)

// OldestCommit returns the oldest commit in progress. It returns none while a commit waits for a
// semi-sync acknowledgement, because the other commits wait behind that one. It takes no lock of the
// binlog, so it also works while the disk is full.
//
// It prefers the connection known, because an older transaction can begin its commit later.
func (c Conn) OldestCommit(ctx context.Context, known string) (oldest Commit, err error) {
	rows, err := c.rows(ctx, 4, "SELECT p.id AS committing, p.time, t.trx_rows_modified, t.trx_id FROM "+
		instance.Processes(c)+
		" p JOIN information_schema.innodb_trx t ON t.trx_mysql_thread_id = p.id WHERE "+committing+
		" AND NOT EXISTS (SELECT * FROM "+instance.Processes(c)+" WHERE state LIKE 'Waiting for semi-sync ACK%')"+
		" ORDER BY t.trx_started, p.id")
	if err != nil {
		return Commit{}, err
	}
	for _, row := range rows {
		seconds, badTime := strconv.ParseInt(string(row[1]), 10, 32)
		changed, badRows := strconv.ParseInt(string(row[2]), 10, 64)
		if err := errors.Join(badTime, badRows); err != nil {
			return Commit{}, err
		}
		oldest.Rows += changed
		if oldest.Connection == "" || string(row[0]) == known {
			oldest.Transaction = string(row[3])
			oldest.Connection, oldest.Age = string(row[0]), time.Duration(seconds)*time.Second
		}
	}
	return oldest, nil
}

// CommitSession returns a lasting session for OldestCommit, unless the server cannot spare one. The caller closes it.
func (d Dialer) CommitSession(ctx context.Context, s Server) (*Conn, error) {
	client, err := d(ctx, s)
	if err != nil {
		return nil, err
	}
	c := &Conn{Client: client}
	uuid, err := c.UUID(ctx)
	switch {
	case err != nil:
	case !strings.EqualFold(uuid, s.UUID):
		err = fmt.Errorf("another server than %s answers at %s", s.Name, s.Address())
	case c.Scarce(ctx):
		err = fmt.Errorf("%s cannot spare a connection", s.Name)
	default:
		return c, nil
	}
	_ = c.Close()
	return nil, err
}
