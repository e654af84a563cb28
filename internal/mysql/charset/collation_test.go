package charset

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
)

// TestCollations: wherever a Collation claims to know how two texts compare, the servers agree.
func TestCollations(t *testing.T) {
	need.NoRace(t)
	texts := []string{
		"", "a ", "A ", "a b", "ab", "a-b", "ss", "ae", "oe", "ue", "ij", "Müller", "MULLER", "mueller", "a\nb",
		"李", "王", "😀", "😁", "あ", "ア", "ế",
	}
	for r := ' '; r < 0x460; r++ {
		if usual(r) {
			texts = append(texts, string(r))
		}
	}
	values := make([]string, len(texts))
	for i, text := range texts {
		values[i] = fmt.Sprintf("(%d, X'%x')", i, text)
	}
	for _, f := range []mysqltest.Flavour{mysqltest.MySQL84, mysqltest.MariaDB118} {
		s := server{Instance: mysqltest.Start(t, mysqltest.Options{Flavour: f}), t: t}
		s.query("CREATE DATABASE d; CREATE TABLE d.t (i INT, v VARCHAR(9) CHARSET utf8mb4); INSERT INTO d.t VALUES " +
			strings.Join(values, ","))
		names := []string{"utf8mb4_0900_ai_ci", "utf8mb4_0900_as_ci", "utf8mb4_0900_as_cs", "utf8mb4_0900_bin"}
		if f.MariaDB() {
			names = []string{"utf8mb4_uca1400_ai_ci", "utf8mb4_uca1400_as_cs", "utf8mb4_general_nopad_ci"}
		}
		for _, name := range append(names, "utf8mb4_general_ci", "utf8mb4_unicode_ci", "utf8mb4_unicode_520_ci",
			"utf8mb4_bin", "latin1_swedish_ci", "latin1_bin", "utf8mb4_german2_ci", "utf8mb4_turkish_ci") {
			set, _, _ := strings.Cut(name, "_")
			checkRanks(t, name, texts, s.query(fmt.Sprintf("SELECT i, DENSE_RANK() OVER (ORDER BY "+
				"CONVERT(v USING %[1]s) COLLATE %[2]s) FROM d.t WHERE v = '?' OR HEX(CONVERT(v USING %[1]s)) <> '3F'",
				set, name)))
		}
	}
}

// checkRanks compares all pairs of texts. Each row has the index of a text, and its rank at a server.
func checkRanks(t *testing.T, name string, texts []string, rows [][]string) {
	type ranked struct {
		Key
		text     string
		rank     int
		outlines []string
	}
	var all []ranked
	var wrong []string
	c := NewCollation(name)
	for _, row := range rows {
		i, _ := strconv.Atoi(row[0])
		rank, _ := strconv.Atoi(row[1])
		a := ranked{c.Key(texts[i]), texts[i], rank, c.Outlines(texts[i])}
		for _, b := range all {
			got, want := cmp.Compare(a.Weights, b.Weights), cmp.Compare(a.rank, b.rank)
			similar := slices.ContainsFunc(a.outlines, func(o string) bool { return slices.Contains(b.outlines, o) })
			if got != want && (got == 0 || a.Orders && b.Orders || want == 0 && (a.Equates && b.Equates || !similar)) {
				wrong = append(wrong, a.text+string("<=>"[want+1])+b.text)
				break
			}
		}
		all = append(all, a)
	}
	if len(wrong) > 0 || len(all) < 100 {
		t.Errorf("%s, %d texts: the server says %q", name, len(all), wrong)
	}
}
