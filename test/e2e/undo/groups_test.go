package undo

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// testGroups: if filters also match the application's writes, the printed command undoes only the mistake.
func (s *site) testGroups(t *testing.T) {
	setup := numbers(30) + "; ALTER TABLE t ADD stock INT, CHANGE v `unit price` INT"
	var deployment []string
	for id := range 25 {
		deployment = append(deployment, fmt.Sprint("UPDATE t SET `unit price` = 0 WHERE id = ", id+1))
	}
	for _, c := range []struct{ name, mistake, good, want string }{
		{"other column", "UPDATE t SET `unit price` = 0", "stock = 9", "465 18"},
		{"other size", "UPDATE t SET `unit price` = 0 WHERE id < 20", "`unit price` = id + 1", "467 NULL"},
		{"many transactions", strings.Join(deployment, ";"), "stock = 9", "465 18"},
	} {
		s.example(t, c.name, setup, func(e *example) {
			filters := []string{"--table", e.schema + ".t", "--since=24h", "--kind=update"}
			e.write(c.mistake)
			if r, _ := e.undo(e.T, filters...); r.code != 0 || strings.Contains(r.output, "unrelated") {
				e.Fatalf("kingbus undo ended with %v", r)
			}
			e.write("UPDATE t SET " + c.good + " WHERE id = 29")
			e.write("UPDATE t SET " + c.good + " WHERE id = 30")
			r, script := e.undo(e.T, filters...)
			names(e.T, r, "groups: the filters match 2 groups", "--despite groups",
				"update "+e.schema+".t (unit price)\n")
			shell := repair{T: e.T, site: s, home: s.dir}
			shell.shell(0, regexp.MustCompile(`(?m)^  kingbus undo .*`).FindString(r.output))
			e.apply(e.T, client{via: viaStdin}, script)
			sums := query(e.T, e.source, "SELECT SUM(`unit price`), SUM(stock) FROM "+e.schema+".t")[0]
			if got := strings.Join(sums, " "); got != c.want {
				e.Errorf("the sums are %s, want %s", got, c.want)
			}
		})
	}
}
