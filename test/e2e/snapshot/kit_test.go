package snapshot

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/inspect"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
	"kingbus/test/kit/zones"
)

var errMounts error

func TestMain(m *testing.M) {
	errMounts = zones.OwnMounts()
	rig.Main(m)
}

// site is a source, its replica, and a node with an archive. Each server has a btrfs of its own, and both syncs.
type site struct {
	*testing.T
	flavour         mysqltest.Flavour
	source, replica *mysqltest.Instance
	node            *rig.Process
	archive         []string // the flags that name the archive and its key
	login           []string // those of the administrator
	mysqld          string
	work            string // a btrfs that scratch servers can enter. It has the images of the disks
	disks           map[*mysqltest.Instance]*zones.Btrfs
	args            []string // more options of each server
	variables       []string // the flags that tell each command about a clone's server
}

// numbers are unique in this process.
var numbers atomic.Int64

func newSite(t *testing.T, flavour mysqltest.Flavour, args ...string) *site {
	need.Root(t)
	need.Program(t, "btrfs")
	if errMounts != nil {
		need.Lacks(t, errMounts)
	}
	dir := rig.Dir(t)
	s := &site{
		T: t, flavour: flavour, mysqld: mysqltest.Installed(t, flavour, small(flavour)...),
		archive: []string{"--archive", "file://" + t.TempDir(), "--archive-identity-file", dir + "/archive.key"},
		login:   []string{"--user", "dba", "--password-file", rig.PasswordFile(t, dir)},
		disks:   map[*mysqltest.Instance]*zones.Btrfs{},
		args:    args, variables: []string{"--variable=sync_binlog=1", "--variable=innodb_flush_log_at_trx_commit=1"},
	}
	s.work = s.mounted(zones.NewBtrfs(filepath.Join(mysqltest.OpenDir(t), "work"))).Dir
	key, err := rig.Command(t.Context(), t, "archive", "key").Output()
	s.must(cmp.Or(err, os.WriteFile(s.archive[3], key, 0o600)))
	s.source, s.replica = s.startOnDisk("db1"), s.startOnDisk("db2")
	s.query(s.source, "CREATE USER dba IDENTIFIED BY '"+rig.Password+"'; GRANT ALL ON *.* TO dba WITH GRANT OPTION; "+
		"CREATE USER repl IDENTIFIED BY '"+rig.Password+"'; "+
		"GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO repl; CREATE DATABASE d")
	s.follow(s.replica)
	s.node = rig.NewProcess(t, dir, "n1", s.source, append([]string{"--archive-lag", "1s"}, s.archive...)...)
	s.node.Start()
	s.awaitArchive()
	s.awaitReplica()
	return s
}

// manage lets the node manage both servers, so that the archive has their settings.
func (s *site) manage() {
	for _, db := range []*mysqltest.Instance{s.source, s.replica} {
		(&rig.Node{Process: s.node}).Insist(append([]string{"server", "add", db.Name, db.Addr()}, s.login...)...)
	}
	s.variables = nil
}

// awaitSyncs waits until the archive has a server's sync_binlog and innodb_flush_log_at_trx_commit.
func (s *site) awaitSyncs(db *mysqltest.Instance, binlog, redo int) {
	// Any change of the settings lets the leader look at the servers.
	(&rig.Node{Process: s.node}).Insist("config", "set", fmt.Sprint("archive-retain-age=", 100+numbers.Add(1), "h"))
	uuid := db.UUID
	if s.flavour.MariaDB() {
		uuid = instance.MariaUUID(fmt.Sprint(db.ServerID))
	}
	wait.For(s, "the syncs in the archive", func() error {
		names, _ := filepath.Glob(strings.TrimPrefix(s.archive[1], "file://") + "/state/*")
		if len(names) == 0 {
			return errors.New("it has no state")
		}
		var state archive.State
		text, err := os.ReadFile(names[len(names)-1])
		if err = cmp.Or(err, json.Unmarshal(text, &state)); err != nil {
			return err
		}
		v := roster.Read(meta.Settings{Values: state.Settings}).ServerSettings(uuid).Values
		has := v["sync_binlog"] + " " + v["innodb_flush_log_at_trx_commit"]
		return wait.That(has == fmt.Sprint(binlog, redo), "it has %q", has)
	})
}

// follow lets a server replicate from the source.
func (s *site) follow(db *mysqltest.Instance) {
	follow := "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '%s', SOURCE_PORT = %d, SOURCE_USER = 'dba', " +
		"SOURCE_PASSWORD = '%s', SOURCE_AUTO_POSITION = 1, GET_SOURCE_PUBLIC_KEY = 1; START REPLICA"
	if s.flavour.MariaDB() {
		follow = "SET GLOBAL slave_parallel_threads = 4; CHANGE MASTER TO MASTER_HOST = '%s', MASTER_PORT = %d, " +
			"MASTER_USER = 'dba', MASTER_PASSWORD = '%s', MASTER_USE_GTID = slave_pos, " +
			"MASTER_SSL_VERIFY_SERVER_CERT = 0; START REPLICA"
	}
	s.query(db, fmt.Sprintf(follow, s.source.Host, s.source.Port, rig.Password))
}

// in returns the site for a subtest, whose end removes its snapshots and servers.
func (s *site) in(t *testing.T) *site {
	sub := *s
	sub.T = t
	return &sub
}

// small returns options with which servers start faster.
func small(flavour mysqltest.Flavour) []string {
	if flavour.MariaDB() {
		return []string{"--innodb-log-file-size=16M", "--aria-pagecache-buffer-size=4M", "--key-buffer-size=1M"}
	}
	return []string{"--innodb-redo-log-capacity=8M"}
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// query returns the rows as lines, with tabs between the values.
func (s *site) query(db *mysqltest.Instance, sql string) string {
	s.Helper()
	rows, err := db.Query(s.Context(), sql)
	s.must(err)
	var lines []string
	for _, row := range rows {
		lines = append(lines, strings.Join(row, "\t"))
	}
	return strings.Join(lines, "\n")
}

func (s *site) mounted(disk *zones.Btrfs, err error) *zones.Btrfs {
	s.Helper()
	s.must(err)
	s.Cleanup(func() { s.must(disk.Close()) })
	return disk
}

func (s *site) subvolume(args ...string) {
	s.Helper()
	if out, err := exec.Command("btrfs", append([]string{"subvolume"}, args...)...).CombinedOutput(); err != nil {
		s.Fatalf("btrfs subvolume %s: %v: %s", args, err, out)
	}
}

func (s *site) options(name string, args ...string) mysqltest.Options {
	if s.flavour.MariaDB() {
		args = append(args, "--log-slave-updates")
	}
	return mysqltest.Options{
		Name: name, Flavour: s.flavour, Persist: true, Own: true, Args: slices.Concat(small(s.flavour), s.args, args),
	}
}

func (s *site) startOnDisk(name string) *mysqltest.Instance {
	disk := s.mounted(zones.NewBtrfs(filepath.Join(s.work, name)))
	o := s.options(name, mysqltest.Durable("--innodb-flush-method=fsync")...)
	o.DataDir = filepath.Join(disk.Dir, "data")
	s.subvolume("create", o.DataDir)
	db := mysqltest.Start(s, o)
	s.disks[db] = disk
	return db
}

// startOn starts a server on a copy of a restored directory.
func (s *site) startOn(dir string, args ...string) *mysqltest.Instance {
	o := s.options("restored", args...)
	o.Copy = &mysqltest.Instance{DataDir: dir, ServerID: 1<<30 + uint32(numbers.Add(1))}
	return mysqltest.Start(s, o)
}

// snapshot returns a writable snapshot of a server's subvolume. btrfs first flushes the page cache.
func (s *site) snapshot(db *mysqltest.Instance) string {
	dir := fmt.Sprint(s.disks[db].Dir, "/clone-", numbers.Add(1))
	s.subvolume("snapshot", db.DataDir, dir)
	s.Cleanup(func() { s.subvolume("delete", dir) })
	return dir
}

// blockCopy returns the data directory in a copy of a server's device. It lacks what the server has not synced.
func (s *site) blockCopy(db *mysqltest.Instance) string {
	if _, err := os.Stat("/sys/fs/btrfs/features/temp_fsid"); err != nil {
		need.Lacks(s, "Linux 6.7, to mount the copy of a btrfs")
	}
	return s.mounted(s.disks[db].Copy(fmt.Sprint(s.work, "/copy-", numbers.Add(1)))).Dir + "/data"
}

func (s *site) executed(db *mysqltest.Instance) gtid.Set {
	variable := "@@gtid_executed"
	if s.flavour.MariaDB() {
		variable = "@@gtid_current_pos"
	}
	set, err := gtid.ParseAnySet(s.query(db, "SELECT "+variable))
	s.must(err)
	return set
}

// awaitReplica waits until the replica has all that the source has committed by now.
func (s *site) awaitReplica() {
	all := s.executed(s.source)
	wait.For(s, "the replica", func() error {
		return wait.That(s.executed(s.replica).ContainsSet(all), "%s", s.query(s.replica, "SHOW REPLICA STATUS"))
	})
}

// awaitArchive waits until the archive has all that the source has committed. The clients must have stopped.
func (s *site) awaitArchive() {
	all := s.executed(s.source)
	var end binlog.Position
	s.node.Await("the archive has everything", func(st api.Status) bool {
		end = st.Stream.End
		return st.Stream.Executed.ContainsSet(all) && st.Archive != nil && st.Archive.BehindBytes == 0
	})
	wait.For(s, "the end of the archive", func() error { // the archive's status may be older than the stream's
		var l inspect.Listing
		args := append([]string{"archive", "list", "--json"}, s.archive...)
		out, err := rig.Command(s.Context(), s.T, args...).Output()
		if err = cmp.Or(err, json.Unmarshal(out, &l)); err != nil {
			return err
		}
		reaches := func(f inspect.File) bool { return !end.After(binlog.Position{File: f.Name, Pos: f.Size}) }
		return wait.That(slices.ContainsFunc(l.Files, reaches), "it lacks %s", end)
	})
}

// command returns a command with the flags for the archive and for the scratch server.
func (s *site) command(args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(s.Context(), 3*wait.Limit())
	s.Cleanup(cancel)
	owner, err := scratch.FindOwner("", "")
	s.must(err)
	cmd := rig.Command(
		ctx,
		s.T,
		slices.Concat(args, s.archive, []string{"--mysqld", s.mysqld, "--run-as", owner.Name})...)
	if slices.Contains(args, "--in-place") || slices.Contains(args, "--from-dir") {
		cmd.Args = append(cmd.Args, s.variables...)
	}
	if args[0] == "backup" {
		cmd.Args = append(cmd.Args, "--work-dir", s.work)
	}
	cmd.Env = append(cmd.Env, "TMPDIR="+s.work, "TZ="+cmp.Or(os.Getenv("TZ"), ":/etc/localtime"))
	cmd.Env = append(cmd.Env, s.node.ForLatest(args)...)
	return cmd
}

// try runs a command, and returns its exit code and its output.
func (s *site) try(args ...string) (code int, stdout, stderr string) {
	s.Helper()
	var text bytes.Buffer
	cmd, began := s.command(args...), time.Now()
	cmd.Stderr = &text
	out, err := cmd.Output()
	s.Logf("kingbus %s (%.1f s)\n%s", strings.Join(args, " "), time.Since(began).Seconds(), &text)
	if !errors.As(err, new(*exec.ExitError)) {
		s.must(err)
	}
	return cmd.ProcessState.ExitCode(), string(out), text.String()
}

// run runs a command that must end with an exit code. It returns its standard output, and then its standard error.
func (s *site) run(want int, args ...string) string {
	s.Helper()
	code, stdout, stderr := s.try(args...)
	if code != want {
		s.Fatalf("got the exit code %d, want %d\n%s", code, want, stdout)
	}
	return stdout + stderr
}
