package mysqlctl

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// mariaSession does for MariaDB what session does for MySQL.
var mariaSession = []string{
	"SET NAMES utf8mb4, SESSION sql_mode = '', SESSION autocommit = ON, SESSION max_statement_time = 0, " +
		"SESSION sql_select_limit = 18446744073709551615, SESSION completion_type = NO_CHAIN, " +
		"SESSION sql_big_selects = ON, SESSION group_concat_max_len = 65536, SESSION wait_timeout = 600, " +
		"SESSION net_read_timeout = 30, SESSION net_write_timeout = 60",
	"SET SESSION TRANSACTION READ WRITE",
}

// mariaPromote is Promote for MariaDB.
func (c Conn) mariaPromote(ctx context.Context, semiSync bool, allowed func(context.Context) error) error {
	_, others, err := c.Channels(ctx)
	if slices.Contains(others, instance.TrialChannel) { // MySQL removes all channels at once
		err = c.endTrial(ctx)
	}
	if err != nil {
		return err
	}
	if err := c.exec(ctx, "STOP SLAVE"); err != nil {
		return err
	}
	if err := c.rotateLongFile(ctx); err != nil {
		return err
	}
	if err := c.checkBinlog(ctx); err != nil {
		return err
	}
	if semiSync {
		const variable = "GLOBAL rpl_semi_sync_master_"
		err := c.exec(ctx, "SET "+variable+"timeout = 4294967295, "+variable+"wait_no_slave = ON, "+
			variable+"wait_point = AFTER_SYNC, "+variable+"enabled = ON")
		if err != nil {
			return err
		}
	}
	if err := c.exec(ctx, "RESET SLAVE ALL"); err != nil {
		return err
	}
	return c.Open(ctx, semiSync, allowed)
}

// rotateLongFile begins a new binlog file if the current one exceeds longFile, and has no index of its GTIDs.
// Otherwise commits would wait while the server reads that file to find kingbus's position. It leaves a
// writable server alone: the rotation would wait for its commits. For errant transactions, see tryRotation.
func (c Conn) rotateLongFile(ctx context.Context) error {
	v, err := c.row(ctx, "SELECT @@GLOBAL.read_only AS closed, (SELECT variable_value FROM "+
		"information_schema.global_variables WHERE variable_name = 'BINLOG_GTID_INDEX') AS indexed, "+
		"(SELECT variable_value > "+strconv.Itoa(longFile)+" FROM information_schema.global_status "+
		"WHERE variable_name = 'BINLOG_SNAPSHOT_POSITION') AS large")
	if err != nil || !instance.IsOn(v["closed"]) || v["indexed"] == "ON" || v["large"] != "1" {
		return err
	}
	if st, err := instance.Need(ctx, c, instance.GTIDs); err != nil || !st.Errant(c.Stored).IsEmpty() {
		return err
	}
	return c.exec(ctx, "FLUSH LOCAL BINARY LOGS")
}

// ResumeAt returns the position from which a MariaDB would replicate from kingbus. gtid_slave_pos has only
// what the server has replicated, so a former source continues after its own binlog. With a channel to
// another server, it is a former source in the domains in which kingbus has its last own transaction.
func ResumeAt(st instance.State, from Replication) gtid.Position {
	reached := st.Progress().Position()
	if st.Channel == nil {
		return reached
	}
	at := st.Applied.Clone()
	for _, g := range reached.All() {
		if st.Owns(g.SID) && from.Stored.Contains(g) && !ofNode(st.Channel, from.Nodes) {
			at.Add(g)
		}
	}
	return at
}

// mariaDemote makes a read-only MariaDB a replica of kingbus. MariaDB does not fail over between nodes by
// itself: see MoveMaria.
func (c Conn) mariaDemote(ctx context.Context, from Replication) error {
	v, err := c.row(ctx, "SELECT "+mariaSessions+" AS sessions, "+eventsRun+" AS events")
	if err != nil {
		return err
	}
	st, err := c.State(ctx)
	from = from.keepingCA(st.Channel, true)
	if err == nil && st.Channel != nil { // a needless stop could arrive after the next attempt
		if from.stay && st.Channel.Threads().Applying && v["sessions"] != "ON" && ResumeAt(st, from).Equal(st.Applied) {
			return c.mariaTakeOver(ctx, from)
		}
		if err = c.exec(ctx, "STOP SLAVE"); err == nil {
			st, err = c.State(ctx)
		}
	}
	if err != nil {
		return err
	}
	var statements []string
	at := ResumeAt(st, from)
	if !at.Equal(st.Applied) {
		statements = append(statements, "SET GLOBAL gtid_slave_pos = "+instance.Literal(at.String()))
	}
	former := st.Channel == nil || slices.ContainsFunc(at.All(), func(g gtid.GTID) bool { return st.Owns(g.SID) })
	if former && v["events"] == "1" {
		statements = append(statements, pauseScheduler)
	}
	if err := c.exec(ctx, statements...); err != nil {
		return err
	}
	err = c.withReset(ctx, st.Channel, func() error {
		return c.exec(ctx, mariaFollow(from)+from.tls, mariaSynced(mariaChannel(from)+from.tls), startMariaReplica)
	})
	if err != nil || v["sessions"] != "ON" {
		return err
	}
	return c.endSessions(ctx)
}

// mariaTakeOver changes the channel of a running replica. The server gets all statements at once, so a leader that
// dies leaves no stopped replica.
func (c Conn) mariaTakeOver(ctx context.Context, from Replication) error {
	stop := mariaBlock("change the channel", mariaClosed, true, "STOP SLAVE")
	start := mariaBlock("restart replication", mariaClosed, true, "START SLAVE")
	err := c.ExecAll(ctx, stop, mariaFollow(from)+from.tls, start)
	if _, refused := errors.AsType[*wire.Error](err); refused {
		_ = c.exec(ctx, start) // with the former channel. The first error says more
	}
	return err
}
