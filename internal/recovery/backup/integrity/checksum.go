package integrity

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/recovery/search"
)

// comparedTables selects the tables whose rows follow from a backup and the binlog. It leaves out:
//   - The server's own schemas, which upgrades and replication change without the binlog.
//   - Sequences, which advance before their transaction commits.
//   - Engines that have no rows of their own in the data directory.
//
// A table that the server cannot open has no engine. It stays in the list, so that it causes an error.
const comparedTables = "SELECT table_schema AS db, table_name AS name FROM information_schema.tables " +
	"WHERE table_type IN ('BASE TABLE', 'SYSTEM VERSIONED') AND table_schema NOT IN " + instance.SystemSchemas +
	" AND UPPER(IFNULL(engine, '')) NOT IN " +
	"('MEMORY', 'BLACKHOLE', 'MRG_MYISAM', 'FEDERATED', 'CONNECT', 'SPIDER', 'SPHINX', 'OQGRAPH', 'S3') " +
	"AND NOT (engine IS NULL AND table_comment LIKE 'Unknown storage engine%')"

// listTables returns the tables of a query with the columns db and name.
func listTables(ctx context.Context, c mysqlctl.Conn, query string) (tables []lexer.TableName, _ error) {
	rows, err := instance.Rows(ctx, c, query)
	if err != nil {
		return nil, fmt.Errorf("list the tables: %w", err)
	}
	for _, row := range rows {
		tables = append(tables, lexer.TableName{Schema: row["db"], Table: row["name"]})
	}
	return tables, nil
}

// multiValued selects the tables of a MySQL whose CHECKSUM TABLE changes with each start of the server.
const multiValued = "SELECT DISTINCT table_schema AS db, table_name AS name FROM information_schema.statistics " +
	"WHERE LOWER(expression) LIKE '% array)%'"

// cascadedHistory selects the system-versioned tables of a MariaDB whose rows a foreign key can change. The binlog has
// only the whole second of such a change, so a replay gives the row versions another fraction.
const cascadedHistory = "SELECT table_schema AS db, table_name AS name FROM information_schema.tables " +
	"WHERE table_type = 'SYSTEM VERSIONED' AND (table_schema, table_name) IN (SELECT constraint_schema, table_name " +
	"FROM information_schema.referential_constraints " +
	"WHERE update_rule IN ('CASCADE', 'SET NULL') OR delete_rule IN ('CASCADE', 'SET NULL'))"

// ByColumns begins the checksum of a multiValued table, and of a cascadedHistory. Backups before version 0.6.0 and
// 0.10.0 have their CHECKSUM TABLE.
const ByColumns = "columns:"

// Checksums reads all rows of a server, and returns a checksum for each table, by its name like `d`.`t`. It does
// not read the tables that ignore matches, and returns NotRead for them. Checksums can be compared within one
// release series.
func Checksums(
	ctx context.Context, s *scratch.Server, ignore search.Tables, show scratch.Progress,
) (map[string]string, error) {
	var tables, unstable []lexer.TableName
	err := s.On(ctx, func(c mysqlctl.Conn) (err error) {
		if err := checkTables(ctx, c, show); err != nil { // in the zone of the server, as its indexes are
			return err
		}
		query := multiValued
		if c.MariaDB() {
			query = cascadedHistory
		}
		if tables, err = listTables(ctx, c, comparedTables); err == nil {
			unstable, err = listTables(ctx, c, query)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return sumTables(
		ctx,
		s,
		tables,
		show,
		func(ctx context.Context, c mysqlctl.Conn, t lexer.TableName) (string, error) {
			if len(ignore) > 0 && ignore.Match(t.Schema, t.Table) {
				return NotRead, nil
			}
			return tableChecksum(ctx, c, t, slices.Contains(unstable, t))
		},
	)
}

// tableReaders returns how many tables are read at a time. The machine may run another server, too.
func tableReaders() int { return min(max(2, runtime.GOMAXPROCS(0)/2), 4) }

// connector calls a function with a new connection. *scratch.Server implements it.
type connector interface {
	On(context.Context, func(mysqlctl.Conn) error) error
}

// sumTables calls sum for each table, on several connections. The first error ends all of them.
func sumTables(
	ctx context.Context, s connector, tables []lexer.TableName, show scratch.Progress,
	sum func(context.Context, mysqlctl.Conn, lexer.TableName) (string, error),
) (map[string]string, error) {
	queue := make(chan lexer.TableName, len(tables))
	for _, t := range tables {
		queue <- t
	}
	close(queue)
	var mu sync.Mutex // guards sums and show
	sums := map[string]string{}
	group, ctx := errgroup.WithContext(ctx)
	read := func(c mysqlctl.Conn) error {
		if _, err := c.Exec(ctx, "SET time_zone = '+00:00'"); err != nil { // generated columns may use it
			return err
		}
		for t := range queue {
			mu.Lock()
			show("computing checksums", "tables", uint64(len(sums)), uint64(len(tables)))
			mu.Unlock()
			value, err := sum(ctx, c, t)
			if err != nil {
				return fmt.Errorf("read the table %s: %w", t.Quoted(), err)
			}
			mu.Lock()
			sums[t.Quoted()] = value
			mu.Unlock()
		}
		return nil
	}
	for range min(tableReaders(), len(tables)) {
		group.Go(func() error { return s.On(ctx, read) })
	}
	return sums, group.Wait()
}

// NotRead takes the place of the checksum of an ignored table.
const NotRead = "not read"

// tableChecksum takes CHECKSUM TABLE where it can, because that is the fastest way.
func tableChecksum(ctx context.Context, c mysqlctl.Conn, t lexer.TableName, unstable bool) (string, error) {
	if !c.MariaDB() && !unstable {
		return QueryChecksum(ctx, c, ChecksumStatement(t.Quoted()))
	}
	sql, partial, err := checksumOfColumns(ctx, c, t, unstable && c.MariaDB())
	switch {
	case err != nil:
		return "", err
	case unstable:
		sum, err := QueryChecksum(ctx, c, sql)
		return ByColumns + sum, err
	case !partial:
		sql = ChecksumStatement(t.Quoted())
	}
	return QueryChecksum(ctx, c, sql)
}

// ChecksumStatement returns the CHECKSUM TABLE for a quoted name.
func ChecksumStatement(name string) string { return "CHECKSUM TABLE " + name + " EXTENDED" }

// QueryChecksum runs a statement with the column Checksum. A NULL there is an error.
func QueryChecksum(ctx context.Context, c mysqlctl.Conn, sql string) (string, error) {
	row, err := instance.Row(ctx, c, sql)
	if err != nil || row["Checksum"] != "" {
		return row["Checksum"], err
	}
	if row, err = instance.Row(ctx, c, "SHOW WARNINGS"); err != nil {
		return "", err
	}
	err = fmt.Errorf("it has no checksum: %s", row["Message"])
	// mariadb-backup finds the DISCARD in the redo log, and takes the table for a dropped one.
	if c.MariaDB() && strings.Contains(row["Message"], "Tablespace is missing") {
		err = fmt.Errorf("%w. After IMPORT TABLESPACE, mariadb-backup leaves the file out until the next checkpoint. "+
			"Run SET GLOBAL innodb_log_checkpoint_now = ON at the copied server. "+
			"If its release lacks that variable, restart it", err)
	}
	return "", err
}

// checksumOfColumns returns a query for the checksum of a table, and whether it leaves out columns. These are
// virtual columns, which may be random, and MariaDB's own transaction ids in row versions. MariaDB's CHECKSUM TABLE
// depends on both. With history, the query also reads the old row versions, and their times in whole seconds.
func checksumOfColumns(
	ctx context.Context, c mysqlctl.Conn, t lexer.TableName, history bool,
) (sql string, partial bool, _ error) {
	columns, err := instance.Rows(ctx, c, "SELECT column_name AS name, data_type AS type, extra LIKE '%VIRTUAL%' OR "+
		"data_type = 'bigint' AND generation_expression IN ('ROW START', 'ROW END') AS unstable, "+
		"generation_expression IN ('ROW START', 'ROW END') AS period "+
		"FROM information_schema.columns WHERE table_schema = "+instance.Literal(t.Schema)+
		" AND table_name = "+instance.Literal(t.Table)+" ORDER BY ordinal_position")
	if history && !slices.ContainsFunc(columns, func(c map[string]string) bool { return c["period"] == "1" }) {
		for _, hidden := range []string{"row_start", "row_end"} {
			columns = append(columns, map[string]string{"name": hidden, "period": "1"})
		}
	}
	var values []string
	from := t.Quoted()
	for _, column := range columns {
		value := lexer.QuoteName(column["name"])
		switch {
		case history && column["period"] == "1" && column["unstable"] != "1":
			value, from = "LEFT("+value+", 19)", t.Quoted()+" FOR SYSTEM_TIME ALL"
		case column["type"] == "float": // its text has only six digits
			value = "CAST(" + value + " AS DOUBLE)"
		case column["type"] == "vector" && !c.MariaDB(): // CRC32 refuses it
			value = "HEX(" + value + ")"
		}
		if column["unstable"] != "1" {
			values = append(values, ", IFNULL(CRC32("+value+"), '')")
		}
	}
	row := "CRC32(CONCAT_WS(',', ''" + strings.Join(values, "") + "))"
	return "SELECT IFNULL(SUM(" + row + "), 0) AS Checksum FROM " + from, len(values) < len(columns), err
}
