package mysqlctl

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
)

// A replica applies faster if its commits do not wait for the disk. It still writes its binlog, its redo log and
// its doublewrite buffer. Nothing here is persisted, so the server syncs again after a restart.

// mariaResyncs counts the calls of syncCommits at a MariaDB, in the same way as mariaChanges.
const mariaResyncs = "kingbus_syncs.key_cache_age_threshold"

// syncsToken returns an expression that changes with each call of syncCommits.
func (c Conn) syncsToken() string {
	if c.MariaDB() {
		return "@@GLOBAL." + mariaResyncs
	}
	return "(SELECT COALESCE(MAX(set_time), '') FROM performance_schema.variables_info " +
		"WHERE variable_name = 'sync_binlog')"
}

// syncsEachCommit reports whether a server has the settings that Resync restores.
func syncsEachCommit(st instance.State) bool {
	return st.Variables["sync_binlog"] == "1" && st.Variables["innodb_flush_log_at_trx_commit"] == "1"
}

// StartTime returns when the process of the server has started, in seconds of its own clock. It waits until that
// second is over, so that no later process can have the same result.
func (c Conn) StartTime(ctx context.Context) (int64, error) {
	// This is exact, because the server computes both values from the start of the statement.
	query := "SELECT UNIX_TIMESTAMP() - CAST(variable_value AS SIGNED) AS started, variable_value AS uptime " +
		"FROM performance_schema.global_status WHERE variable_name = 'Uptime'"
	if c.MariaDB() {
		query = strings.Replace(query, "performance_schema", "information_schema", 1)
	}
	var v map[string]string
	err := instance.AfterFirstSecond(ctx, func() (_ bool, err error) {
		v, err = c.row(ctx, query)
		return v["uptime"] == "0", err
	})
	if err != nil {
		return 0, fmt.Errorf("ask the server for its start: %w", err)
	}
	return strconv.ParseInt(v["started"], 10, 64)
}

// BeginsWith reports whether a MySQL had some transactions before its very first binlog file, as after CLONE.
// A purge does not have that effect, because it removes this file.
func (c Conn) BeginsWith(ctx context.Context, set gtid.Set) (bool, error) {
	purged, err := c.Purged(ctx)
	if err != nil || !purged.ContainsSet(set) {
		return false, err
	}
	first, err := c.row(ctx, "SHOW BINARY LOGS")
	return strings.HasSuffix(first["Log_name"], ".000001"), err
}

// SkipSyncs stops the syncs at each commit, until Resync. It first calls record with the StartTime. The network may
// delay its last statement. That has no effect after a Resync that began after the call of record.
func (c Conn) SkipSyncs(ctx context.Context, record func(started int64) error) error {
	st, err := instance.Need(ctx, c, instance.Settings)
	if err != nil {
		return err
	}
	if !syncsEachCommit(st) {
		return errors.New("its sync_binlog or innodb_flush_log_at_trx_commit is not 1, and kingbus keeps such settings")
	}
	if err := c.syncCommits(ctx); err != nil { // this changes no value, and tests the privileges
		return err
	}
	v, err := c.row(ctx, "SELECT "+c.syncsToken()+" AS resyncs")
	if err != nil {
		return err
	}
	started, err := c.StartTime(ctx)
	if err == nil {
		err = record(started)
	}
	if err != nil {
		return err
	}
	return c.exec(ctx, fmt.Sprintf("SET GLOBAL sync_binlog = IF(%[1]s = %[2]s, 0, 1), "+
		"GLOBAL innodb_flush_log_at_trx_commit = IF(%[1]s = %[2]s, 2, 1)",
		instance.Literal(v["resyncs"]), c.syncsToken()))
}

func (c Conn) syncCommits(ctx context.Context) error {
	count := ""
	if c.MariaDB() {
		count = "GLOBAL " + mariaResyncs + " = " + c.syncsToken() + " + 100, "
	}
	return c.exec(ctx, "SET "+count+"GLOBAL sync_binlog = 1, GLOBAL innodb_flush_log_at_trx_commit = 1")
}

// Resync reverses SkipSyncs, and makes all commits durable. A server syncs each binlog file when it closes it,
// whatever sync_binlog is. So only the current file needs a sync, and a rotation causes that.
func (c Conn) Resync(ctx context.Context) error {
	if err := c.syncCommits(ctx); err != nil {
		return err
	}
	return c.exec(ctx, flushRedo, "FLUSH LOCAL BINARY LOGS")
}
