package failover

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

var updateReadOnly = flag.Bool("update-read-only", false,
	"write the results of TestReadOnlyStatements to its table; KINGBUS_TEST_MYSQLD selects the server")

// readOnlyStatements are statements of all kinds that change something.
var readOnlyStatements = []string{
	"INSERT INTO d.t VALUES ()",
	"INSERT INTO d.memory VALUES (1)",
	"LOAD DATA INFILE '/dev/null' INTO TABLE d.t",
	"CREATE TABLE d.x (a INT)",
	"DROP TABLE d.t",
	"CREATE TEMPORARY TABLE d.y (a INT)",
	"CREATE EVENT d.e ON SCHEDULE EVERY 1 DAY DO DELETE FROM d.t",
	"CREATE USER z",
	"SET PASSWORD FOR app = 'z'",
	"GRANT SELECT ON d.* TO app",
	"CREATE SERVER s FOREIGN DATA WRAPPER mysql OPTIONS (HOST 'x')",
	"CREATE RESOURCE GROUP g TYPE = USER",
	"CREATE UNDO TABLESPACE u ADD DATAFILE 'u.ibu'",
	"INSTALL PLUGIN clone SONAME 'mysql_clone.so'",
	"INSTALL COMPONENT 'file://component_query_attributes'",
	"XA COMMIT 'committed'",
	"XA ROLLBACK 'rolled back'",
	"XA START 'new'; XA END 'new'; XA PREPARE 'new'; XA COMMIT 'new'",
	"XA START 'new'; INSERT INTO d.t VALUES (); XA END 'new'; XA COMMIT 'new' ONE PHASE",
	"SET GTID_NEXT = 'aaaaaaaa-1111-2222-3333-444444444444:1'; COMMIT",
	"SAVEPOINT a; COMMIT",
	"ANALYZE TABLE d.t",
	"ANALYZE TABLE d.t UPDATE HISTOGRAM ON a",
	"CHECK TABLE d.t",
	"OPTIMIZE TABLE d.t",
	"REPAIR TABLE d.t",
	"REPAIR TABLE d.myisam",
	"FLUSH TABLES",
	"FLUSH TABLES d.t",
	"FLUSH TABLES WITH READ LOCK",
	"FLUSH PRIVILEGES",
	"FLUSH STATUS",
	"FLUSH LOGS",
	"FLUSH BINARY LOGS",
	"FLUSH USER_RESOURCES",
	"FLUSH OPTIMIZER_COSTS",
	"FLUSH NO_WRITE_TO_BINLOG TABLES",
	"CACHE INDEX d.myisam IN default",
	"LOAD INDEX INTO CACHE d.myisam",
	"ALTER INSTANCE RELOAD TLS",
	"ALTER INSTANCE ROTATE BINLOG MASTER KEY",
	"SET PERSIST max_connections = 200",
	"RESET PERSIST",
}

// TestReadOnlyStatements runs statements on a server with super_read_only, and compares which of them
// commit a transaction there with the table in testdata/read-only.md. A switch must not lose these
// transactions.
func TestReadOnlyStatements(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	const file = "testdata/read-only.md"
	inst := mysqltest.Start(t, mysqltest.Options{})
	version := strings.Join(strings.Split(inst.Server.Version, ".")[:2], ".")
	rig.Execute(t, inst, `CREATE DATABASE d; CREATE TABLE d.t (a INT PRIMARY KEY AUTO_INCREMENT); CREATE USER app;
		CREATE TABLE d.myisam (a INT PRIMARY KEY) ENGINE = MyISAM; CREATE TABLE d.memory (a INT) ENGINE = MEMORY`)
	for _, name := range []string{"committed", "rolled back"} {
		rig.Execute(t, inst, fmt.Sprintf("XA START '%s'; INSERT INTO d.t VALUES (); XA END '%[1]s'; XA PREPARE '%[1]s'",
			name))
	}
	rig.Execute(t, inst, "SET GLOBAL super_read_only = ON")
	table := readTable(t, file)
	for _, sql := range readOnlyStatements {
		got := onReadOnly(t, inst, sql)
		if *updateReadOnly {
			table.set(sql, version, got)
		} else if want := table.cells[sql][version]; slices.Contains(table.versions, version) && got != want {
			t.Errorf("%s on MySQL %s: %q, and the table has %q", sql, version, got, want)
		}
	}
	if *updateReadOnly {
		if err := os.WriteFile(file, []byte(table.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// onReadOnly returns whether a statement commits a transaction, or its error, or "-" for neither.
func onReadOnly(t *testing.T, inst *mysqltest.Instance, sql string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit())
	defer cancel()
	before := rig.ExecutedOf(t, inst)
	err := inst.Exec(ctx, sql)
	refused := (*mysqltest.SQLError)(nil)
	switch {
	case err != nil && !errors.As(err, &refused):
		t.Fatalf("%s: %v", sql, err)
	case !rig.ExecutedOf(t, inst).Equal(before):
		return "**commits**"
	case err != nil:
		return fmt.Sprintf("error %d", refused.Code)
	}
	return "-"
}

// versionTable is a Markdown table with a row for each statement and a column for each version.
type versionTable struct {
	versions []string
	cells    map[string]map[string]string
}

func readTable(t *testing.T, file string) versionTable {
	t.Helper()
	out := versionTable{cells: map[string]map[string]string{}}
	text, err := os.ReadFile(file)
	if err != nil && !*updateReadOnly {
		t.Fatal(err)
	}
	for _, line := range strings.Split(string(text), "\n") {
		cells := strings.Split(strings.Trim(line, "| "), " | ")
		switch {
		case cells[0] == "statement":
			out.versions = cells[1:]
		case strings.HasPrefix(cells[0], "`"):
			for i, version := range out.versions {
				out.set(strings.Trim(cells[0], "`"), version, cells[i+1])
			}
		}
	}
	return out
}

func (v *versionTable) set(sql, version, cell string) {
	if !slices.Contains(v.versions, version) {
		v.versions = append(v.versions, version)
		slices.Sort(v.versions)
	}
	if v.cells[sql] == nil {
		v.cells[sql] = map[string]string{}
	}
	v.cells[sql][version] = cell
}

func (v *versionTable) String() string {
	out := "Statements on a server with `super_read_only = ON`. `TestReadOnlyStatements` writes this table.\n\n" +
		"| statement | " + strings.Join(v.versions, " | ") + " |\n" +
		"|" + strings.Repeat(" --- |", len(v.versions)+1) + "\n"
	for _, sql := range readOnlyStatements {
		out += "| `" + sql + "` |"
		for _, version := range v.versions {
			out += " " + v.cells[sql][version] + " |"
		}
		out += "\n"
	}
	return out
}
