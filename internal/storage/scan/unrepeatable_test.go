package scan

import (
	"strings"
	"testing"
)

func TestUnrepeatable(t *testing.T) {
	for text, want := range map[string]string{
		"ALTER TABLE t ADD id INT AUTO_INCREMENT PRIMARY KEY":                             "numbers rows",
		"/* app */ alter table e.1t add c int, add column (id serial, d int)":             "numbers rows",
		"SET STATEMENT a = @@b FOR ALTER TABLE t NOWAIT ADD id SERIAL":                    "numbers rows",
		"ALTER TABLE t ADD u CHAR(36) DEFAULT (uuid())":                                   "uses UUID()",
		"ALTER TABLE t ADD n INT DEFAULT NEXT VALUE FOR s":                                "a sequence",
		"ALTER IGNORE TABLE t ADD UNIQUE (a)":                                             "duplicate rows",
		"ALTER TABLE t IMPORT TABLESPACE":                                                 "from a file",
		"CREATE TABLE t (id INT AUTO_INCREMENT KEY) SELECT a FROM u":                      "numbers rows",
		"CREATE OR REPLACE TABLE t AS SELECT SYSDATE()":                                   "uses SYSDATE()",
		"INSERT INTO t VALUES (RAND ())":                                                  "uses RAND()",
		"INSERT INTO t VALUES (@@hostname)":                                               "system variable",
		"UPDATE t SET who = CURRENT_USER":                                                 "uses CURRENT_USER()",
		"DELETE FROM t LIMIT 10":                                                          "LIMIT",
		"REPLACE INTO t SELECT * FROM u":                                                  "duplicate rows",
		"UPDATE IGNORE t SET id = id + 1":                                                 "duplicate rows",
		"SELECT `d`.`f`()":                                                                "stored function",
		"ALTER TABLE t MODIFY id BIGINT NOT NULL AUTO_INCREMENT, AUTO_INCREMENT=5":        "",
		"ALTER TABLE t CHANGE a id INT AUTO_INCREMENT, DROP FOREIGN KEY f":                "",
		"ALTER TABLE t MODIFY id INT AUTO_INCREMENT, ADD KEY id (b)":                      "",
		"ALTER TABLE t MODIFY a INT AUTO_INCREMENT, ADD FOREIGN KEY (b) REFERENCES p (a)": "",
		"ALTER TABLE t ADD serial INT COMMENT 'AUTO_INCREMENT', AUTO_INCREMENT 5":         "",
		"ALTER TABLE t ADD `auto_increment` INT AFTER serial, ADD KEY user (a)":           "",
		"ALTER TABLE t ADD at DATETIME DEFAULT NOW(), ALTER u SET DEFAULT (UUID())":       "",
		"CREATE TABLE t (id SERIAL, u CHAR(36) DEFAULT (UUID()))":                         "",
		"ALTER TABLE t ADD KEY (version(10)), ADD UNIQUE user (a)":                        "",
		"CREATE VIEW v AS SELECT UUID() LIMIT 1":                                          "",
		"CREATE PROCEDURE p() DELETE FROM t LIMIT 1":                                      "",
		"INSERT INTO user (t.limit) VALUES ('UUID()') -- LIMIT":                           "",
		"INSERT INTO t SELECT REPLACE(a, 'b', 'c') FROM u":                                "",
		"DROP TABLE t": "", "ALTER TABLE t CHANGE n serial INT, DROP serial": "",
	} {
		got := (&Statement{Schema: "d", Text: text}).unrepeatable(false)
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
	for text, want := range map[string]string{"INSERT INTO t TABLE u": numbersRows, "INSERT INTO t VALUES ()": ""} {
		if got := (&Statement{Text: text}).unrepeatable(true); got != want {
			t.Errorf("%s with INSERT_ID: got %q", text, got)
		}
	}
	if got := (&Statement{Text: "INSERT INTO t VALUES (1), ('a", Cut: true}).unrepeatable(false); got == "" {
		t.Error("the rest of a statement may call any function")
	}
}
