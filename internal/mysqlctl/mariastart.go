package mysqlctl

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"kingbus/internal/mysql/wire"
)

// started are the variables that a MariaDB must have right after its start, because it may have been the source
// before. It then accepts no writes, and confirms none. kingbus cannot persist them there.
var started = []struct {
	name, want string
	good       func(value string) bool
}{
	{"read_only", "ON", closedMaria},
	{"log_slave_updates", "ON", is("ON")},
	{"rpl_semi_sync_master_enabled", "ON", is("ON")},
	{"rpl_semi_sync_master_timeout", "4294967295", func(value string) bool {
		const day = 24 * 60 * 60 * 1000
		ms, err := strconv.ParseUint(value, 10, 64)
		return err == nil && ms >= day
	}},
	{"rpl_semi_sync_master_wait_point", "AFTER_SYNC", is("AFTER_SYNC")},
	{"rpl_semi_sync_master_wait_no_slave", "ON", is("ON")},
}

// MariaConfiguration returns the lines that the configuration of a managed MariaDB needs.
func MariaConfiguration() (lines []string) {
	for _, v := range started {
		lines = append(lines, v.name+" = "+v.want)
	}
	return lines
}

func is(want string) func(string) bool { return func(value string) bool { return value == want } }

// Started returns what the configuration of a MariaDB lacks, or "". It can see that only until kingbus
// changes the server for the first time after a start. After that, fresh is false.
func (c Conn) Started(ctx context.Context) (lacks string, fresh bool, err error) {
	lacks, fresh, err = c.Configured(ctx)
	if !fresh {
		lacks = ""
	}
	return lacks, fresh, err
}

// Configured is Started, but also returns what is certainly missing after kingbus has changed the server.
func (c Conn) Configured(ctx context.Context) (lacks string, fresh bool, err error) {
	var names []string
	for _, v := range started {
		names = append(names, Literal(v.name))
	}
	rows, err := c.rows(ctx, 4, "SELECT LOWER(variable_name) AS name, global_value, global_value_origin, "+mariaChanges+
		" AS changed FROM information_schema.system_variables WHERE variable_name IN ("+strings.Join(names, ", ")+")")
	if err != nil {
		return "", false, err
	}
	fresh = !slices.ContainsFunc(rows, func(row [][]byte) bool { return string(row[3]) != "0" })
	var bad, unknown []string
	for _, v := range started {
		i := slices.IndexFunc(rows, func(row [][]byte) bool { return string(row[0]) == v.name })
		switch {
		case i >= 0 && string(rows[i][2]) == "SQL":
			unknown = append(unknown, v.name)
		case i < 0 || !v.good(string(rows[i][1])):
			bad = append(bad, v.name+" = "+v.want)
		}
	}
	if len(bad) > 0 {
		lacks = "its configuration lacks " + strings.Join(bad, ", ")
	}
	if len(unknown) > 0 && fresh {
		if lacks != "" {
			lacks += "; "
		}
		lacks += fmt.Sprintf("kingbus cannot see whether its configuration has %s, because that was set since the "+
			"start of the server: restart it once", strings.Join(unknown, ", "))
	}
	return lacks, fresh, nil
}

// Remembered notes on a MariaDB that the result of Started was stored.
func (c Conn) Remembered(ctx context.Context) error {
	v, err := c.row(ctx, "SELECT global_value_origin AS origin FROM information_schema.system_variables "+
		"WHERE variable_name = 'READ_ONLY'")
	if err != nil {
		return err
	}
	// If an operator has set read_only, the number must be even: see mariaReopen.
	err = c.exec(ctx, mariaBlock("remember the configuration", mariaChanges+" = 0", v["origin"] != "SQL", "DO 0"))
	if wire.IsCode(err, wire.ErWrongValueForVar) { // another node was faster
		return nil
	}
	return err
}
