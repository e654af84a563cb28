package failover

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"filippo.io/age"

	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/storage/archive/backups"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// nightly is a prepared source and its only replica, with the command that backs them up.
type nightly struct {
	unprepared
	one, two     *mysqltest.Instance
	bucket, work string
	common, from []string
}

func newNightly(t *testing.T, flavour mysqltest.Flavour) *nightly {
	x := &nightly{bucket: t.TempDir(), work: mysqltest.OpenDir(t)}
	keyFile, secret := filepath.Join(t.TempDir(), "key"), filepath.Join(t.TempDir(), "backup.pw")
	key, err := age.GenerateX25519Identity()
	if err == nil {
		err = os.WriteFile(keyFile, []byte(key.String()), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	start := func(name string) *mysqltest.Instance {
		o := mysqltest.Options{Name: name, Flavour: flavour, Own: true, Persist: true}
		if flavour.MariaDB() {
			o.Args = []string{"--read-only=ON", "--log-slave-updates"}
			o.Env = []string{"UMASK=0644", "UMASK_DIR=0755"}
		}
		inst := mysqltest.Start(t, o)
		mysqltest.Readable(t, inst)
		rig.Execute(t, inst, "SET sql_log_bin = 0; CREATE DATABASE d; CREATE TABLE d.t (id INT PRIMARY KEY)")
		return inst
	}
	x.one, x.two = start("one"), start("two")
	archive := []string{"--archive=file://" + x.bucket, "--archive-identity-file=" + keyFile}
	x.common = slices.Concat(archive, []string{"--work-dir", x.work, "--mysqld", mysqltest.Installed(t, flavour)})
	x.from = []string{"--from", named(x.one) + "," + named(x.two), "--password-file", secret}
	settings := append(archive, "--archive-lag=200ms", "--source-heartbeat=500ms")
	x.unprepared = newUnpreparedWith(t, settings, x.one, x.two)
	follow := "CHANGE REPLICATION SOURCE TO SOURCE_AUTO_POSITION = 1, SOURCE_SSL = 1, "
	login := fmt.Sprintf("SOURCE_HOST = '127.0.0.1', SOURCE_PORT = %d, SOURCE_USER = 'dba', SOURCE_PASSWORD = %q",
		x.one.Port, dbaPassword)
	if flavour.MariaDB() {
		follow, login = "CHANGE MASTER TO MASTER_USE_GTID = slave_pos, ", strings.ReplaceAll(login, "SOURCE", "MASTER")
	}
	rig.Execute(t, x.two, follow+login+"; START REPLICA")
	x.write("INSERT INTO d.t VALUES (1)")
	x.succeeds(named(x.one), named(x.two), "--yes", "--backup-password-file", secret)
	x.write("INSERT INTO d.t VALUES (2)")
	x.awaitArchive()
	return x
}

func (x *nightly) awaitArchive() {
	all := x.executed(x.one)
	x.node.Await("the archive has everything", func(s api.Status) bool {
		return s.Stream.Executed.ContainsSet(all) && s.Archive != nil && s.Archive.BehindBytes == 0
	})
}

func (x *nightly) write(sql string) {
	x.Helper()
	rig.Execute(x.T, x.one, sql)
	wait.For(x.T, "the replica", func() error {
		return wait.That(x.executed(x.two).Equal(x.executed(x.one)), "it is behind")
	})
}

// executed returns the transactions of a MySQL, or the position of a MariaDB.
func (x *nightly) executed(inst *mysqltest.Instance) gtid.Set {
	text, err := inst.GTIDExecuted(x.Context())
	set, bad := gtid.ParseAnySet(text)
	if err != nil || bad != nil {
		x.Fatal(err, bad)
	}
	return set
}

func (x *nightly) command(verb string, args ...string) *exec.Cmd {
	cmd := rig.Command(x.Context(), x.T, slices.Concat([]string{"backup", verb}, x.common, args)...)
	cmd.Env = append(cmd.Env, "TMPDIR="+x.work)
	return cmd
}

// create makes a backup, which must have exactly the transactions of two.
func (x *nightly) create(args ...string) {
	x.Helper()
	var m backups.Manifest
	cmd := x.command("create", slices.Concat(args, []string{"--json"})...)
	cmd.Stderr = x.Output()
	out, err := cmd.Output()
	if err != nil || json.Unmarshal(out, &m) != nil {
		x.Fatalf("%v\n%s", err, out)
	}
	if want := x.executed(x.two); !m.GTIDs.Equal(want) {
		x.Errorf("the backup has %s, want %s", m.GTIDs, want)
	}
	if left, _ := os.ReadDir(x.work); len(left) > 0 {
		x.Errorf("left in the work directory: %v", left)
	}
}

func (x *nightly) refuses(want string, args ...string) {
	x.Helper()
	out, err := x.command("create", args...).CombinedOutput()
	if err == nil || !strings.Contains(string(out), want) || strings.Contains(string(out), "copying") {
		x.Fatalf("want %q before the copy, got %v\n%s", want, err, out)
	}
	x.Logf("%s", out)
}

// refusesObstacles tries a wrong version, an outside tablespace and a filter at a MariaDB.
func (x *nightly) refusesObstacles() {
	far := x.TempDir()
	x.refuses("Install that version", slices.Concat(x.from, []string{"--mysqld", mysqltest.Installed(x.T, "")})...)
	rig.Execute(x.T, x.one, "SET sql_log_bin = 0; CREATE TABLE d.far (id INT) DATA DIRECTORY = '"+far+"'")
	rig.Execute(x.T, x.two, "STOP SLAVE; SET GLOBAL replicate_ignore_db = 'e'")
	x.refuses("one: it has tablespaces outside", x.from...)
	x.refuses("two: it has a replication filter", x.from...)
	rig.Execute(x.T, x.one, "SET sql_log_bin = 0; DROP TABLE d.far")
	_, _ = x.node.Run("check", "--all") // it has obstacles, and marks the replica
	x.awaitFilterMark(true)
	rig.Execute(x.T, x.two, "SET GLOBAL replicate_ignore_db = ''; START SLAVE")
	x.refuses("two: it has had a replication filter", "--from", named(x.two), "--password-file", x.from[len(x.from)-1])
	if out, err := x.node.Run("finding", "accept", "removed_filter", "two"); err != nil {
		x.Fatalf("%v\n%s", err, out)
	}
	x.awaitFilterMark(false)
	x.write("DELETE FROM d.old; INSERT INTO d.old VALUES (1)")
}

// awaitFilterMark waits until the newest state in the archive has the mark of a filter, or lacks it.
func (x *nightly) awaitFilterMark(want bool) {
	wait.For(x.T, "the state in the archive", func() error {
		states, _ := filepath.Glob(x.bucket + "/state/[0-9]*")
		if len(states) == 0 {
			return os.ErrNotExist
		}
		text, err := os.ReadFile(states[len(states)-1])
		return wait.That(err == nil && strings.Contains(string(text), `"filtered":`) == want, "got %s, %v", text, err)
	})
}

// loseSelect leaves the account for backups with the privileges that 0.8.0 has given it. Only --yes completes them.
func (x *nightly) loseSelect() {
	const revoke = "REVOKE SELECT ON *.* FROM kingbus_backup"
	const granted = "SELECT select_priv FROM mysql.user WHERE user = 'kingbus_backup'"
	prepare := []string{named(x.one), named(x.two), "--backup-password-file", x.from[len(x.from)-1]}
	rig.AwaitValue(x.T, x.two, granted, "Y")
	x.write(revoke)
	if out := x.succeeds(prepare...); !strings.Contains(out, "with --yes") {
		x.Errorf("prepare does not offer the grant: %s", out)
	}
	rig.AwaitValue(x.T, x.two, granted, "N")
	x.succeeds(append(prepare, "--yes")...)
	rig.AwaitValue(x.T, x.two, granted, "Y")
	x.write(revoke)
}

// rotateOwnPassword sets a password that the operator has already stored for the backups, as in a secret.
func (x *nightly) rotateOwnPassword() {
	file, u := x.from[len(x.from)-1], x.of("rotate-password")
	if err := os.WriteFile(file, []byte("An0ther-password"), 0o600); err != nil {
		x.Fatal(err)
	}
	u.fails("--new-password-file", "--yes", "--account", "kingbus_backup")
	u.succeeds("--yes", "--account", "kingbus_backup", "--new-password-file", file)
}

// copiers returns the processes that have a directory of the command in their arguments.
func (x *nightly) copiers() (pids []int) {
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, file := range files {
		if text, _ := os.ReadFile(file); strings.Contains(string(text), x.work+"/kingbus-scratch-") {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			pids = append(pids, pid)
		}
	}
	return pids
}

// signalCopiers waits until the backup has such a session at two, and then sends a signal.
func (x *nightly) signalCopiers(session string, signal syscall.Signal) {
	rig.AwaitValue(x.T, x.two, "SELECT COUNT(*) > 0 FROM information_schema.processlist "+
		"WHERE user = 'kingbus_backup' AND "+session, "1")
	for _, pid := range x.copiers() {
		if err := syscall.Kill(pid, signal); err != nil {
			x.Fatal(err)
		}
	}
}

func (x *nightly) start(args ...string) *exec.Cmd {
	cmd := x.command("create", slices.Concat(x.from, args)...)
	cmd.Stderr = x.Output()
	if err := cmd.Start(); err != nil {
		x.Fatal(err)
	}
	x.Cleanup(func() { _ = cmd.Wait() })
	return cmd
}

// hang starts a backup, and freezes its copy of two. DROP TABLE d.old has to wait then.
func (x *nightly) hang() *exec.Cmd {
	if flavour := x.two.Server.Flavour; !flavour.MariaDB() {
		rig.Execute(x.T, x.two, "SET GLOBAL net_write_timeout = 3600, net_read_timeout = 3600")
		cmd := x.start("--mysqld", mysqltest.Installed(x.T, flavour, "--loose-clone-max-data-bandwidth=8"))
		wait.For(x.T, "the copy of the large table", func() error {
			found, _ := filepath.Glob(x.work + "/*/data/d/old.ibd")
			var st syscall.Stat_t
			return wait.That(len(found) == 1 && syscall.Stat(found[0], &st) == nil && st.Blocks > 0, "it has not begun")
		})
		x.signalCopiers("TRUE", syscall.SIGSTOP)
		return cmd
	}
	holder, err := x.two.Session(x.Context())
	if err != nil {
		x.Fatal(err)
	}
	defer holder.Close()
	hold := func(sql string) {
		if err := holder.Exec(x.Context(), sql); err != nil {
			x.Fatal(err)
		}
	}
	hold("LOCK TABLES d.old WRITE") // holds up the first stage, and then the one against DDL
	cmd := x.start()
	x.signalCopiers("info = 'BACKUP STAGE START' AND state LIKE 'Waiting%'", syscall.SIGSTOP)
	hold("UNLOCK TABLES")
	rig.AwaitValue(x.T, x.two, "SELECT COUNT(*) FROM information_schema.processlist WHERE info LIKE 'BACKUP%'", "0")
	hold("LOCK TABLES d.old WRITE")
	x.signalCopiers("TRUE", syscall.SIGCONT)
	x.signalCopiers("info = 'BACKUP STAGE BLOCK_DDL' AND state LIKE 'Waiting%'", syscall.SIGSTOP)
	hold("UNLOCK TABLES")
	return cmd
}

// TestBackupAcrossFailover loses the source while a backup of the only replica hangs, and then kills the
// backup. The same command must work afterwards. At the end, a snapshot of the crashed server becomes a backup.
func TestBackupAcrossFailover(t *testing.T) {
	need.MoreVersions(t)
	rig.Declare(t)
	t.Parallel()
	for _, flavour := range []mysqltest.Flavour{mysqltest.MySQL97, mysqltest.MariaDB118} {
		t.Run(string(flavour), func(t *testing.T) {
			x := newNightly(t, flavour)
			x.write("CREATE TABLE d.old (id INT) ENGINE = MyISAM")
			x.loseSelect()
			semiSync := "rpl_semi_sync_master_enabled"
			if flavour.MariaDB() {
				x.refusesObstacles()
			} else {
				semiSync = "rpl_semi_sync_source_enabled"
				x.refuses("not InnoDB tables: d.old", x.from...)
				x.write("ALTER TABLE d.old ENGINE = InnoDB, AUTOEXTEND_SIZE = 256M")
			}
			x.refuses("a running server", "--from-dir", x.two.DataDir)
			if flavour.MariaDB() && need.More(t, true, false) { // TestBackups has a failover of MariaDB
				return
			}

			x.rotateOwnPassword()
			hung := x.hang()
			rig.Execute(t, x.one, "DROP TABLE d.old; ALTER TABLE d.t ADD b INT, FORCE; INSERT INTO d.t VALUES (3, 3)")
			x.awaitArchive()
			x.one.Kill()
			t.Log((&rig.Node{Process: x.node}).Insist("source", "failover", "--despite", "loss"))
			awaitWritable(t, x.two)
			rig.Execute(t, x.two, "CREATE TABLE d.new (id INT); INSERT INTO d.t VALUES (4, 4)")
			rig.AwaitValue(t, x.two, "SELECT COUNT(*) FROM d.t", "4")

			if err := hung.Process.Kill(); err != nil {
				t.Fatal(err)
			}
			wait.For(t, "the end of the copy", func() error { return wait.That(len(x.copiers()) == 0, "it runs") })
			if found, _ := filepath.Glob(x.bucket + "/backups/*/manifest.json"); len(found) > 0 {
				t.Errorf("a killed backup counts: %v", found)
			}
			x.create(x.from...)

			rig.Execute(t, x.two, "INSERT INTO d.t VALUES (5, 5)")
			snapshot := filepath.Join(mysqltest.OpenDir(t), "snapshot")
			x.two.Pause()
			out, err := exec.Command("cp", "-R", "--sparse=always", x.two.DataDir, snapshot).CombinedOutput()
			x.two.Resume()
			if err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			me, _ := scratch.FindOwner("", "")
			x.create("--from-dir", snapshot, "--run-as", me.Name)
			if out, err := x.command("test").CombinedOutput(); err != nil {
				t.Errorf("the first backup does not lead to the second: %v\n%s", err, out)
			}
			x.node.Kill()
			rig.Execute(t, x.two, "SET GLOBAL "+semiSync+" = OFF; INSERT INTO d.t VALUES (6, 6)")
			x.refuses("errant transactions", slices.Concat(x.from, []string{"--wait=1s"})...)
		})
	}
}

// TestBackupOfDifferingReplica: a backup takes the source in place of such a replica, or else has a doubt.
func TestBackupOfDifferingReplica(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	for _, flavour := range need.More(t, nil, []mysqltest.Flavour{mysqltest.MariaDB118}) {
		x := newNightly(t, flavour)
		login := x.from[2:]
		compare := slices.Concat([]string{"server", "compare", "two"}, login)
		create := func(from string, flags ...string) (m backups.Manifest) {
			x.write("INSERT INTO d.t SELECT MAX(id) + 1 FROM d.t WHERE id < 99")
			x.awaitArchive()
			cmd := x.command("create", slices.Concat([]string{"--json", "--from", from}, login, flags)...)
			cmd.Stderr = x.Output()
			if out, err := cmd.Output(); err != nil || json.Unmarshal(out, &m) != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			return m
		}
		rig.Execute(t, x.two, "SET sql_log_bin = 0; INSERT INTO d.t VALUES (99)")
		rig.Wants(t, fmt.Sprint(x.node.Run(compare...)), "two has the finding rows_differ")
		if m := create(x.from[1]); m.Server.Name != "one" || m.Doubt != "" {
			t.Errorf("the backup of %s has the doubt %q", m.Server.Name, m.Doubt)
		}
		rig.Wants(t, create(named(x.two), "--despite=backup").Doubt, "its rows differ from those of one in d.t")
		rig.Execute(t, x.two, "SET sql_log_bin = 0; DELETE FROM d.t WHERE id = 99")
		rig.Wants(t, fmt.Sprint(x.node.Run(compare...)), "The finding rows_differ of two has ended")
	}
}
