package instance

import (
	"context"
	"path"
	"strconv"
	"strings"
)

// BackupGrants returns the privileges with which `kingbus backup create` judges and copies the server.
func (s State) BackupGrants() string {
	const maria = "RELOAD, PROCESS, LOCK TABLES, BINLOG MONITOR, SLAVE MONITOR"
	switch {
	case s.MariaDB() && s.Has("rocksdb_create_checkpoint"): // mariadb-backup sets it
		return maria + ", SUPER"
	case s.MariaDB():
		return maria
	}
	return "BACKUP_ADMIN, PROCESS, REFERENCES, REPLICATION CLIENT"
}

// CompareGrants are the privileges that a comparison of rows needs beside BackupGrants. A backup works without them.
const CompareGrants = "SELECT"

// Storage describes the files of InnoDB.
type Storage struct {
	// Tablespaces is their number, and Bytes their size.
	Tablespaces, Bytes uint64
	// Outside are the files of tables that are not in the data directory.
	Outside []string
	// Encrypted names the tablespaces and the settings that need a keyring.
	Encrypted []string
}

// These follow SELECT, and give the names of the encrypted tablespaces.
const (
	encryptedSpaces      = "name FROM information_schema.innodb_tablespaces WHERE encryption = 'Y'"
	encryptedMariaSpaces = "name FROM information_schema.innodb_tablespaces_encryption WHERE min_key_version > 0"
)

// Encrypts returns what a server encrypts, or "". hasTable is the result of ShowsEncryptedTable.
func (s State) Encrypts(hasTable bool) string {
	switch {
	case s.On("binlog_encryption") || s.On("encrypt_binlog"):
		return "its binlog"
	case hasTable || s.On("default_table_encryption") || s.On("innodb_encrypt_tables") || s.On("aria_encrypt_tables"):
		return "tables"
	}
	return ""
}

// ShowsEncryptedTable reports whether the server names an encrypted tablespace within a second. It needs the
// privilege PROCESS. So false proves nothing.
func ShowsEncryptedTable(ctx context.Context, c Conn) bool {
	query := "SELECT /*+ MAX_EXECUTION_TIME(1000) */ " + encryptedSpaces
	if c.MariaDB() {
		query = "SET STATEMENT max_statement_time = 1 FOR SELECT " + encryptedMariaSpaces
	}
	names, _ := Column(ctx, c, query+" LIMIT 1")
	return len(names) > 0
}

// ReadStorage needs Settings and the privilege PROCESS. It takes long with many tables.
func (s State) ReadStorage(ctx context.Context, c Conn) (st Storage, _ error) {
	const sums = "SELECT COUNT(*) AS spaces, COALESCE(SUM(file_size), 0) AS bytes FROM "
	size := sums + "information_schema.innodb_tablespaces"
	files := "SELECT file_name FROM information_schema.files WHERE file_type = 'TABLESPACE' " +
		"AND tablespace_name <> 'innodb_system' AND file_name NOT LIKE './%'"
	encrypted := "SELECT " + encryptedSpaces
	if c.MariaDB() {
		size = sums + "information_schema.innodb_sys_tablespaces"
		files = "SELECT filename FROM information_schema.innodb_sys_tablespaces WHERE name LIKE '%/%' " +
			"AND filename NOT LIKE './%'"
		encrypted = "SELECT " + encryptedMariaSpaces
	}
	v, err := Row(ctx, c, size)
	if err != nil {
		return st, err
	}
	if st.Bytes, err = strconv.ParseUint(v["bytes"], 10, 64); err != nil {
		return st, err
	}
	st.Tablespaces, _ = strconv.ParseUint(v["spaces"], 10, 64)
	names, err := Column(ctx, c, files)
	if err != nil {
		return st, err
	}
	inside := path.Clean(s.Variables["datadir"]) + "/"
	for _, name := range names {
		if name = path.Clean(name); !path.IsAbs(name) {
			name = path.Join(inside, name)
		}
		if !strings.HasPrefix(name, inside) {
			st.Outside = append(st.Outside, name)
		}
	}
	st.Encrypted, err = Column(ctx, c, encrypted+" LIMIT 1000")
	for _, name := range []string{
		"innodb_redo_log_encrypt", "innodb_undo_log_encrypt", "innodb_encrypt_log", "aria_encrypt_tables",
		"innodb_sys_tablespace_encrypt",
	} {
		if s.On(name) {
			st.Encrypted = append(st.Encrypted, name)
		}
	}
	return st, err
}

// ReadChanged returns the names of the global variables that do not have their compiled default. MariaDB misses some
// of those from option files, such as the time zone. With sinceStart, it returns only those that SQL has set.
func ReadChanged(ctx context.Context, c Conn, sinceStart bool) ([]string, error) {
	from := "performance_schema.variables_info WHERE variable_source"
	origin := "NOT IN ('COMPILED', 'COMPILE-TIME', 'AUTO')"
	if c.MariaDB() {
		from = "information_schema.system_variables WHERE global_value_origin"
	}
	if sinceStart {
		origin = "IN ('DYNAMIC', 'PERSISTED', 'SQL')"
	}
	return Column(ctx, c, "SELECT LOWER(variable_name) FROM "+from+" "+origin)
}
