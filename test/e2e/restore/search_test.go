package restore

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// searched is a source with a shop, and a node that searches its binlog.
type searched struct {
	*testing.T
	src  *mysqltest.Instance
	node *rig.Node
}

var spaces = regexp.MustCompile(` +`)

func (s searched) command(args string) *exec.Cmd {
	all := fmt.Sprintf("binlog search --admin-listen 127.0.0.1:%d --admin-token-file %s %s", s.node.AdminPort,
		s.node.TokenFile(), args)
	return rig.Command(s.Context(), s.T, strings.Fields(all)...)
}

// search runs the command, and checks its exit code. The output must have the texts in their order,
// and none of those that begin with "!".
func (s searched) search(code int, args string, texts ...string) string {
	s.Helper()
	b, err := s.command(args).CombinedOutput()
	out, got := string(b), 0
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		got = exit.ExitCode()
	}
	out = spaces.ReplaceAllString(out, " ")
	if got != code || got == 0 && err != nil {
		s.Fatalf("%s: %v, want the exit code %d\n%s", args, err, code, out)
	}
	var wanted []string
	for _, text := range texts {
		if unwanted, not := strings.CutPrefix(text, "!"); !not {
			wanted = append(wanted, text)
		} else if strings.Contains(out, unwanted) {
			s.Errorf("%s: the output has %q:\n%s", args, unwanted, out)
		}
	}
	rig.Wants(s.T, out, wanted...)
	return out
}

// TestSearch searches what real servers have logged with their default metadata: on the disk, and
// then in the archive.
func TestSearch(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	for _, flavour := range []mysqltest.Flavour{mysqltest.MySQL97, mysqltest.MariaDB118} {
		t.Run(string(flavour), func(t *testing.T) {
			t.Parallel()
			dir := rig.Dir(t)
			src := rig.StartSource(t, dir, mysqltest.Options{Flavour: flavour})
			settings := append(rig.ReadsAccounts(t, dir, src, "SELECT"),
				"--archive", "file://"+t.TempDir(), "--archive-lag", "200ms")
			c := rig.NewCluster(t, dir, src, 1, settings...)
			s := searched{t, src, c.AwaitLeader()}
			s.fill(flavour.MariaDB())
			s.common()
			s.special()
			s.definitions(flavour.MariaDB())
			s.archiveAll()
			s.common()
		})
	}
}

func (s searched) fill(mariaDB bool) {
	compress, lasting := "SET binlog_transaction_compression = ON", "DO 0"
	if mariaDB { // a change that cannot roll back makes it log the undone rows; MySQL with GTIDs refuses that
		compress, lasting = "SET GLOBAL log_bin_compress = ON", "INSERT INTO shop.plain VALUES (1)"
	}
	for _, statements := range []string{
		`CREATE DATABASE shop; USE shop; CREATE TABLE orders (id INT PRIMARY KEY, state ENUM('new', 'paid'),
			note VARCHAR(2000) CHARACTER SET latin1); CREATE TABLE old (id INT PRIMARY KEY);
			CREATE TABLE plain (id INT) ENGINE = MyISAM; INSERT INTO old VALUES (42);
			ALTER TABLE old RENAME COLUMN id TO n`,
		`SET NAMES utf8mb4; INSERT INTO shop.orders VALUES (41, 'new', NULL), (42, 'new', 'Jörg'),
			(43, 'new', CONCAT(CHAR(27), '[2J', CHAR(127)))`,
		`UPDATE shop.orders SET state = 'paid' WHERE id = 42; FLUSH BINARY LOGS`,
		`BEGIN; INSERT INTO shop.orders (id) VALUES (50); SAVEPOINT a; INSERT INTO shop.orders (id) VALUES (51);
			` + lasting + `; ROLLBACK TO a; COMMIT`,
		`XA START 'no'; INSERT INTO shop.orders (id) VALUES (60); XA END 'no'; XA PREPARE 'no'; XA ROLLBACK 'no'`,
		`XA START 'ok'; INSERT INTO shop.orders (id) VALUES (61); XA END 'ok'; XA PREPARE 'ok'; XA COMMIT 'ok'`,
		`CREATE USER u IDENTIFIED BY 'hush-Hush-1'`,
		compress + `; INSERT INTO shop.orders VALUES (70, 'new', REPEAT('x', 2000)); DELETE FROM shop.orders`,
		`DROP TABLE shop.plain`,
	} {
		rig.Execute(s.T, s.src, statements)
	}
}

// archiveAll waits until the transactions so far are only in the archive.
func (s searched) archiveAll() {
	rig.Execute(s.T, s.src, "FLUSH BINARY LOGS; CREATE DATABASE later")
	s.search(0, "--kind ddl --statement %later", "1 transaction matches") // now the node has the new file
	last := s.node.Await("the status", func(api.Status) bool { return true }).Stream.End.File
	wait.For(s.T, "a purge", rig.Paced(rig.CommandPause, func() error {
		s.node.Insist("binlog", "purge", "--to", last)
		out := s.node.Insist("binlog", "list")
		return wait.That(!strings.Contains(out, "finished"), "%s", out)
	}))
}

func (s searched) common() {
	s.search(0, "--table shop.orders --since 30m --kind delete", "delete 6 shop.orders", "1 transaction matches")
	s.search(0, "--table shop.ord* --where id=42", "delete id=42, state='paid', note='Jörg'",
		"update id=42, state: 'new' -> 'paid'", "insert id=42, state='new', note='Jörg'", "3 transactions", "!id=41")
	s.search(0, "--table orders --kind insert --rows 9", "id=70", "id=61", "id=50", `note='\x1b[2J\x7f'`, "!id=51",
		"!id=60", "!\x1b")
	s.search(0, "--table orders --where id=43 --json", `"text":"\u001b[2J\u007f"`, `{"done":{"matches":2`)
	s.search(0, "--table orders --min-rows 3", "delete 6", "insert 3", "2 transactions")
	s.search(0, "--table orders --kind delete --until "+time.Now().UTC().Format(time.DateOnly), "delete 6", "Z to 20")
	s.search(0, "--statement drop% --table shop.*", "ddl - DROP TABLE", "1 transaction matches")
	s.search(8, "--table old --where n=42", "have numbers", "may have changed the table since", "no transaction")
	s.search(0, "--table old --where @1=42", "insert @1=42")

	first := s.search(0, "--table orders --kind update,delete --limit 1", "delete 6", "!update", "--before ")
	_, next, _ := strings.Cut(first, "--before ")
	s.search(0, "--table orders --kind update,delete --before "+strings.Fields(next)[0], "update 1", "!delete")
}

func (s searched) special() {
	s.search(0, "--kind other --statement CREATE%", "CREATE USER", "<secret>", "!hush")
	s.search(0, "--kind other --statement %hush%", "no transaction")
	s.search(8, "--table orders --where idd=42", `no column idd`, `did you mean "id"`)
	s.search(0, "--table SHOP.Orders --since now", "no transaction", "!no table")
	s.search(0, "--table shop.none --since now", "no such table now")
	s.search(8, "--table plain --min-rows 5", "the binlog has only its statement")
	s.search(2, "--since "+time.Now().Add(time.Hour).UTC().Format(time.RFC3339), "begins in the future")

	looks := "--admin-token-file " + filepath.Join(s.node.Dir, "keys", "admin-read-token")
	s.search(0, looks+" --rows 9", "may not read data", "ddl - shop.plain", "delete 6 shop.orders", "!DROP", "!id=")
	s.search(1, looks+" --where id=42", "needs the right to read data")
	s.search(1, looks+" --statement %42%", "needs the right to read data")

	rig.Execute(s.T, s.src, `USE shop; CREATE TABLE t (id INT PRIMARY KEY, v INT); INSERT INTO t VALUES (1, 2);
		SET binlog_row_image = MINIMAL; DELETE FROM t; SET binlog_format = STATEMENT; UPDATE t SET v = 3`)
	s.search(8, "--table t --where v=2", "only its statement", "binlog_row_image was not FULL", "insert id=1, v=2")
	s.search(0, "--table t --kind update", "update - UPDATE t SET v = 3")
}

// definitions checks that the present names of columns are used until DDL may have changed them.
func (s searched) definitions(mariaDB bool) {
	const swap = " RENAME COLUMN a TO b, RENAME COLUMN b TO a"
	skipped, executed := "/*!999999 SET */ /*M! SET */", "/*!80000"
	if mariaDB {
		skipped, executed = "/*!80000 SET */ /*M!999999 SET */", "/*M!100500"
	}
	rig.Execute(s.T, s.src, "CREATE DATABASE e")
	for _, c := range []struct{ table, later string }{
		{"2024_a", "ALTER TABLE e.2024_a" + swap},
		{"version", "USE shop; " + skipped + executed + " ALTER TABLE e.version" + swap + " */"},
		{"ansi", `SET sql_mode = ANSI_QUOTES; ALTER /* a */ TABLE "e" . "ansi"` + swap},
		{"ä", "SET NAMES latin1; DROP TABLE e.\xe4; SET NAMES utf8mb4; CREATE TABLE IF NOT EXISTS e.ä (b INT, a INT)"},
		{"moved", "USE e; CREATE TABLE x (b INT, a INT); RENAME TABLE moved TO y, x TO moved"},
		{"added", "USE e; ALTER TABLE added ADD c INT FIRST, MODIFY b BIGINT; CREATE INDEX i ON added (a)"},
		{"replaced", "ALTER TABLE e.replaced DROP a; ALTER TABLE e.replaced ADD a INT"},
		{"same", "CREATE TABLE IF NOT EXISTS e.same (b INT, a INT); ANALYZE TABLE e.same"},
	} {
		rig.Execute(s.T, s.src, fmt.Sprintf("SET NAMES utf8mb4; CREATE TABLE e.%s (a INT, b INT); "+
			"INSERT INTO e.%[1]s VALUES (1, 2); %s", c.table, c.later))
		want := "insert @1=1, @2=2"
		if c.table == "same" || c.table == "added" {
			want = "insert a=1, b=2"
		}
		s.search(0, "--kind insert --rows 1 --table e."+c.table, want)
	}
}
