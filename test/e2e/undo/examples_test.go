package undo

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/base/keys"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/seed"
)

// TestExamples has the cases that are written out. They share one source for each flavour.
func TestExamples(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	base := seed.Of(t)
	list := []mysqltest.Flavour{mysqltest.MySQL97, mysqltest.MariaDB118}
	eachFlavour(t, list, func(t *testing.T, flavour mysqltest.Flavour) {
		s := newSite(t, serverOptions("source", flavour))
		// These cases do not depend on the flavour, so only the soak repeats them with MariaDB.
		omitted := need.More(t, []string{
			"later changes", "interruptions", "idle client", "token", "groups", "whole rows", "round trips",
			"shortcuts",
		}, nil)
		run := func(name string, test func(*testing.T)) {
			if !s.maria || *flavours != "" || !slices.Contains(omitted, name) {
				t.Run(name, test)
			}
		}
		run("conditions", s.testConditions)
		run("check", s.testCheck)
		run("deployment", s.testDeployment)
		run("refusals", s.testRefusals)
		run("exact", s.testExact)
		run("altered", s.testAltered)
		run("selection", s.testSelection)
		run("later changes", s.testLaterChanges)
		run("in use", s.testInUse)
		run("checks", s.testChecks)
		run("interruptions", func(t *testing.T) { s.testInterruptions(t, base) })
		run("idle client", s.testIdleClient)
		run("token", s.testToken)
		run("packet", s.testPacket)
		run("guards", s.testGuards)
		run("parents", s.testParents)
		run("orphans", s.testOrphans)
		run("triggers", s.testTriggers)
		run("groups", s.testGroups)
		run("doubts", s.testDoubts)
		run("two mistakes", s.testTwoMistakes)
		run("whole rows", s.testWholeRows)
		run("round trips", s.testRoundTrips)
		run("shortcuts", s.testShortcuts)
		run("ways on", s.testWaysOn)
		if s.maria {
			t.Run("sequence", s.testSequence)
			t.Run("source down", s.testSourceDown)
		}
	})
}

// orders is the table of most examples.
const orders = `CREATE TABLE orders (id INT PRIMARY KEY, note VARCHAR(20), amount INT);
	INSERT INTO orders VALUES (1, 'one', 10), (2, 'two', 20), (3, 'three', 30);`

// keyless is a table without a key, and with duplicate rows.
const keyless = "CREATE TABLE t (a INT); INSERT INTO t VALUES (1), (1), (2)"

// items returns a child table of orders. The order 3 has no items.
func items(rule string) string {
	return `CREATE TABLE items (id INT PRIMARY KEY, order_id INT, FOREIGN KEY (order_id) REFERENCES orders (id) ` +
		rule + `); INSERT INTO items VALUES (11, 1), (12, 1), (21, 2);`
}

// example is a schema of its own on a shared site.
type example struct {
	*testing.T
	*site
	schema string
}

// example runs a subtest in a new schema, in which it has run the statements of setup.
func (s *site) example(t *testing.T, name, setup string, test func(e *example)) {
	t.Run(name, func(t *testing.T) {
		s.schemas++
		e := &example{t, s, fmt.Sprintf("shop%d", s.schemas)}
		rig.Execute(t, s.source, "CREATE DATABASE "+e.schema)
		e.write(setup)
		test(e)
	})
}

// write runs statements in a new session, and returns their transactions.
func (e *example) write(sql string) []transaction {
	e.Helper()
	return e.record(e.T, func() { rig.Execute(e.T, e.source, "SET NAMES utf8mb4; USE "+e.schema+"; "+sql) })
}

// rows returns the rows of all tables.
func (e *example) rows() string {
	e.Helper()
	c := session(e.T, e.source)
	defer c.Close()
	return e.rowsIn(c)
}

// rowsIn returns the rows of all tables, as a session sees them.
func (e *example) rowsIn(c *mysqltest.Session) string {
	e.Helper()
	var lines []string
	for _, table := range query(e.T, c, "USE "+e.schema+"; SHOW TABLES") {
		if table[0] == "kingbus_undo" {
			continue
		}
		for _, row := range query(e.T, c, "SELECT * FROM "+table[0]) {
			lines = append(lines, table[0]+" "+strings.Join(row, " "))
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "; ")
}

func (e *example) wantRows(want string) {
	e.Helper()
	if got := e.rows(); got != want {
		e.Fatalf("the tables have the rows\n%.2000s\nand not\n%.2000s", got, want)
	}
}

// bothScripts runs an example with BINLOG statements, and again with --plain-sql.
func (s *site) bothScripts(t *testing.T, name, setup string, test func(e *example, c client)) {
	s.example(t, name, setup, func(e *example) { test(e, client{via: viaStdin}) })
	s.example(t, name+" in plain SQL", setup, func(e *example) { test(e, client{via: viaStdin, plain: true}) })
}

// args returns the arguments of the command for a script that this client runs.
func (c client) args(mistake []transaction, more ...string) []string {
	if c.plain {
		more = append(more, "--plain-sql")
	}
	return append(gtids(mistake), more...)
}

func (s *site) logsCascades() bool { return !s.maria && s.source.Server.AtLeast(9, 6) }

// testToken: a script has the values of rows, so a token that may not see them gets none.
func (s *site) testToken(t *testing.T) {
	s.example(t, "read-only", orders+"UPDATE orders SET note = 'confidential'", func(e *example) {
		mistake := gtids(e.write("DELETE FROM orders"))
		e.write("INSERT INTO orders VALUES (1, 'confidential', 1)")
		token := strings.TrimSuffix(s.node.TokenFile(), keys.TokenFile) + keys.ReadTokenFile
		for _, more := range [][]string{nil, {"--skip-changed"}, {"--skip-changed", "--plain-sql", "--json"}} {
			r, _ := e.undo(e.T, slices.Concat(mistake, more, []string{"--admin-token-file", token})...)
			if r.code == 0 || strings.Contains(r.output, "confidential") {
				e.Fatalf("kingbus undo %q with the read-only token ended with %v", more, r)
			}
			names(e.T, r, "token")
		}
		e.script(e.T, append(mistake, "--skip-changed")...)
	})
}
