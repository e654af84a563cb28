package restore

import (
	"context"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/storage/scan"
	"kingbus/test/kit/historytest"
)

// TestSuspects: the result has the text of the doubts about d.t. Each statement is a transaction.
func TestSuspects(t *testing.T) {
	sid := set(t, sourceUUID+":1").SIDs()[0]
	const number = " ADD id SERIAL; "
	hidden := implicits{
		{table: lexer.TableName{Schema: "d", Table: "t"}, on: scan.Insert, why: "may take a default"},
		{table: lexer.TableName{Schema: "d", Table: "u"}, on: scan.Update, trigger: true, why: "fires"},
	}
	for statements, want := range map[string]string{
		"FLUSH TABLES; ALTER TABLE t" + number + "ALTER TABLE t FORCE":  "a statement in " + sourceUUID + ":2 numbers",
		"ALTER TABLE u" + number + "RENAME TABLE u TO t; DROP TABLE u":  "`d`.`t` may have other rows",
		"ALTER TABLE u" + number + "ALTER TABLE t FORCE":                "",
		"ALTER TABLE t" + number + "DROP DATABASE d":                    "",
		"INSERT INTO t VALUES ()":                                       "may take a default",
		"UPDATE t SET a = 1; INSERT INTO u VALUES (); DELETE FROM u":    "",
		"INSERT INTO u VALUES () ON DUPLICATE KEY UPDATE a = 1":         "some tables",
		"SELECT f(); DROP TABLE t":                                      "some tables",
		strings.Repeat("DELETE FROM t LIMIT 1; ", 200) + "DROP TABLE u": "each of 200 statements",
	} {
		var all suspects
		for i, text := range strings.Split(statements, "; ") {
			all.follow(&scan.Statement{Schema: "d", Text: text}, gtid.GTID{SID: sid, GNO: int64(i + 1)}, false, hidden)
		}
		got := strings.Join(all.doubts().About(lexer.TableName{Schema: "d", Table: "t"}).Texts(), "\n")
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%.80s: got %q, want %q", statements, got, want)
		}
		if whole := all.doubts().About(lexer.TableName{Schema: "d"}); len(whole) != len(all) {
			t.Errorf("%.80s: the database has the doubts %v", statements, whole)
		}
	}
}

// TestPlanNamesStatements: only the statements between the backup and the moment are doubts.
func TestPlanNamesStatements(t *testing.T) {
	historytest.InBubble(t, func(t *testing.T) {
		r, w := emptyRig(t), historytest.NewWriter(t)
		events := w.Begin(nil)
		for range 4 {
			events = w.Execute(events, "ALTER TABLE d.t ADD id SERIAL")
			w.Time++
		}
		historytest.Follow(t, r.stream, historytest.MySQLSource(sourceUUID), "binlog.000001", events)
		r.server.executed = sourceUUID + ":1"
		to := at(3)
		to.Backup.GTIDs = set(t, r.server.executed)
		p, err := r.Plan(t.Context(), target, to)
		if err != nil || len(p.Doubts) != 1 || !slices.Equal(p.Warnings, p.Doubts.Texts()) ||
			!slices.Equal(p.Doubts[0].GTIDs, []string{sourceUUID + ":2", sourceUUID + ":3"}) {
			t.Errorf("got %+v and %v", p, err)
		}
	})
}

// TestFulltexts: the result says whether d.t gets a warning, which is never a doubt. The backup has a FULLTEXT index
// in d.f.
func TestFulltexts(t *testing.T) {
	for statements, want := range map[string]bool{
		"CREATE TABLE t (a TEXT, FULLTEXT (a))":                true,
		"CREATE FULLTEXT INDEX i ON t (a); TRUNCATE t":         true,
		"ALTER TABLE u ADD FULLTEXT (a), RENAME TO t":          true,
		"CREATE TABLE u LIKE f; RENAME TABLE u TO t":           true,
		"RENAME TABLE f TO t; OPTIMIZE TABLE u, d.t":           true,
		"RENAME TABLE f TO t; TRUNCATE t":                      true,
		"ALTER TABLE f FORCE, RENAME TO t":                     true,
		"TRUNCATE f; RENAME TABLE f TO x, t TO f, x TO t":      true,
		"TRUNCATE f; RENAME TABLE F TO t":                      true,
		"TRUNCATE f; RENAME TABLE f TO g, u TO t":              false,
		"RENAME TABLE f TO g, u TO t; TRUNCATE t":              false,
		"CREATE TABLE t LIKE f; RENAME TABLE t TO x, u TO t":   false,
		"RENAME TABLE f TO t; DELETE FROM t":                   false,
		"ALTER TABLE t ADD FULLTEXT (a); DROP TABLE t":         false,
		"CREATE TABLE t (`fulltext` INT); OPTIMIZE TABLE t, f": false,
	} {
		f := fulltexts{tables: []lexer.TableName{{Schema: "d", Table: "f"}}}
		for text := range strings.SplitSeq(statements, "; ") {
			f.follow(&scan.Statement{Schema: "d", Text: text}, gtid.GTID{GNO: 1})
		}
		doubts, remarks := f.doubts().About(lexer.TableName{Schema: "d", Table: "t"}).Split()
		if len(doubts) > 0 || (len(remarks) > 0) != want {
			t.Errorf("%s: got %v and %v", statements, doubts, remarks)
		}
	}
}

// TestFulltextAdvice: the advice copies no table, because that can change a TIMESTAMP.
func TestFulltextAdvice(t *testing.T) {
	var f fulltexts
	f.follow(&scan.Statement{Schema: "d", Text: "CREATE FULLTEXT INDEX i ON t (a)"}, gtid.GTID{GNO: 1})
	if got := f.doubts()[0].Text; strings.Contains(got, "FORCE") || !strings.Contains(got, "drop all FULLTEXT") {
		t.Errorf("got %q", got)
	}
}

// severalEvents is a MariaDB 12 with a trigger for INSERT OR DELETE.
type severalEvents struct{}

func (severalEvents) Query(context.Context, string) (*wire.Result, error) {
	res := &wire.Result{Rows: [][][]byte{nil}}
	for name, value := range map[string]string{
		"db": "d", "t": "t", "kind": "INSERT,DELETE", "name": "note", "body": "SET @a = UUID()",
	} {
		res.Columns, res.Rows[0] = append(res.Columns, wire.Column{Name: name}), append(res.Rows[0], []byte(value))
	}
	return res, nil
}

func TestTriggerForSeveralEvents(t *testing.T) {
	var hidden implicits
	if _, err := hidden.read(t.Context(), severalEvents{}); err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]bool{
		"INSERT t VALUES ()": true, "DELETE FROM t": true, "UPDATE t SET a = 1": false,
	} {
		if got := hidden.of(&scan.Statement{Schema: "d", Text: text}); got.trigger != want {
			t.Errorf("%s: got %+v", text, got)
		}
	}
}

// indexes is a server on which d.t has an index with this name, and no other table exists.
type indexes string

func (i indexes) Query(_ context.Context, sql string) (*wire.Result, error) {
	res := &wire.Result{Columns: []wire.Column{{Name: "index_name"}}}
	if strings.HasSuffix(sql, instance.Literal("t")) {
		res.Rows = [][][]byte{{[]byte(i)}}
	}
	return res, nil
}

// TestNumberings: the result says whether d.t gets a doubt. The server has applied the statements.
func TestNumberings(t *testing.T) {
	const modify, primary = " MODIFY id INT AUTO_INCREMENT", " ADD PRIMARY KEY (u)"
	for _, c := range []struct {
		statements string
		key        indexes
		want       bool
	}{
		{"ALTER TABLE t" + modify, "id", true},
		{"ALTER TABLE t" + modify, "PRIMARY", false},
		{"ALTER TABLE u" + modify + "; RENAME TABLE u TO t", "id", true},
		{"ALTER TABLE t" + modify + "; RENAME TABLE t TO x, u TO t", "id", false},
		{"ALTER TABLE t" + modify + "; TRUNCATE t", "id", false},
		{"ALTER TABLE t" + modify + "; ALTER TABLE t DROP PRIMARY KEY", "id", false},
		{"ALTER TABLE t" + modify + "; ALTER TABLE t" + primary, "PRIMARY", true},
		{"ALTER TABLE u" + modify + "," + primary + "; RENAME TABLE u TO t", "PRIMARY", true},
		{"ALTER TABLE t" + primary + "; ALTER TABLE t" + modify, "id", false}, // a server before the replay
		{"ALTER TABLE t AUTO_INCREMENT = 7", "id", false},
	} {
		var n numberings
		for text := range strings.SplitSeq(c.statements, "; ") {
			n.follow(&scan.Statement{Schema: "d", Text: text}, gtid.GTID{GNO: 1})
		}
		doubts, err := n.doubts(t.Context(), c.key)
		if got := doubts.About(lexer.TableName{Schema: "d", Table: "t"}); err != nil || (len(got) > 0) != c.want {
			t.Errorf("%s, with the index %s: got %v and %v", c.statements, c.key, got, err)
		}
	}
}
