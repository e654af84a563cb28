package compare

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	rows "kingbus/internal/mysql/compare"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/sysbench"
)

// change is a column, its value, and the nearest other value.
type change struct{ columnType, value, other string }

func (s *site) changes() []change {
	members := make([]string, 64)
	for i := range members {
		members[i] = fmt.Sprintf("'m%d'", i)
	}
	geometry := func(kind, format string) change {
		text := "ST_GeomFromText('" + format + "')"
		return change{kind, fmt.Sprintf(text, "1"), fmt.Sprintf(text, "1.0000000000000002")}
	}
	all := []change{
		{"TINYINT", "0", "NULL"}, {"SMALLINT", "1", "-1"}, {"MEDIUMINT", "NULL", "0"}, {"INT", "1", "2"},
		{"BIGINT UNSIGNED", "18446744073709551615", "18446744073709551614"}, {"INT INVISIBLE", "1", "2"},
		{"DECIMAL(50,20)", "1", "1.00000000000000000001"}, {"FLOAT", "1", "1.00000012"},
		{"FLOAT(12,2)", "1", "1.01"}, {"DOUBLE", "1", "1.0000000000000002e0"},
		{"BIT(64)", "18446744073709551615", "18446744073709551614"}, {"ENUM('z','a')", "'z'", "'a'"},
		{"SET(" + strings.Join(members, ",") + ")", "'m63'", "'m0,m63'"},
		{"DATE", "'2026-01-01'", "'2026-01-02'"}, {"TIME(6)", "'00:00:00.000001'", "'-00:00:00.000001'"},
		{"DATETIME(6)", "'2026-01-01'", "'2026-01-01 00:00:00.000001'"}, {"YEAR", "2026", "2027"},
		{"TIMESTAMP(6) NULL", "'2026-10-25 00:30:00'", "'2026-10-25 01:30:00'"},
		{"CHAR(9)", "'a'", "'A'"}, {"VARCHAR(9)", "'a'", "'a '"}, {"VARCHAR(9)", "NULL", "''"},
		{"VARCHAR(9)", "NULL", "'NULL'"}, {"VARCHAR(9) CHARSET latin1", "'é'", "'e'"},
		{"VARCHAR(9) CHARSET utf16", "'é'", "'e'"}, {"VARCHAR(9) CHARSET utf8mb4", "'😀'", "'😁'"},
		{"BINARY(2)", "x'00ff'", "x'00fe'"}, {"VARBINARY(9)", "x'00'", "x'0000'"},
		{"TINYTEXT", "''", "NULL"}, {"TEXT", "'a'", "'A'"}, {"MEDIUMTEXT", "'a'", "'a '"},
		{"LONGTEXT", "REPEAT('a', 300)", "CONCAT(REPEAT('a', 299), 'b')"},
		{"TINYBLOB", "x'ff'", "x'fe'"}, {"BLOB", "x''", "x'00'"}, {"MEDIUMBLOB", "NULL", "x''"},
		{"LONGBLOB", "x'00ff'", "x'ff00'"}, {"JSON", `'{"k": 1}'`, `'{"k": "1"}'`}, {"JSON", "NULL", "'null'"},
		geometry("GEOMETRY", "POINT(1 %s)"), geometry("POINT", "POINT(%s 1)"),
		geometry("LINESTRING", "LINESTRING(0 0,1 %s)"), geometry("POLYGON", "POLYGON((0 0,1 %s,2 0,0 0))"),
		geometry("MULTIPOINT", "MULTIPOINT(0 0,1 %s)"), geometry("MULTILINESTRING", "MULTILINESTRING((0 0,1 %s))"),
		geometry("MULTIPOLYGON", "MULTIPOLYGON(((0 0,1 %s,2 0,0 0)))"),
		geometry("GEOMETRYCOLLECTION", "GEOMETRYCOLLECTION(POINT(1 %s))"),
	}
	switch server := s.source.Server; {
	case s.maria:
		all = append(all, change{"INET6", "'::1'", "'::2'"}, change{"INET4", "'1.1.1.1'", "'1.1.1.2'"},
			change{"UUID", "'00000000-0000-1000-8000-000000000001'", "NULL"})
		if server.AtLeast(11, 7) {
			all = append(all, change{"VECTOR(1)", "VEC_FromText('[1]')", "VEC_FromText('[1.00000012]')"})
		}
	case server.AtLeast(9, 0):
		all = append(all, change{"VECTOR(1)", "STRING_TO_VECTOR('[1]')", "STRING_TO_VECTOR('[1.00000012]')"})
	}
	return all
}

// plantedTables each get ten differences, so that the result names all of them.
const plantedTables = 20

// underLoad compares equal servers, and then servers with 200 differences. Meanwhile, sysbench runs, a counter and a
// queue change, values flip, and the replica lags. Another column of the rows with the differences changes, too.
func underLoad(t *testing.T, s *site) {
	changes := s.changes()
	var columns, names, values []string
	for i, c := range changes {
		columns = append(columns, fmt.Sprintf("c%d %s", i, c.columnType))
		names, values = append(names, fmt.Sprint("c", i)), append(values, c.value)
	}
	sql := "CREATE TABLE d.hot (id INT PRIMARY KEY, n BIGINT); INSERT INTO d.hot VALUES (1, 0); " +
		"CREATE TABLE d.queue (id BIGINT AUTO_INCREMENT PRIMARY KEY, v INT); " +
		"CREATE TABLE d.flip (id INT PRIMARY KEY, v INT); INSERT INTO d.flip SELECT n, 0 FROM " + numbers(100)
	var beats []string
	for i := range plantedTables {
		sql += fmt.Sprintf("; CREATE TABLE d.p%d (id INT PRIMARY KEY, beat INT DEFAULT 0, %s); "+
			"INSERT INTO d.p%[1]d (id, %[3]s) SELECT n, %s FROM %s",
			i, strings.Join(columns, ", "), strings.Join(names, ", "), strings.Join(values, ", "), numbers(12))
		beats = append(beats, fmt.Sprintf("UPDATE d.p%d SET beat = beat + 1 WHERE id <= 9", i))
	}
	s.write(t, sql)
	bench := sysbench.Database{
		Address: s.source.Addr(), User: "dba", Password: rig.Password, Name: "d", Tables: 2, Rows: 3000,
	}
	// sysbench may be unable to fetch the server's key, and so needs a cached login.
	login, err := s.source.SessionAs(t.Context(), mysqltest.User{Name: "dba", Password: rig.Password})
	must(t, err)
	must(t, login.Close())
	must(t, bench.Prepare(t.Context()))
	s.write(t, "DO 0")
	defer s.startLoad(t, bench, beats)()
	s.raisesNoAlarm(t)
	s.findsPlanted(t)
}

func (s *site) raisesNoAlarm(t *testing.T) {
	unverified := map[string]int{}
	for batch := range slices.Chunk(make([]func() outcome, *runs), 10) { // they mostly wait for the replica
		for i := range batch {
			_, batch[i] = s.start(t, "r1", "--json")
		}
		for _, end := range batch {
			o := end()
			if o.code != 0 && o.code != 8 || o.Stopped != "" || !o.Full || len(o.With(rows.Different)) > 0 {
				t.Fatalf("equal servers: exit code %d\n%s", o.code, o.text)
			}
			for _, table := range o.With(rows.Unverified) {
				unverified[table.Table]++
				if table.Unverified == 0 {
					t.Errorf("%s is unverified: %s", table.TableName, table.Reason)
				}
			}
		}
	}
	t.Logf("%d runs without a false alarm; runs in which a table had rows that never held still: %v", *runs, unverified)
}

func (s *site) findsPlanted(t *testing.T) {
	changes, want := s.changes(), map[string][]string{}
	sql := "DO 0"
	for n := range plantedTables * 9 {
		table, id, c := fmt.Sprint("p", n/9), n%9+1, n%len(changes)
		sql += fmt.Sprintf("; UPDATE d.%s SET c%d = %s WHERE id = %d", table, c, changes[c].other, id)
		want[table] = append(want[table], fmt.Sprintf("id=%d  [{c%d  }]", id, c))
	}
	for i := range plantedTables {
		last := [][2]string{
			{"DELETE FROM d.p%d WHERE id = 12", "id=12 source []"},
			{"INSERT INTO d.p%d (id) VALUES (-1)", "id=-1 replica []"},
			{"INSERT INTO d.p%d (id) VALUES (99)", "id=99 replica []"},
		}[i%3]
		sql += "; " + fmt.Sprintf(last[0], i)
		want[fmt.Sprint("p", i)] = append(want[fmt.Sprint("p", i)], last[1])
	}
	s.plant(t, sql)
	found := 0
	o := s.compare(t, 4, "r1", "--json")
	for _, table := range o.Tables {
		var got []string
		for _, row := range table.First {
			got = append(got, fmt.Sprint(row.Key, " ", row.OnlyAt, " ", row.Columns))
		}
		slices.Sort(got)
		slices.Sort(want[table.Table])
		if !slices.Equal(got, want[table.Table]) || int(table.Different) != len(got) {
			t.Errorf("%s has %d differences (%s): %q, want %q",
				table.TableName, table.Different, table.Reason, got, want[table.Table])
		}
		found += len(got)
	}
	t.Logf("%d differences were found, in %d kinds of columns", found, len(changes))
	if found != 10*plantedTables {
		t.Errorf("want %d", 10*plantedTables)
	}
}

// startLoad starts the writers, and stalls the applier again and again.
func (s *site) startLoad(t *testing.T, bench sysbench.Database, beats []string) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var group sync.WaitGroup
	group.Go(func() {
		_, err := bench.Run(ctx, sysbench.Load{Workload: sysbench.WriteOnly, Threads: 2, Rate: 20})
		if ctx.Err() == nil {
			t.Errorf("sysbench has ended: %v", err)
		}
	})
	repeat := func(db *mysqltest.Instance, first string, pause time.Duration, statements ...string) {
		c, err := db.Session(t.Context())
		must(t, err)
		must(t, c.Exec(t.Context(), first))
		group.Go(func() {
			defer c.Close()
			for i := 0; ctx.Err() == nil; i++ {
				if err := c.Exec(t.Context(), statements[i%len(statements)]); err != nil {
					t.Errorf("%s: %v", statements[i%len(statements)], err)
					return
				}
				rig.Pause(ctx, rand.N(pause))
			}
		})
	}
	repeat(s.source, "DO 0", 20*time.Millisecond, "UPDATE d.hot SET n = n + 1")
	repeat(s.source, "DO 0", 100*time.Millisecond,
		"INSERT INTO d.queue (v) VALUES (1), (2)", "DELETE FROM d.queue ORDER BY id LIMIT 2")
	repeat(s.source, "DO 0", 200*time.Millisecond, "UPDATE d.flip SET v = 1 - v WHERE RAND() < 0.5")
	// A whole row in the binlog would repair the difference.
	repeat(s.source, "SET binlog_row_image = MINIMAL", 400*time.Millisecond, beats...)
	repeat(s.replica, "DO 0", *lag, "LOCK TABLES d.hot READ", "UNLOCK TABLES", "DO 0") // a third of the time
	return func() {
		cancel()
		group.Wait()
	}
}
