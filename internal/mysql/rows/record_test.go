package rows

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
)

var update = flag.Bool("update", false, "record the golden files again, from real servers")

// golden has a binlog file, and the rows that the server returned after each statement in it.
type golden struct {
	Version string
	File    []byte
	Inserts [][]string // rows of the table t after the inserts
	Updated []string   // the row with id 1 after the update
}

func (g *golden) write(t *testing.T, path string) {
	text, err := json.Marshal(g)
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	z, err := gzip.NewWriterLevel(&b, gzip.BestCompression)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := z.Write(text); err != nil {
		t.Fatal(err)
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, b.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
}

func readGolden(t testing.TB, path string) *golden {
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	g := &golden{}
	if err := json.NewDecoder(z).Decode(g); err != nil {
		t.Fatal(err)
	}
	return g
}

// column is a column of the recorded table. shown is how a SELECT returns what this package prints; if it
// is "", the column itself. values has the values of the rows; a missing one is NULL.
type column struct {
	name, kind, shown string
	values            []string
}

func hexOf(name string) string { return "CONCAT('0x', HEX(" + name + "))" }

func columns(f mysqltest.Flavour) []column {
	out := []column{
		{"id", "INT PRIMARY KEY", "", []string{"1", "2", "3"}},
		{"t", "TINYINT", "", []string{"-128", "127"}},
		{"tu", "TINYINT UNSIGNED", "", []string{"255", "0"}},
		{"s", "SMALLINT", "", []string{"-32768", "32767"}},
		{"m", "MEDIUMINT", "", []string{"-8388608", "8388607"}},
		{"mu", "MEDIUMINT UNSIGNED", "", []string{"16777215", "1"}},
		{"y", "YEAR", "", []string{"1901", "2155"}},
		{"b", "BIGINT", "", []string{"-9223372036854775808", "9223372036854775807"}},
		{"bu", "BIGINT UNSIGNED", "", []string{"18446744073709551615", "0"}},
		{"f", "FLOAT", "", []string{"-1.5", "0.25"}},
		// The driver would parse a DOUBLE, and print it in another notation.
		{"d", "DOUBLE", "CONCAT(d)", []string{"-1.25e100", "3.141592653589793"}},
		{"dec1", "DECIMAL(30,10)", "", []string{"-12345678901234567890.0123456789", "0.0000000001"}},
		{"dec2", "DECIMAL(9,0)", "", []string{"999999999", "-1"}},
		{"dec3", "DECIMAL(5,5)", "", []string{"0.12345", "-0.00001"}},
		{"bits", "BIT(10)", "CONCAT('b''', BIN(bits), '''')", []string{"b'1000000001'", "b'0'"}},
		{"dt", "DATE", "", []string{"'1000-01-01'", "'9999-12-31'"}},
		{"tm", "TIME", "", []string{"'-838:59:59'", "'01:02:03'"}},
		{"tm3", "TIME(3)", "", []string{"'-00:00:00.001'", "'838:59:58.999'"}},
		{"tm6", "TIME(6)", "", []string{"'-10:20:30.123456'", "'00:00:00.000001'"}},
		{"dtm", "DATETIME", "", []string{"'1000-01-01 00:00:00'", "'2038-01-19 03:14:08'"}},
		{"dtm1", "DATETIME(1)", "", []string{"'2026-12-24 23:59:59.9'", "'1999-02-28 12:00:00.1'"}},
		{"ts", "TIMESTAMP NULL", "", []string{"'1970-01-01 00:00:01'", "'2038-01-19 03:14:07'"}},
		{"ts6", "TIMESTAMP(6) NULL", "", []string{"'2000-02-29 01:02:03.040506'", "'1999-01-01 00:00:00'"}},
		{"c", "CHAR(3)", "", []string{"'a'", "'ää'"}},
		{"cl", "CHAR(100)", "", []string{"'long'", "''"}},
		{"vc", "VARCHAR(20)", "", []string{"'naïve'", "'<b>&'"}},
		{"vl", "VARCHAR(3000)", "", []string{"REPEAT('x', 300)", "'q'"}},
		{"vb", "VARBINARY(20)", hexOf("vb"), []string{"x'00ff10'", "x'01'"}},
		{"tx", "TEXT", "", []string{"'line 1\\nline 2'", "''"}},
		{"bl", "LONGBLOB", hexOf("bl"), []string{"x'deadbeef00'", "x'00'"}},
		{"e", "ENUM('red','green','it''s')", "", []string{"'green'", "'it''s'"}},
		{"st", "SET('a','b','c')", "", []string{"'a,c'", "'b'"}},
	}
	if !f.MariaDB() && f != mysqltest.MySQL56 {
		out = append(out, column{"j", "JSON", "", []string{
			`'{"a": [1, -2, 3.5, true, null, "x<y"], "b": {"c": 4294967296, "d": 18446744073709551615}}'`,
			`JSON_OBJECT('dec', CAST(1.50 AS DECIMAL(5,2)), 'day', CAST('2026-12-24' AS DATE),
				'long', REPEAT('y', 200))`,
		}})
	}
	return out
}

func record(t *testing.T, f mysqltest.Flavour) *golden {
	args := []string{"--binlog-format=ROW", "--character-set-server=utf8mb4"}
	if f != mysqltest.MySQL56 {
		args = append(args, "--binlog-row-metadata=FULL")
	}
	s := mysqltest.Start(t, mysqltest.Options{Flavour: f, Args: args})
	var kinds, shown []string
	all := columns(f)
	for _, c := range all {
		kinds = append(kinds, c.name+" "+c.kind)
		if c.shown == "" {
			c.shown = c.name
		}
		shown = append(shown, c.shown)
	}
	const session = "SET NAMES utf8mb4, time_zone = '+00:00', sql_mode = ''; "
	exec := func(sql string) {
		t.Helper()
		if err := s.Exec(t.Context(), session+sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
	exec("CREATE DATABASE d; CREATE TABLE d.t (" + strings.Join(kinds, ", ") + ") CHARACTER SET utf8mb4")
	for row := range 3 {
		var values []string
		for _, c := range all {
			if row < len(c.values) {
				values = append(values, c.values[row])
			} else {
				values = append(values, "NULL")
			}
		}
		exec("INSERT INTO d.t VALUES (" + strings.Join(values, ", ") + ")")
	}
	query := func(where string) [][]string {
		t.Helper()
		rows, err := s.Query(t.Context(), session+"SELECT "+strings.Join(shown, ", ")+" FROM d.t "+where+" ORDER BY id")
		if err != nil {
			t.Fatal(err)
		}
		return rows
	}
	g := &golden{Version: s.Server.Version, Inserts: query("")}
	exec("UPDATE d.t SET t = 5, vc = 'new' WHERE id = 1")
	g.Updated = query("WHERE id = 1")[0]
	exec("DELETE FROM d.t WHERE id = 2")
	files, err := s.BinlogFiles(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Stop(); err != nil {
		t.Fatal(err)
	}
	if g.File, err = os.ReadFile(filepath.Join(s.DataDir, files[len(files)-1].Name)); err != nil {
		t.Fatal(err)
	}
	return g
}

// recordAll writes the golden files:
//
//	KINGBUS_TEST_TIER=all go test ./internal/mysql/rows -run TestGolden -update
func recordAll(t *testing.T) {
	for name, f := range map[string]mysqltest.Flavour{
		"mysql97": mysqltest.MySQL97, "mysql56": mysqltest.MySQL56, "maria118": mysqltest.MariaDB118,
	} {
		record(t, f).write(t, filepath.Join("testdata", name+".golden.gz"))
	}
}
