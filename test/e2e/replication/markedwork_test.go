package replication

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// The work of TestMarks. All that markedGrants hide has the mark, in a value or in a name.
const (
	mark         = "HIDDEN"
	markedGrants = "shop.*,app.orders"
	markedListed = "hidden-statement-tables=percona.checksums,HIDDEN.beat"
	markedTables = "shop.t, shop.audited, shop.copy, shop.plain, shop.made, app.orders"
	markedSchema = `CREATE DATABASE shop; CREATE DATABASE app; CREATE DATABASE HIDDEN;
		CREATE TABLE shop.t (id INT PRIMARY KEY, v LONGTEXT); CREATE TABLE shop.audited LIKE shop.t;
		CREATE TABLE shop.copy LIKE shop.t; CREATE TABLE shop.made LIKE shop.t; CREATE TABLE app.orders LIKE shop.t;
		CREATE TABLE app.users LIKE shop.t; CREATE TABLE HIDDEN.s LIKE shop.t; CREATE TABLE HIDDEN.audit LIKE shop.t;
		CREATE TABLE shop.plain (id INT PRIMARY KEY, v TEXT) ENGINE=MyISAM; CREATE TABLE HIDDEN.plain LIKE shop.plain;
		CREATE TABLE HIDDEN.n (n INT PRIMARY KEY); INSERT INTO HIDDEN.n VALUES (0), (1), (2), (3), (4), (5), (6), (7);
		CREATE TABLE mysql.beat LIKE shop.t; CREATE TABLE HIDDEN.beat LIKE shop.t;
		ALTER TABLE HIDDEN.beat MODIFY id INT AUTO_INCREMENT;
		CREATE TRIGGER shop.g AFTER INSERT ON shop.audited FOR EACH ROW REPLACE HIDDEN.audit VALUES (NEW.id, 'HIDDEN');
		CREATE TRIGGER app.g AFTER INSERT ON app.users FOR EACH ROW REPLACE shop.copy VALUES (NEW.id, LENGTH(NEW.v))`
)

// In these statements, {g} is a granted table, {h} a hidden one, {k} a key, {v} a value, and {n} a new number.
// {b} is a table whose statements are hidden.
var (
	markedRows = []string{
		"REPLACE {g} VALUES ({k}, {v}) /* HIDDEN */",
		"REPLACE {h} VALUES ({k}, CONCAT('HIDDEN', {v}))",
		"REPLACE {g} SELECT n, {v} FROM HIDDEN.n",
		"REPLACE {h} SELECT n, CONCAT({v}, 'HIDDEN') FROM HIDDEN.n",
		"UPDATE {g} g JOIN {h} h USING (id) SET g.v = {v}, h.v = 'HIDDEN{n}'",
		"UPDATE {h} h JOIN {g} g USING (id) SET g.v = g.v, h.v = 'HIDDEN{n}'",
		"UPDATE {g} g LEFT JOIN {h} h ON h.id = -1 SET g.v = {v}, h.v = 'HIDDEN'",
		"DELETE g, h FROM {g} g JOIN {h} h USING (id) WHERE id = {k}",
		"SET @v = 'HIDDEN'; DELETE FROM {g} WHERE id = {k} AND @v <> ''",
		"SAVEPOINT p; DELETE FROM {g}; REPLACE {h} VALUES ({k}, 'HIDDEN'); ROLLBACK TO p",
	}
	markedStatements = []string{
		"INSERT INTO {b} (id, v) VALUES ({k} + 1, 'HIDDEN') ON DUPLICATE KEY UPDATE v = CONCAT('HIDDEN', {v})",
		"SET @HIDDEN = CONCAT('HIDDEN', {v}); INSERT HIDDEN.beat (v) VALUES (CONCAT(LEFT(@HIDDEN, 9), RAND()))",
		"REPLACE {b} SELECT 1, CONCAT('HIDDEN', BIT_XOR(CRC32(v))) FROM {g} FORCE INDEX (PRIMARY) WHERE id IN (1, {k})",
		"BEGIN; UPDATE {b} SET v = 'HIDDEN{n}'; DELETE FROM {b} WHERE id > {k} AND v <> 'HIDDEN'; COMMIT",
	}
	markedOthers = []string{
		"XA START 'x'; REPLACE {h} VALUES (1, 'HIDDEN{n}'); REPLACE {g} VALUES (1, {v}); XA END 'x'; {xa}",
		"REPLACE shop.plain VALUES ({k}, {n}); REPLACE HIDDEN.plain VALUES ({k}, 'HIDDEN{n}')",
		"TRUNCATE {h}; TRUNCATE {g}",
		"DROP TABLE shop.made; CREATE TABLE shop.made (id INT PRIMARY KEY) SELECT id FROM {h} WHERE v <> 'HIDDEN'",
		"CREATE TABLE HIDDEN.c COMMENT 'HIDDEN' SELECT * FROM {g}; " +
			"RENAME TABLE HIDDEN.c TO HIDDEN.d; DROP TABLE HIDDEN.d",
		"ALTER TABLE HIDDEN.s COMMENT 'HIDDEN{n}', ALGORITHM=COPY; ALTER TABLE {g} COMMENT '{n}', ALGORITHM=COPY",
		"CREATE INDEX i ON {g} (v(9)); DROP INDEX i ON {g}; ANALYZE TABLE {h}",
		"CREATE TABLE app.remote (id INT) CONNECTION='mysql://u:HIDDEN@db/d/t'; DROP TABLE app.remote",
		"CREATE TABLE HIDDEN.c (id INT, FOREIGN KEY (id) REFERENCES shop.t (id)); " +
			"RENAME TABLE shop.t TO app.x, app.x TO shop.t; DROP TABLE HIDDEN.c",
		"CREATE DATABASE HIDDEN{n}; DROP DATABASE HIDDEN{n}; ALTER DATABASE shop CHARACTER SET utf8mb4",
		"CREATE USER HIDDEN IDENTIFIED BY 'HIDDEN'; GRANT SELECT ON shop.* TO HIDDEN; " +
			"DROP USER HIDDEN; FLUSH PRIVILEGES",
		"CREATE SERVER s FOREIGN DATA WRAPPER mysql OPTIONS (HOST 'db', PASSWORD 'HIDDEN'); DROP SERVER s",
		"CREATE PROCEDURE shop.p() REPLACE {g} VALUES ({k}, LENGTH('HIDDEN')); CALL shop.p(); DROP PROCEDURE shop.p",
		"CREATE VIEW shop.v AS SELECT * FROM {h} WHERE v <> 'HIDDEN'; " +
			"UPDATE shop.v SET v = 'HIDDEN{n}'; DROP VIEW shop.v",
		"CREATE TEMPORARY TABLE shop.tmp SELECT 'HIDDEN' v; DROP TEMPORARY TABLE shop.tmp",
		"CREATE TABLE app.{copy} LIKE app.orders; INSERT app.{copy} SELECT * FROM app.orders; " +
			"RENAME TABLE app.orders TO app._orders_del, app.{copy} TO app.orders; DROP TABLE app._orders_del",
		"FLUSH BINARY LOGS",
	}
)

// markedHuge has granted and hidden events above 16 MB. Zstd leaves megabytes of them. Its many hidden rows
// cause heartbeats inside the transaction.
const markedHuge = `SET group_concat_max_len = 99000000, binlog_row_image = MINIMAL;
	SELECT GROUP_CONCAT(REPEAT(HEX(RANDOM_BYTES(700)), 3)) INTO @v FROM HIDDEN.n a, HIDDEN.n b, HIDDEN.n c, HIDDEN.n d;
	BEGIN; INSERT app.users VALUES (99, CONCAT(@v, 'HIDDEN')); INSERT shop.audited VALUES (99, @v);
	INSERT HIDDEN.s SELECT CONCAT(1, a.n, b.n, c.n), REPEAT('HIDDEN', 9000) FROM HIDDEN.n a, HIDDEN.n b, HIDDEN.n c;
	DELETE FROM HIDDEN.s WHERE id > 99; REPLACE shop.t VALUES (99, UUID()); COMMIT`

const withoutHuge = `SET binlog_row_image = MINIMAL; DELETE FROM app.users WHERE id = 99;
	DELETE FROM shop.audited WHERE id = 99`

// markedWork returns random statements.
type markedWork struct {
	*rand.Rand
	mariaDB, tags bool
	number        int
	deck          []string // the markedOthers that come before any of them is repeated
}

func (w *markedWork) oneOf(list ...string) string { return list[w.IntN(len(list))] }

// settings returns the beginning of a session.
func (w *markedWork) settings() string {
	set := "SET binlog_transaction_compression = %d, binlog_rows_query_log_events = %d"
	if w.mariaDB {
		set = "SET GLOBAL log_bin_compress = %d, SESSION binlog_alter_two_phase = %d"
	}
	set = fmt.Sprintf(set, w.IntN(2), w.IntN(2)) + ", binlog_row_image = " + w.oneOf("'FULL'", "'MINIMAL'")
	if w.tags && !w.mariaDB {
		set += w.oneOf("", ", gtid_next = 'AUTOMATIC:tag'")
	}
	return "USE " + w.oneOf("shop", "app", mark) + "; " + set + "; "
}

// session returns some transactions with rows, one of the markedStatements, and one of the markedOthers.
func (w *markedWork) session() string {
	var all []string
	for range 1 + w.IntN(3) {
		all = append(all, "BEGIN")
		for range 1 + w.IntN(3) {
			all = append(all, w.fill(w.oneOf(markedRows...)))
		}
		all = append(all, "COMMIT")
	}
	all = append(all, "SET binlog_format = STATEMENT", w.fill(w.oneOf(markedStatements...)), "SET binlog_format = ROW")
	if len(w.deck) == 0 {
		w.deck = slices.Clone(markedOthers)
	}
	i := w.IntN(len(w.deck))
	all = append(all, w.fill(w.deck[i]))
	w.deck = slices.Delete(w.deck, i, i+1)
	return w.settings() + strings.Join(all, "; ")
}

func (w *markedWork) fill(statement string) string {
	w.number++
	size := w.oneOf("1", "1", "10", "700")
	if w.IntN(40) == 0 {
		size = "25000" // too long for the filter to hold the event back
	}
	return strings.NewReplacer(
		"{g}", w.oneOf("shop.t", "shop.audited", "app.orders"), "{h}", w.oneOf("HIDDEN.s", "app.users"),
		"{k}", fmt.Sprint(w.IntN(12)), "{v}", fmt.Sprintf("REPEAT('%6d', %s)", w.number, size),
		"{n}", fmt.Sprint(w.number), "{copy}", w.oneOf("_orders_gho", "_orders_new"),
		"{b}", w.oneOf("mysql.beat", "HIDDEN.beat"),
		"{xa}", w.oneOf("XA COMMIT 'x' ONE PHASE", "XA PREPARE 'x'; XA COMMIT 'x'", "XA PREPARE 'x'; XA ROLLBACK 'x'"),
	).Replace(statement)
}
