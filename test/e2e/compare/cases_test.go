package compare

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	rows "kingbus/internal/mysql/compare"
	"kingbus/internal/mysql/lexer"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

const withPeriod = "(k INT PRIMARY KEY, n INT, v INT, a %s AS ROW START, b %[1]s AS ROW END, " +
	"PERIOD FOR SYSTEM_TIME (a, b)) WITH SYSTEM VERSIONING"

// shapes compares tables of each kind: first equal ones, and then ones in which each row differs. So a row that the
// chunks skip, or read twice, changes a count.
func shapes(t *testing.T, s *site) {
	const size = 700
	all := keyedShapes(s.maria)
	create := "CREATE TABLE d.keyless (v INT); INSERT INTO d.keyless VALUES (1), (1), (3); " +
		"CREATE TABLE d.emptied (k INT PRIMARY KEY); INSERT INTO d.emptied SELECT n FROM " + numbers(size) + "; " +
		"CREATE TABLE d.filled (k INT PRIMARY KEY); CREATE TABLE d.dropped (k INT); " +
		"CREATE TABLE d.narrowed (k INT, v INT); CREATE TABLE d.widened (k INT); CREATE VIEW d.view AS SELECT 1; " +
		"CREATE TABLE d.memory (k INT PRIMARY KEY) ENGINE = MEMORY; " +
		"CREATE TABLE d.cased (k CHAR(1) PRIMARY KEY); INSERT INTO d.cased VALUES ('a'); " +
		"CREATE TABLE d.shifted (k INT PRIMARY KEY, a CHAR(9), b CHAR(9)); " +
		"INSERT INTO d.shifted VALUES (1, 'a,b', 'c'), (2, NULL, 'x'), (3, 'p', ''), (4, 'q', '')"
	if s.maria {
		create += "; CREATE SEQUENCE d.sequence; DO NEXTVAL(d.sequence)"
	}
	plant := "UPDATE d.keyless SET v = 2 WHERE v = 1; DELETE FROM d.emptied; DROP TABLE d.dropped; " +
		"INSERT INTO d.filled SELECT n FROM " + numbers(35_000) + "; CREATE TABLE d.imported (k INT); " +
		"ALTER TABLE d.narrowed DROP v; ALTER TABLE d.widened MODIFY k BIGINT; INSERT INTO d.memory VALUES (1); " +
		"UPDATE d.cased SET k = 'A'; " +
		"REPLACE INTO d.shifted VALUES (1, 'a', 'b,c'), (2, 'x', NULL), (3, 'q', ''), (4, 'p', '')"
	for name, shape := range all {
		table := "d." + lexer.QuoteName(name)
		create += fmt.Sprintf("; CREATE TABLE %s %s; INSERT INTO %[1]s (k, n, v) SELECT %[3]s, n, 0 FROM %s; "+
			"UPDATE %[1]s SET v = 1", table, shape.definition, shape.key, numbers(size))
		plant += "; UPDATE " + table + " SET v = 2"
	}
	s.write(t, create+"; FLUSH BINARY LOGS")
	o := s.compare(t, 0, "r1", "--json")
	if !o.Full || !o.Recorded || len(o.Skipped) != 1 || o.Skipped[0].Table != "memory" ||
		o.table("view").Verdict != "" {
		t.Errorf("the result is\n%s", o.text)
	}
	for name := range all {
		want := uint64(size)
		if name == "versioned" || name == "period" {
			want *= 2
		}
		if got := o.table(name); got.Rows != want {
			t.Errorf("%+v, want %d rows", got, want)
		}
	}

	s.compare(t, 8, "r1", "--table=d.memory").want(t, 8, "skipped     d.memory", "It is unknown whether")

	s.plant(t, plant)
	o = s.compare(t, 4, "r1", "--json")
	counts := map[string]uint64{"emptied": size, "cased": 2, "shifted": 4}
	for name := range all {
		counts[name] = size
	}
	for name, want := range counts {
		if got := o.table(name); got.Verdict != rows.Different || got.Different != want || got.AtLeast {
			t.Errorf("%+v, want %d different rows", got, want)
		}
	}
	for name, want := range map[string]string{
		"keyless": "different: its rows differ", "dropped": "different: only the source has",
		"imported": "different: only the replica has", "narrowed": "different: the replica lacks the column v",
		"widened": "unverified: the definitions differ", "filled": "different: the rest of the table was not compared",
	} {
		if got := o.table(name); !strings.HasPrefix(fmt.Sprint(got.Verdict, ": ", got.Reason), want) {
			t.Errorf("%+v, want %q", got, want)
		}
	}
}

// shape is the definition of a table, and the expression for its column k.
type shape struct{ definition, key string }

// keyedShapes returns tables that a comparison can walk, by their names.
func keyedShapes(maria bool) map[string]shape {
	const plain = "(k INT PRIMARY KEY, n INT, v INT)"
	all := map[string]shape{
		"composite":    {"(k VARCHAR(9), n INT, v INT, PRIMARY KEY (k, n))", "ELT(n % 4 + 1, 'a', 'B', 'é', 'Z')"},
		"enum":         {"(k ENUM('z', 'm', 'a'), n INT, v INT, PRIMARY KEY (k, n))", "n % 3 + 1"},
		"binary":       {"(k BINARY(16) PRIMARY KEY, n INT, v INT)", "UNHEX(LEFT(SHA2(n, 256), 32))"},
		"unique":       {"(k INT NOT NULL, n INT, v INT, UNIQUE (n), UNIQUE `a``b` (k))", "-n"},
		"descending":   {"(k INT, n INT, v INT, PRIMARY KEY (k DESC, n))", "n % 7"},
		"prefix":       {"(k VARCHAR(99), n INT, v INT, PRIMARY KEY (k(4)))", "CONCAT(n, ' and more')"},
		"generated":    {"(k INT PRIMARY KEY, n INT, v INT, a INT AS (v + 1) STORED, b INT AS (v + 2) VIRTUAL)", "n"},
		"partitioned":  {plain + " PARTITION BY HASH (k) PARTITIONS 3", "n"},
		"top":          {"(k SMALLINT PRIMARY KEY, n INT, v INT)", "32768 - n"},
		"unsigned":     {"(k BIGINT UNSIGNED PRIMARY KEY, n INT, v INT)", "9223372036854775207 + CAST(n AS UNSIGNED)"},
		"gap":          {plain, "IF(n > 600, n * 1000, n - 550)"},
		"myisam":       {plain + " ENGINE = MyISAM", "n"},
		"o`d'd. \\ %é": {"(k INT, n INT, v INT, `a``,'?` INT DEFAULT 1, PRIMARY KEY (`a``,'?`, k))", "n"},
	}
	if maria {
		all["aria"] = shape{plain + " ENGINE = Aria", "n"}
		all["compressed"] = shape{"(k INT PRIMARY KEY, n BLOB COMPRESSED, v INT, u TEXT UNIQUE)", "n"}
		all["versioned"] = shape{plain + " WITH SYSTEM VERSIONING", "n"}
		all["period"] = shape{fmt.Sprintf(withPeriod, "TIMESTAMP(6)"), "n"}
	}
	return all
}

// output checks what an operator reads, and the selection of tables.
func output(t *testing.T, s *site) {
	s.write(t, "CREATE TABLE d.orders (id VARCHAR(200) CHARSET latin1 PRIMARY KEY, state TEXT, note JSON, b BLOB); "+
		"CREATE TABLE d.other (id INT PRIMARY KEY); INSERT INTO d.orders VALUES ('é', 'secret', '[1]', x'ff'), "+
		"(CONCAT('x', CHAR(27), '[2J'), '', NULL, NULL), (REPEAT('y', 200), '', NULL, NULL)")
	s.compare(t, 0).want(t, 0, "r1 has the same rows as db1: 2 tables equal")
	s.compare(t, 1, "--if-older-than=1h", "--user=nobody").want(t, 1, "Access denied")
	if out, _ := s.node.Run("check", "--all"); !strings.Contains(out, "[compare_failed]") {
		t.Errorf("the cluster does not report the failure of a timer:\n%s", out)
	}
	s.compare(t, 0, "--if-older-than=1h").want(t, 0, "nothing was compared")
	if out, _ := s.node.Run("check", "--all"); strings.Contains(out, "[compare_failed]") {
		t.Errorf("the failure outlasts a good run:\n%s", out)
	}
	s.plant(t, "UPDATE d.orders SET state = NULL, note = '[2]', b = 'a' WHERE id = 'é'; "+
		"DELETE FROM d.orders WHERE id <> 'é'")
	o := s.compare(t, 4, "r1").want(t, 4, "different   d.orders: 3 rows", "id='é': differs in state, note, b\n",
		"id=0x781b5b324a: only db1 has this row", "yyy'…: only db1", "r1 differs from db1: 1 table equal, 1 different",
		"Either server can be the wrong one", "rows_differ")
	if strings.Contains(o.text, "secret") {
		t.Errorf("the output has a value:\n%s", o.text)
	}
	s.compare(t, 4, "r1", "--show-values", "--table=orders").want(t, 4,
		"state (db1: 'secret', r1: NULL), note (db1: '[1]', r1: '[2]'), b (db1: 0xff, r1: 0x61)")
	s.compare(t, 0, "r1", "--exclude=d.ord*", "--max-load=8").want(t, 0, "in the selected tables: 1 table equal")
	// Without --max-load, it also reads the load of the servers.
	s.ask(t, "server", "compare", "r1", "--table=d.other", "--password-file", filepath.Join(s.dir, "backup.pw"))
	s.compare(t, 2, "r1", "--table=d.other,d.typo").want(t, 2, `"d.typo" matches no table`)
	s.compare(t, 2, "r1", "--exclude=*").want(t, 2, "leaves no table")
	s.compare(t, 2, "r1", "--max-load=0").want(t, 2, "from 1 to 100")
	s.compare(t, 2, "db1").want(t, 2, "db1 is the source")
	s.compare(t, 1, "r2").want(t, 1, "no such server")
}

// accounts checks that nothing hidden counts as equal, or as missing.
func accounts(t *testing.T, s *site) {
	monitor := "REPLICATION CLIENT"
	if s.maria {
		monitor = "BINLOG MONITOR"
	}
	s.write(t, "CREATE TABLE d.seen (id INT PRIMARY KEY); CREATE TABLE d.part (id INT PRIMARY KEY, v INT); "+
		"CREATE TABLE d.hidden (id INT); CREATE USER narrow IDENTIFIED BY '"+rig.Password+"'; "+
		"GRANT "+monitor+" ON *.* TO narrow; GRANT SELECT ON d.seen TO narrow; GRANT SELECT (id) ON d.part TO narrow")
	rig.Execute(t, s.source, "SET sql_log_bin = 0; GRANT SELECT ON d.hidden TO narrow")
	as := func(args ...string) []string {
		return append(args, "r1", "--json", "--user=narrow", "--password-file", s.password)
	}
	s.compare(t, 1, as("--exclude=d.part")...).want(t, 1, "cannot read all tables")
	if o := s.compare(t, 0, as("--table=d.seen")...); o.Full || len(o.Warnings) == 0 {
		t.Errorf("the result is\n%s", o.text)
	}
	s.compare(t, 9, as("--table=d.seen", "--strict")...)
	if o := s.compare(t, 8, as("--table=*.*")...); len(o.With(rows.Unverified)) != 2 {
		t.Errorf("the result is\n%s", o.text)
	}
	refusal := s.compare(t, 1, as()...).text
	rig.ReadAdvice(t, refusal).Choose("GRANT").Follow(nil, s.source)
	s.write(t, "DO 0")
	if o := s.compare(t, 0, as()...); !o.Full {
		t.Errorf("the result is\n%s", o.text)
	}
}

// doubts checks the causes of unverified tables.
func doubts(t *testing.T, s *site) {
	s.write(t, "CREATE TABLE d.t (id INT PRIMARY KEY); INSERT INTO d.t VALUES (1)")
	rig.Execute(t, s.source, "SET GLOBAL binlog_format = MIXED")
	s.compare(t, 8, "r1").want(t, 8, "unverified  d.t: ", "binlog_format=MIXED", "It is unknown whether")
	rig.Execute(t, s.source, "SET GLOBAL binlog_format = ROW")

	if s.maria {
		s.write(t, "CREATE TABLE d.v "+fmt.Sprintf(withPeriod, "BIGINT UNSIGNED")+"; INSERT INTO d.v (k) VALUES (1)")
		s.compare(t, 8, "r1").want(t, 8, "unverified  d.v: no difference was found", "transaction ids")
		s.plant(t, "UPDATE d.v SET n = 1")
		s.compare(t, 4, "r1").want(t, 4, "k=1: differs in n\n")
		s.write(t, "DROP TABLE d.v")
	}
	if s.maria && os.Geteuid() == 0 { // MariaDB lists a closed directory only if its owner may read it
		closed := filepath.Join(s.replica.DataDir, "lost+found")
		must(t, os.Mkdir(closed, 0o700))
		must(t, os.Chown(closed, 1, 1))
		s.compare(t, 0, "r1", "--max-load=100%")
		must(t, os.Rename(closed, filepath.Join(s.replica.DataDir, "closed")))
		s.compare(t, 8, "r1").want(t, 8, "unverified  closed.`*`: the replica cannot list", "1 table equal")
		s.compare(t, 0, "r1", "--exclude=closed.*")
		must(t, os.Remove(filepath.Join(s.replica.DataDir, "closed")))
	}

	locker, err := s.source.Session(t.Context())
	must(t, err)
	must(t, locker.Exec(t.Context(), "LOCK TABLES d.t WRITE"))
	s.compare(t, 8, "r1").want(t, 8, "unverified  d.t: ", "Lock wait timeout")
	must(t, locker.Close())

	// The fields of one row are longer than a packet together. A BLOB of that size is no problem.
	s.write(t, "CREATE TABLE d.wide (id INT PRIMARY KEY, a VARBINARY(30000), b VARBINARY(30000)); "+
		"INSERT INTO d.wide VALUES (1, REPEAT('a', 30000), REPEAT('b', 30000)); "+
		"CREATE TABLE d.large (id INT PRIMARY KEY, b LONGBLOB); INSERT INTO d.large VALUES (1, REPEAT('a', 99999))")
	s.plant(t, "UPDATE d.large SET b = CONCAT(REPEAT('a', 99998), 'b')")
	rig.Execute(t, s.source, "SET GLOBAL max_allowed_packet = 32768")
	s.compare(t, 4, "r1").want(t, 4, "different   d.large: 1 row", "unverified  d.wide: the source warns: ")

	// The warning does not hide a difference in an earlier chunk.
	s.write(t, "INSERT INTO d.wide (id) SELECT -n FROM "+numbers(300))
	s.plant(t, "DELETE FROM d.wide WHERE id = -300")
	s.compare(t, 4, "r1", "--table=wide").want(t, 4, "d.wide: at least 1 row (the source warns: ")
	rig.Execute(t, s.source, "SET GLOBAL max_allowed_packet = DEFAULT")
}

// replaceParent: MySQL 9.7 keeps the children when REPLACE writes a parent with the same key, and other servers delete
// them. The replica must do the same as its source.
func replaceParent(t *testing.T, s *site) {
	s.write(t, "CREATE TABLE d.p (id INT PRIMARY KEY, v INT); INSERT INTO d.p VALUES (1, 1), (2, 2); "+
		"CREATE TABLE d.c (id INT PRIMARY KEY, p INT, FOREIGN KEY (p) REFERENCES d.p (id) ON DELETE CASCADE); "+
		"INSERT INTO d.c VALUES (1, 1), (2, 1), (3, 2); REPLACE INTO d.p VALUES (1, 9)")
	s.compare(t, 0, "r1")
}

// replicaAhead lets the replica show a commit that still waits for its acknowledgement at the source.
func replicaAhead(t *testing.T, s *site) {
	s.write(t, "CREATE TABLE d.t (id INT PRIMARY KEY, v INT); INSERT INTO d.t VALUES (1, 0)")
	// kingbus then serves the transaction, but does not acknowledge it, because it waits for two replicas.
	s.ask(t, "config", "set", "acknowledge=quorum+2", "acknowledge-on-timeout=hold")
	committed := make(chan error, 1)
	go func() { committed <- s.source.Exec(t.Context(), "UPDATE d.t SET v = 1") }()
	rig.AwaitValue(t, s.replica, "SELECT v FROM d.t", "1")
	rig.AwaitValue(t, s.source, "SELECT v FROM d.t", "0")
	s.compare(t, 8, "r1", "--wait=2s").want(t, 8, "for a commit at the source")
	s.ask(t, "config", "reset", "acknowledge")
	must(t, <-committed)
	s.compare(t, 0, "r1")
}

// stops checks a replica that does not catch up, DDL, and an interrupt.
func stops(t *testing.T, s *site) {
	s.write(t, "CREATE TABLE d.t (id INT PRIMARY KEY, v INT); INSERT INTO d.t SELECT n, 0 FROM "+numbers(20_000))
	delay := "CHANGE REPLICATION SOURCE TO SOURCE_DELAY = "
	if s.maria {
		delay = "CHANGE MASTER TO MASTER_DELAY = "
	}
	rig.Execute(t, s.replica, "STOP REPLICA SQL_THREAD")
	rig.Execute(t, s.source, "UPDATE d.t SET v = 1 WHERE id = 1")
	s.compare(t, 8, "r1").want(t, 8, "its replication is stopped", "0 different, 1 unverified")
	rig.Execute(t, s.replica, "STOP REPLICA; "+delay+"3600; START REPLICA")
	s.compare(t, 8, "r1").want(t, 8, "delayed by 1h")
	rig.Execute(t, s.replica, "STOP REPLICA; "+delay+"0; START REPLICA")

	cmd, end := s.startFrozen(t, "r1")
	s.write(t, "ALTER TABLE d.t ADD z INT")
	must(t, cmd.Process.Signal(syscall.SIGCONT))
	end().want(t, 8, "unverified  d.t: its definition has changed")

	// A table is still compared if it gets another name before its turn.
	s.write(t, "CREATE TABLE d.u (id INT PRIMARY KEY); CREATE TABLE d.w (id INT PRIMARY KEY)")
	s.plant(t, "INSERT INTO d.u VALUES (1)")
	cmd, end = s.startFrozen(t, "r1", "--table=d.*,d.w")
	s.write(t, "RENAME TABLE d.u TO d.a; DROP TABLE d.w")
	must(t, cmd.Process.Signal(syscall.SIGCONT))
	end().want(t, 4, "different   d.a: 1 row", "skipped     d.u", "1 table equal, 1 different, 0 unverified")
	s.write(t, "DROP TABLE d.a")

	cmd, end = s.startFrozen(t, "--if-older-than=1ms")
	s.compare(t, 8, "--if-older-than=1ms").want(t, 8, "another comparison", "may hang")
	must(t, cmd.Process.Signal(os.Interrupt))
	must(t, cmd.Process.Signal(syscall.SIGCONT))
	end().want(t, 8, "it was interrupted")
}

// changedRoles makes a switchover during a comparison, and then compares the other way round.
func changedRoles(t *testing.T, s *site) {
	s.write(t, "CREATE TABLE d.t (id INT PRIMARY KEY, v INT); INSERT INTO d.t SELECT n, 0 FROM "+numbers(20_000))
	s.compare(t, 0, "r1") // it ends the findings of the earlier cases
	cmd, end := s.startFrozen(t, "r1")
	s.ask(t, "source", "switch", "r1")
	rig.Execute(t, s.replica, "UPDATE d.t SET v = 1 WHERE id > 19990")
	must(t, cmd.Process.Signal(syscall.SIGCONT))
	end().want(t, 8, "The comparison has stopped", " 0 different")
	wait.For(t, "a remark that does not deny the comparison of db1 as the source", func() error {
		out, _ := s.node.Run("check", "--all") // this site does not reach all goals
		return wait.That(strings.Contains(out, "since it became a replica [never_compared]"), "%s", out)
	})
	s.compare(t, 0, "db1").want(t, 0, "db1 has the same rows as r1")
}

// cascadedHistory: a replica's cascade has only the whole second of the source's. Other differences still count.
func cascadedHistory(t *testing.T, s *site) {
	if !s.maria {
		return
	}
	s.write(t, "CREATE TABLE d.p (id INT PRIMARY KEY); CREATE TABLE d.c (id INT PRIMARY KEY, p INT, "+
		"FOREIGN KEY (p) REFERENCES d.p (id) ON DELETE CASCADE ON UPDATE CASCADE) WITH SYSTEM VERSIONING; "+
		"INSERT INTO d.p VALUES (1), (2); INSERT INTO d.c VALUES (1, 1), (2, 2); "+
		"DELETE FROM d.p WHERE id = 1; UPDATE d.p SET id = 3")
	s.compare(t, 0, "r1")
	s.plant(t, "DELETE FROM d.c")
	s.compare(t, 4, "r1").want(t, 4, "id=2: differs in row_end")
}

// swappedNames swaps a table that has been read with one that differs, and has not had its turn.
func swappedNames(t *testing.T, s *site) {
	s.write(t, "CREATE TABLE d.m (id INT PRIMARY KEY); INSERT INTO d.m SELECT n FROM "+numbers(10_000))
	for _, engine := range need.More(t, []string{"InnoDB"}, []string{"InnoDB", "MyISAM"}) {
		s.write(t, "DROP TABLE IF EXISTS d.a, d.z; CREATE TABLE d.a (id INT PRIMARY KEY, v INT) ENGINE = "+engine+
			"; CREATE TABLE d.z LIKE d.a; INSERT INTO d.a VALUES (1, 0); INSERT INTO d.z VALUES (1, 0)")
		s.plant(t, "UPDATE d.z SET v = 1")
		cmd, end := s.startFrozenAt(t, "FROM `d`.`m` FORCE", "r1", "--max-load=3")
		s.write(t, "RENAME TABLE d.a TO d.tmp, d.z TO d.a, d.tmp TO d.z")
		must(t, cmd.Process.Signal(syscall.SIGCONT))
		end().want(t, 4, "different   d.a: 1 row", "2 tables equal, 1 different, 0 unverified")
	}
}

// unfoundKey has a row that MySQL does not find by its own key.
func unfoundKey(t *testing.T, s *site) {
	s.write(t, "CREATE TABLE d.f (k FLOAT(9,6) PRIMARY KEY, v INT); INSERT INTO d.f VALUES (1, 0), (999.999999, 0)")
	s.plant(t, "UPDATE d.f SET v = 1 ORDER BY k DESC LIMIT 1")
	s.compare(t, 4, "r1").want(t, 4, "different   d.f: 1 row", "differs in v")
}

// repairTable runs the statements of "Repair one table" in docs/compare.md.
func repairTable(t *testing.T, s *site) {
	page, err := os.ReadFile("../../../docs/compare.md")
	must(t, err)
	_, section, _ := strings.Cut(string(page), "## Repair one table")
	_, statements, _ := strings.Cut(section, "```sql\n")
	statements, _, _ = strings.Cut(statements, "```")
	s.write(t, "CREATE TABLE d.orders (id INT PRIMARY KEY, v INT); INSERT INTO d.orders VALUES (1, 1), (2, 2), (3, 3)")
	s.plant(t, "DELETE FROM d.orders WHERE id = 1; UPDATE d.orders SET v = 9; INSERT INTO d.orders VALUES (4, 4)")
	s.compare(t, 4, "r1").want(t, 4, "d.orders: 4 rows", "rows_differ")
	s.write(t, strings.TrimSuffix(strings.TrimSpace(strings.ReplaceAll(statements, "shop.", "d.")), ";"))
	s.compare(t, 0, "r1", "--table=d.orders")
	rig.AwaitValue(t, s.replica, "SELECT SUM(id * v) FROM d.orders", "14")
}
