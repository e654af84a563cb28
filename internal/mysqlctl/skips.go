package mysqlctl

import (
	"context"
	"fmt"
	"strings"

	"kingbus/internal/mysql/wire"
)

// Skips returns a setting with which the server would count a transaction as executed without
// applying all its changes, or "".
//
// Before a server is a replica, only performance_schema has its replication filters. If the account
// may not read them there, Replay finds them.
func (c Conn) Skips(ctx context.Context, st Replayed) (string, error) {
	rows, err := c.rows(ctx, 2,
		"SHOW GLOBAL VARIABLES WHERE variable_name IN ('replica_skip_errors', 'replica_exec_mode')")
	if err != nil {
		return "", err
	}
	for _, row := range rows {
		if value := string(row[1]); value != "" && value != "OFF" && value != "STRICT" {
			return fmt.Sprintf("its %s is %s", strings.ToLower(string(row[0])), value), nil
		}
	}
	const filtered = "it has a replication filter: "
	if len(st.filters) > 0 {
		return filtered + st.filters[0], nil
	}
	rows, err = c.rows(ctx, 2, "SELECT filter_name, filter_rule "+
		"FROM performance_schema.replication_applier_global_filters WHERE filter_rule <> ''")
	if wire.IsCode(err, wire.ErTableAccessDenied) {
		return "", nil
	}
	if err != nil || len(rows) == 0 {
		return "", err
	}
	return fmt.Sprintf("%s%s = %s", filtered, rows[0][0], rows[0][1]), nil
}
