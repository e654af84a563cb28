package upgrade

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/formats"
	"kingbus/test/kit/keytest"
	"kingbus/test/kit/launch"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestWayBack: a held upgrade, a backup, a failover, a downgrade, a switchover, another upgrade and its end lose no
// confirmed commit. The old release reads the archive until that end, and refuses it afterwards.
func TestWayBack(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	s := newHeldSite(t)
	s.upgradeWithHold()
	s.failOver()
	s.downgrade()
	s.finish()
}

type heldSite struct {
	*rig.Cluster
	release                 string
	db1, db2                *mysqltest.Instance
	book                    *rig.Book
	archive, login, scratch []string // flags
}

func newHeldSite(t *testing.T) *heldSite {
	dir := rig.Dir(t)
	key := keytest.Save(t, filepath.Join(dir, "archive.key"), keytest.New(t))
	s := &heldSite{
		release: rig.BuildRelease(t, previous),
		archive: []string{"--archive", "file://" + t.TempDir(), "--archive-identity-file", key},
		login:   []string{"--user", "dba", "--password-file", rig.PasswordFile(t, dir)},
		scratch: []string{"--mysqld", mysqltest.Installed(t, mysqltest.MySQL84), "--work-dir", mysqltest.OpenDir(t)},
	}
	start := func(name string) *mysqltest.Instance {
		db := rig.StartSource(t, dir, mysqltest.Options{
			Name: name, Flavour: mysqltest.MySQL84, Persist: true, Own: true,
			Args: []string{"--performance-schema-max-stage-classes=300"},
		})
		rig.Execute(t, db, "SET sql_log_bin = 0; CREATE USER app IDENTIFIED BY 'app', dba IDENTIFIED BY '"+
			rig.Password+"'; GRANT INSERT ON d.* TO app; GRANT ALL ON *.* TO dba WITH GRANT OPTION; "+
			"SET sql_log_bin = 1")
		return db
	}
	s.db1, s.db2 = start("db1"), start("db2")
	s.Cluster = rig.NewClusterOf(t, s.release, dir, s.db1, 3,
		append([]string{"--archive-lag", "1s", "--primary-listen", "127.0.0.1:0"}, s.archive...)...)
	rig.Execute(t, s.db1, "CREATE DATABASE d; CREATE TABLE d.t (id INT)")
	defer rig.Supervise(t, s.db2)() // prepare copies db1 there
	n := s.Nodes["n1"]
	// The kill of db1 can leave a commit there that nobody else has, so its account needs the privileges for a rewind.
	prepare := []string{"server", "prepare", "db1=" + s.db1.Addr(), "db2=" + s.db2.Addr(), "--rewind", "--yes"}
	n.Insist(append(prepare, s.login...)...)
	n.Insist("config", "set", "failover=auto", "rejoin=rewind")
	s.book = rig.NewBook(t)
	var turn atomic.Int64
	for range 2 {
		s.book.StartApplication(func() string { return s.Nodes[s.Names[turn.Add(1)%3]].Primary() })
	}
	s.step("the set-up")
	return s
}

func (s *heldSite) step(what string) {
	s.book.AwaitNext()
	s.T.Logf("after %s: %d confirmed commits, longest pause %v", what, s.book.Count(), s.book.Longest())
}

// roll restarts each node with a release. Only n2 gets the environment.
func (s *heldSite) roll(release string, env ...string) {
	for _, name := range s.Names {
		n := s.Nodes[name]
		n.Stop()
		n.Release = release
		if name == "n2" {
			n.Env = env
		}
		n.Start()
		s.AwaitReady(name + " has restarted")
		s.book.AwaitNext()
	}
}

func (s *heldSite) hold() string { return fmt.Sprint("HOLD_DATA_FORMAT=", formats.Oldest) }

func (s *heldSite) awaitHold() {
	for _, n := range s.Nodes {
		n.Await("the hold", func(st api.Status) bool { return st.Upgrade != nil && st.Upgrade.Held })
	}
}

// run runs a command of a release on the archive.
func (s *heldSite) run(release, command string, flags ...string) {
	args := slices.Concat(strings.Fields(command), s.archive, flags)
	cmd := rig.Command(s.T.Context(), s.T, args...)
	if release != "" {
		cmd = launch.Command(s.T.Context(), release, args...)
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.T.Fatalf("%s: %v\n%s", command, err, out)
	}
}

func (s *heldSite) upgradeWithHold() {
	s.roll("", s.hold(), "KINGBUS_LOOPBACK_CLIENTS=keep")
	s.awaitHold()
	n := s.Nodes["n1"]
	rig.Wants(s.T, n.Insist("status"), fmt.Sprint("HELD at data format ", formats.Oldest))
	if out := n.Insist("status"); strings.Contains(out, "first remove") {
		s.T.Errorf("the old release starts with these settings, but the status says:\n%s", out)
	}
	n.Insist("config", "set", "primary-networks=127.0.0.0/8")
	s.step("the upgrade")
	s.run("", "backup create --once-within 30m --from "+s.db2.Addr(), slices.Concat(s.login, s.scratch)...)
	s.run("", "backup test", s.scratch...)
	s.run(s.release, "backup list")
	s.step("the backup")
}

func (s *heldSite) failOver() {
	wait.For(s.T, "the protection", rig.Paced(rig.CommandPause, func() error {
		out, err := s.Nodes["n1"].Run("check", "--goal", "no-loss,failover")
		return wait.That(err == nil, "%s", out)
	}))
	s.db1.Kill()
	rig.AwaitValue(s.T, s.db2, "SELECT @@read_only", "0")
	s.step("the failover")
	rig.Restart(s.T, s.db1)
	rig.AwaitAtLeast(s.T, s.db1, rig.ExecutedOf(s.T, s.db2))
	s.awaitHold()
}

func (s *heldSite) downgrade() {
	s.roll(s.release, s.hold())
	s.step("the downgrade")
	s.Nodes["n1"].Insist("source", "switch", "db1", "--timeout", "1m")
	s.run(s.release, "archive verify")
	s.run(s.release, "backup test", s.scratch...)
	s.step("the switchover")
}

func (s *heldSite) finish() {
	t, n := s.T, s.Nodes["n1"]
	s.roll("") // the cluster remembers the hold
	s.awaitHold()
	n.AwaitPeers().Insist("upgrade", "finish")
	for _, n := range s.Nodes {
		n.Await("the end", func(st api.Status) bool { return st.Cluster.Format == formats.Newest && st.Upgrade == nil })
	}
	s.step("the finish")
	s.book.Stop()
	rig.AwaitCaughtUp(t, s.db2, s.db1)
	s.book.Check(s.db1, true)
	s.book.Check(s.db2, true)
	n.Insist("verify")
	wait.For(t, "the refusal of the archive", rig.Paced(rig.CommandPause, func() error {
		out, err := launch.Command(t.Context(), s.release, append([]string{"backup", "list"}, s.archive...)...).
			CombinedOutput()
		return wait.That(err != nil && strings.Contains(string(out), "upgrade kingbus"), "got %v: %s", err, out)
	}))
	s.run("", "archive verify")
}
