package upgrade

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/check"
	"kingbus/internal/base/formats"
	"kingbus/internal/health"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// openSite has a source without TLS, an archive without a key, and ports without networks.
type openSite struct {
	*rig.Cluster
	hosts   *rig.Hosts
	archive string
	book    *rig.Book
}

// TestOpenDefaults: the upgrade of a site that relies on the defaults of 0.9.0 stops nothing, and the advice of the
// check closes its doors. A recovery from the archive of 0.9.0 inherits them, and a new cluster has none.
func TestOpenDefaults(t *testing.T) {
	rig.Declare(t)
	need.Root(t)
	t.Parallel()
	s := newOpenSite(t)
	oldArchive := s.copyArchive()
	s.upgrade()
	s.refuseNewCluster()
	s.recoverFrom(oldArchive, "open_port", "plain_archive", "unverified_link")
	s.closeDoors()
	s.book.Stop()
	s.book.Check(s.Source, true)
	s.AwaitExecuted(rig.ExecutedOf(t, s.Source))
	s.Nodes["n1"].AwaitPeers().Insist("verify")
}

func newOpenSite(t *testing.T) *openSite {
	dir := rig.Dir(t)
	s := &openSite{hosts: rig.NewHosts(t, "db1", "n1", "n2", "n3", "app", "other"), archive: t.TempDir()}
	host := s.hosts.All["db1"]
	db := rig.StartSource(t, dir, mysqltest.Options{
		Name: "db1", Flavour: mysqltest.MySQL84, Own: true, Through: host.Through(), Host: host.Address, Port: 3306,
		Dial: host.Dial, Args: []string{"--tls-version=", "--mysql-native-password=ON"},
	})
	rig.Execute(t, db, "ALTER USER repl IDENTIFIED WITH mysql_native_password BY '"+rig.Password+"'; "+
		"CREATE DATABASE d; CREATE TABLE d.t (id INT); "+
		"CREATE USER app IDENTIFIED WITH mysql_native_password BY 'app'; GRANT INSERT ON d.* TO app")
	s.Cluster = s.hosts.NewForwardingClusterOf(rig.BuildRelease(t, "37f49e19"), dir, db, []string{"n1", "n2", "n3"},
		"--archive", "file://"+s.archive, "--archive-lag", "200ms")
	s.book = rig.NewBook(t)
	s.book.StartWriter(func(ctx context.Context) {
		for turn := 0; ctx.Err() == nil; turn++ {
			if c, err := s.connect(ctx, "app", s.Nodes[s.Names[turn%3]]); err == nil {
				_ = s.book.Insert(ctx, c, "app") // the book notes the result
				_ = c.Close()
			}
			rig.Pause(ctx, 50*time.Millisecond)
		}
	})
	s.book.AwaitNext()
	return s
}

// connect logs in through the port of a node.
func (s *openSite) connect(ctx context.Context, from string, n *rig.Node) (*wire.Client, error) {
	return wire.Dial(ctx, wire.ClientConfig{
		Address: n.PrimaryListen, User: "app", Password: []byte("app"), Dial: s.hosts.All[from].Dial,
		ConnectTimeout: 3 * time.Second, ReadTimeout: 15 * time.Second,
	})
}

// awaitPort waits until the port of a node admits a host, or refuses it for its address.
func (s *openSite) awaitPort(n *rig.Node, from string, admits bool) {
	s.T.Helper()
	wait.For(s.T, "the port of "+n.Name, func() error {
		c, err := s.connect(s.T.Context(), from, n)
		if err == nil {
			_ = c.Close()
		}
		return wait.That(admits && err == nil || !admits && wire.IsCode(err, wire.ErHostNotPrivileged),
			"%s gets %v", from, err)
	})
}

// copyArchive returns a copy of the archive that has a whole file.
func (s *openSite) copyArchive() string {
	rig.Execute(s.T, s.Source, "FLUSH BINARY LOGS")
	var dir string
	wait.For(s.T, "a copy of the archive", func() error {
		files, _ := filepath.Glob(s.archive + "/binlog/*.json")
		states, _ := filepath.Glob(s.archive + "/state/*.json")
		if len(files) == 0 || len(states) == 0 {
			return wait.That(false, "it has %v and %v", files, states)
		}
		dir = s.T.TempDir()
		return os.CopyFS(dir, os.DirFS(s.archive)) // the leader may replace an object meanwhile
	})
	return dir
}

// restart restarts a node with this version, and with nothing but its own flags.
func (s *openSite) restart(n *rig.Node, more ...string) {
	n.Stop()
	n.Release, n.Defaults, n.Args = "", true, append(n.Args, more...)
	n.Start()
	s.AwaitReady(n.Name + " has restarted")
	s.book.AwaitNext()
}

// upgrade upgrades the site with a hold. The leader stops just after the raise, maybe before it has stored the
// permissions.
func (s *openSite) upgrade() {
	for _, name := range s.Names {
		s.Nodes[name].Env = []string{"HOLD_DATA_FORMAT=11"}
		s.restart(s.Nodes[name])
	}
	leader := s.AwaitLeader()
	held := leader.Await("the hold", func(st api.Status) bool { return st.Upgrade != nil }).Upgrade
	if len(held.Remove) > 0 {
		s.T.Errorf("a downgrade needs changes: %v", held.Remove)
	}
	leader.AwaitPeers().Insist("upgrade", "finish")
	s.restart(leader)
	for _, n := range s.Nodes {
		s.awaitFindings(n, "open_port", "plain_archive", "unverified_link")
		s.awaitPort(n, "other", true)
		st := n.Await("the former mode", func(st api.Status) bool { return st.Source.TLSMode == "preferred" })
		if refused := st.Port.Refused["network_not_allowed"]; refused > 0 || st.Cluster.Format != formats.Newest {
			s.T.Errorf("%s has format %d, and has refused %d connections", n.Name, st.Cluster.Format, refused)
		}
	}
	written := rig.ExecutedOf(s.T, s.Source)
	s.AwaitOnLeader("the new commits", func(st api.Status) bool { return st.Stream.Executed.ContainsSet(written) })
}

// awaitFindings waits until the check has exactly these findings about defaults, and returns them.
func (s *openSite) awaitFindings(n *rig.Node, want ...string) map[string]health.Finding {
	s.T.Helper()
	found := map[string]health.Finding{}
	wait.For(s.T, "the findings of "+n.Name, rig.Paced(rig.CommandPause, func() error {
		out, _ := n.Run("check", "--json") // the site does not reach all goals
		var report check.Report
		if err := json.NewDecoder(strings.NewReader(out)).Decode(&report); err != nil {
			return err
		}
		var got []string
		for _, f := range report.Warnings {
			if slices.Contains([]string{"open_port", "plain_archive", "port_closed", "unverified_link"}, f.ID) {
				got, found[f.ID] = append(got, f.ID), f
			}
		}
		slices.Sort(got)
		return wait.That(slices.Equal(got, want), "got %v, want %v", got, want)
	}))
	return found
}

// another prepares a single node with the source of the site, and nothing but the defaults.
func (s *openSite) another(name, archive string) *rig.Node {
	host := s.hosts.All["other"]
	n := &rig.Node{PrimaryListen: host.Address + ":3306"}
	n.Process = rig.NewProcess(s.T, s.Dir, name, s.Source, "--primary-listen", n.PrimaryListen,
		"--archive", "file://"+archive, "--archive-lag", "200ms")
	n.Host, n.Defaults = host, true
	return n
}

// refuseNewCluster starts a new cluster with the same settings. The node runs, and its advice opens each door.
func (s *openSite) refuseNewCluster() {
	t, archive := s.T, s.T.TempDir()
	n := s.another("new", archive)
	n.Start()
	defer n.Stop()
	st := n.Await("the refusals", func(st api.Status) bool {
		return strings.Contains(st.Source.Error, "TLS") && st.Archive != nil &&
			strings.Contains(st.Archive.Error, "needs a key") && st.Port.Closed
	})
	rig.Wants(t, n.Insist("status"), "give the source a certificate", "needs a key", "primary-networks=NETWORKS")
	rig.ReadAdvice(t, st.Source.NextStep).Choose("source-tls").Follow(n.Insisting(), nil)
	n.Await("the binlog", func(st api.Status) bool { return st.Stream.Transactions > 0 })
	s.awaitPort(n, "app", false)
	closed := s.awaitFindings(n, "port_closed")["port_closed"]
	rig.AdviceOf(t, closed).Fill("NETWORKS", "0.0.0.0/0,::/0").Follow(n.Insisting(), nil)
	s.awaitPort(n, "app", true)
	for _, kind := range []string{"binlog", "parts"} {
		if stored, _ := filepath.Glob(filepath.Join(archive, kind, "*")); len(stored) > 0 {
			t.Errorf("the archive has %v", stored)
		}
	}
	rig.ReadAdvice(t, st.Archive.Error).Choose("archive-unencrypted").Follow(n.Insisting(), nil)
	n.Await("the archive", func(st api.Status) bool { return st.Archive.Error == "" && !st.Archive.Newest.IsZero() })
	s.awaitFindings(n)
}

// recoverFrom begins a cluster from a copy of the archive, which must have these findings, a link and a port.
func (s *openSite) recoverFrom(archive string, findings ...string) {
	n := s.another("recovered", archive)
	if err := os.RemoveAll(n.Dir); err != nil {
		s.T.Fatal(err)
	}
	out, err := rig.Command(s.T.Context(), s.T, "recover", "--data-dir", n.Dir, "--from-archive", "file://"+archive,
		"--take-over-archive", "--yes-i-know-that-data-can-be-lost").CombinedOutput()
	if err != nil {
		s.T.Fatalf("%v: %s", err, out)
	}
	n.Start()
	defer n.Stop()
	n.Await("the link", func(st api.Status) bool { return st.Source.Connected })
	s.awaitPort(n, "app", true)
	s.awaitFindings(n, findings...)
}

// closeDoors follows the advice of the three findings.
func (s *openSite) closeDoors() {
	t, n := s.T, s.Nodes["n1"]
	all := []string{"open_port", "plain_archive", "unverified_link"}
	if command := s.awaitFindings(n, all...)["unverified_link"].Command; command != "" {
		t.Errorf("`%s` would close the link to a source without TLS", command)
	}
	s.refuseChange(n, "would fail with the TLS mode pinned", "set", "source-tls=pinned")
	rig.Execute(t, s.Source, "SET GLOBAL tls_version = 'TLSv1.3'; ALTER INSTANCE RELOAD TLS")
	found := s.awaitFindings(n, all...)
	s.refuseChange(n, "needs a CA", "set", "source-tls=verify-ca")

	rig.AdviceOf(t, found["unverified_link"]).Choose("=pinned").Follow(n.Insisting(), nil)
	s.AwaitOnLeader("a pinned link", func(st api.Status) bool {
		return st.Source.Connected && st.Source.TLS != "" && st.Source.TLSMode == "pinned"
	})

	rig.AdviceOf(t, found["open_port"]).Fill("NETWORKS", s.hosts.All["app"].Address).Follow(n.Insisting(), nil)
	s.awaitPort(n, "other", false)
	s.awaitPort(n, "app", true)

	key := exec.CommandContext(t.Context(), "sh", "-c", `kingbus() { "$0" "$@"; }; `+found["plain_archive"].Command,
		rig.Command(t.Context(), t).Path)
	key.Dir = s.Dir
	if out, err := key.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, name := range s.Names {
		s.restart(s.Nodes[name], "--archive-identity-file", filepath.Join(s.Dir, "archive.key"))
	}
	s.AwaitOnLeader("the encryption", func(st api.Status) bool { return st.Archive != nil && st.Archive.Encrypted })
	s.awaitFindings(n)

	// The leader ends the permissions once each node has reported its settings. The port then does not open again.
	wait.For(t, "the end of the permissions", func() error {
		states, _ := filepath.Glob(s.archive + "/state/[0-9]*.json")
		if len(states) == 0 {
			return os.ErrNotExist
		}
		text, err := os.ReadFile(states[len(states)-1])
		return wait.That(err == nil && strings.Contains(string(text), `"permissions": []`), "got %s, %v", text, err)
	})
	s.refuseChange(n, "would admit nobody", "reset", "primary-networks")
	s.awaitPort(n, "other", false)
}

// refuseChange runs a command of `kingbus config` that would stop the site. The writer must go on.
func (s *openSite) refuseChange(n *rig.Node, why string, args ...string) {
	s.T.Helper()
	out, err := n.Run(append([]string{"config"}, args...)...)
	if err == nil {
		s.T.Fatalf("%v was accepted: %s", args, out)
	}
	rig.Wants(s.T, out, "nothing was changed", why)
	s.book.AwaitNext()
}
