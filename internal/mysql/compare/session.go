package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// The sides, which are indexes.
const (
	source = iota
	replica
)

var roles = [2]string{"source", "replica"}

const (
	erCantReadDir     = 1018
	erUnknownDatabase = 1049
	// lostAndFound is how a MariaDB shows that directory of the file system. No real schema can have this name.
	lostAndFound = "#mysql50#lost+found"
	// statementLimit also limits how long a statement keeps DDL waiting, or a writer of a MyISAM table.
	statementLimit = 2 * time.Second
)

// unverifiedError is an error that makes one table unverified. Any other error stops the comparison.
type unverifiedError struct{ error }

func (d unverifiedError) Unwrap() error { return d.error }

func doubtf(format string, args ...any) error { return unverifiedError{fmt.Errorf(format, args...)} }

// session is the connection to one server.
type session struct {
	// plain is for the state of the server. Query is for tables.
	plain instance.Conn
	side  int
	state instance.State // at the beginning
	// unreadable says why the tables of a schema cannot be listed.
	unreadable map[string]string
	// identities is set by run.noteRenames.
	identities identities
	// busy is the time in Query for which run.rest has not paused yet. latency is that of the fastest query.
	busy, latency time.Duration
}

// boundedConn gives up on a server that hangs.
type boundedConn struct {
	instance.Conn
	limit time.Duration
}

func (b boundedConn) Query(ctx context.Context, sql string) (*wire.Result, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, b.limit, errors.New("the server does not answer"))
	defer cancel()
	return b.Conn.Query(ctx, sql)
}

func openSession(ctx context.Context, c instance.Conn, side int, wait time.Duration) (s *session, err error) {
	s = &session{plain: boundedConn{c, max(wait, time.Minute)}, side: side, latency: statementLimit}
	s.unreadable = map[string]string{}
	s.state, err = instance.Read(ctx, s.plain, instance.Settings|instance.Privileges|instance.Channels)
	if err != nil {
		return nil, err
	}
	// Keys are sent back as literals, and a table can have dates such as February 31.
	set := "SET NAMES utf8mb4, SESSION time_zone = '+00:00', sql_mode = 'ALLOW_INVALID_DATES', autocommit = ON, " +
		"lock_wait_timeout = 1, sql_auto_is_null = OFF"
	for name, value := range map[string]string{
		"query_cache_type": "OFF", "system_versioning_asof": "DEFAULT", "range_optimizer_max_mem_size": "67108864",
		"show_gipk_in_create_table_and_information_schema": "ON",
	} {
		if s.state.Has(name) {
			set += ", " + name + " = " + value
		}
	}
	for _, sql := range []string{set, "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED, READ ONLY"} {
		if _, err := s.plain.Query(ctx, sql); err != nil {
			return nil, err
		}
	}
	if c.MariaDB() {
		if _, err = instance.BinlogEnd(ctx, s.plain, s.state.Version); instance.Denied(err) {
			err = fmt.Errorf("%w. Run `GRANT BINLOG MONITOR ON *.* TO %s` at the source", err, s.state.Account)
		}
	}
	return s, err
}

func (s *session) role() string { return roles[s.side] }

// limitStatements limits the time of each statement. 0 sets no limit.
func (s *session) limitStatements(ctx context.Context, limit time.Duration) error {
	set := fmt.Sprintf("SET SESSION max_execution_time = %d", limit.Milliseconds())
	if s.plain.MariaDB() {
		set = fmt.Sprintf("SET SESSION max_statement_time = %f", limit.Seconds())
	}
	_, err := s.plain.Query(ctx, set)
	return err
}

// Query returns a doubt for an error of the server, and also for a warning. A server that cannot hash a value, for
// example because it is larger than max_allowed_packet, only warns.
func (s *session) Query(ctx context.Context, sql string) (*wire.Result, error) {
	began := time.Now()
	res, err := s.plain.Query(ctx, sql)
	took := time.Since(began)
	s.busy, s.latency = s.busy+took, min(s.latency, took)
	if err == nil && res.OK.Warnings > 0 {
		var warning map[string]string
		if warning, err = instance.Row(ctx, s.plain, "SHOW WARNINGS LIMIT 1"); err == nil {
			return nil, doubtf("the %s warns: %s", s.role(), warning["Message"])
		}
	}
	switch {
	case errors.As(err, new(*wire.Error)):
		return nil, doubtf("the %s: %w", s.role(), err)
	case err != nil:
		return nil, fmt.Errorf("the %s: %w", s.role(), err)
	}
	return res, nil
}

// rows returns the rows of a query that selects a number of columns.
func (s *session) rows(ctx context.Context, columns int, sql string) ([][][]byte, error) {
	res, err := s.Query(ctx, sql)
	if err != nil {
		return nil, err
	}
	if len(res.Columns) != columns {
		return nil, fmt.Errorf("the %s answers with %d columns, not %d", s.role(), len(res.Columns), columns)
	}
	return res.Rows, nil
}

// both calls f for the two servers at once. An error that stops the comparison wins over a doubt.
func (r *run) both(f func(*session) error) error {
	var other error
	var group sync.WaitGroup
	group.Go(func() { other = f(r.servers[replica]) })
	err := f(r.servers[source])
	group.Wait()
	if other != nil && !errors.As(other, new(unverifiedError)) {
		return other
	}
	return cmp.Or(err, other)
}
