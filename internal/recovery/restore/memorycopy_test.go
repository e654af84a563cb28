package restore

import (
	"strings"
	"testing"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/storage/scan"
)

// TestMemoryCopy: d.m is a MEMORY table of the backup. The result is the table that gets its rows.
func TestMemoryCopy(t *testing.T) {
	for statements, want := range map[string]string{
		"ALTER TABLE m ENGINE = InnoDB":                              "m",
		"ALTER TABLE d.m RENAME TO t, ENGINE = InnoDB":               "t",
		"RENAME TABLE m TO t; ALTER TABLE `t` ENGINE = InnoDB":       "t",
		"INSERT INTO t SELECT * FROM d.m":                            "t",
		"UPDATE m JOIN t USING (id) SET t.n = m.n":                   "t",
		"CREATE TABLE t SELECT * FROM m":                             "t",
		"ALTER TABLE m ADD c INT; ALTER TABLE m ENGINE = MEMORY":     "",
		"UPDATE m SET n = 2; INSERT INTO t VALUES (1)":               "",
		"CREATE TABLE t LIKE m; ALTER TABLE t ENGINE = InnoDB":       "",
		"INSERT INTO t (m) VALUES ('m'); UPDATE t SET m = 1":         "",
		"UPDATE t SET n = (SELECT n FROM m)":                         "t",
		"CREATE VIEW v AS SELECT * FROM m":                           "",
		"CREATE TABLE IF NOT EXISTS m (n INT) ENGINE = InnoDB":       "",
		"TRUNCATE m; ALTER TABLE m ENGINE = InnoDB":                  "",
		"DROP DATABASE d; INSERT INTO t SELECT * FROM m":             "",
		"DROP TABLE other.m; TRUNCATE t; ALTER TABLE m ENGINE = CSV": "m",
	} {
		lacking, got := lackingTables{{Schema: "d", Table: "m"}}, ""
		for text := range strings.SplitSeq(statements, "; ") {
			if _, to, copies := lacking.follow(&scan.Statement{Schema: "d", Text: text}); copies {
				got += to.Table
			}
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", statements, got, want)
		}
	}
}

// TestMemoryReach: the doubt names each table that the rows of d.m can reach. c is a child of p.
func TestMemoryReach(t *testing.T) {
	keys := instance.Children{{Schema: "d", Table: "p"}: {{Schema: "d", Table: "c"}}}
	for statements, want := range map[string]string{
		"INSERT INTO t SELECT * FROM m; INSERT INTO u VALUES (1)":           "t",
		"INSERT INTO u SELECT * FROM t; INSERT INTO t SELECT * FROM m":      "t",
		"INSERT INTO t SELECT * FROM m; INSERT INTO u SELECT * FROM t":      "tu",
		"CREATE TABLE t SELECT * FROM m; DROP TABLE m; RENAME TABLE t TO u": "tu",
		"RENAME TABLE m TO t; ALTER TABLE t ENGINE = InnoDB":                "t",
		"UPDATE m, t, u SET u.n = m.n":                                      "tu",
		"DELETE FROM p WHERE id NOT IN (SELECT id FROM m)":                  "pc",
	} {
		var reached lackingTables
		lacking, got := lackingTables{{Schema: "d", Table: "m"}}, ""
		for text := range strings.SplitSeq(statements, "; ") {
			s := &scan.Statement{Schema: "d", Text: text}
			_, to, _ := lacking.follow(s)
			reached.spread(s, lacking, to)
		}
		for _, n := range withChildren(reached, keys) {
			got += n.Table
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", statements, got, want)
		}
	}
}

func TestMemoryTableInObjects(t *testing.T) {
	lacking := lackingTables{{Schema: "d", Table: "m"}}
	for text, want := range map[string]bool{
		"CREATE VIEW v AS SELECT * FROM `d`.`m`":                            true,
		"CREATE FUNCTION f() RETURNS INT RETURN (SELECT MAX(n) FROM m)":     true,
		"CREATE TRIGGER g AFTER UPDATE ON m FOR EACH ROW DELETE FROM t":     true,
		"CREATE TRIGGER g AFTER UPDATE ON t FOR EACH ROW DELETE FROM items": false,
		"ALTER TABLE m ADD c INT":                                           false,
	} {
		defines, _ := indirectUse(&scan.Statement{Schema: "d", Text: text})
		if got := defines && len(lacking.usedIn(text)) > 0; got != want {
			t.Errorf("%s: got %v", text, got)
		}
	}
}
