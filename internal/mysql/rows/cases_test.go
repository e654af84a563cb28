package rows_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/mysql/schema"
	"kingbus/test/kit/mysqltest"
)

const (
	mysql, maria = mysqltest.MySQL97, mysqltest.MariaDB118
	oldTimes     = "SET GLOBAL mysql56_temporal_format = OFF"
	refused      = "(refused)"
)

// cases has a value for each encoding, in the column c. The texts have to be those of SELECT.
var cases = []struct {
	name    string
	flavour mysqltest.Flavour
	setting string
	column  string
	value   string
	update  string // a new value, or ""
	bare    string // the text without the table's definition; ~ marks it as inexact
	literal string
}{
	{"negative zero", mysql, "", "DOUBLE", "-0e0", "", "-0", "-0e+00"},
	{"negative zero", maria, "", "FLOAT", "-1e-300", "", "0", "-1e-300"},
	{"large double", mysql, "", "DOUBLE", "-1.25e100", "", "-1.25e100", "-1.25e+100"},
	{"latin2", maria, "", "VARCHAR(3) CHARSET latin2", "_latin2 X'7fe8'", "", "~0x7FE8", "_latin2 X'7fe8'"},
	{"ENUM", mysql, "", "ENUM('男','女') CHARSET gbk", "'女'", "", "~2", "2"},
	{"long TIME in JSON", mysql, "", "JSON", "JSON_ARRAY(TIME'543:24:53')", "", `["543:24:53.000000"]`, refused},
	{
		"typed JSON", mysql, "", "JSON", "JSON_ARRAY(1.50, DATE'2026-12-24', _binary 'a', 1e0)", "",
		`[1.50, "2026-12-24", "base64:type15:YQ==", 1.0]`,
		"JSON_ARRAY(CAST('1.50' AS DECIMAL(3,2)),CAST('2026-12-24' AS DATE),_binary X'61',1e+00)",
	},
	{
		"partial JSON", mysql, "SET binlog_row_value_options = PARTIAL_JSON", "JSON",
		"JSON_OBJECT('a', JSON_ARRAY(1, 2), 'b', REPEAT('x', 200))",
		"JSON_REMOVE(JSON_SET(c, '$.a[last]', TRUE, '$.a[5]', NULL), '$.b')", `{"a": [1, true, null]}`,
		"JSON_OBJECT(_utf8mb4 X'61',JSON_ARRAY(CAST(1 AS SIGNED),TRUE,NULL))",
	},
	{
		"UUID", maria, "", "UUID", "'904b14af-41cb-1ed8-a337-800000000000'", "",
		"~0x904B14AF41CB1ED8A33780", "_binary X'904b14af41cb1ed8a337800000000000'",
	},
	{"INET4", maria, "", "INET4", "'10.0.200.0'", "", "~0x0A00C8", "_binary X'0a00c800'"},
	{
		"compressed column", maria, "SET column_compression_threshold = 1", "VARCHAR(99) COMPRESSED CHARSET ascii",
		"REPEAT('a', 30)", "", "~" + strings.Repeat("a", 30), "_ascii X'" + strings.Repeat("61", 30) + "'",
	},
	{
		"compressed event", maria, "SET GLOBAL log_bin_compress = ON, GLOBAL log_bin_compress_min_len = 10",
		"DECIMAL(40,2)", "1", "-2.5", "-2.50", "-2.50",
	},
	{
		"old DATETIME", maria, oldTimes, "DATETIME", "'2026-03-04 05:06:07'", "",
		"~2026-03-04 05:06:07", "'2026-03-04 05:06:07'",
	},
	{
		"old DATETIME(6)", maria, oldTimes, "DATETIME(6)", "'2026-03-04 05:06:07'", "",
		refused, "'2026-03-04 05:06:07.000000'",
	},
	{"old TIME(3)", maria, oldTimes, "TIME(3)", "'-01:02:03.4'", "", refused, "'-01:02:03.400'"},
}

// recorded has what a server said about a case. The events have checksums.
type recorded struct {
	Name           string
	TableMap, Rows []byte
	Definition     *schema.Table
	Selected       string
}

const casesFile = "testdata/cases.json"

// recordCases writes casesFile:
//
//	KINGBUS_TEST_TIER=all go test ./internal/mysql/rows -run TestCases -update
func recordCases(t *testing.T) {
	servers := map[mysqltest.Flavour]*server{mysql: startServer(t, mysql), maria: startServer(t, maria)}
	var lines []string
	for _, c := range cases {
		s, r := servers[c.flavour], recorded{Name: c.name}
		s.query(cmp.Or(c.setting, "DO 0"))
		s.query("CREATE TABLE t (c " + c.column + ")")
		s.query("INSERT INTO t VALUES (" + c.value + ")")
		s.query("UPDATE t SET c = " + cmp.Or(c.update, "c"))
		r.Selected = string(s.query("SELECT c FROM t")[0][0])
		s.events(func(h binlog.Header, ev []byte, _ binlog.Checksum) {
			if h.Type == binlog.TypeTableMap {
				r.TableMap = ev
			} else if rows.ChangeOf(h.Type) != "" {
				r.Rows = ev
			}
		})
		var err error
		r.Definition, err = schema.ReadColumns(t.Context(), s.c, "d", "t")
		s.check(err)
		s.query("DROP TABLE t")
		if s.mariaDB {
			s.query("SET GLOBAL log_bin_compress = OFF")
		}
		line, err := json.Marshal(r)
		s.check(err)
		lines = append(lines, string(line))
	}
	if err := os.WriteFile(casesFile, []byte("[\n"+strings.Join(lines, ",\n")+"\n]\n"), 0o644); err != nil {
		t.Fatal(err)
	}
}

func readCases(t testing.TB) (out []recorded) {
	b, err := os.ReadFile(casesFile)
	if err == nil {
		err = json.Unmarshal(b, &out)
	}
	if err != nil || len(out) != len(cases) {
		t.Fatalf("%d of %d cases: %v", len(out), len(cases), err)
	}
	return out
}

// firstCell returns the new value in the first row of an event.
func firstCell(ev []byte, table *rows.Table) (rows.Cell, error) {
	var r rows.Reader
	if r.Reset(ev, binlog.ChecksumCRC32, table) != nil || !r.Next() {
		return rows.Cell{}, r.Err()
	}
	err := r.Resolve()
	return r.After.Cell(0), err
}

func TestCases(t *testing.T) {
	if flag.Lookup("update").Value.String() == "true" {
		recordCases(t)
	}
	for i, r := range readCases(t) {
		c := cases[i]
		t.Run(c.name, func(t *testing.T) {
			table, err := rows.ParseTable(r.TableMap, binlog.ChecksumCRC32, c.flavour.MariaDB())
			if err != nil {
				t.Fatal(err)
			}
			bare, assumed := refused, table.WithoutFractions(r.Rows, binlog.ChecksumCRC32)
			if cell, err := firstCell(r.Rows, assumed); !errors.Is(err, rows.ErrNeedsDefinition) {
				v := assumed.Columns[0].Value(cell)
				bare = strings.Repeat("~", min(1, len(v.Inexact))) + v.Text
				if b, err := assumed.Columns[0].AppendLiteral(nil, cell); err == nil && assumed != table {
					t.Errorf("an assumed value has the literal %s", b)
				}
			}
			if err := r.Definition.Complete(table); err != nil {
				t.Fatal(err)
			}
			cell, err := firstCell(r.Rows, table)
			if v := table.Columns[0].Value(cell); err != nil || v != (rows.Value{Text: r.Selected}) || bare != c.bare {
				t.Errorf("got %+v, %v, and without the definition %q; want %q and %q", v, err, bare, r.Selected, c.bare)
			}
			literal, err := table.Columns[0].AppendLiteral(nil, cell)
			if errors.Is(err, rows.ErrInexact) {
				literal = []byte(refused)
			}
			if string(literal) != c.literal {
				t.Errorf("the literal is %s, %v; want %s", literal, err, c.literal)
			}
		})
	}
}

// FuzzEvents reads a table map and a rows event as the viewer, search and undo do. It reaches the optional
// metadata, compressed events and columns, and the changes of JSON documents.
func FuzzEvents(f *testing.F) {
	all := readCases(f)
	for i, r := range all {
		f.Add(r.TableMap, r.Rows, cases[i].flavour.MariaDB(), uint8(i))
	}
	f.Fuzz(func(t *testing.T, tableMap, ev []byte, mariaDB bool, definition uint8) {
		table, err := rows.ParseTable(sized(tableMap), binlog.ChecksumCRC32, mariaDB)
		if err != nil {
			return
		}
		ev = sized(ev)
		_ = all[int(definition)%len(all)].Definition.Complete(table) // most definitions do not fit
		table = table.WithoutFractions(ev, binlog.ChecksumCRC32)
		r := rows.Reader{MaxInflated: 1 << 16}
		if filled, err := rows.Filled(ev, binlog.ChecksumCRC32, table, 1<<16); err == nil && !bytes.Equal(filled, ev) {
			if _, err := new(rows.Reader).Count(filled, binlog.ChecksumCRC32, table); err != nil {
				t.Errorf("the filled event %x: %v", filled, err)
			}
		}
		for err := r.Reset(ev, binlog.ChecksumCRC32, table); err == nil && r.Next(); {
			table.Values(&r.After, 2)
			_ = r.Resolve() // after an error, the cells are Partial
			for i := range table.Columns {
				c, cell := &table.Columns[i], r.After.Cell(i)
				c.Matcher(c.Value(cell).Text)(r.Before.Cell(i))
				if c.Equal(cell, r.Before.Cell(i)) != c.Equal(r.Before.Cell(i), cell) {
					t.Errorf("Equal depends on the order of %x and %x", cell.Raw, r.Before.Cell(i).Raw)
				}
				if b, _ := c.AppendLiteral(nil, cell); slices.ContainsFunc(b, unsafeInLiteral) {
					t.Errorf("%x has the literal %q", cell.Raw, b)
				}
			}
		}
	})
}

func unsafeInLiteral(b byte) bool { return b < ' ' || b > '~' || strings.IndexByte(`\";`, b) >= 0 }

// sized returns a copy of an event whose header has its true length, so that the fuzzer can change the length.
func sized(ev []byte) []byte {
	ev = slices.Clone(ev)
	if h, err := binlog.ParseHeader(ev); err == nil && h.Length%16 != 0 { // the others stay cut
		h.Length = uint32(len(ev))
		h.Put(ev)
	}
	return ev
}
