package table

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"kingbus/test/kit/columntest"
)

// documents lets the server judge the types in copied documents.
func documents(p pair) {
	g := columntest.New(p.T, rand.New(rand.NewPCG(3, 4)), p.old)
	values := []string{
		"19.99", "19.99e0", "12345678901234567.89", "CAST(5 AS DECIMAL)", "5e0", "-0e0", "1e20", "1e0/3", "5",
		"CAST(5 AS UNSIGNED)", "4294967295", "4294967296", "CAST(4294967295 AS UNSIGNED)",
		"CAST(4294967296 AS UNSIGNED)", "-9223372036854775808", "9223372036854775807", "18446744073709551615",
		"DATE'2026-01-31'", "'2026-01-31'", "DATE'0000-00-00'", "TIMESTAMP'2026-03-29 02:30:00.5'", "TIME'-31:00:01'",
		"x'00ff275c'", "x''", "'base64:type15:YQ=='", `'"a\\"'`, "''", "NULL", "TRUE", "JSON_ARRAY()",
	}
	for range 300 {
		values = append(values, g.JSON(0), fmt.Sprintf("%de-%d", g.Int64N(1e15), g.IntN(15)))
	}
	sql := "CREATE DATABASE js; USE js; CREATE TABLE t (id SERIAL, m JSON); INSERT INTO t (m) VALUES (NULL)"
	for _, v := range values {
		sql += fmt.Sprintf(", (JSON_EXTRACT(JSON_ARRAY(%s), '$[0]')), (JSON_ARRAY(JSON_OBJECT('', NULL, "+
			"'a', JSON_ARRAY(NULL, 'x', %[1]s), 'b', JSON_OBJECT('\\\\\":', 1)), %[1]s))", v)
	}
	for range 500 {
		sql += ", (JSON_ARRAY(" + g.JSON(3) + "))"
	}
	p.exec(p.old, sql+`, (JSON_ARRAY_APPEND(CONCAT('[', REPEAT('{"a": 1},', 50000), '1]'), '$', 1.5))`)
	p.says(p.restore("js.t", "").Warnings)
	p.same("SELECT m FROM js.t ORDER BY id", "SELECT JSON_TYPE(m), JSON_TYPE(m->'$[0].a[2]'), "+
		"JSON_TYPE(m->'$[last]') FROM js.t ORDER BY id")

	p.exec(p.old, `USE js; CREATE TABLE price (j JSON); INSERT INTO price VALUES (JSON_ARRAY(19.99))`)
	changed := p
	changed.progress = func(step string, _, _ uint64) {
		if step == "copying js.price" {
			p.exec(p.source, "USE js; UPDATE "+temporaryName("price")+" SET j = NULL; UPDATE "+temporaryName("price")+
				" SET j = '[19.99]'")
		}
	}
	changed.refused("js.price", "", "copied rows differ")

	for i, c := range [][3]string{
		{"TIMESTAMP", "TIMESTAMP", "20260131"}, {"BLOB", "BLOB", "x'ff'"}, {"BLOB", "BINARY(2)", "1"},
		{"BIT", "BIT(1)", "1"}, {"TIME", "TIME", "'100:00:00'"},
	} {
		name := fmt.Sprint("js.lost", i)
		p.exec(p.old, fmt.Sprintf("CREATE TABLE %s (v %s, j JSON); INSERT INTO %[1]s VALUES (%[3]s, JSON_ARRAY(v))",
			name, c[1], c[2]))
		p.says(p.restore(name, "").Doubts.Texts(), "has a "+c[0]+" value")
		p.same("SELECT j FROM " + name)
	}
}

func TestAppendJSON(t *testing.T) {
	const document = `[{"a": [1.5, null], "b": "2026-01-31"}, 7]`
	for types, want := range map[string]string{
		"ARRAY,ARRAY,STRING,OBJECT,INTEGER,DOUBLE": "'" + document + "'",
		"ARRAY,ARRAY,DATE,OBJECT,DECIMAL,DOUBLE": "JSON_EXTRACT(JSON_ARRAY(JSON_ARRAY(JSON_OBJECT('a'," +
			"JSON_ARRAY(1.5e0,null),'b',DATE'2026-01-31'),7.)),'$[0]')",
	} {
		if got, lost := appendJSON(nil, []byte(document), []byte(types)); string(got) != want || lost != "" {
			t.Errorf("%s: got %s, and lost %q", types, got, lost)
		}
	}
}

func FuzzTokens(f *testing.F) {
	f.Add(`{"a\"": [1.5, null, "base64:type15:YQ=="]}`, "OBJECT,ARRAY,DECIMAL,BLOB")
	f.Fuzz(func(t *testing.T, document, types string) {
		var joined strings.Builder
		for _, part := range tokensOf(document, types) {
			joined.WriteString(part.text)
		}
		if strings.ReplaceAll(joined.String(), " ", "") != strings.ReplaceAll(document, " ", "") {
			t.Errorf("the tokens are %q", joined.String())
		}
		appendJSON(nil, []byte(document), []byte(types))
	})
}
