package instance

import (
	"context"
	"strconv"
)

// The tables with the options of a channel. The part Options needs SELECT on both.
const (
	ApplierOptions    = "performance_schema.replication_applier_configuration"
	ConnectionOptions = "performance_schema.replication_connection_configuration"
)

// options are those of CHANGE REPLICATION SOURCE TO that do not depend on the source. The first two are in SHOW
// REPLICA STATUS, which needs no further privilege. The last three came with MySQL 26.7.
var options = []struct {
	column, name, standard string
	sql                    func(string) string
}{
	{"Source_Bind", "SOURCE_BIND", "", Literal},
	{"Network_Namespace", "NETWORK_NAMESPACE", "", Literal},
	{"GTID_ONLY", "GTID_ONLY", "0", verbatim},
	{"COMPRESSION_ALGORITHM", "SOURCE_COMPRESSION_ALGORITHMS", "uncompressed", Literal},
	{"ZSTD_COMPRESSION_LEVEL", "SOURCE_ZSTD_COMPRESSION_LEVEL", "3", positive},
	{"PRIVILEGE_CHECKS_USER", "PRIVILEGE_CHECKS_USER", "", verbatim}, // the server has quoted it
	{"REQUIRE_ROW_FORMAT", "REQUIRE_ROW_FORMAT", "NO", func(string) string { return "1" }},
	{"REQUIRE_TABLE_PRIMARY_KEY_CHECK", "REQUIRE_TABLE_PRIMARY_KEY_CHECK", "STREAM", verbatim},
	{"APPLIER_VERSION", "APPLIER_VERSION", "1", positive},
	{"APPLIER_WORKER_COUNT", "APPLIER_WORKER_COUNT", "", positive},
	{"APPLIER_EVENT_MEMORY_LIMIT", "APPLIER_EVENT_MEMORY_LIMIT", "", positive},
}

func verbatim(value string) string { return value }

// positive returns a positive number, and "" for other values.
func positive(value string) string {
	if n, err := strconv.ParseUint(value, 10, 64); err != nil || n == 0 {
		return ""
	}
	return value
}

func (s *State) readOptions(ctx context.Context, c Conn) error {
	if s.Channel == nil || c.MariaDB() {
		return nil
	}
	row, err := Row(ctx, c, "SELECT * FROM "+ApplierOptions+" JOIN "+ConnectionOptions+
		" USING (CHANNEL_NAME) WHERE CHANNEL_NAME = ''")
	if row["APPLIER_VERSION"] != "2" { // only that applier has these options
		delete(row, "APPLIER_WORKER_COUNT")
		delete(row, "APPLIER_EVENT_MEMORY_LIMIT")
	}
	for _, o := range options {
		if value, there := row[o.column]; there {
			s.Channel[o.column] = value
		}
	}
	return err
}

// Options returns the options of a MySQL channel that differ from their defaults, such as "GTID_ONLY = 1".
// Most of them need the part Options.
func (c Channel) Options() (list []string) {
	for _, o := range options {
		if value := c[o.column]; value != "" && value != o.standard && o.sql(value) != "" {
			list = append(list, o.name+" = "+o.sql(value))
		}
	}
	return list
}
