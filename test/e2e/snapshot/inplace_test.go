package snapshot

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"kingbus/internal/recovery/backup/restorer"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/test/kit/launch"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// largeTable is the least size of a table that no restore may read.
const largeTable = 100 << 20

const (
	// shortWords lets FULLTEXT indexes have words of two letters.
	shortWords = "innodb_ft_min_token_size=2"
	// createWords runs on each server by itself, because the replay of this statement would be a doubt.
	createWords = "SET sql_log_bin = 0; CREATE TABLE d.words (b TEXT, FULLTEXT (b)); SET sql_log_bin = 1"
)

// TestInPlace restores a server, a replica and a table from clones. Each refusal must leave its clone unchanged.
func TestInPlace(t *testing.T) {
	rig.Declare(t)
	for _, flavour := range []mysqltest.Flavour{mysqltest.MySQL84, mysqltest.MariaDB118} {
		t.Run(string(flavour), func(t *testing.T) {
			t.Parallel()
			s := newSite(t, flavour)
			s.query(s.source, "CREATE TABLE d.t (id INT PRIMARY KEY); CREATE TABLE d.gone LIKE d.t; "+
				"CREATE EVENT d.e ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DELETE FROM d.t")
			s.awaitReplica()
			s.query(s.replica, "FLUSH BINARY LOGS") // MariaDB's snapshot gets a doubt just after a CREATE EVENT
			s.query(s.source, "INSERT INTO d.t VALUES (1); FLUSH BINARY LOGS")
			s.awaitReplica()
			if !flavour.MariaDB() {
				s.query(s.replica, "SET PERSIST max_connections = 77; SET PERSIST_ONLY "+shortWords)
			}
			s.query(s.replica, createWords)
			early, forReplica, forTable := s.snapshot(s.source), s.snapshot(s.replica), s.snapshot(s.replica)
			s.query(s.source, "SET sql_log_bin = 0; CREATE TABLE d.large (id SERIAL, b VARBINARY(7000)); "+
				"INSERT INTO d.large (b) VALUES (REPEAT('x', 7000)); "+
				strings.Repeat("INSERT INTO d.large (b) SELECT b FROM d.large; ", 14)+
				"FLUSH TABLES d.large FOR EXPORT; UNLOCK TABLES")
			s.awaitCheckpoint(s.source)
			large := s.snapshot(s.source)
			s.interruptRotation(large, "cp", "-p")
			s.interruptRotation(forReplica, "mv")
			s.query(s.source, "INSERT INTO d.t VALUES (2); INSERT INTO d.gone VALUES (7)")
			before := s.executed(s.source)
			s.query(s.source, "DELETE FROM d.t WHERE id = 1")
			added := s.executed(s.source).Subtract(before)
			mistake := added.Last(added.SIDs()[0]).String()
			s.query(s.source, "INSERT INTO d.t VALUES (3); DROP TABLE d.gone")
			s.awaitArchive()

			t.Run("refusals", func(t *testing.T) { s.in(t).refusesClones(early, mistake) })
			t.Run("server", func(t *testing.T) { s.in(t).restoresServer(large, mistake) })
			t.Run("table", func(t *testing.T) { s.in(t).restoresTable(forTable) })
			t.Run("replica", func(t *testing.T) { s.in(t).restoresReplica(forReplica) })
			t.Run("killed", func(t *testing.T) { s.in(t).killsRestore() })
			if flavour.MariaDB() {
				t.Run("account", func(t *testing.T) { s.in(t).doubtsAccount() })
			} else {
				t.Run("locked database", func(t *testing.T) { s.in(t).passesLockedDatabase() })
				t.Run("lost commit", func(t *testing.T) { s.in(t).findsLostCommit() })
			}
			t.Run("foreign", func(t *testing.T) { s.in(t).refusesOtherTransactions() })
			t.Run("archive", func(t *testing.T) { s.in(t).refusesWithArchive(early) })
		})
	}
}

// interruptRotation makes the clone of a MySQL look like one from the middle of a rotation. The server writes a copy of
// the index, removes the index, and then renames the copy.
func (s *site) interruptRotation(clone string, step ...string) {
	if s.flavour.MariaDB() {
		return
	}
	indexes, err := filepath.Glob(clone + "/*.index")
	s.must(err)
	for _, index := range indexes {
		s.must(exec.Command(step[0], append(step[1:], index, index+"_crash_safe")...).Run())
	}
}

// awaitCheckpoint waits until crash recovery would have no pages to read.
func (s *site) awaitCheckpoint(db *mysqltest.Instance) {
	s.query(db, "SET GLOBAL innodb_max_dirty_pages_pct_lwm = 0, GLOBAL innodb_max_dirty_pages_pct = 0")
	rig.AwaitValue(s.T, db, "SHOW GLOBAL STATUS WHERE variable_name = 'innodb_buffer_pool_pages_dirty' AND value = 0",
		"Innodb_buffer_pool_pages_dirty")
}

// stateOf describes each file of a directory. A change of its content, its owner or its name would show.
func (s *site) stateOf(dir string) map[string]string {
	files := map[string]string{}
	s.must(filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		var st syscall.Stat_t
		err = errors.Join(err, syscall.Lstat(path, &st))
		info, _ := os.Lstat(path)
		if err == nil {
			files[path] = fmt.Sprint(info.ModTime(), st.Size, st.Uid, st.Ino)
		}
		return err
	}))
	return files
}

// leaves runs `restore into`, which must print a text, and must not change the directory.
func (s *site) leaves(dir string, code int, text string, args ...string) {
	s.Helper()
	before := s.stateOf(dir)
	rig.Wants(s.T, s.run(code, append([]string{"restore", "into", dir}, args...)...), text)
	if after := s.stateOf(dir); !maps.Equal(before, after) {
		s.Errorf("%s has changed from %v to %v", dir, before, after)
	}
}

func (s *site) refusesClones(clone, mistake string) {
	const flag, latest = "--in-place", "--to=latest"
	s.leaves(clone, 0, "to replay           5 transactions", flag, latest, "--dry-run", "--strict")
	s.leaves(clone, 1, "add --in-place", latest)
	s.leaves(s.snapshot(s.source), 1, "Use an older snapshot", flag, "--before-gtid", mistake)
	if s.flavour.MariaDB() {
		s.leaves(clone, 1, "needs MySQL's GTIDs", flag, latest, "--skip-gtid", mistake)
	}
	rig.Wants(s.T, s.run(1, "restore", "into", s.replica.DataDir, flag, latest), "a running server")

	untold := *s
	untold.variables = nil
	untold.leaves(clone, 1, "no record of its settings", flag, latest)

	// This server can open nothing in the clone, as under AppArmor.
	confined := *s
	confined.mysqld = mysqltest.OpenDir(s) + "/mysqld"
	const script = "#!/bin/sh\ncase $* in *%s*) echo Permission denied >&2; exit 1 ;; esac\nexec %s \"$@\"\n"
	s.must(os.WriteFile(confined.mysqld, fmt.Appendf(nil, script, clone, s.mysqld), 0o755))
	confined.leaves(clone, 1, "AppArmor", flag, latest)

	closed := filepath.Join(s.work, "closed")
	s.must(os.Mkdir(closed, 0o700))
	s.must(os.CopyFS(closed+"/clone", os.DirFS(s.snapshot(s.replica))))
	s.leaves(closed+"/clone", 1, "may not enter "+closed+" or", flag, latest)

	other := s.snapshot(s.source)
	s.must(os.WriteFile(other+"/kingbus-doubt.txt", []byte("of an earlier recovery"), 0o600))
	s.leaves(other, 1, "--despite backup", flag, latest)
	s.leaves(other, 0, "of an earlier recovery", flag, latest, "--dry-run", "--despite", "backup")
	rig.Wants(s.T, s.run(1, "backup", "create", "--from-dir", other), "--despite backup")
	s.must(syscall.Mount(other+"/d", other+"/d", "", syscall.MS_BIND, ""))
	s.leaves(other, 1, "/d is a mount point", flag, latest)
	s.must(syscall.Unmount(other+"/d", 0))
	s.must(exec.Command("btrfs", "property", "set", other, "ro", "true").Run())
	s.leaves(other, 1, "make a writable clone", flag, latest)
	rig.Wants(s.T, s.run(1, "backup", "create", "--from-dir", other, "--despite=backup"), "make a writable clone")
}

// bytesRead returns how much all processes have read from the device of a server.
func (s *site) bytesRead(db *mysqltest.Instance) int {
	device, err := exec.Command("findmnt", "-n", "-o", "SOURCE", s.disks[db].Dir).Output()
	s.must(err)
	stat, err := os.ReadFile("/sys/block/" + filepath.Base(strings.TrimSpace(string(device))) + "/stat")
	s.must(err)
	sectors, err := strconv.Atoi(strings.Fields(string(stat))[2])
	s.must(err)
	return sectors * 512
}

// inPlace restores into a clone. The result must be exact.
func (s *site) inPlace(clone string, args ...string) (o restorer.Outcome) {
	s.Helper()
	args = append([]string{"restore", "into", clone, "--in-place", "--json", "--strict"}, args...)
	code, stdout, text := s.try(args...)
	if err := json.Unmarshal([]byte(stdout), &o); err != nil || code != 0 || !o.Done || len(o.Warnings) > 0 {
		s.Fatalf("got the exit code %d and %s", code, stdout)
	}
	rig.Wants(s.T, text, "changing "+clone+" now", o.OldFiles)
	if strings.Contains(text, "after the recovery") {
		s.Error("the binlog of the clone has not shown its GTIDs")
	}
	return o
}

func (s *site) restoresServer(clone, mistake string) {
	goal, want := []string{"--to=latest", "--skip-gtid", mistake}, "1,2,3" // that flag accepts its doubt
	if s.flavour.MariaDB() {
		goal, want = []string{"--before-gtid", mistake}, "1,2"
	}
	logs, err := s.source.BinlogFiles(s.Context())
	s.must(err)
	last := logs[len(logs)-1].Name
	logged, err := os.ReadFile(filepath.Join(clone, last))
	s.must(err)

	// The page cache has nothing of a new snapshot, so each read reaches the device.
	began := s.bytesRead(s.source)
	o := s.inPlace(clone, goal...)
	restored := s.bytesRead(s.source)
	_, err = os.ReadFile(filepath.Join(clone, "d/large.ibd"))
	s.must(err)
	byRestore, ofTable := restored-began, s.bytesRead(s.source)-restored
	s.Logf("the restore has read %d MiB, and the table has %d MiB", byRestore>>20, ofTable>>20)
	if byRestore >= largeTable || ofTable < largeTable {
		s.Error("the restore has read too much, or the device does not count reads")
	}
	kept, err := os.ReadFile(strings.TrimSuffix(o.OldFiles, "*") + last)
	if err != nil || string(kept) != string(logged) {
		s.Errorf("%s is not kept as it was: %v", last, err)
	}
	if !s.flavour.MariaDB() { // the result has no binlog
		s.leaves(clone, 1, "Use an older snapshot", "--in-place", "--before-gtid", mistake)
	}
	db := s.startOn(clone)
	rig.AwaitValue(s.T, db, "SELECT GROUP_CONCAT(id ORDER BY id) FROM d.t", want)
	s.wantDetached(db)
	if s.flavour.MariaDB() {
		s.keepsStarted(db)
	}
}

// keepsStarted asks for an earlier moment in a restored MariaDB that has run. Its new binlog has no GTIDs.
func (s *site) keepsStarted(db *mysqltest.Instance) {
	last := s.query(db, "SELECT @@gtid_slave_pos")
	s.must(db.Stop())
	dir := filepath.Join(s.work, "started")
	s.must(os.CopyFS(dir, os.DirFS(db.DataDir)))
	s.leaves(dir, 1, "Use an older snapshot", "--in-place", "--before-gtid", last)
}

// wantDetached checks that a restored server has nothing with which the original would act.
func (s *site) wantDetached(db *mysqltest.Instance) {
	s.Helper()
	for _, query := range []string{
		"SHOW REPLICA STATUS", "SELECT event_name FROM information_schema.events WHERE status = 'ENABLED'",
		"SHOW DATABASES LIKE '%kingbus%'", "SELECT user FROM mysql.user WHERE user = 'kingbus_scratch'",
		"SELECT 1 FROM DUAL WHERE @@max_connections = 77",
	} {
		if got := s.query(db, query); got != "" {
			s.Errorf("%s: %s", query, got)
		}
	}
}

func (s *site) restoresTable(clone string) {
	args := append([]string{"restore", "table", "d.gone", "--from-dir", clone, "--in-place", "--yes", "--strict",
		"--server", s.source.Addr()}, s.login...)
	rig.Wants(s.T, s.run(0, args...), "changing "+clone+" now", "uses the clone up")
	rig.AwaitValue(s.T, s.source, "SELECT GROUP_CONCAT(id) FROM d.gone", "7")
	s.leaves(clone, 1, "make a new clone", "--in-place", "--to=latest")
}

func (s *site) restoresReplica(clone string) {
	tools := mysqltest.OpenDir(s)
	const systemctl = "#!/bin/sh\ncase $1 in cat) ;; start) echo \"$*\" >$0.log ;; *) exit 3 ;; esac\n"
	s.must(os.WriteFile(tools+"/systemctl", []byte(systemctl), 0o755))
	s.query(s.source, createWords+"; INSERT INTO d.words VALUES ('db')")
	s.awaitArchive()
	cmd := s.command("restore", "into", clone, "--in-place", "--to=latest", "--replica", "--start=db", "--strict")
	if s.flavour.MariaDB() { // the clone of a MySQL has it
		cmd.Args = append(cmd.Args, "--variable", shortWords)
	}
	cmd.Env = append(cmd.Env, "PATH="+tools+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	s.Logf("%s", out)
	s.must(err)
	rig.Wants(s.T, string(out), shortWords, "db is running", "the source may have had these disabled: ")
	started, err := os.ReadFile(tools + "/systemctl.log")
	s.must(err)
	rig.Wants(s.T, string(started), "start -- db")

	db := s.startOn(clone, "--"+shortWords)
	s.wantDetached(db)
	rig.AwaitValue(s.T, db, "SELECT COUNT(*) FROM d.words WHERE MATCH (b) AGAINST ('db' IN BOOLEAN MODE)", "1")
	if !s.flavour.MariaDB() {
		rig.AwaitValue(s.T, db, "SELECT @@super_read_only AND @@server_uuid <> '"+s.replica.UUID+"'", "1")
	}
	s.follow(db)
	s.query(s.source, "INSERT INTO d.t VALUES (4)")
	rig.AwaitValue(s.T, db, "SELECT GROUP_CONCAT(id ORDER BY id) FROM d.t", "2,3,4")
	rig.AwaitValue(s.T, db, "SELECT GROUP_CONCAT(id) FROM d.gone", "7")

	// As after CLONE, the binlog of this server lacks the GTIDs from before its first start.
	s.must(db.Stop())
	again := filepath.Join(s.work, "again")
	s.must(exec.Command("cp", "-a", db.DataDir, again).Run())
	s.query(s.source, "DELETE FROM d.gone")
	s.awaitArchive()
	s.leaves(again, 1, "the clone has FULLTEXT indexes", "--in-place", "--to=latest")
	if o := s.inPlace(again, "--to=latest", "--variable", shortWords); o.Plan.Left != 1 {
		s.Errorf("the plan has %d transactions, want 1", o.Plan.Left)
	}
	s.query(s.source, "DROP TABLE d.words") // later clones would have its doubt
	s.awaitReplica()
}

// passesLockedDatabase replays a statement that the source has run while an XA transaction was prepared. Only on the
// scratch server is that transaction the first to open its table, so only there it locks the database.
func (s *site) passesLockedDatabase() {
	s.query(s.source, "CREATE TABLE d.xa (id INT); INSERT INTO d.xa VALUES (1)")
	clone := s.snapshot(s.source)
	s.query(s.source, "XA START 'a'; INSERT INTO d.xa VALUES (2); XA END 'a'; XA PREPARE 'a'")
	s.query(s.source, "CREATE DATABASE IF NOT EXISTS d; XA COMMIT 'a'; INSERT INTO d.xa VALUES (3)")
	s.awaitArchive()
	s.run(0, "restore", "into", clone, "--in-place", "--to=latest")
	restored := s.startOn(clone)
	rows := s.query(restored, "SELECT GROUP_CONCAT(id ORDER BY id) FROM d.xa")
	if has, want := s.executed(restored), s.executed(s.source); rows != "1,2,3" || !has.Equal(want) {
		s.Errorf("got the rows %s and the GTIDs %s, want %s", rows, has, want)
	}
}

// doubtsAccount checks that only the snapshot of a MariaDB from just after an account statement gets a doubt.
func (s *site) doubtsAccount() {
	for _, tc := range []struct {
		sql, want string
		code      int
		idle      time.Duration // between the last commit and the server's last write
	}{
		{"CREATE USER fresh", "which changes an account", 1, 0},
		{"DO 1", "to replay", 0, time.Minute},
		{"DO SLEEP(2); INSERT INTO d.t VALUES (90); DELETE FROM d.t WHERE id = 90", "to replay", 0, 0},
	} {
		s.query(s.source, tc.sql)
		s.awaitArchive()
		clone, now := s.snapshot(s.source), time.Now()
		files, err := filepath.Glob(clone + "/*")
		s.must(err)
		for _, file := range files {
			s.must(os.Chtimes(file, now, now))
		}
		s.must(os.Chtimes(clone+"/aria_log_control", now, now.Add(tc.idle)))
		s.leaves(
			clone,
			tc.code,
			tc.want,
			"--in-place",
			"--to=latest",
			"--dry-run",
			"--strict",
			"--variable",
			shortWords,
		)
	}
}

func (s *site) killsRestore() {
	s.awaitArchive()
	clone := s.snapshot(s.source)
	// The server of the replay gets another socket, so that the command waits until its kill.
	mysqld := mysqltest.OpenDir(s) + "/mysqld"
	script := "#!/bin/sh\ncase $* in *--sync-relay-log=0*) set -- \"$@\" --socket=held ;; esac\nexec %s \"$@\"\n"
	s.must(os.WriteFile(mysqld, fmt.Appendf(nil, script, s.mysqld), 0o755))
	cmd := s.command("restore", "into", clone, "--in-place", "--to=latest")
	cmd.Args = launch.Override(append(cmd.Args, "--mysqld", mysqld))
	s.must(cmd.Start())
	wait.For(s, "the scratch server of the replay", func() error {
		_, err := os.Stat(filepath.Join(clone, "kingbus-clone/data/held"))
		return err
	})
	s.must(cmd.Process.Kill())
	if err := cmd.Wait(); err == nil {
		s.Fatal("the restore has ended before its kill")
	}
	wait.For(s, "the end of the scratch server", func() error { return scratch.Inspect(clone) })
	s.leaves(clone, 1, "make a new clone", "--in-place", "--to=latest")
	s.leaves(clone, 1, "make a new clone", "--to=latest")
	_, err := os.Stat(filepath.Join(clone, "kingbus-clone/data/d/t.ibd"))
	s.must(errors.Join(err, os.Remove(filepath.Join(clone, "kingbus-clone/data/d/large.ibd")))) // the start copies
	o := s.options("unfinished")
	o.Copy = &mysqltest.Instance{DataDir: clone, ServerID: 99}
	db, err := mysqltest.Launch(s.Context(), o)
	if err == nil {
		s.Fatal("a server has started on the clone:", db.Close())
	}
	rig.Wants(s.T, err.Error(), "ibdata1")
}

// refusesWithArchive ends the node, and removes the oldest binlog as retention does.
func (s *site) refusesWithArchive(early string) {
	logs, err := s.source.BinlogFiles(s.Context())
	s.must(err)
	s.query(s.source, "FLUSH BINARY LOGS; INSERT INTO d.t VALUES (5); FLUSH BINARY LOGS; INSERT INTO d.t VALUES (6)")
	s.awaitArchive()
	s.node.Stop()
	s.query(s.source, "INSERT INTO d.t VALUES (7)")
	unknown := s.executed(s.source)
	advice := unknown.Last(unknown.SIDs()[0]).String() + "). Use a replica's snapshot, or an older one"
	s.leaves(s.snapshot(s.source), 1, advice, "--in-place", "--to=latest", "--wait=1s")
	for _, log := range logs {
		objects, _ := filepath.Glob(strings.TrimPrefix(s.archive[1], "file://") + "/*/*-" + log.Name + "*")
		for _, object := range objects {
			s.must(os.RemoveAll(object))
		}
	}
	s.leaves(early, 1, "archive-retain-age must reach back", "--in-place", "--to=latest")
}
