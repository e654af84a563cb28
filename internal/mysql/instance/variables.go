package instance

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/mysql/version"
)

// roleVariables selects the variables of Role. SHOW leaves out those that a version lacks.
const roleVariables = " WHERE Variable_name IN ('version', 'server_uuid', 'server_id', 'read_only', 'log_bin', " +
	"'binlog_expire_logs_seconds', " +
	"'binlog_error_action', 'performance_schema', 'rpl_semi_sync_source_enabled', 'rpl_semi_sync_master_enabled')"

func readVariables(ctx context.Context, c Conn, all bool) (State, error) {
	show := "SHOW GLOBAL VARIABLES"
	if !all {
		show += roleVariables
	}
	variables, err := Show(ctx, c, show)
	if err != nil {
		return State{}, err
	}
	s := Of(variables, c.MariaDB())
	if !all {
		s.Known = Role
	}
	return s, nil
}

// Of returns the Role and the Settings of a server with these global variables.
func Of(variables map[string]string, maria bool) State {
	s := State{
		Known: Role | Settings, Variables: variables, UUID: variables["server_uuid"], Version: variables["version"],
	}
	if maria {
		s.UUID, s.Version = MariaUUID(variables["server_id"]), version.OfMariaDB(s.Version)
	}
	s.ReadOnly, s.SemiSync = s.On("read_only"), s.On(s.SemiSyncVariable("enabled"))
	return s
}

// MariaUUID returns what stands for the server_uuid of a MariaDB. Replication needs a different server_id
// on each server. Only the nodes of a Galera cluster share one.
func MariaUUID(serverID string) string { return "server-id-" + serverID }

// IsOn reports whether the value of a switch is on. MariaDB 12 has names for several kinds of read_only.
func IsOn(value string) bool { return value != "" && value != "0" && !strings.HasPrefix(value, "OFF") }

// On reports whether a global variable is on.
func (s State) On(name string) bool {
	return IsOn(s.Variables[name]) && s.Variables[name] != "ON_PERMISSIVE"
}

// Off reports whether the server has a variable, and it is not on.
func (s State) Off(name string) bool { return s.Has(name) && !s.On(name) }

// Has reports whether the server has a variable.
func (s State) Has(name string) bool {
	_, has := s.Variables[name]
	return has
}

// Spelled returns the name that a variable of MySQL 8.4 has at this server.
func (s State) Spelled(name string) string {
	if s.Has(name) {
		return name
	}
	return strings.Replace(name, "replica_", "slave_", 1)
}

// Release returns the parsed Version.
func (s State) Release() version.Version { return version.Of(s.Version) }

// MariaDB reports whether the server is a MariaDB.
func (s State) MariaDB() bool { return version.IsMariaDB(s.Version) }

// Manageable reports whether kingbus supports changes of the role for this version. A MariaDB can mask its
// version, and has binlog_expire_logs_seconds since 10.6.
func (s State) Manageable() bool {
	v := s.Release()
	return v.MySQLAtLeast(8, 0, 27) || v.MariaDB && (v.AtLeast(10, 6, 0) || s.Has("binlog_expire_logs_seconds"))
}

// Controllable is Manageable, or a version that is not tested, but has the statements of a fence.
func (s State) Controllable() bool {
	return s.Manageable() || s.MariaDB() && s.Release().AtLeast(10, 5, 9) || s.Release().MySQLAtLeast(8, 0, 26)
}

// Followable reports whether this version can be a managed server. Unless it is Controllable, kingbus only
// follows it.
func (s State) Followable() bool { return s.Controllable() || s.Release().MySQLAtLeast(5, 7, 0) }

// Blind reports whether a MySQL hides its clients and the origin of its settings.
func (s State) Blind() bool { return !s.MariaDB() && s.Off("performance_schema") }

// Persists reports whether SET PERSIST outlasts a restart.
func (s State) Persists() bool { return s.On("persisted_globals_load") }

// LacksCertificate reports whether the server has no TLS key that outlasts a restart. Without a
// certificate, MariaDB makes a key at each start since 11.4, and older versions have no TLS.
func (s State) LacksCertificate() bool { return s.MariaDB() && s.Variables["ssl_cert"] == "" }

// Identity returns a text that differs for each server.
func (s State) Identity() string {
	v := s.Variables
	return strings.Join([]string{v["server_uuid"], v["server_uid"], v["hostname"], v["port"], v["datadir"]}, " ")
}

// Service returns the name of the managed service that runs the server, or "".
func (s State) Service() string {
	switch v := s.Variables; {
	case v["aurora_version"] != "":
		return "Amazon Aurora"
	case strings.HasPrefix(v["basedir"], "/rdsdbbin/"):
		return "Amazon RDS"
	case strings.HasSuffix(v["version"], "-google") || v["cloudsql_iam_authentication"] != "":
		return "Google Cloud SQL"
	case strings.HasSuffix(v["version"], "-azure") || v["aad_auth_only"] != "":
		return "Azure"
	}
	return ""
}

// SemiSyncWords returns how the semi-sync plugin of the server calls the two roles. installed is false if
// the server lacks the plugin.
func (s State) SemiSyncWords() (source, replica string, installed bool) {
	modern, old := s.Has("rpl_semi_sync_source_enabled"), s.Has("rpl_semi_sync_master_enabled")
	if modern || !old && s.Release().MySQLAtLeast(8, 0, 26) {
		return "source", "replica", modern
	}
	return "master", "slave", old
}

// SemiSyncVariable returns the name of a variable of the plugin. suffix is that of MySQL 8.4.
func (s State) SemiSyncVariable(suffix string) string {
	source, replica, _ := s.SemiSyncWords()
	return "rpl_semi_sync_" + source + "_" + strings.Replace(suffix, "replica", replica, 1)
}

// BinlogExpiry returns how long the server keeps its binlog by its settings, or 0 if they set no limit.
// variable and day are the setting for one day.
func (s State) BinlogExpiry() (kept time.Duration, variable, day string) {
	number := func(name string) float64 {
		n, err := strconv.ParseFloat(s.Variables[name], 64)
		if err != nil || n < 0 || n > 1e9 || s.Off("binlog_expire_logs_auto_purge") {
			return 0
		}
		return n
	}
	variable, day = "binlog_expire_logs_seconds", "86400"
	kept = time.Duration(cmp.Or(number(variable), number("expire_logs_days")*24*60*60) * float64(time.Second))
	if !s.Has(variable) {
		variable, day = "expire_logs_days", "1"
	}
	return kept, variable, day
}
