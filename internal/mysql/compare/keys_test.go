package compare

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/schema"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(mysqltest.Pooled(m)) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// keyValues returns the values of a key by its type, with "|" between them.
func keyValues(maria bool) map[string]string {
	members := make([]string, 64)
	for i := range members {
		members[i] = fmt.Sprintf("'m%d'", 64-i)
	}
	const texts = `''|'a'|'B'|'é1'|'z'|'it''s'|'\\'|'c\t'|'c'|'%'`
	all := map[string]string{
		"BIGINT":          "-9223372036854775808|-1|0|9223372036854775806|9223372036854775807",
		"BIGINT UNSIGNED": "0|9223372036854775808|18446744073709551614|18446744073709551615",
		"INT(5) ZEROFILL": "0|8|10|123456",
		"DECIMAL(65,30)":  "-1.5|0|0.000000000000000000000000000001|12345678901234567890123456789012345.1",
		"FLOAT":           "-3.4e38|0|1e-37|0.1|1|1.00000012|16777216",
		"FLOAT(12,2)":     "-1.1|0|1.1|1.11|99999.99",
		"DOUBLE":          "-1.2345678901234567e-100|0|1.2345678901234567e-13|0.1|1|1.0000000000000002e0|1.7e308",
		"DOUBLE(10,2)":    "-1.1|0.1|1.11",
		"BIT(64)":         "0|1|48|9223372036854775808|18446744073709551615",
		"BIT(3)":          "0|1|7",
		"YEAR":            "0|1901|2000|2155",
		"DATE":            "'0000-00-00'|'2020-00-00'|'2020-02-31'|'2020-03-01'|'9999-12-31'",
		"TIME(6)":         "'-838:59:59'|'-00:00:00.000001'|'00:00:00'|'838:59:59'",
		"DATETIME(6)":     "'0000-00-00'|'2026-10-25 02:30:00'|'2026-10-25 02:30:00.000001'",
		"TIMESTAMP(6)":    "'0000-00-00'|'2026-10-25 00:30:00'|'2026-10-25 01:30:00'|'2026-10-25 01:30:00.5'",
		"BINARY(2)":       "x''|x'0001'|x'20'|x'2020'|x'27'|x'ff'",
		"VARBINARY(9)":    "x''|x'00'|x'0000'|x'20'|x'41'|x'61'|x'6120'|x'ff'",

		"ENUM('z','2','1','a'',''b','')":            "0|1|2|3|4|5",
		"SET(" + strings.Join(members, ",") + ")":   "0|1|3|'m1'|'m1,m64'|'m2'",
		"VARCHAR(9) CHARSET utf8mb4":                texts + "|'😀'",
		"VARCHAR(9) COLLATE utf8mb4_bin":            texts + "|'A'",
		"CHAR(9) CHARSET utf8mb3":                   texts,
		"VARCHAR(9) CHARSET latin1":                 texts,
		"VARCHAR(9) COLLATE latin1_german2_ci":      texts + "|'ß'|'ä'",
		"VARCHAR(9) CHARSET utf16":                  texts,
		"CHAR(9) CHARSET utf32":                     texts,
		"VARCHAR(9) CHARSET sjis":                   "'a'|'B'|'表'|'ソ'",
		"TINYTEXT":                                  texts + "|'longer than the prefix'",
		"VARCHAR(9) COLLATE utf8mb4_unicode_520_ci": texts,
	}
	if maria {
		all["UUID"] = "'00000000-0000-1000-8000-ffffffffffff'|'ffffffff-0000-1000-8000-000000000000'|" +
			"'12345678-0000-7000-8000-000000000000'"
		all["INET6"] = "'::'|'::ffff:1.2.3.4'|'9::1'|'10::1'"
		all["INET4"] = "'0.0.0.0'|'9.0.0.1'|'10.0.0.1'"
	}
	return all
}

// TestKeys: each value of a key finds exactly its row, and splits the table where ORDER BY does.
func TestKeys(t *testing.T) {
	need.EachVersion(t)
	for _, flavour := range append(mysqltest.MariaDBs(t), mysqltest.MySQL97) {
		t.Run(string(flavour), func(t *testing.T) {
			db := mysqltest.Start(t, mysqltest.Options{Flavour: flavour})
			must(t, db.CreateUser(t.Context(), mysqltest.User{Name: "u", Password: "p", Grants: "ALL"}))
			must(t, db.Exec(t.Context(), "CREATE DATABASE d"))
			conn, err := mysqlctl.Dial(t.Context(),
				mysqlctl.Server{Host: db.Host, Port: uint16(db.Port), User: "u", Password: "p"})
			must(t, err)
			defer conn.Close()
			s, err := openSession(t.Context(), conn, source, DefaultWait)
			must(t, err)
			n := 0
			for columnType, values := range keyValues(flavour.MariaDB()) {
				prefix, rows := "", "("+strings.ReplaceAll(values, "|", ",1),(")+",1)"
				if columnType == "TINYTEXT" {
					prefix = "(5)"
				}
				for _, key := range []string{"k" + prefix, "k" + prefix + ",n", "n,k" + prefix} {
					n++
					sql := fmt.Sprintf("SET NAMES utf8mb4, sql_mode = 'ALLOW_INVALID_DATES'; "+
						"CREATE TABLE d.t%d (k %s NOT NULL, n INT, PRIMARY KEY (%s)); "+
						"INSERT INTO d.t%[1]d VALUES %[4]s",
						n, columnType, key, rows)
					if strings.Contains(key, ",") {
						sql += fmt.Sprintf("; INSERT INTO d.t%d SELECT k, 2 FROM d.t%[1]d", n)
					}
					must(t, db.Exec(t.Context(), sql))
					if err := checkKeys(t, s, lexer.TableName{Schema: "d", Table: fmt.Sprint("t", n)}); err != nil {
						t.Errorf("%.40s, with the key (%s): %v", columnType, key, err)
					}
				}
			}
		})
	}
}

func checkKeys(t *testing.T, s *session, name lexer.TableName) error {
	d := &definitions{}
	var err error
	if d.tables[source], err = schema.ReadColumns(t.Context(), s, name.Schema, name.Table); err != nil {
		return err
	}
	d.tables[replica] = d.tables[source]
	l := newLayout(name, d)
	_, all, err := s.hashes(t.Context(), l, l.cells, "TRUE ORDER BY "+l.order, 100)
	if err != nil || len(all) < 3 {
		return fmt.Errorf("%d rows: %w", len(all), err)
	}
	for i, k := range all {
		for where, want := range map[string][]key{
			l.is(k): {k}, l.is(k) + " OR " + l.is(all[0]): slices.CompactFunc([]key{all[0], k}, slices.Equal),
			l.beyond("<=", k): all[:i+1], l.beyond(">", k): all[i+1:],
			l.beyond(">", all[0]) + " AND " + l.beyond("<=", k): all[1 : i+1],
		} {
			_, got, err := s.hashes(t.Context(), l, []string{l.row}, where+" ORDER BY "+l.order, 100)
			if err != nil || !slices.EqualFunc(got, want, slices.Equal) {
				return fmt.Errorf("WHERE %s finds %q, want %q: %w", where, got, want, err)
			}
		}
	}
	return nil
}

func TestDense(t *testing.T) {
	for _, c := range []struct {
		dataType   string
		history    bool
		after, end key
		rows       uint64
		want       bool
	}{
		{dataType: "int", after: key{"-50"}, end: key{"50"}, rows: 50, want: true},
		{dataType: "int", after: key{"-50"}, end: key{"50"}, rows: 49},
		{dataType: "smallint", after: key{"00008"}, end: key{"00010"}, rows: 2, want: true},
		{dataType: "int", end: key{"50"}, rows: 50},
		{dataType: "int", after: key{"0"}, rows: 50},
		{dataType: "int", after: key{"1", "1"}, end: key{"2", "1"}, rows: 50},
		{dataType: "int", history: true, after: key{"0"}, end: key{"50"}, rows: 50},
		{dataType: "decimal", after: key{"0"}, end: key{"50"}, rows: 50},
		{dataType: "varchar", after: key{"0"}, end: key{"50"}, rows: 50},
		{dataType: "bigint", after: key{"9223372036854775800"}, end: key{"9223372036854775805"}, rows: 5},
	} {
		l := layout{key: []schema.Column{{DataType: c.dataType}}, history: c.history}
		if got := l.dense(c.after, c.end, c.rows); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}
