package backup

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// undoer is an operator at the machine of a node, whose settings name the archive.
type undoer struct {
	*site
	app *mysqltest.Session
	dir string // of the scripts
	// families is the number of families in each web.
	families int
	// logged means that the webs are for a server that logs its cascades. They have no twins.
	logged bool
}

func newUndoer(t *testing.T, flavour string) *undoer {
	s := newSource(t, mysqltest.Flavour(flavour), "file://"+t.TempDir())
	if s.flavour.MariaDB() { // its second GTID domain would force the full replay
		s.query(s.source, "RESET MASTER; CREATE DATABASE first")
	}
	s.startNode()
	s.awaitArchive()
	return &undoer{site: s, app: s.session(s.source), dir: t.TempDir(), families: 6}
}

// kingbus runs a command line as it is.
func (u *undoer) kingbus(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(u.Context(), 5*wait.Limit())
	defer cancel()
	cmd := rig.Command(ctx, u.T, args...)
	cmd.Dir = u.dir
	cmd.Env = append(cmd.Env, "TMPDIR="+u.work, "KINGBUS_ARCHIVE="+u.archive[1],
		"KINGBUS_ARCHIVE_IDENTITY_FILE="+u.archive[3], "KINGBUS_ADMIN_TOKEN_FILE="+u.node.TokenFile(),
		fmt.Sprint("KINGBUS_ADMIN_LISTEN=127.0.0.1:", u.node.AdminPort))
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (u *undoer) undo(args ...string) (string, error) {
	return u.kingbus(slices.Concat([]string{"undo", "--mysqld", u.mysqld, "--work-dir", u.work}, args)...)
}

// restore writes a script with the cascades, runs it, and returns the output of the command.
func (u *undoer) restore(args ...string) string {
	u.Helper()
	out, err := u.undo(append(args, "--restore-cascades", "--out", "undo.sql")...)
	if err != nil {
		u.Fatalf("%v: %s", err, out)
	}
	u.runScript()
	return out
}

// refused runs a command that must fail with some texts, and write no script.
func (u *undoer) refused(args []string, texts ...string) string {
	u.Helper()
	out, err := u.undo(args...)
	if _, missing := os.Stat(filepath.Join(u.dir, "undo.sql")); err == nil || missing == nil {
		u.Fatalf("%q was not refused: %s", args, out)
	}
	u.says(out, texts...)
	return out
}

func (u *undoer) says(out string, texts ...string) {
	u.Helper()
	for _, text := range texts {
		if !strings.Contains(out, text) {
			u.Fatalf("%q is missing in:\n%s", text, out)
		}
	}
}

// tryScript runs undo.sql at the source, and removes it.
func (u *undoer) tryScript() (string, error) {
	path := filepath.Join(u.dir, "undo.sql")
	script, err := os.ReadFile(path)
	u.must(err)
	u.must(os.Remove(path))
	cmd := u.source.Tool(u.Context(), "mysql", "--socket="+u.source.Socket, "--user=root")
	cmd.Stdin = strings.NewReader(string(script))
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (u *undoer) runScript() {
	u.Helper()
	if out, err := u.tryScript(); err != nil || !strings.Contains(out, "COMMITTED: ") {
		u.Fatalf("the script: %v: %s", err, out)
	}
}

// commit runs statements as one transaction, and returns its GTID.
func (u *undoer) commit(statements ...string) string {
	u.Helper()
	before := u.executed(u.source)
	u.execute(u.app, slices.Concat([]string{"BEGIN"}, statements, []string{"COMMIT"})...)
	if u.flavour.MariaDB() {
		return u.rows("SELECT @@last_gtid")[0][0]
	}
	return u.executed(u.source).Subtract(before).Line()
}

func (u *undoer) rows(sql string) [][]string {
	u.Helper()
	rows, err := u.app.Query(u.Context(), sql)
	u.must(err)
	return rows
}

// dump returns the sorted rows of some tables.
func (u *undoer) dump(database string, tables ...string) (all []string) {
	u.Helper()
	for _, table := range tables {
		for _, row := range u.rows("SELECT * FROM " + database + "." + table) {
			all = append(all, fmt.Sprint(table, row))
		}
	}
	slices.Sort(all)
	return all
}

// difference returns the entries that only one of two sorted lists has, or has more often.
func difference(got, want []string) (out []string) {
	for len(got)+len(want) > 0 {
		switch {
		case len(want) == 0 || len(got) > 0 && got[0] < want[0]:
			out, got = append(out, "+"+got[0]), got[1:]
		case len(got) == 0 || want[0] < got[0]:
			out, want = append(out, "-"+want[0]), want[1:]
		default:
			got, want = got[1:], want[1:]
		}
	}
	return out
}

// shop has a diamond, a tree, a chain of SET NULL, a text key, a stamp, a generated column and a trigger.
const shop = `CREATE DATABASE shop; USE shop;
	CREATE TABLE users (id INT PRIMARY KEY, name VARCHAR(20) CHARSET latin1 UNIQUE, boss INT,
		FOREIGN KEY (boss) REFERENCES users (id) ON DELETE SET NULL);
	CREATE TABLE orders (id INT PRIMARY KEY, user INT, price FLOAT, doc JSON, twice INT AS (id * 2) STORED,
		CONSTRAINT buyer FOREIGN KEY (user) REFERENCES users (id) ON DELETE CASCADE ON UPDATE CASCADE);
	CREATE TABLE items (id INT PRIMARY KEY, user INT, ordered INT,
		FOREIGN KEY (user) REFERENCES users (id) ON DELETE CASCADE,
		FOREIGN KEY (ordered) REFERENCES orders (id) ON DELETE CASCADE);
	CREATE TABLE desks (id INT PRIMARY KEY, name VARCHAR(20) CHARSET latin1 UNIQUE, n INT,
		at TIMESTAMP DEFAULT '2020-01-01' ON UPDATE CURRENT_TIMESTAMP,
		FOREIGN KEY (name) REFERENCES users (name) ON DELETE SET NULL ON UPDATE SET NULL);
	CREATE TABLE phones (id INT PRIMARY KEY, name VARCHAR(20) CHARSET latin1,
		FOREIGN KEY (name) REFERENCES desks (name) ON UPDATE CASCADE);
	CREATE TRIGGER counts BEFORE UPDATE ON desks FOR EACH ROW SET NEW.n = NEW.n + 1;
	INSERT INTO users VALUES (1, 'René', NULL), (2, 'Bo', 1), (3, 'Cy', 2), (4, 'Di', 3), (5, 'Ed', NULL);
	INSERT INTO orders (id, user, price, doc) VALUES (10, 1, 0.1, '{"a": 1.0}'), (20, 2, 1e-7, NULL), (50, 5, 5, NULL);
	INSERT INTO items VALUES (100, 1, 10), (101, NULL, 10), (200, 1, 20), (500, 5, 50);
	INSERT INTO desks (id, name, n) VALUES (1, 'RENÉ', 0), (2, 'Bo', 0);
	INSERT INTO phones VALUES (1, 'rené'), (2, 'Bo')`

var shopTables = []string{"users", "orders", "items", "desks", "phones"}

// undone checks that the shop has some rows.
func (u *undoer) undone(want []string) {
	u.Helper()
	if wrong := difference(u.dump("shop", shopTables...), want); len(wrong) > 0 {
		u.Fatalf("wrong rows: %q", wrong)
	}
}

// TestCascades follows an operator through mistakes whose rows the binlog lacks. Each step leaves the shop as it was.
func TestCascades(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	for _, flavour := range cascadeFlavours(t) {
		t.Run(flavour, func(t *testing.T) {
			u := newUndoer(t, flavour)
			u.execute(u.app, shop, teams)
			u.followAdvice()
			u.changedKeys()
			u.replacedParent()
			for _, step := range need.More(t, []func(*undoer){(*undoer).laterChanges}, []func(*undoer){
				(*undoer).laterChanges, (*undoer).filters, (*undoer).migrations, (*undoer).inexact,
			}) {
				step(u)
			}
			u.behind()
		})
	}
}

// followAdvice: the refusal prints a command that works as it is, as soon as there is a backup.
func (u *undoer) followAdvice() {
	want := u.dump("shop", shopTables...)
	u.commit("INSERT INTO users VALUES (9, 'Jo', NULL)")
	early := u.commit("DELETE FROM users WHERE id = 9")
	rig.ReadAdvice(u.T, u.refused([]string{early}, "the archive has no backup")).First().Choose("--ignore-cascades")
	id := u.create(u.source)
	u.refused([]string{early, "--restore-cascades"}, "is newer than this moment", "--ignore-cascades")

	mistake := u.commit("UPDATE orders SET price = 7 WHERE id = 10", "INSERT INTO items VALUES (102, NULL, 10)",
		"DELETE FROM users WHERE id <= 3")
	refusal := u.refused([]string{mistake}, "the backup "+id+" (", "iB), add --restore-cascades")
	out := rig.ReadAdvice(u.T, refusal).First().Follow(u.kingbus, nil)
	u.Logf("%s\n%s", refusal, out)
	u.says(out, "row changes of cascades, from the backup "+id+": 13")
	u.runScript()
	u.undone(want)
}

// copyOldTables follows the advice to restore the shop as shop_before.
func (u *undoer) copyOldTables(refusal string) {
	u.Helper()
	u.execute(u.app, "DROP DATABASE IF EXISTS shop_before")
	advice := rig.ReadAdvice(u.T, refusal).Choose("restore table").Fill("NAME", "dba")
	advice.Follow(func(args ...string) (string, error) {
		return u.kingbus(slices.Concat(args, u.login[2:],
			[]string{"--yes", "--mysqld", u.mysqld, "--work-dir", u.work})...)
	}, nil)
}

// teams has keys whose change leads to CASCADE, to SET NULL, and to each of them after the other.
const teams = `CREATE TABLE teams (id INT PRIMARY KEY);
	CREATE TABLE members (id INT PRIMARY KEY, team INT, UNIQUE (team, id),
		FOREIGN KEY (team) REFERENCES teams (id) ON UPDATE CASCADE);
	CREATE TABLE rooms (id INT PRIMARY KEY, team INT UNIQUE,
		at TIMESTAMP DEFAULT '2020-01-01' ON UPDATE CURRENT_TIMESTAMP,
		FOREIGN KEY (team) REFERENCES teams (id) ON UPDATE SET NULL);
	CREATE TABLE doors (id INT PRIMARY KEY, team INT, FOREIGN KEY (team) REFERENCES rooms (team) ON UPDATE CASCADE);
	CREATE TABLE badges (id INT PRIMARY KEY, team INT, member INT,
		FOREIGN KEY (team, member) REFERENCES members (team, id) ON UPDATE SET NULL);
	INSERT INTO teams VALUES (1), (2), (9); INSERT INTO members VALUES (10, 1), (20, 2);
	INSERT INTO rooms (id, team) VALUES (1, 1), (2, 2), (9, 9); INSERT INTO doors VALUES (1, 1), (2, 2), (3, NULL);
	INSERT INTO badges VALUES (1, 1, 10), (2, 2, 20)`

// changedKeys: the advice also repairs the rows that were set to NULL. It keeps a NULL that somebody has written since.
func (u *undoer) changedKeys() {
	tables := []string{"teams", "members", "rooms", "doors", "badges"}
	want := u.dump("shop", tables...)
	mistake := u.commit("UPDATE teams SET id = id + 1 WHERE id < 9 ORDER BY id DESC")
	u.commit("UPDATE rooms SET team = NULL, at = at WHERE id = 9")
	refusal := u.refused([]string{mistake}, "SET NULL", "shop.rooms", "shop.doors", "shop.badges")
	u.Log(refusal)
	u.copyOldTables(refusal)
	u.execute(u.app, regexp.MustCompile("UPDATE `[^;]*").FindAllString(refusal, -1)...)
	wrong := difference(u.dump("shop", tables...), want)
	if len(wrong) != 2 || !strings.Contains(wrong[0], "rooms[9 ") || !strings.Contains(wrong[1], "rooms[9 ") {
		u.Errorf("only room 9 must differ: %q", wrong)
	}
}

// replacedParent: a REPLACE has deleted the children, and a new child keeps the undo from deleting the new parent.
func (u *undoer) replacedParent() {
	want := u.dump("shop", shopTables...)
	mistake := u.commit("REPLACE INTO orders (id, user, price) VALUES (50, 5, 5)")
	u.commit("INSERT INTO items VALUES (501, 5, 50)")
	refusal, err := rig.ReadAdvice(u.T, u.refused([]string{mistake})).First().Try(u.kingbus, nil)
	if err == nil {
		u.Fatalf("the undo was not refused: %s", refusal)
	}
	u.says(refusal, "rows of shop.items")
	u.copyOldTables(refusal)
	u.commit("INSERT INTO items SELECT * FROM shop_before.items WHERE ordered = 50", "DELETE FROM items WHERE id = 501")
	u.undone(want)
}

// laterChanges: the rows of cascades get the checks of all others, in the command and in the script.
func (u *undoer) laterChanges() {
	want := u.dump("shop", shopTables...)
	mistake := u.commit("DELETE FROM users WHERE id = 1")
	later := u.commit("INSERT INTO items VALUES (101, 5, 50)")
	direct := slices.Concat([]string{mistake, "--restore-cascades", "--out", "undo.sql"},
		[]string{"--server", u.source.Addr()}, u.login)
	u.refused(direct, "shop.items", "id=101", "its unique key was used again", later)
	out, err := u.undo(append(direct, later)...)
	if err != nil {
		u.Fatalf("%v: %s", err, out)
	}
	script, err := os.ReadFile(filepath.Join(u.dir, "undo.sql"))
	u.must(err)

	// Only the guard of a cascaded row can notice that its other parent is gone.
	u.commit("DELETE FROM orders WHERE id = 20")
	if out, err := u.tryScript(); err == nil || !strings.Contains(out, "a row of shop.items has no parent row") {
		u.Fatalf("the script: %v: %s", err, out)
	}
	u.commit("INSERT INTO orders (id, user, price) VALUES (20, 2, 1e-7)")
	u.must(os.WriteFile(filepath.Join(u.dir, "undo.sql"), script, 0o600))
	u.runScript()
	u.undone(want)
}

// filters select parents, and these bring their own children. A changed key can set children to NULL.
func (u *undoer) filters() {
	want := u.dump("shop", shopTables...)
	u.commit("INSERT INTO users VALUES (0, 'Al', NULL)", "INSERT INTO items VALUES (1, 0, NULL)")
	deleted := u.commit("DELETE FROM users WHERE id IN (0, 1)")
	u.restore(deleted, "--table", "shop.users", "--where", "id=1", "--skip-changed", "--despite=split")
	u.undone(want)
	u.restore(u.commit("UPDATE users SET name = 'Bob' WHERE id = 2"), "--batch", "1")
	u.undone(want)

	// The application has filled the gap, and has removed a row that the cascade had only changed.
	deleted = u.commit("DELETE FROM users WHERE id = 1")
	u.commit("INSERT INTO users VALUES (1, 'Gus', NULL)", "INSERT INTO orders (id, user) VALUES (10, 1)",
		"DELETE FROM users WHERE id = 2")
	u.says(u.restore(deleted, "--include-later"), "later changes that are also undone")
	u.undone(want)
}

// migrations: DDL and statements may precede a mistake, and may have dropped its foreign key since.
func (u *undoer) migrations() {
	u.execute(u.app, "ALTER TABLE items ADD note INT DEFAULT 3", "SET binlog_format = STATEMENT",
		"UPDATE items SET note = id", "SET binlog_format = ROW")
	want := u.dump("shop", shopTables...)
	first := u.commit("DELETE FROM users WHERE id = 1") // it sets the boss of user 2 to NULL
	u.execute(u.app, "ALTER TABLE items ADD INDEX (note)")
	second := u.commit("DELETE FROM users WHERE id IN (2, 5)")
	u.says(u.restore(first, second), "restoring the backup again", "ADD INDEX")
	u.undone(want)
	first = u.commit("DELETE FROM users WHERE id = 5")
	u.execute(u.app, "ALTER TABLE orders DROP FOREIGN KEY buyer", "ALTER TABLE items ADD extra INT INVISIBLE")
	rig.ReadAdvice(u.T, u.refused([]string{first}, "has dropped a constraint")).First().Follow(u.kingbus, nil)
	u.runScript()
	u.undone(want)
	u.execute(u.app, "ALTER TABLE orders ADD CONSTRAINT buyer FOREIGN KEY (user) REFERENCES users (id) "+
		"ON DELETE CASCADE ON UPDATE CASCADE")
}

// inexact: what cannot be exact is refused.
func (u *undoer) inexact() {
	u.commit("INSERT INTO users VALUES (6, 'Flo', NULL)", "INSERT INTO orders (id, user) VALUES (60, 6)")
	moved := u.commit("UPDATE users SET id = 7 WHERE id = 6")
	out := u.refused([]string{moved, "--restore-cascades"}, "run the reverse UPDATE")
	if strings.Contains(out, "fetching") {
		u.Errorf("the backup was fetched in vain: %s", out)
	}
	u.execute(u.app, "SET binlog_format = STATEMENT")
	unlogged := u.commit("DELETE FROM orders WHERE id = 99")
	u.execute(u.app, "SET binlog_format = ROW")
	u.refused([]string{unlogged}, "statement format", "also copy shop.items")
	u.execute(u.app, `CREATE TABLE rivals (id INT PRIMARY KEY, a INT,
		FOREIGN KEY (a) REFERENCES users (id) ON DELETE SET NULL,
		FOREIGN KEY (a) REFERENCES orders (id) ON DELETE CASCADE)`)
	u.refused([]string{u.commit("DELETE FROM users WHERE id = 7"), "--restore-cascades"}, "depends on the order")
	u.execute(u.app, "DROP TABLE rivals", "SET binlog_format = STATEMENT",
		"UPDATE orders SET price = CRC32(UUID()) WHERE id = 50", "SET binlog_format = ROW")
	mistake := u.commit("DELETE FROM users WHERE id = 5")
	u.refused([]string{mistake, "--restore-cascades"}, "the restore may not be exact")
}

// behind: an archive that gets nothing more is refused. That takes a minute, so only the soak waits for it.
func (u *undoer) behind() {
	if !need.More(u.T, false, true) {
		return
	}
	u.awaitArchive()
	stale := u.TempDir()
	u.must(os.CopyFS(stale, os.DirFS(strings.TrimPrefix(u.archive[1], "file://"))))
	mistake := u.commit("DELETE FROM users WHERE id = 1")
	u.refused(slices.Concat([]string{mistake, "--restore-cascades", "--server", u.source.Addr()}, u.login,
		[]string{"--archive", "file://" + stale}, u.archive[2:]), "the archive stays behind the source")
}
