package instance

import (
	"context"
	"time"

	"kingbus/internal/base/notify"
)

// MariaChanges counts the changes that kingbus has made since the start of a MariaDB. Package mysqlctl
// keeps the count.
const MariaChanges = "(@@GLOBAL.kingbus.key_cache_age_threshold DIV 100)"

// Startup is how a server would start.
type Startup struct {
	// ReadOnly means that a MySQL loads persisted variables, or has super_read_only in its configuration.
	ReadOnly bool
	// Values has read_only, log_slave_updates and the semi-sync variables of a MariaDB. Changed marks those that
	// were set since its start, so that its configuration may have other values.
	Values  map[string]string
	Changed map[string]bool
	// Fresh means that kingbus has not changed a MariaDB since its start.
	Fresh bool
}

func (s *State) readStart(ctx context.Context, c Conn) error {
	switch {
	case !s.Controllable() || s.Blind():
		s.Known &^= Start
		return nil
	case !c.MariaDB() && s.Persists():
		s.Start.ReadOnly = true
		return nil
	case !c.MariaDB():
		v, err := Row(ctx, c, "SELECT variable_source AS origin FROM performance_schema.variables_info "+
			"WHERE variable_name = 'super_read_only'")
		s.Start.ReadOnly = s.On("super_read_only") && v != nil && v["origin"] != "COMPILED" && v["origin"] != "DYNAMIC"
		return err
	}
	rows, err := Rows(ctx, c, "SELECT LOWER(variable_name) AS name, global_value AS value, global_value_origin AS "+
		"origin, "+MariaChanges+" AS changed FROM information_schema.system_variables WHERE variable_name IN "+
		"('READ_ONLY', 'LOG_SLAVE_UPDATES') OR variable_name LIKE 'RPL_SEMI_SYNC_MASTER%'")
	s.Start = Startup{Values: map[string]string{}, Changed: map[string]bool{}, Fresh: true}
	for _, row := range rows {
		s.Start.Values[row["name"]], s.Start.Changed[row["name"]] = row["value"], row["origin"] == "SQL"
		s.Start.Fresh = s.Start.Fresh && row["changed"] == "0"
	}
	return err
}

func (s *State) readUptime(ctx context.Context, c Conn) error {
	v, err := Show(ctx, c, "SHOW GLOBAL STATUS LIKE 'Uptime'")
	s.Uptime = seconds(v["uptime"])
	return err
}

// AfterFirstSecond calls read again while it reports an uptime of 0, for one second at most. A server knows its start
// only in whole seconds, and a fast one can start twice within one. So that time identifies a process only after the
// process has outlived its first second. All calls of read must use one connection.
func AfterFirstSecond(ctx context.Context, read func() (first bool, err error)) error {
	const pauses = 20
	for left := pauses; ; left-- {
		if first, err := read(); err != nil || !first || left == 0 {
			return err
		}
		if !notify.Pause(ctx, time.Second/pauses) {
			return ctx.Err()
		}
	}
}
