package scan

import (
	"fmt"
	"strings"
	"testing"
)

func TestAlter(t *testing.T) {
	const keeps, other = "&{[] [] []}", "<nil>"
	many := strings.Repeat("ADD INDEX (a, b), ", 50)
	for want, list := range map[string][]string{
		keeps: {
			"ADD INDEX (v)", "COMMENT 'x, DROP a'", "AUTO_INCREMENT = 5 ENGINE = InnoDB", "ALTER INDEX v INVISIBLE",
			"ADD PARTITION (PARTITION p VALUES LESS THAN (9))", "DROP PARTITION p, q", "NOWAIT FORCE", many + "FORCE",
			"DROP KEY k, RENAME INDEX a TO b, LOCK=NONE", "/*!40000 DISABLE KEYS */", "DEFAULT CHARSET latin1",
			"ADD CONSTRAINT f FOREIGN KEY (a, b) REFERENCES u (a, b)", "ADD VECTOR INDEX (v)",
		},
		"&{[a] [] []}":     {"ADD a INT", "add column if not exists `a` ENUM('x', 'y') FIRST", "ADD a INT AFTER b;"},
		"&{[a key] [] []}": {"ADD (a DECIMAL(5, 2), KEY (a), `key` INT)", "ADD a INT, ADD `key` INT, LOCK=NONE"},
		"&{[] [] [a]}":     {"ALTER a SET DEFAULT (1)", "ALTER COLUMN `a` DROP DEFAULT, ALGORITHM=INSTANT"},
		"&{[] [a] []}":     {"MODIFY a BIGINT", "CHANGE COLUMN a A INT COMMENT 'first'"},
		other: {
			"DROP a", "DROP `key`", "DROP COLUMN a, ADD a INT", "MODIFY a INT AFTER b", "MODIFY a INT FIRST",
			"CHANGE a b INT", "RENAME COLUMN a TO b", "RENAME u", "CONVERT TO CHARACTER SET latin1", many + "DROP a",
			"ADD SYSTEM VERSIONING", "ENGINE=InnoDB WITH SYSTEM VERSIONING", "ENGINE = BLACKHOLE", "ADD t.a INT",
			"ADD a INT /*!50000 , DROP b */", "IMPORT TABLESPACE", "SOMETHING NEW", "FORCE)",
		},
	} {
		for _, clauses := range list {
			if got := fmt.Sprint((&Statement{Text: "ALTER TABLE d.t " + clauses}).Effect().Alter); got != want {
				t.Errorf("%s: %s, want %s", clauses, got, want)
			}
		}
	}
	for text, want := range map[string]string{
		"CREATE UNIQUE INDEX i ON t (a)": keeps, "DROP INDEX i ON t": keeps, "DROP TABLE t": other, "TRUNCATE t": other,
		"CREATE TABLE t (a INT)": other, "RENAME TABLE t TO u": other, "ALTER SEQUENCE t": other,
	} {
		if got := fmt.Sprint((&Statement{Text: text}).Effect().Alter); got != want {
			t.Errorf("%s: %s, want %s", text, got, want)
		}
	}
}

// FuzzAlter: a statement whose end is missing never counts as one that keeps the columns.
func FuzzAlter(f *testing.F) {
	f.Add("ADD (a INT, KEY (a)), MODIFY b INT, COMMENT 'x'")
	f.Fuzz(func(t *testing.T, clauses string) {
		s := Statement{Text: "ALTER TABLE t " + clauses}
		if e := s.Effect(); e.Unknown && e.Alter != nil {
			t.Errorf("%+v", e)
		}
		s.Cut = true
		if e := s.Effect(); e.Alter != nil {
			t.Errorf("cut: %+v", e)
		}
	})
}
