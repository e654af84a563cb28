package backup

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/recovery/backup/restorer"
	"kingbus/internal/storage/scan"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
)

// TestTable runs the command. Package table tests the copy on each server.
func TestTable(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	s := newSite(t, mysqltest.MySQL84, "file://"+t.TempDir())
	s.query(s.source, "CREATE DATABASE shop; CREATE TABLE shop.orders (f FLOAT DEFAULT 1234567); "+
		"INSERT INTO shop.orders VALUES (1)")
	// The scratch server cannot drop the foreign key of a child in a read-only database.
	s.query(s.source, `CREATE DATABASE frozen; CREATE TABLE d.parent (id INT PRIMARY KEY);
		CREATE TABLE frozen.child (id INT, FOREIGN KEY (id) REFERENCES d.parent (id));
		ALTER DATABASE frozen READ ONLY = 1`)
	s.create(s.source)
	flags := slices.Concat([]string{"restore", "--server", s.source.Addr(), "--work-dir", s.work}, s.login)
	restore := func(code int, args ...string) string { return s.run(code, nil, slices.Concat(flags, args)...) }
	rig.Wants(t, restore(2, "--table", "shop.orders"), "give --yes")
	rig.Wants(t, restore(1, "--table", "shop.orders", "--yes"), "never replaces a table")
	rig.Wants(t, restore(1, "--table", "shop.order", "--yes"), "no DROP or TRUNCATE of shop.order.")

	s.query(s.source, "INSERT INTO shop.orders VALUES (1234567); TRUNCATE shop.orders")
	rig.Wants(t, restore(0, "table", "shop.orders", "--as", "old", "--dry-run", "--full-replay"),
		"full, because --full-replay")
	rig.Wants(t, restore(0, "--table", "shop.orders", "--as", "old", "--yes"), "TRUNCATE shop.orders",
		"only the rows of shop.orders and of the ancestors", "replayed only the rows of shop.orders", "rows: 2")
	s.query(s.source, "INSERT INTO d.parent VALUES (1)")
	s.awaitArchive()
	var failed struct{ Plan restorer.Plan }
	text := s.run(0, &failed, slices.Concat(flags, strings.Fields("table d.parent --as old --to latest --yes"))...)
	rig.Wants(t, text, "falling back to the full replay, because the replay of single tables has failed", "rows: 1")
	if way := failed.Plan.Replay; !way.Full || !strings.Contains(way.Reason, "read only") || way.Seconds == 0 {
		t.Errorf("got %+v", way)
	}
	// MySQL logs the DROP of a MyISAM table before that of its database.
	s.query(s.source, `USE shop; ALTER TABLE old ENGINE = MyISAM; INSERT INTO orders VALUES (3);
		CREATE TABLE users (n INT); INSERT INTO users VALUES (1); ALTER TABLE orders ADD id SERIAL;
		CREATE TRIGGER t BEFORE INSERT ON users FOR EACH ROW DO 1; DROP DATABASE shop; DROP DATABASE IF EXISTS shop;
		CREATE DATABASE shop; CREATE TABLE IF NOT EXISTS shop.users (n INT)`)
	out, err := s.node.Run(slices.Concat(
		[]string{"restore", "--table", "shop.*", "--dry-run", "--mysqld", s.mysqld}, s.login, s.archive)...)
	s.must(err)
	rig.Wants(t, out, "DROP DATABASE shop", "full, because a whole database", "nothing was restored")
	var result struct {
		Done   bool
		Script string
		Doubts []struct{ Kind string }
	}
	rig.Wants(t, restore(1, "--table", "shop.*", "--yes"), "nothing was changed", "--despite statement\n")
	rig.Wants(t, s.run(1, &result, slices.Concat(flags, strings.Fields("--table shop.* --yes --despite statement"))...),
		"may not be exact", "`shop`.`orders` may have other rows", "NOT restored: the rows of shop.users")
	script, err := os.ReadFile(result.Script)
	if err != nil || result.Done || fmt.Sprint(result.Doubts) != "[{statement}]" {
		t.Errorf("got %+v and %v", result, err)
	}
	rig.Wants(t, string(script), "USE `shop`", "FOR EACH ROW DO 1")
	got := s.query(s.source, "SELECT SUM(f DIV 1) FROM shop.old UNION ALL SELECT SUM(f DIV 1) FROM shop.orders")
	if fmt.Sprint(got) != "[[1234568] [3]]" {
		t.Errorf("the sums are %v", got)
	}

	s.query(s.source, `USE shop; CREATE TABLE p (id INT PRIMARY KEY); CREATE PROCEDURE other() DO 1;
		CREATE TABLE c (p INT, FOREIGN KEY (p) REFERENCES p (id) ON DELETE CASCADE);
		INSERT INTO p VALUES (1), (2); INSERT INTO c VALUES (1), (2);
		DROP TABLE c, p; DROP TABLE users; DROP PROCEDURE other`)
	rig.Wants(t, restore(1, "table", "shop.c", "shop.orders", "--yes"), "shop.orders exists")
	rig.Wants(t, restore(1, "table", "shop.c", "shop.users", "--yes"), "with a command of its own")
	s.query(s.source, "SET GLOBAL sql_require_primary_key = ON")
	rig.Wants(t, restore(0, "table", "shop.c", "shop.p", "--yes"), "table shop.c", "table shop.p",
		"shop.c was created with sql_require_primary_key = OFF")
	s.query(s.source, "SET GLOBAL sql_require_primary_key = OFF")
	s.query(s.source, "USE shop; DELETE FROM p WHERE id = 1; CREATE TABLE users (n INT); CREATE PROCEDURE other() DO 1")
	if got := s.query(s.source, "SELECT p FROM shop.c"); fmt.Sprint(got) != "[[2]]" {
		t.Errorf("the child has the rows %v", got)
	}
	s.holdsOrphans(flags)
}

// holdsOrphans restores a child whose parent row was deleted since. It must get its name only with the printed command.
func (s *site) holdsOrphans(flags []string) {
	s.query(s.source, `CREATE DATABASE late; USE late; CREATE TABLE p (id INT PRIMARY KEY);
		CREATE TABLE c (p INT PRIMARY KEY, FOREIGN KEY (p) REFERENCES p (id)); CREATE VIEW v AS SELECT p FROM c;
		CREATE TRIGGER t BEFORE INSERT ON c FOR EACH ROW DO 1;
		INSERT INTO p VALUES (1), (2), (3); INSERT INTO c VALUES (1), (2); DROP TABLE c; DELETE FROM p WHERE id = 1`)
	text := s.run(9, nil, slices.Concat(flags, []string{"table", "late.c", "--yes"})...)
	if got := s.query(s.source, "SHOW TABLES FROM late LIKE 'c'"); len(got) > 0 {
		s.Fatal("the table has got its name")
	}
	_, listing, _ := strings.Cut(text[strings.LastIndex(text, "orphans: "):], "This lists them: ")
	listing, _, _ = strings.Cut(listing, "\n")
	if got := s.query(s.source, listing); fmt.Sprint(got) != "[[1]]" {
		s.Errorf("%s gives %v", listing, got)
	}
	// The copy does not hold up applications, and a changed copy gets no name.
	s.query(s.source, "DELETE FROM late.p WHERE id = 2; INSERT INTO late.p VALUES (2)")
	copied := "late." + scan.RestoreCopy("c")
	finish := rig.ReadAdvice(s.T, text).Choose("--resume")
	with := func(code int) rig.Runner {
		return func(args ...string) (string, error) { return s.run(code, nil, args...), nil }
	}
	s.query(s.source, "INSERT INTO "+copied+" VALUES (3)")
	rig.Wants(s.T, finish.Follow(with(1), nil), "is gone or has changed")
	s.query(s.source, "DELETE FROM "+copied+" WHERE p = 3")
	if text = finish.Follow(with(0), nil); strings.Contains(text, "scratch server") {
		s.Error("the command has repeated the restore")
	}
	if got := s.query(s.source, "SELECT p FROM late.v ORDER BY p"); fmt.Sprint(got) != "[[1] [2]]" {
		s.Errorf("got the rows %v", got)
	}
	rig.Wants(s.T, fmt.Sprint(s.query(s.source, "SHOW CREATE TABLE late.c"),
		s.query(s.source, "SHOW TRIGGERS FROM late")), "REFERENCES `p`", "t INSERT c")
}

// TestOldCorruptFile restores databases although a binlog file from before the backup is corrupt.
func TestOldCorruptFile(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	dir := t.TempDir()
	s := newSite(t, mysqltest.MariaDB118, "file://"+dir)
	s.query(s.source, `CREATE DATABASE idle; CREATE TABLE idle.t (n INT); INSERT INTO idle.t VALUES (1);
				CREATE DATABASE busy; CREATE TABLE busy.t (n INT) ENGINE = MyISAM`)
	old := s.query(s.source, "SHOW BINARY LOGS")
	s.query(s.source, "FLUSH BINARY LOGS")
	s.create(s.source)
	s.query(s.source, "INSERT INTO busy.t VALUES (2); DROP DATABASE busy; DROP DATABASE idle")
	s.awaitArchive()
	for _, file := range old {
		s.corrupt(dir + "/binlog/*-" + file[0] + ".*.age")
	}
	flags := append([]string{"restore", "table", "--server", s.source.Addr(), "--work-dir", s.work, "--yes"},
		s.login...)
	restore := func(code int, args ...string) string { return s.run(code, nil, slices.Concat(flags, args)...) }
	for _, name := range []string{"busy.*", "idle.*"} { // the corrupt file could have another DROP
		advice := regexp.MustCompile(`--before-gtid \S+`).FindString(restore(1, name))
		restore(0, append(strings.Fields(advice), name)...)
	}
	if got := s.query(s.source, "SELECT * FROM idle.t, busy.t"); fmt.Sprint(got) != "[[1 2]]" {
		t.Errorf("got %v", got)
	}
	if need.More(t, false, true) {
		s.holdsOrphans(slices.Concat([]string{"restore", "--server", s.source.Addr(), "--work-dir", s.work}, s.login))
	}
}
