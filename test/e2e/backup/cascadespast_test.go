package backup

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
)

// bank has binary keys that end with zeros, which the binlog leaves out, a key in which case matters, and a table
// without a key.
const bank = `CREATE DATABASE bank; USE bank;
	CREATE TABLE people (id BINARY(4) PRIMARY KEY, login VARCHAR(9) CHARSET utf8mb4 COLLATE utf8mb4_bin UNIQUE);
	CREATE TABLE wallets (id BIGINT UNSIGNED PRIMARY KEY, owner BINARY(4),
		FOREIGN KEY (owner) REFERENCES people (id) ON DELETE CASCADE);
	CREATE TABLE entries (wallet BIGINT UNSIGNED, cents INT,
		FOREIGN KEY (wallet) REFERENCES wallets (id) ON DELETE CASCADE);
	CREATE TABLE cards (id INT PRIMARY KEY, login VARCHAR(9) CHARSET utf8mb4 COLLATE utf8mb4_bin,
		FOREIGN KEY (login) REFERENCES people (login) ON DELETE SET NULL);
	CREATE TABLE visits (id SERIAL);
	INSERT INTO people VALUES ('a', 'Ann'), ('b', 'ann');
	INSERT INTO wallets VALUES (18446744073709551615, 'a'), (1, 'a'), (2, 'b');
	INSERT INTO entries VALUES (18446744073709551615, 5), (18446744073709551615, 5), (1, 6), (2, 7);
	INSERT INTO cards VALUES (1, 'Ann'), (2, 'ann');
	CREATE DATABASE past; USE past;
	CREATE TABLE p (id INT PRIMARY KEY);
	CREATE TABLE c (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES p (id) ON DELETE CASCADE);
	CREATE TABLE notes LIKE p;
	ALTER TABLE notes ADD FOREIGN KEY (id) REFERENCES p (id) ON DELETE CASCADE;
	INSERT INTO p VALUES (1), (2), (3); INSERT INTO c SELECT * FROM p; INSERT INTO notes SELECT * FROM p`

// TestCascadesWithAPast follows the runbook for a click, and then changes the child tables around a mistake.
func TestCascadesWithAPast(t *testing.T) {
	need.NoRace(t)
	for _, flavour := range need.More(t, nil, cascadeFlavours(t)) {
		t.Run(flavour, func(t *testing.T) {
			rig.Declare(t)
			u := newUndoer(t, flavour)
			u.execute(u.app, bank)
			u.create(u.source)
			u.clickInBank()
			u.reusedKeyInBank()

			// A copy without the foreign key has replaced a child table.
			mistake := u.commit("DELETE FROM p WHERE id = 1")
			u.execute(u.app, "CREATE TABLE copy LIKE notes", "INSERT INTO copy SELECT * FROM notes",
				"RENAME TABLE notes TO old, copy TO notes", "DROP TABLE old")
			u.writesNoScript("past.notes was altered since", mistake)

			// A child table was created between two mistakes.
			mistake = u.commit("DELETE FROM p WHERE id = 2")
			u.execute(u.app, "CREATE TABLE IF NOT EXISTS late (id INT PRIMARY KEY, "+
				"FOREIGN KEY (id) REFERENCES p (id) ON DELETE CASCADE)", "INSERT INTO late VALUES (3)")
			u.restore(mistake, u.commit("DELETE FROM p WHERE id = 3"))
			if got := fmt.Sprint(u.dump("past", "p", "c", "late")); got != "[c[2] c[3] late[3] p[2] p[3]]" {
				t.Errorf("got %s", got)
			}
		})
	}
}

// clickInBank undoes a click with the commands that the search and the refusal print.
func (u *undoer) clickInBank() {
	tables := []string{"people", "wallets", "entries", "cards"}
	want, admin := u.dump("bank", tables...), u.session(u.source)
	u.execute(admin, "USE bank", "DELETE FROM wallets WHERE id = 1")
	u.commit("INSERT INTO bank.visits VALUES ()")
	u.execute(admin, "BEGIN", "UPDATE entries SET cents = 0 WHERE wallet > 2 LIMIT 1", "SAVEPOINT a",
		"DELETE FROM people", "ROLLBACK TO a", "DELETE FROM people WHERE login = 'Ann'", "COMMIT")
	found, err := u.kingbus("binlog", "search", "--table", "bank.people", "--kind", "delete", "--since", "1h",
		"--pause", "1m") // a busy machine can pause for longer than the default
	printed := regexp.MustCompile(`(?m)^  kingbus undo (.*)$`).FindStringSubmatch(found)
	if err != nil || printed == nil {
		u.Fatalf("%v: %s", err, found)
	}
	refusal := u.refused(strings.Fields(printed[1]), "add --restore-cascades")
	u.Logf("%s\n%s\n%s", found, refusal, rig.ReadAdvice(u.T, refusal).First().Follow(u.kingbus, nil))
	_, script, _ := strings.Cut(printed[1], " --out ")
	u.must(os.Rename(filepath.Join(u.dir, script), filepath.Join(u.dir, "undo.sql")))
	u.runScript()
	if wrong := difference(u.dump("bank", tables...), want); len(wrong) > 0 {
		u.Errorf("wrong rows: %q", wrong)
	}
}

// reusedKeyInBank: somebody who has got the key of a deleted person does not get that person's money.
func (u *undoer) reusedKeyInBank() {
	mistake := u.commit("DELETE FROM bank.people")
	u.commit("INSERT INTO bank.people VALUES ('b', 'Eve')")
	u.restore(mistake, "--skip-changed")
	got := fmt.Sprint(u.rows("SELECT (SELECT SUM(cents) FROM bank.entries), (SELECT COUNT(*) FROM bank.wallets), " +
		"(SELECT GROUP_CONCAT(login) FROM bank.cards)"))
	if want := "[[16 2 Ann]]"; got != want {
		u.Errorf("the cents, the wallets and the cards are %s, want %s", got, want)
	}
}

// writesNoScript is like refused for --restore-cascades, but lets the test go on.
func (u *undoer) writesNoScript(why string, transactions ...string) {
	u.Helper()
	out, err := u.undo(append(transactions, "--restore-cascades", "--out", "undo.sql")...)
	written := os.Remove(filepath.Join(u.dir, "undo.sql")) == nil
	if written || err == nil || !strings.Contains(out, why) {
		u.Errorf("no refusal with %q: %v: %s", why, err, out)
	}
}
