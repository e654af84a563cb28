package prepare

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
)

// This file finds statements that GTIDs forbid. The error log can be filtered, and its table has only the last
// megabytes. So the counters of errors are read, too.

const (
	// observedSince is when enforce_gtid_consistency was last set, in Unix seconds.
	observedSince = "COALESCE((SELECT UNIX_TIMESTAMP(set_time) FROM performance_schema.variables_info " +
		"WHERE variable_name = 'enforce_gtid_consistency'), 0)"
	fromCounters = "FROM performance_schema.events_errors_summary_global_by_error " +
		"WHERE error_name LIKE '%GTID_UNSAFE%'"
)

// logsViolations reports whether the error log certainly gets the warnings.
func (s *server) logsViolations() bool {
	return s.Variables["log_error_verbosity"] != "1" && s.Variables["log_error_suppression_list"] == ""
}

// checkObservable refuses a stop at WARN that could see nothing.
func (p *Plan) checkObservable(ctx context.Context, s *server) error {
	if !p.changesGTIDs() || !s.Needs(instance.GTIDEnforce) || !p.takesWrites(s) || s.logsViolations() {
		return nil
	}
	p.warn("the error log of %s may not show statements that GTIDs forbid, because of log_error_verbosity or "+
		"log_error_suppression_list. This command also reads the server's counters of them", s.Name)
	return p.on(ctx, s, func(c mysqlctl.Conn) error {
		counted, err := instance.Row(ctx, c, "SELECT 1 "+fromCounters+" AND EXISTS (SELECT 1 FROM "+
			"performance_schema.setup_instruments WHERE name = 'error' AND enabled = 'YES') AND EXISTS (SELECT 1 FROM "+
			"performance_schema.setup_consumers WHERE name = 'global_instrumentation' AND enabled = 'YES')")
		if err != nil || counted != nil {
			return err
		}
		return fmt.Errorf("it neither logs nor counts statements that GTIDs forbid: run %s; %s there",
			s.Set("log_error_verbosity", "2"), s.Set("log_error_suppression_list", "''"))
	})
}

// checkViolations returns an error if a server has run a statement that GTIDs forbid, since
// enforce_gtid_consistency was last set.
func checkViolations(ctx context.Context, c mysqlctl.Conn, s *server) error {
	row, err := instance.Row(ctx, c, "SELECT logged AS at, data AS what FROM performance_schema.error_log "+
		"WHERE data LIKE '%violates GTID consistency%' AND UNIX_TIMESTAMP(logged) >= "+observedSince+
		" ORDER BY logged DESC LIMIT 1")
	if err == nil && row == nil && s.Needs(instance.GTIDEnforce) {
		margin := " - 1" // last_seen has whole seconds
		if s.logsViolations() {
			margin = " + 1"
		}
		row, err = instance.Row(ctx, c, "SELECT last_seen AS at, CONCAT(error_name, '.') AS what "+fromCounters+
			" AND UNIX_TIMESTAMP(last_seen) > GREATEST(0, "+observedSince+margin+") ORDER BY last_seen DESC LIMIT 1")
	}
	if row == nil {
		return err
	}
	return fmt.Errorf("GTIDs would refuse a statement that ran at %s: %s Change the application. Then run %s "+
		"there, which begins the observation again", row["at"], row["what"],
		s.Set(instance.GTIDWarn.Variable, instance.GTIDWarn.Value))
}

// observed returns for how long a server has counted such statements.
func observed(ctx context.Context, c mysqlctl.Conn) (time.Duration, error) {
	st, err := instance.Need(ctx, c, instance.Uptime)
	if err != nil {
		return 0, err
	}
	row, err := instance.Row(ctx, c, "SELECT FLOOR(UNIX_TIMESTAMP() - "+observedSince+") AS seconds")
	seconds, _ := strconv.ParseUint(row["seconds"], 10, 32) // 0 in the first second
	return min(st.Uptime, time.Duration(seconds)*time.Second), err
}
