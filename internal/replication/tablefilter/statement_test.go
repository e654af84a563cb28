package tablefilter

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/storage/scan"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/scantest"
)

// texts returns the statements that a client gets for one in the database d, or the error.
func texts(t *testing.T, cfg Config, text string) string {
	t.Helper()
	w := binlogtest.Writer{Checksum: crc}
	out, err := run(cfg, mySQL, w.Execute(nil, text), 1000)
	if err != nil {
		return err.Error()
	}
	var all []string
	for _, ev := range split(out)[1:] {
		q, err := binlog.ParseQuery(ev, crc)
		if err != nil || !binlog.VerifyChecksum(ev) {
			t.Fatalf("%.80s: a bad event: %v", text, err)
		}
		all = append(all, strings.TrimPrefix(string(q.Schema)+":"+string(q.Text), "d:"))
	}
	return strings.Join(all, " ")
}

func TestStatements(t *testing.T) {
	need.NoRace(t)
	const same, empty = "", ":BEGIN :COMMIT"
	long, huge := strings.Repeat("x", 2*binlog.MaxWhole), strings.Repeat("x", 2*scan.MaxStatement)
	for want, list := range map[string][]string{
		same: {
			"CREATE TABLE h (a INT)", "/* app */ ALTER TABLE shop.t ADD c INT", "CREATE UNIQUE INDEX i ON h (a)",
			"DROP TABLE `hr`.`s`,`a`", "TRUNCATE a", "CREATE DATABASE IF NOT EXISTS shop", "DROP SCHEMA d",
			"ALTER DATABASE CHARACTER SET latin1", "RENAME TABLE a TO h", "RENAME TABLE a TO h, b TO a, h TO b",
			"RENAME TABLE a TO _a_del, _a_gho TO a", "RENAME TABLE `d`.`a` TO `d`.`_a_old`, `d`.`_a_new` TO `d`.`a`",
			"ALTER TABLE a EXCHANGE PARTITION p WITH TABLE b", "ALTER TABLE a CONVERT PARTITION p TO TABLE h",
			"CREATE TABLE t (a INT) PARTITION BY LIST (a) (PARTITION p VALUES IN (1))", "XA COMMIT X'61',X'',1",
			"CREATE TABLE t (connection TEXT, identified ENUM('a'), `select` INT, CHECK (connection = 'x'))",
			"ALTER TABLE a /* " + long + " */ FORCE", "CREATE SEQUENCE s",
			"RENAME TABLE _kingbus_restore_ca978112ca1b TO a",
		},
		empty: {
			"CREATE TABLE hr.s (a INT)", "TRUNCATE h", "CREATE DATABASE hr", "ALTER DATABASE hr READ ONLY = 1",
			"CREATE USER u IDENTIFIED BY 'x'", "GRANT SELECT ON d.a TO u", "SET PASSWORD FOR u = 'x'", "FLUSH LOGS",
			"CREATE SERVER s FOREIGN DATA WRAPPER mysql OPTIONS (DATABASE 'd', PASSWORD 'x')", "DROP VIEW a",
			"CREATE ALGORITHM=MERGE DEFINER=`u`@`%` VIEW `a` AS SELECT 1", "CREATE TEMPORARY TABLE a (a INT)",
			"CREATE TRIGGER g AFTER INSERT ON a FOR EACH ROW DELETE FROM b", "RENAME USER a TO b",
			"CREATE PROCEDURE p() CREATE TABLE a SELECT '" + huge + "'", "CREATE FUNCTION f() RETURNS INT AS $$ 1 $$",
			"ANALYZE TABLE a UPDATE HISTOGRAM ON c USING DATA 'x'",
		},
		ErrStatement.Error(): {
			"INSERT INTO a VALUES (1)", "UPDATE hr.s SET v = 1", "SELECT `hr`.`f`()", "REPLACE h SET v='" + huge + "'",
			"CREATE TABLE t SELECT 'x'", "CREATE TABLE hr.t (a INT) AS (TABLE u)", "CREATE TABLE t VALUES ROW('x')",
			"CREATE TEMPORARY TABLE t SELECT f()", "SET STATEMENT a=1 FOR DELETE FROM h",
		},
		ErrMoved.Error(): {
			"RENAME TABLE a TO old, h TO a", "RENAME TABLE hr.s TO shop.s", "ALTER TABLE h ADD c INT, RENAME TO a",
			"RENAME TABLE h TO _a_gho", "RENAME TABLE h TO x, x TO a",
			"ALTER TABLE a EXCHANGE PARTITION p WITH TABLE h",
			"ALTER TABLE h EXCHANGE PARTITION p WITH TABLE a", "ALTER TABLE h CONVERT PARTITION p TO TABLE a",
			"ALTER TABLE a CONVERT TABLE h TO PARTITION p VALUES LESS THAN (1)",
			"RENAME TABLE " + strings.Repeat("x TO y, y TO x, ", 40) + "h TO a",
			"RENAME TABLE _kingbus_restore_aaa9402664f1 TO a", // the copy of h
		},
		ErrUnknown.Error(): {
			"IMPORT TABLE FROM 'x'", "CREATE GADGET g 'x' FOR TABLE a", "CREATE TABLE t /* " + huge + " */ SELECT 1",
		},
		"ALTER TABLE a CONNECTION = ''      FORCE": {"ALTER TABLE a CONNECTION = 'u:p@h' FORCE"},
	} {
		for _, text := range list {
			if got := texts(t, Config{Grants: granted}, text); got != want && (want != same || got != text) {
				t.Errorf("%.80s: got %.80q, want %q", text, got, want)
			}
		}
	}
	onlyShop := Config{Grants: NewGrants([]lexer.TableName{{Schema: "shop"}}, false), ByPosition: true}
	for text, want := range map[string]string{ // the default database is hidden, unless a name depends on it
		"BEGIN": "_:", "DROP TABLE shop.t": "_:", "DROP TABLE shop.t, u": "", "CREATE TABLE shop.t (LIKE u)": "",
	} {
		if got := texts(t, onlyShop, text); got != want+text {
			t.Errorf("got %q, want %q", got, want+text)
		}
	}
}

// TestGolden filters each transaction that real servers wrote: with a grant on each of their databases, and
// with none. The result is a transaction with the same GTID, and with all rows or none.
func TestGolden(t *testing.T) {
	need.NoRace(t)
	for _, g := range scantest.Goldens(t, "*") {
		t.Run(g.Name, func(t *testing.T) {
			events := split(g.Data[binlog.MagicSize:])
			var tracker binlog.Tracker
			var transaction []byte
			for i, ev := range events {
				e, err := tracker.Next(ev)
				if err != nil {
					t.Fatal(err)
				}
				transaction = append(transaction, ev...)
				if !e.Boundary {
					continue
				}
				if i > 0 {
					checkTransaction(t, events[0], transaction, e)
				}
				transaction = nil
			}
		})
	}
}

// rowsOf returns the content of the rows events, and the databases that the events name.
func rowsOf(data []byte, c binlog.Checksum) (content []byte, databases []lexer.TableName) {
	for _, ev := range split(data) {
		switch kind := binlog.EventType(ev[4]); {
		case kind == binlog.TypeTransactionPayload:
			r, _ := binlog.NewPayloadReader(ev, c)
			var unpacked []byte
			for _, err := r.Next(); err == nil; _, err = r.Next() {
				whole, _ := r.Whole(binlog.MaxEventSize)
				unpacked = append(unpacked, whole...)
			}
			r.Close()
			return rowsOf(unpacked, binlog.ChecksumNone)
		case kind == binlog.TypeTableMap:
			databases = append(databases, lexer.TableName{Schema: string(ev[rowsHead+1:][:ev[rowsHead]])})
		case rows.ChangeOf(kind) != "":
			content = append(content, ev[binlog.HeaderSize:len(ev)-c.Size()]...)
		}
		if q, err := binlog.ParseStatement(ev, c); err == nil && strings.Trim(string(q.Schema), "_") != "" {
			databases = append(databases, lexer.TableName{Schema: string(q.Schema)})
		}
	}
	return content, databases
}

func checkTransaction(t *testing.T, first, in []byte, want binlog.Effect) {
	t.Helper()
	format, _ := binlog.ParseFormatDescription(first)
	all, databases := rowsOf(in, format.Checksum)
	grants := NewGrants(databases, false)
	for _, cfg := range []Config{{}, {ByPosition: true}, {Grants: grants}, {Grants: grants, ByPosition: true}} {
		out, err := run(cfg, format, in, 4096)
		if errors.Is(err, ErrStatement) || errors.Is(err, ErrPacked) {
			continue
		}
		got, named := rowsOf(out, format.Checksum)
		none := cfg.Grants.databases == nil
		if err != nil || none && len(got)+len(named) > 0 || !none && !bytes.Equal(got, all) {
			t.Fatalf("up to %d: %d of %d bytes of rows, in %v: %v", want.Header.LogPos, len(got), len(all), named, err)
		}
		var tracker binlog.Tracker
		e, _ := tracker.Next(first)
		for _, ev := range split(out) {
			samePlace := func(old []byte) bool { return bytes.Equal(old[9:17], ev[9:17]) }
			e, err = tracker.Next(ev)
			if err != nil || format.Checksum == crc && !binlog.VerifyChecksum(ev) ||
				cfg.ByPosition && !slices.ContainsFunc(split(in), samePlace) {
				t.Fatalf("up to %d: a bad event %.200q: %v", want.Header.LogPos, ev, err)
			}
		}
		if !e.Boundary || e.GTID != want.GTID {
			t.Fatalf("got %+v, want %+v", e, want)
		}
	}
}
