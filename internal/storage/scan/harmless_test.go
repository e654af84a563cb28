package scan

import (
	"strings"
	"testing"
)

func TestHarmless(t *testing.T) {
	for text, want := range map[string]bool{
		"COMMIT":                        true,
		"/* a tool */ flush privileges": true,
		"-- a tool\nANALYZE/**/TABLE t": true,
		"OPTIMIZE TABLES a, b":          true,
		"REPAIR TABLE`t`":               true,
		"FLUSH /*!40101 TABLES */":      true,

		"":                                   false,
		"ANALYZE UPDATE t SET v = 2":         false,
		"ANALYZE FORMAT=JSON DELETE FROM t":  false,
		"REPAIR VIEW v":                      false,
		"GRANT ALL ON *.* TO u":              false,
		"BEGIN NOT ATOMIC DROP TABLE t; END": false,
		"/*M! DROP TABLE */ flush ":          false,
		"/*M! FLUSH */ DROP TABLE t":         false,
		"/*!99999 FLUSH */ DROP TABLE t":     false,
		"/**/ DROP TABLE /**/ repair , t":    false,

		"/* migration 12 */ ALTER TABLE t ADD w INT COMMENT '/* old */ repair later'": false,
	} {
		for _, server := range []string{"8.4.2", "11.8.3-MariaDB-log"} {
			s := Statement{Text: text, dialect: dialectOf(0, server)}
			if s.Harmless() != want {
				t.Errorf("%s: %q is harmless: %t", server, text, !want)
			}
		}
	}
}

func TestEnsuresDatabase(t *testing.T) {
	for text, want := range map[string]bool{
		"CREATE DATABASE IF NOT EXISTS d":                             true,
		"/* a tool */ create schema if not exists `d` charset latin1": true,
		"CREATE DATABASE /*!32312 IF NOT EXISTS*/ `d`":                true,

		"CREATE DATABASE d":                     false,
		"CREATE DATABASE /* IF NOT EXISTS */ d": false,
		"CREATE TABLE IF NOT EXISTS d (id INT)": false,
		"DROP DATABASE IF EXISTS d":             false,
	} {
		if s := (Statement{Text: text, dialect: dialectOf(0, "8.4.2")}); s.EnsuresDatabase() != want {
			t.Errorf("%q: got %t", text, !want)
		}
	}
}

func TestEmptied(t *testing.T) {
	for text, want := range map[string]string{
		"TRUNCATE TABLE `d`.`m`":    "`d`.`m`",
		`DELETE FROM "d"."a b"`:     `"d"."a b"`,
		"TRUNCATE TABLE d.2m":       "d.2m",
		"DELETE FROM t WHERE a = 1": "",
		"TRUNCATE TABLE t -- ":      "",
		"TRUNCATE TABLE":            "",
	} {
		for _, comment := range emptiedComments {
			s := Statement{Text: text + comment, dialect: dialectOf(modeANSIQuotes, "")}
			if got := s.Emptied(); got != want {
				t.Errorf("%s: got %q, want %q", s.Text, got, want)
			}
		}
		if got := (&Statement{Text: text}).Emptied(); got != "" {
			t.Errorf("%s, without a comment: got %q", text, got)
		}
	}
}

func TestConstraints(t *testing.T) {
	for _, c := range []struct {
		clauses     string
		drops, adds bool
	}{
		{"DROP /* old */ FOREIGN KEY k", true, false},
		{strings.Repeat("ADD c INT, ", 100) + "DROP CONSTRAINT k", true, false},
		{"ADD c INT CHECK -- positive\n(c > 0)", false, true},
		{"COMMENT 'drop foreign key, check (later)'", false, false},
	} {
		e := (&Statement{Text: "ALTER TABLE t " + c.clauses}).Effect()
		if e.DropsConstraint != c.drops || e.AddsCheck != c.adds {
			t.Errorf("%.80s: %+v", c.clauses, e)
		}
	}
}

func TestMigrates(t *testing.T) {
	for want, texts := range map[bool][]string{
		true: {
			"CREATE TABLE t (id INT)", "/* 0007 */ alter table t add temporary int", "DROP TABLE IF EXISTS event",
			"CREATE UNIQUE INDEX i ON t (v)", "RENAME TABLE a TO b", "CREATE DATABASE d", "DROP VIEW v",
			"CREATE DEFINER=`a`@`%` TRIGGER x BEFORE INSERT ON t FOR EACH ROW DO 1", "CREATE PROCEDURE p() DO 1",
		},
		false: {
			"CREATE TEMPORARY TABLE t (id INT)", "DROP /*!40005 TEMPORARY */ TABLE IF EXISTS t", "TRUNCATE t",
			"CREATE OR REPLACE TEMPORARY TABLE t (id INT)", "ANALYZE TABLE t", "OPTIMIZE TABLE t", "CREATE USER u",
			"GRANT SELECT ON d.* TO u", "DROP ROLE r", "CREATE TABLE IF NOT EXISTS t (id INT)", "COMMIT", "CALL p()",
			"CREATE DATABASE IF NOT EXISTS d", "ALTER DEFINER = 'a'@'%' EVENT d.e ENABLE", "LOCK TABLES t WRITE",
			"INSERT INTO t VALUES (1)",
		},
	} {
		for _, text := range texts {
			if got := (&Statement{Text: text}).Migrates(); got != want {
				t.Errorf("%s: got %v", text, got)
			}
		}
	}
}
