package backup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
)

// TestLoggedCascades: MySQL 9.7 logs its cascades, so an undo needs no backup. Replicas and restores get those events
// with foreign key checks off. They still have the source's rows, so a marked event has all its cascades.
func TestLoggedCascades(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	u := newUndoer(t, string(mysqltest.MySQL97))
	u.logged, u.families = true, 2
	u.execute(u.app, "SET GLOBAL innodb_flush_log_at_trx_commit = 0, GLOBAL sync_binlog = 0", shop)
	want := u.dump("shop", shopTables...)
	u.restore(u.commit("DELETE FROM users WHERE id = 5"))
	u.undone(want)

	made := u.create(u.source)
	replica := u.start("db2", "", "--plugin-load-add=semisync_replica.so", "--rpl-semi-sync-replica-enabled=ON",
		"--innodb-flush-log-at-trx-commit=0", "--sync-binlog=0")
	u.node.Follow(u.Context(), replica,
		"SOURCE_AUTO_POSITION = 1, GET_SOURCE_PUBLIC_KEY = 1, SOURCE_HEARTBEAT_PERIOD = 0.2")
	tables := map[string][]string{"shop": shopTables, "known": u.knownCascades(replica)}
	logs := map[string][]string{}
	types := slices.Concat(codeTypes, paddedTypes)
	for i := range cmp.Or(*schemas, need.More(t, 6, 200)) {
		w := u.newWeb(i, types[i%len(types)])
		w.shake()
		tables[w.name], logs[w.name] = w.names(), w.log
		if i%20 == 19 { // a long run ends soon after the replica has stopped
			u.awaitReplica(replica)
		}
	}
	t.Logf("the source has %s", u.executed(u.source))

	u.execute(u.app, `CREATE DATABASE gap; USE gap; CREATE TABLE p (id INT PRIMARY KEY);
		CREATE TABLE c (p INT, FOREIGN KEY (p) REFERENCES p (id));
		CREATE TABLE d (p INT, FOREIGN KEY (p) REFERENCES p (id))`)
	skipped := u.commit("INSERT INTO p VALUES (1)")
	u.commit("INSERT INTO c VALUES (1), (1)")
	u.awaitReplica(replica)
	u.awaitArchive()
	restored := u.site.restore(made, "--to", "latest", "--skip-gtid", skipped, "--despite", "orphans")
	var kinds []string
	for _, d := range restored.Doubts {
		kinds = append(kinds, d.Kind)
	}
	slices.Sort(kinds)
	if !slices.Equal(kinds, []string{"orphans", "skip"}) {
		t.Errorf("the doubts are %v", restored.Doubts)
	}
	rig.Wants(t, strings.Join(restored.Doubts.Texts(), "\n"), "rows of gap.c without their parent in gap.p: 2.")

	for _, db := range []*mysqltest.Instance{replica, u.start("restored", restored.Dir)} {
		other := &undoer{site: u.site, app: u.session(db)}
		for name, list := range tables {
			if wrong := difference(other.dump(name, list...), u.dump(name, list...)); len(wrong) > 0 {
				t.Errorf("%s has wrong rows in %s: %.500q\n%s", db.Name, name, wrong, strings.Join(logs[name], ";\n"))
			}
		}
	}
}

// knownCascades makes the changes after which an applier with foreign key checks loses rows, or stops. It returns
// their tables.
func (u *undoer) knownCascades(replica *mysqltest.Instance) []string {
	u.execute(u.app, `CREATE DATABASE known; USE known; CREATE TABLE p (id INT PRIMARY KEY, v LONGBLOB);
		CREATE TABLE c (id INT PRIMARY KEY, p INT, FOREIGN KEY (p) REFERENCES p (id) ON DELETE CASCADE);
		CREATE TABLE g (c INT, FOREIGN KEY (c) REFERENCES c (id) ON DELETE SET NULL);
		CREATE TABLE r (p INT, FOREIGN KEY (p) REFERENCES p (id));
		CREATE TABLE tree (id INT PRIMARY KEY, up INT, FOREIGN KEY (up) REFERENCES tree (id) ON DELETE CASCADE);
		INSERT INTO p VALUES (1, 1), (2, 2); INSERT INTO c VALUES (1, 1), (2, 2); INSERT INTO g VALUES (1);
		INSERT INTO r VALUES (2); INSERT INTO tree VALUES (1, NULL), (2, NULL), (3, 2), (4, 3), (5, NULL);
		DELETE FROM tree WHERE id < 3 ORDER BY id; REPLACE INTO p VALUES (2, 3)`)
	tables := []string{"p", "c", "g", "r", "tree"}
	want := u.dump("known", tables...)
	u.restore(u.commit("REPLACE INTO p VALUES (1, 9)"))
	if wrong := difference(u.dump("known", tables...), want); len(wrong) > 0 {
		u.Fatalf("after the undo of a REPLACE: %q", wrong)
	}

	// These commits return only if kingbus understands the replica's acknowledgements of unpacked transactions.
	u.awaitReplica(replica)
	u.ask("config", "set", "acknowledge=quorum+1", "acknowledge-on-timeout=hold")
	const large = `WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1000)
		SELECT 1, GROUP_CONCAT(RANDOM_BYTES(1024), RANDOM_BYTES(1024)) FROM n`
	for _, compress := range []bool{false, true} {
		u.execute(u.app, fmt.Sprint("SET group_concat_max_len = 9999999, binlog_transaction_compression = ", compress),
			"REPLACE INTO p "+large, "REPLACE INTO p VALUES (1, REPEAT('a', 9999))", "REPLACE INTO p VALUES (1, 'b')")
	}
	u.ask("config", "set", "acknowledge=quorum")
	return tables
}

// shake runs statements that reach the foreign keys in all the ways that the server has.
func (w *web) shake() {
	w.attempt("SET binlog_transaction_compression = %s, binlog_row_image = %s, enable_cascade_triggers = %s",
		w.pick("ON", "OFF"), w.pick("FULL", "FULL", "MINIMAL"), w.pick("ON", "OFF", "OFF"))
	w.attempt("CREATE TABLE job (id INT PRIMARY KEY)")
	for _, t := range w.tables {
		if w.inCycle(t.name) { // MySQL 9.7.4 can crash at the source if a cascade returns to a table with triggers
			w.attempt("DROP TRIGGER IF EXISTS %s_u; DROP TRIGGER IF EXISTS %[1]s_d", t.name)
		}
	}
	for i := range 20 {
		family := i % w.families
		sql := w.change(family)
		switch w.random.IntN(12) {
		case 0:
			t := w.tables[w.random.IntN(len(w.tables))].name
			if !w.inCycle(t) {
				w.attempt("LOCK TABLES %s WRITE", t)
			}
			w.attempt("DELETE FROM %s WHERE %s", t, w.some(family))
			w.attempt("UNLOCK TABLES")
		case 1:
			w.attempt("CREATE TRIGGER job AFTER INSERT ON job FOR EACH ROW %s", sql)
			w.attempt("INSERT INTO job VALUES (%d)", i)
			w.attempt("DROP TRIGGER job")
		case 2:
			w.attempt("CREATE FUNCTION job() RETURNS INT DETERMINISTIC BEGIN %s; RETURN 1; END", sql)
			w.attempt("DO job()")
			w.attempt("DROP FUNCTION job")
		case 3:
			w.attempt(`PREPARE job FROM "%s"`, sql)
			w.attempt("EXECUTE job")
			w.attempt("EXECUTE job")
		case 4:
			for _, step := range []string{"BEGIN", sql, "SAVEPOINT s", w.change(family), "ROLLBACK TO s", "COMMIT"} {
				w.attempt("%s", step)
			}
		case 5:
			for _, step := range []string{"XA START 'x'", sql, "XA END 'x'", "XA PREPARE 'x'", "XA COMMIT 'x'"} {
				w.attempt("%s", step)
			}
		default:
			w.attempt("%s", sql)
		}
	}
	w.execute(w.app, "SET binlog_transaction_compression = OFF, binlog_row_image = FULL, enable_cascade_triggers = OFF")
}

// change returns a statement that deletes, replaces or renumbers some rows of a family.
func (w *web) change(family int) string {
	w.step++
	t, o := w.tables[w.random.IntN(len(w.tables))].name, w.tables[w.random.IntN(len(w.tables))].name
	some, ignore := w.some(family), w.pick("", "IGNORE")
	code, id := w.code(fmt.Sprintf("CONCAT(x.id, '-%d')", w.step)), fmt.Sprintf("x.id + %d", 10*w.step%997)
	source := fmt.Sprintf("FROM (SELECT id, code, n FROM %s WHERE %s ORDER BY id) x", t, some)
	pair := fmt.Sprintf("%s x JOIN (SELECT DISTINCT id FROM %[1]s WHERE %s) s USING (id) "+
		"JOIN %s y ON y.id DIV 2 = x.id DIV 2", t, some, o)
	same := fmt.Sprintf("REPLACE INTO %s (id, code, n) SELECT id, code, n + 1 %s", t, source)
	sql := w.pick(
		same,
		w.cause(family),
		w.statement(family),
		fmt.Sprintf("DELETE IGNORE FROM %s WHERE %s", t, some),
		fmt.Sprintf("DELETE %s x, y FROM %s", ignore, pair),
		fmt.Sprintf("UPDATE %s %s SET x.code = %s, y.n = y.n + 1", ignore, pair, code),
		fmt.Sprintf("UPDATE %s %s x SET id = %s WHERE %s", ignore, t, id, some),
		fmt.Sprintf("REPLACE INTO %s (id, code, n) SELECT id, %s, n + 1 %s", t, code, source),
		fmt.Sprintf("REPLACE INTO %s (id, code) SELECT %s, code %s", t, id, source),
		fmt.Sprintf("INSERT INTO %s (id, code) SELECT id, code %s ON DUPLICATE KEY UPDATE %s", t, source,
			w.pick("id = "+id, "code = "+code)),
	)
	// MySQL 9.7.4 can crash at the source if a REPLACE cascades back to its own table.
	if words := strings.Fields(sql); words[0] == "REPLACE" && w.inCycle(words[2]) {
		return same
	}
	return sql
}

// inCycle reports whether a table is its own ancestor.
func (w *web) inCycle(table string) bool {
	above := []string{table}
	for i := 0; i < len(above); i++ {
		at := slices.IndexFunc(w.tables, func(t webTable) bool { return t.name == above[i] })
		for _, key := range w.tables[at].keys {
			if key.parent == table {
				return true
			}
			if !slices.Contains(above, key.parent) {
				above = append(above, key.parent)
			}
		}
	}
	return false
}

// attempt runs a statement, which the keys of the web may refuse.
func (w *web) attempt(format string, args ...any) {
	const duplicate, usedTable, hasChild, noParent, duplicateChild = 1062, 1442, 1451, 1452, 1761
	const notLocked, tooDeep, tooWide = 1100, 3008, 6575
	expected := []int{duplicate, usedTable, hasChild, noParent, duplicateChild, notLocked, tooDeep, tooWide}
	sql := fmt.Sprintf(format, args...)
	err := w.app.Exec(w.Context(), sql)
	refusal, refused := errors.AsType[*mysqltest.SQLError](err)
	switch {
	case err == nil:
		w.log = append(w.log, sql)
	case !refused:
		w.Fatalf("%s: %v", sql, err)
	case !slices.Contains(expected, refusal.Code):
		w.Errorf("%s: %v", sql, err)
	}
}
