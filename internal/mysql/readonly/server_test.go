package readonly

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(mysqltest.Pooled(m)) }

// shop starts a server with the tables of testdata/shop.sql, and with functions that write.
func shop(t *testing.T, flavour mysqltest.Flavour) (*mysqltest.Instance, *wire.Client) {
	t.Helper()
	i := mysqltest.Start(t, mysqltest.Options{
		Flavour: flavour,
		Args:    []string{"--log-bin-trust-function-creators=ON", "--max-digest-length=65536"},
	})
	text, err := os.ReadFile("testdata/shop.sql")
	if err != nil {
		t.Fatal(err)
	}
	c, err := wire.Dial(t.Context(), wire.ClientConfig{Network: "unix", Address: i.Socket, User: "root"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	for statement := range strings.SplitSeq(string(text), ";\n") {
		if _, err := c.Query(t.Context(), statement); statement != "" && err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
	}
	return i, c
}

// fingerprint returns everything that a statement could change: rows, and the end of the binlog.
func fingerprint(t *testing.T, i *mysqltest.Instance) string {
	t.Helper()
	status := "SHOW MASTER STATUS"
	if i.Server.Flavour == mysqltest.MySQL97 {
		status = "SHOW BINARY LOG STATUS"
	}
	var found []string
	for _, text := range []string{status, "CHECKSUM TABLE shop.customers, shop.orders, shop.notes, shop.audit"} {
		rows, err := i.Query(t.Context(), text)
		if err != nil {
			t.Fatal(err)
		}
		found = append(found, fmt.Sprint(rows))
	}
	return strings.Join(found, "\n")
}

// notHere are statements that MySQL 9.7 refuses: statements of MariaDB and Percona Server, one that
// needs a component, and one that fails with the values of the test.
var notHere = regexp.MustCompile("PACKAGE|TABLES FOR BACKUP|column_masking_policy|json_valid|GTID_SUBTRACT")

// TestForwardedChangesNothing runs all forwarded statements with all privileges, and in a
// transaction that may write. So only the statements themselves prevent changes.
func TestForwardedChangesNothing(t *testing.T) {
	need.NoRace(t)
	need.Servers(t)
	for _, flavour := range []mysqltest.Flavour{mysqltest.MySQL97, mysqltest.MySQL56} {
		t.Run(string(flavour), func(t *testing.T) {
			i, c := shop(t, flavour)
			if _, err := c.Query(t.Context(), "SET autocommit = 0, sql_mode = ''"); err != nil {
				t.Fatal(err)
			}
			id, err := c.Query(t.Context(), "SELECT CONNECTION_ID()")
			if err != nil {
				t.Fatal(err)
			}
			locked := "SELECT COUNT(*) FROM performance_schema.data_locks " + // the server itself locks rows, too
				"JOIN performance_schema.threads USING (thread_id) WHERE processlist_id = " + string(id.Rows[0][0])
			before, newest := fingerprint(t, i), i.Server.AtLeast(9, 7) // an older server lacks some tables
			for _, line := range lines(t, "forwarded.txt") {
				_, text, _ := strings.Cut(line, " ")
				r, err := Parse(text, lexer.Dialect{Database: "shop", Server: c.Greeting().Version})
				if err != nil {
					continue // it has a function that this server lacks
				}
				if err := runRead(t, c, r); err != nil && newest && !notHere.MatchString(text) {
					t.Errorf("%s: %v", r.Text, err)
				}
				if r.Kind == Lock {
					for _, text := range []string{"UNLOCK TABLES", "UNLOCK INSTANCE", "COMMIT"} {
						_, _ = c.Query(t.Context(), text) // some servers do not know all of them
					}
				} else if flavour == mysqltest.MySQL97 {
					locks, err := i.QueryValue(t.Context(), locked)
					if err != nil || locks != "0" {
						t.Errorf("%s has locked rows: %s, %v", r.Text, locks, err)
					}
				}
			}
			if after := fingerprint(t, i); after != before {
				t.Errorf("before:\n%s\nafter:\n%s", before, after)
			}
			// Check that the test would notice a change.
			if _, err := c.Query(t.Context(), "SELECT count (1)"); err != nil {
				t.Fatal(err)
			}
			if _, err := c.Query(t.Context(), "COMMIT"); err != nil {
				t.Fatal(err)
			}
			if after := fingerprint(t, i); after == before {
				t.Error("the function count has changed nothing")
			}
		})
	}
}

// runRead runs a statement, with 1 for each ?.
func runRead(t *testing.T, c *wire.Client, r Statement) error {
	t.Helper()
	texts := []string{r.Text}
	if r.Params > 0 {
		texts = []string{
			fmt.Sprintf("SET @q = x'%x', @p = 1", r.Text), "PREPARE s FROM @q",
			"EXECUTE s USING @p" + strings.Repeat(", @p", r.Params-1),
		}
	}
	for _, text := range texts {
		if _, err := c.Query(t.Context(), text); err != nil {
			return err
		}
	}
	return nil
}

// TestHarmlessFunctions asks real servers whether the forwarded functions are their own. If a
// server has no function of that name, it looks for a stored function.
func TestHarmlessFunctions(t *testing.T) {
	need.NoRace(t)
	need.Servers(t)
	for _, flavour := range mysqltest.Flavours() {
		t.Run(string(flavour), func(t *testing.T) {
			_, c := shop(t, flavour)
			d := lexer.Dialect{Server: c.Greeting().Version}
			known := 0
			for _, list := range harmlessFunctions {
				for name := range list.names {
					if !Harmless(name, d) {
						continue
					}
					known++
					for _, values := range []string{"", "1", "1, 2", "1, 2, 3", "1, 2, 3, 4"} {
						_, err := c.Query(t.Context(), fmt.Sprintf("SELECT %s(%s)", name, values))
						const unknown, unknownWithSpace = 1305, 1630
						if wire.IsCode(err, unknown) || wire.IsCode(err, unknownWithSpace) {
							t.Error(err)
						}
					}
				}
			}
			if known < 200 {
				t.Errorf("only %d functions are known to %s", known, d.Server)
			}
			hiddenTable(t, c, d)
		})
	}
}

// hiddenTable: if a name counts as that of a common table expression, then the server does not read
// the table with this name.
func hiddenTable(t *testing.T, c *wire.Client, d lexer.Dialect) {
	t.Helper()
	d.Database = "shop"
	const read = "SELECT MAX(name) FROM customers"
	for _, query := range []string{
		read, "(" + read + ")", "SELECT (" + read + ")", "SELECT * FROM (" + read + ") x",
		"SELECT 'x' UNION (SELECT 'y' UNION (" + read + " LIMIT 1))", "SELECT 'x' ORDER BY (" + read + ")",
		"SELECT * FROM (WITH a AS (" + read + ") SELECT * FROM a) x",
		"SELECT (WITH a AS (" + read + ") SELECT * FROM a)",
		"SELECT 'x' UNION (WITH a AS (" + read + ") SELECT * FROM a)",
		"SELECT * FROM (WITH customers AS (" + read + ") SELECT * FROM customers) x",
	} {
		r, err := Parse("WITH customers AS (SELECT 'none' AS name) "+query, d)
		if err != nil {
			t.Fatal(err)
		}
		rs, err := c.Query(t.Context(), r.Text)
		if err == nil && r.Kind == Definitions && strings.Contains(fmt.Sprintf("%q", rs.Rows), "Bob") {
			t.Errorf("%s reads a table: %q", r.Text, rs.Rows)
		}
	}
}

// TestReservedWords: a word that MySQL reserves is not a name. The exceptions are words that only
// newer servers reserve, and that begin nothing in our grammar.
func TestReservedWords(t *testing.T) {
	need.NoRace(t)
	_, c := shop(t, mysqltest.MySQL97)
	rs, err := c.Query(t.Context(), "SELECT word FROM information_schema.keywords WHERE reserved = 1")
	if err != nil {
		t.Fatal(err)
	}
	later := wordSet(`
		CUBE CUME_DIST DENSE_RANK EMPTY EXTERNAL FIRST_VALUE FUNCTION GENERATED GROUPING GROUPS JSON_TABLE LAG
		LAST_VALUE LEAD LIBRARY NTH_VALUE NTILE OF OPTIMIZER_COSTS PERCENT_RANK RANK RECURSIVE ROW_NUMBER STORED
		SYSTEM VIRTUAL`)
	for _, row := range rs.Rows {
		if word := string(row[0]); reservedWord(word) == later[word] {
			t.Errorf("%s: reserved = %v", word, !later[word])
		}
	}
}
