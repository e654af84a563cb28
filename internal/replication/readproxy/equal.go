package readproxy

import (
	"context"
	"fmt"

	"kingbus/internal/mysql/sysvar"
)

// Another server than the source may answer reads. Its values and definitions must look as at the
// source: CDC tools combine them with the binlog.

// Zone returns the time zone for sessions, from the source's variables. SYSTEM is the zone of a
// machine, which has a name that other servers do not know. Only UTC means the same everywhere.
func Zone(source map[string]string) string {
	if source["time_zone"] == "SYSTEM" && source["system_time_zone"] == "UTC" {
		return "+00:00"
	}
	return source["time_zone"]
}

// sameZone compares the time zones of two machines.
func sameZone(a, b string) bool { return sysvar.StandardZone(a) == sysvar.StandardZone(b) }

// differs returns the settings of the server that change values or definitions, that a session
// cannot set, and that the source has otherwise.
func (c *conn) differs(ctx context.Context, source map[string]string) (out []string, err error) {
	row, err := c.Row(ctx, "SELECT @@system_time_zone, @@lower_case_table_names")
	if err != nil || len(row) != 2 {
		return nil, err
	}
	if zone := source["system_time_zone"]; Zone(source) == "SYSTEM" && zone != "" && !sameZone(zone, row[0]) {
		out = append(out, fmt.Sprintf("the time zone of the machine is %s, and at the source it is %s: "+
			"set time_zone at the source to a name or an offset", row[0], zone))
	}
	if names := source["lower_case_table_names"]; names != "" && names != row[1] {
		out = append(out, fmt.Sprintf("lower_case_table_names is %s, and at the source it is %s", row[1], names))
	}
	// This replica adds keys that the source does not have. The account may have no access to the
	// table, and older servers do not have the column.
	row, err = c.Row(ctx, "SELECT COUNT(*) FROM performance_schema.replication_applier_configuration "+
		"WHERE require_table_primary_key_check = 'GENERATE'")
	if err == nil && len(row) == 1 && row[0] != "0" && source["sql_generate_invisible_primary_key"] != "ON" {
		out = append(out, "REQUIRE_TABLE_PRIMARY_KEY_CHECK is GENERATE, so tables have keys that the source lacks")
	}
	return out, nil
}
