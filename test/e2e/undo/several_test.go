package undo

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
)

// follow runs the first undo command of an output in a directory.
func (e *example) follow(dir string, r result) result {
	e.Helper()
	command := regexp.MustCompile(`(?m)^  kingbus (undo .*)`).FindStringSubmatch(r.output)
	if command == nil {
		e.Fatalf("there is no command to follow: %v", r)
	}
	cmd := rig.Command(e.Context(), e.T, strings.Fields(command[1])...)
	cmd.Dir = dir
	return finish(e.T, cmd)
}

// undoAsPrinted searches for a mistake, and then runs only what is printed. It reports whether that has needed
// --include-later.
func (e *example) undoAsPrinted(dir, mistake string) (later bool) {
	e.Helper()
	r := e.follow(dir, e.kingbus(0, "binlog", "search", mistake))
	if later = r.code != 0; later {
		names(e.T, r, "changed, and changed back", " --include-later\n")
		r = e.follow(dir, r)
	}
	if r.code != 0 {
		names(e.T, r, "they cancel out")
		e.Log("the undo needs --despite back")
		r = e.follow(dir, r)
	}
	if r.code != 0 {
		e.Fatalf("the undo of %s ended with %v", mistake, r)
	}
	e.apply(e.T, client{via: viaStdin}, filepath.Join(dir, printedFile.FindString(r.output)))
	return later
}

// testTwoMistakes: a row that is deleted and back is no conflict. An update that is changed back is one.
func (s *site) testTwoMistakes(t *testing.T) {
	for _, c := range []struct {
		first, second string
		later         bool
	}{
		{"UPDATE t SET v = 99", "DELETE FROM t WHERE id < 4", false},
		{"INSERT INTO t (id) VALUES (6)", "DELETE FROM t", false},
		{"UPDATE t SET v = 99", "UPDATE t SET v = 0 WHERE id < 4", true},
		{"UPDATE t SET v = 99", "UPDATE t SET id = id + 10", true},
		{"UPDATE t SET v = 99", "BEGIN; UPDATE t SET v = 0; DELETE FROM c; DELETE FROM t; COMMIT", true},
	} {
		setup := numbers(5) + "; ALTER TABLE t ADD stamp DATETIME(6) ON UPDATE NOW(6); " +
			"CREATE TABLE c (t INT PRIMARY KEY, FOREIGN KEY (t) REFERENCES t (id))"
		if strings.Contains(c.second, "FROM c") {
			setup += "; INSERT INTO c VALUES (1)"
		}
		s.example(t, c.first+", "+c.second, setup, func(e *example) {
			want, dir := e.rows(), e.TempDir()
			first, second := e.write(c.first)[0].gtid, e.write(c.second)[0].gtid
			if e.undoAsPrinted(dir, second) || e.undoAsPrinted(dir, first) != c.later {
				e.Errorf("only this mistake may need --include-later: the first: %v", c.later)
			}
			e.wantRows(want)
		})
	}
}

// The mistakes of testSeveralMistakes change only rows below the ID 100. In them, # stands for a digit from 1 to 6.
const severalTables = `CREATE TABLE t (id INT PRIMARY KEY, u INT UNIQUE, a INT, b INT);
	INSERT INTO t VALUES (1, 1, 1, 1), (2, 2, 2, 2), (3, 3, 3, 3), (4, 4, 4, 4), (5, 5, 5, 5);
	CREATE TABLE c (id INT PRIMARY KEY, t INT, a INT, FOREIGN KEY (t) REFERENCES t (id));
	INSERT INTO c VALUES (1, 1, 1), (2, 1, 2), (3, 2, 3);
	CREATE TABLE k (id INT, a INT); INSERT INTO k VALUES (1, 1), (1, 1), (2, 2), (3, 3)`

var severalMistakes = []string{
	"UPDATE t SET a = # WHERE id < 100", "UPDATE t SET a = a + 1, b = # WHERE id <= #",
	"UPDATE t SET b = 0 WHERE id = #",
	"UPDATE t SET u = u + 1000 WHERE id <= #", "UPDATE IGNORE t SET id = id + 10 WHERE id = #",
	"DELETE FROM c WHERE t <= 4; DELETE FROM t WHERE id <= 4", "DELETE FROM t WHERE id BETWEEN 3 AND 99",
	"INSERT IGNORE INTO t VALUES (#, NULL, #, #), (#, NULL, #, #)",
	"UPDATE c SET a = #", "DELETE FROM c WHERE id <= #",
	"UPDATE k SET a = # WHERE id <= #", "DELETE FROM k WHERE id <= # LIMIT #", "INSERT INTO k VALUES (#, #), (1, 1)",
}

// testSeveralMistakes undoes random mistakes on the same rows with the printed commands, the newest first. The writes
// of an application to other rows must stay. The long form is:
//
//	KINGBUS_TEST_TIER=all KINGBUS_TEST_SEED=random go test -v ./test/e2e/undo -run RowsTogether//several -series 100
func (s *site) testSeveralMistakes(t *testing.T, base uint64) {
	undone, later := 0, 0
	for number := range need.More(t, *series, max(*series, 100)) {
		random := rand.New(rand.NewPCG(base, uint64(number)))
		digit := func(string) string { return fmt.Sprint(1 + random.IntN(6)) }
		s.example(t, fmt.Sprint(number), severalTables, func(e *example) {
			want, dir := strings.Split(e.rows(), "; "), e.TempDir()
			var mistakes []string
			for n := 2 + random.IntN(3); len(mistakes) < n; {
				sql := "BEGIN"
				for range 1 + random.IntN(2) {
					sql += "; " + severalMistakes[random.IntN(len(severalMistakes))]
				}
				sql = regexp.MustCompile("#").ReplaceAllStringFunc(sql, digit) + "; COMMIT"
				mistakes = append(mistakes, gtids(e.write(sql))...)
				e.Log(sql)
			}
			for i, mistake := range slices.Backward(mistakes) {
				rig.Execute(e.T, s.source, fmt.Sprintf("INSERT INTO %s.t VALUES (10%d, NULL, 0, 0)", e.schema, i))
				want = append(want, fmt.Sprintf("t 10%d NULL 0 0", i))
				if e.undoAsPrinted(dir, mistake) {
					later++
				}
				undone++
			}
			slices.Sort(want)
			e.wantRows(strings.Join(want, "; "))
			e.write("DROP DATABASE " + e.schema)
		})
	}
	t.Logf("mistakes that were undone: %d, of them with --include-later: %d", undone, later)
}
