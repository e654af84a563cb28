package restore

import (
	"strings"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/storage/scan"
)

func surveyed(t *testing.T) *scan.Transaction {
	id, err := gtid.ParseGTID("3e11fa47-71ca-11e1-9e33-c80aa9429562:23")
	if err != nil {
		t.Fatal(err)
	}
	return &scan.Transaction{GTID: id}
}

// TestSurveyStatements judges statements for the table shop.t, whose child is shop.c. The default database is shop.
func TestSurveyStatements(t *testing.T) {
	const changes, refers, related = "may change `shop`.`t`", "may refer to `shop`.`t`", "which is related"
	const unknown, program = "does not understand", "DDL of a trigger"
	for text, want := range map[string]string{
		"ALTER TABLE o ADD KEY (v)":                 "",
		"ALTER TABLE other.t ADD c INT":             "",
		"CREATE TABLE n (v TEXT COMMENT 't')":       "",
		"CREATE TABLE n (r INT REFERENCES c (id))":  "",
		"CREATE TABLE n (r INT REFERENCES far.t)":   "",
		"DROP DATABASE other":                       "",
		"TRUNCATE o":                                "",
		"ANALYZE TABLE t":                           "",
		"FLUSH TABLES":                              "",
		"CREATE USER t IDENTIFIED BY 'hush'":        "",
		"GRANT SELECT ON shop.t TO app":             "",
		"ALTER TABLE t ADD z INT":                   changes,
		"/* x */ alter table `SHOP` . `T` force":    changes,
		"/*!40000 ALTER TABLE t DISABLE KEYS */":    changes,
		"SET STATEMENT a = 1 FOR TRUNCATE t":        changes,
		"CREATE INDEX i ON t (v)":                   changes,
		"DROP TABLE a, b, t":                        changes,
		"RENAME TABLE other.o TO t":                 changes,
		"OPTIMIZE TABLE o, t":                       changes,
		"DROP DATABASE shop":                        changes,
		"ALTER DATABASE CHARSET latin1":             changes,
		"CREATE TABLE n LIKE t":                     refers,
		"CREATE TABLE far.n (r INT REFERENCES .t)":  refers,
		"ALTER TABLE far.o ADD r INT REFERENCES t":  refers,
		"ALTER TABLE c DROP FOREIGN KEY k":          related,
		"RENAME TABLE c TO d":                       related,
		"UPDATE o SET v = 1":                        inStatementFormat,
		"SELECT f()":                                inStatementFormat,
		"CREATE TABLE n SELECT f()":                 inStatementFormat,
		"CREATE TEMPORARY TABLE n (id INT)":         program,
		"DROP TRIGGER x":                            program,
		"CREATE DEFINER = a@b VIEW w AS SELECT 1":   program,
		"ALTER EVENT e DISABLE":                     program,
		"CREATE GADGET g":                           unknown,
		"MERGE INTO o":                              unknown,
		"ALTER TABLE o ADD r INT REFERENCES `\xff`": unknown,
	} {
		var s Survey
		s.Event(surveyed(t), &scan.Event{Statement: &scan.Statement{Schema: "shop", Text: text}})
		related := []lexer.TableName{{Schema: "shop", Table: "c"}}
		got := s.Obstacle([]lexer.TableName{{Schema: "shop", Table: "t"}}, related)
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func TestSurveyTransactions(t *testing.T) {
	statement := func(s scan.Statement) scan.Event { return scan.Event{Statement: &s} }
	ofType := func(t binlog.EventType) scan.Event { return scan.Event{Header: binlog.Header{Type: t}} }
	commit := ofType(binlog.TypeXID)
	for _, c := range []struct {
		event  scan.Event
		change func(*scan.Transaction)
		want   string
	}{
		{commit, nil, ""},
		{commit, func(tx *scan.Transaction) { tx.GTID = gtid.GTID{} }, "has no GTID"},
		{commit, func(tx *scan.Transaction) { tx.Outcome = scan.RolledBack }, "ends with ROLLBACK"},
		{commit, func(tx *scan.Transaction) { tx.Outcome, tx.XID = scan.XACommit, "x" }, isXA},
		{ofType(binlog.TypeXAPrepare), nil, isXA},
		{ofType(binlog.TypeIncident), nil, "Incident"},
		{ofType(binlog.TypeMariaPartialRowData), nil, "Partial_rows"},
		{ofType(binlog.TypeUserVar), nil, inStatementFormat},
		{ofType(99), nil, "Type_99"},
		{statement(scan.Statement{Text: "CREATE TABLE o (" + strings.Repeat("a, ", 99), Cut: true}), nil, "understand"},
		{statement(scan.Statement{Text: "ALTER USER a IDENTIFIED BY 'hush'"}), nil, "ALTER USER in 3e11fa47"},
		// A parent without a database is in that of its child.
		{statement(scan.Statement{Schema: "far", Text: "ALTER TABLE shop.o ADD r INT REFERENCES t"}), nil, "may refer"},
	} {
		var s Survey
		tx := surveyed(t)
		if c.change != nil {
			c.change(tx)
		}
		s.Event(tx, &c.event)
		s.End(tx)
		got := s.Obstacle([]lexer.TableName{{Schema: "shop", Table: "t"}}, []lexer.TableName{Accounts})
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) || strings.Contains(got, "hush") {
			t.Errorf("%+v: got %q, want %q", c.event, got, c.want)
		}
	}
}
