package mysqltest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"kingbus/test/kit/wait"
)

// state is what a test can change on a MySQL server, and a later test could notice. A server is used
// again only if its state after a reset is equal to that after its first start.
type state struct {
	args      []string
	variables map[string]string
	plugins   []string
	files     []string // in the directory of the instance, and in its tmp
	traces    []string // the results of traceQueries
}

// traceQueries show what reset does not undo, or may have failed to undo.
var traceQueries = []string{
	"SHOW DATABASES",
	"SHOW TABLES FROM mysql",
	"SELECT ROUTINE_NAME FROM information_schema.ROUTINES WHERE ROUTINE_SCHEMA = 'mysql'",
	"SELECT NAME FROM information_schema.INNODB_TABLESPACES WHERE SPACE_TYPE <> 'Single' ORDER BY 1",
	"CHECKSUM TABLE mysql.user, mysql.db, mysql.global_grants, mysql.tables_priv, mysql.role_edges," +
		" mysql.component, mysql.func, mysql.servers, mysql.time_zone_name, mysql.general_log",
	"XA RECOVER",
	"SHOW REPLICA STATUS",
	"SHOW REPLICAS",
	"SELECT * FROM performance_schema.replication_applier_global_filters",
	"SELECT * FROM performance_schema.persisted_variables",
	// kingbus reads how these variables were set, and only a restart forgets that.
	"SELECT VARIABLE_NAME FROM performance_schema.variables_info" +
		" WHERE VARIABLE_NAME = 'gtid_purged' AND VARIABLE_SOURCE = 'DYNAMIC'" +
		" OR VARIABLE_NAME IN ('read_only', 'super_read_only') AND VARIABLE_SOURCE NOT IN ('COMPILED', 'DYNAMIC')" +
		" ORDER BY 1",
	"SHOW BINARY LOGS",
	"SHOW GLOBAL STATUS WHERE Variable_name LIKE 'Rpl_semi_sync%' OR Variable_name LIKE '%open_temp_tables'" +
		" OR Variable_name LIKE 'Current_tls%' OR Variable_name LIKE 'Ssl_server%'",
}

// inspector runs statements until the first one fails.
type inspector struct {
	ctx context.Context
	c   *connection
	err error
}

func (in *inspector) rows(sql string) (rows [][]string) {
	if in.err == nil {
		rows, in.err = in.c.query(in.ctx, sql)
	}
	return rows
}

func (in *inspector) column(sql string) (values []string) {
	for _, row := range in.rows(sql) {
		values = append(values, row[0])
	}
	return values
}

func (in *inspector) variables() map[string]string {
	variables := map[string]string{}
	for _, row := range in.rows("SHOW GLOBAL VARIABLES") {
		variables[row[0]] = row[1]
	}
	return variables
}

func (in *inspector) plugins() []string {
	return in.column("SELECT PLUGIN_NAME FROM information_schema.PLUGINS WHERE PLUGIN_LIBRARY IS NOT NULL ORDER BY 1")
}

func (i *Instance) readState(ctx context.Context) (*state, error) {
	c, err := i.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer c.close()
	in := &inspector{ctx: ctx, c: c}
	s := &state{variables: in.variables(), plugins: in.plugins(), files: i.files()}
	for _, query := range traceQueries {
		s.traces = append(s.traces, fmt.Sprint(in.rows(query)))
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	s.args = i.args
	return s, in.err
}

func (i *Instance) files() []string {
	top, _ := filepath.Glob(filepath.Join(i.Dir, "*")) // the pattern is valid
	tmp, _ := filepath.Glob(filepath.Join(i.Dir, "tmp", "*"))
	return append(top, tmp...)
}

// differs returns an error that names the first difference.
func (s *state) differs(fresh *state) error {
	for _, name := range slices.Sorted(maps.Keys(s.variables)) {
		if was, known := fresh.variables[name]; !known || was != s.variables[name] {
			return fmt.Errorf("%s is %q, was %q", name, s.variables[name], was)
		}
	}
	for k, query := range traceQueries {
		if s.traces[k] != fresh.traces[k] {
			return fmt.Errorf("%s gives %s, gave %s", query, s.traces[k], fresh.traces[k])
		}
	}
	now, was := slices.Concat(s.args, s.plugins, s.files), slices.Concat(fresh.args, fresh.plugins, fresh.files)
	return wait.That(slices.Equal(now, was), "options, plugins and files are %q, were %q", now, was)
}

// resetLimit bounds a reset. A server can be in a state in which a statement waits for good, and a new
// server is then the faster way.
const resetLimit = 20 * time.Second

// reset undoes what a test has done. After an error, the server must not be used again.
func (i *Instance) reset(ctx context.Context, fresh *state) error {
	i.mu.Lock()
	usable := i.running() && !i.paused
	i.mu.Unlock()
	if !usable {
		return errors.New("it does not run")
	}
	ctx, cancel := context.WithTimeout(ctx, resetLimit)
	defer cancel()
	c, err := i.connect(ctx)
	if err != nil {
		return err
	}
	defer c.close()
	in := &inspector{ctx: ctx, c: c}
	in.quiesce()
	in.dropObjects(fresh)
	in.restoreVariables(fresh)
	// The last statement forgets the cached passwords of caching_sha2_password, and those before it
	// forget counters and blocked hosts.
	in.rows("RESET PERSIST; RESET BINARY LOGS AND GTIDS; FLUSH NO_WRITE_TO_BINLOG STATUS;" +
		" TRUNCATE performance_schema.host_cache; FLUSH NO_WRITE_TO_BINLOG PRIVILEGES")
	if in.err != nil {
		return in.err
	}
	for _, path := range i.files() {
		if !slices.Contains(fresh.files, path) {
			err = errors.Join(err, os.RemoveAll(path))
		}
	}
	if err := errors.Join(err, os.Truncate(i.ErrorLog, 0)); err != nil {
		return err
	}
	now, err := i.readState(ctx)
	if err != nil {
		return err
	}
	return now.differs(fresh)
}

// quiesce ends all other sessions and replication, and makes the server writable.
func (in *inspector) quiesce() {
	in.rows("SET sql_log_bin = 0, lock_wait_timeout = 5, foreign_key_checks = 0, autocommit = 1, sql_mode = ''")
	for name, value := range in.variables() { // a commit that waits for semi-sync cannot be killed
		if value == "ON" && (name == "rpl_semi_sync_source_enabled" || name == "rpl_semi_sync_master_enabled") {
			in.rows("SET GLOBAL " + name + " = OFF")
		}
	}
	if in.err != nil {
		return
	}
	in.err = wait.Until(in.ctx, func() error {
		sessions := in.column("SELECT ID FROM performance_schema.processlist" +
			" WHERE ID <> CONNECTION_ID() AND USER NOT IN ('system user', 'event_scheduler')")
		for _, id := range sessions {
			_, _ = in.c.query(in.ctx, "KILL "+id) // the session may have ended
		}
		if in.err != nil {
			return wait.Abort(in.err)
		}
		return wait.That(len(sessions) == 0, "sessions %v do not end", sessions)
	})
	if prepared := in.rows("XA RECOVER"); len(prepared) > 0 {
		in.err = errors.New("it has prepared XA transactions")
	}
	in.rows("STOP REPLICA; RESET REPLICA ALL; SET GLOBAL super_read_only = OFF, read_only = OFF")
}

// dropObjects drops the databases, accounts and plugins that a test has added.
func (in *inspector) dropObjects(fresh *state) {
	for _, name := range in.column("SHOW DATABASES") {
		if !slices.Contains([]string{"mysql", "sys", "information_schema", "performance_schema"}, name) {
			in.rows("DROP DATABASE `" + strings.ReplaceAll(name, "`", "``") + "`")
		}
	}
	for _, account := range in.column("SELECT CONCAT(QUOTE(User), '@', QUOTE(Host)) FROM mysql.user" +
		" WHERE NOT (Host = 'localhost' AND (User = 'root' OR User LIKE 'mysql.%'))") {
		in.rows("DROP USER " + account)
	}
	for _, name := range in.plugins() {
		if !slices.Contains(fresh.plugins, name) {
			in.rows("UNINSTALL PLUGIN " + name)
		}
	}
}

func (in *inspector) restoreVariables(fresh *state) {
	now := in.variables()
	// In this order, read_only comes before super_read_only, which it would otherwise turn off.
	for _, name := range slices.Sorted(maps.Keys(now)) {
		was, known := fresh.variables[name]
		if !known || was == now[name] || name == "gtid_executed" || name == "gtid_purged" {
			continue
		}
		if _, err := strconv.ParseFloat(was, 64); err != nil {
			was = quote(was)
		}
		in.rows("SET GLOBAL " + name + " = " + was)
	}
}
