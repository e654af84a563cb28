package upgrade

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/formats"
	"kingbus/internal/raftlog/datakey"
	"kingbus/internal/raftlog/folder"
	"kingbus/internal/raftlog/vfs"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// oldSite is a cluster that has begun with the data format of 0.9.0.
type oldSite struct {
	*rig.Cluster
	stopOld     map[string]func() // ends a member that supports only that format
	stopWriting func() int
}

func newOldSite(t *testing.T) oldSite {
	rig.Declare(t)
	t.Parallel()
	dir := rig.Dir(t)
	src := rig.StartSource(t, dir, mysqltest.Options{Name: "source"})
	rig.Execute(t, src, "CREATE DATABASE d; CREATE TABLE d.t (a INT AUTO_INCREMENT PRIMARY KEY, b BLOB)")
	c, stop := rig.NewOldCluster(t, dir, src, formats.Oldest-1)
	return oldSite{Cluster: c, stopOld: stop}
}

// commits waits until a node has a new transaction, which a majority must have stored.
func (s oldSite) commits(name string) {
	s.T.Helper()
	rig.Execute(s.T, s.Source, "INSERT INTO d.t (b) VALUES ('')")
	want := rig.ExecutedOf(s.T, s.Source)
	s.Nodes[name].Await("a new commit", func(st api.Status) bool { return st.Stream.Executed.ContainsSet(want) })
}

// startWaiting gives a stopped node this release, and returns when it says why it does not serve.
func (s oldSite) startWaiting(name, reason string) {
	n := s.Nodes[name]
	n.Release = ""
	n.StartUntil("waiting for a newer data format")
	n.Await("the reason", func(st api.Status) bool {
		return !st.Ready && strings.Contains(strings.Join(st.Reasons, "\n"), reason)
	})
}

// finish waits until all nodes serve in the newest format, and compares their binlog with the source's.
func (s oldSite) finish() {
	for _, n := range s.Nodes {
		n.Await("the new format", func(st api.Status) bool { return st.Ready && st.Cluster.Format == formats.Newest })
	}
	s.commits("n1")
	s.T.Logf("%d transactions were written meanwhile", s.stopWriting())
	s.AwaitExecuted(rig.ExecutedOf(s.T, s.Source))
	rig.SameFiles(s.T, s.Cluster)
}

// TestBesideTooOld: beside members that cannot reach the floor, this release stops with advice, and leaves its
// directory as it was. Then all nodes are upgraded at once, one of them late.
func TestBesideTooOld(t *testing.T) {
	s := newOldSite(t)
	n := s.Nodes["n1"]
	s.stopOld["n1"]()
	before := checksums(t, n.Dir)
	n.Start()
	var exit *exec.ExitError
	if err := n.AwaitEnd(); !errors.As(err, &exit) || exit.ExitCode() != 6 {
		t.Fatalf("n1 has ended with %v", err)
	}
	log, err := os.ReadFile(n.Log)
	if err != nil {
		t.Fatal(err)
	}
	rig.Wants(t, string(log), "install 0.10.0 on this node", "stop all nodes")
	after := checksums(t, n.Dir)
	for file, sum := range before { // a first start adds keys
		if after[file] != sum {
			t.Errorf("%s has changed from %s to %s", file, sum, after[file])
		}
	}
	for _, stop := range s.stopOld {
		stop()
	}
	s.startWaiting("n1", "once a majority of the nodes is up")
	s.Nodes["n2"].Start()
	s.AwaitOnLeader("the link", func(st api.Status) bool { return st.Source.Connected })
	s.stopWriting = writeSteadily(t, s.Source)
	s.commits("n1")
	s.Nodes["n3"].Start()
	s.finish()
}

// checksums returns the SHA-256 of each file in a directory. Each start writes the hard state again, with the next
// sequence number, so its content stands for that file.
func checksums(t *testing.T, dir string) map[string]string {
	t.Helper()
	sums := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		sums[path] = fmt.Sprintf("%x", sha256.Sum256(b))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	found, err := folder.Inspect(vfs.OS{}, dir, datakey.Identities{})
	if err != nil {
		t.Fatal(err)
	}
	sums[filepath.Join(dir, "hardstate")] = fmt.Sprint(found.HardState)
	return sums
}

// TestHeldAtEleven: a cluster of 0.10.0 that is held at format 11 commits while two of its nodes get this release.
// The package would have refused. `kingbus upgrade finish` lets the new nodes serve, without a restart.
func TestHeldAtEleven(t *testing.T) {
	s := newOldSite(t)
	release := rig.BuildRelease(t, previous)
	for _, stop := range s.stopOld {
		stop()
	}
	for _, n := range s.Nodes {
		n.Release, n.Env = release, []string{formats.HoldEnv + "=11"}
		n.Start()
	}
	s.AwaitReady("the start of 0.10.0")
	s.stopWriting = writeSteadily(t, s.Source)
	old := s.Nodes["n1"]
	for _, name := range []string{"n3", "n2"} {
		old.Insist("node", "transfer", name)
		s.Nodes[name].Stop()
		s.startWaiting(name, "run `kingbus upgrade finish`")
		s.commits(name)
	}
	waiting := s.Nodes["n3"]
	rig.Wants(t, waiting.Insist("status", "--all"), "HELD at data format 11")
	if out, err := waiting.Run("config", "set", "retain-age=14d"); err == nil || !strings.Contains(out, "waits") {
		t.Errorf("a change at a node that waits: %v\n%s", err, out)
	}
	old.Kill()
	waiting.Await("a leader in its place", func(st api.Status) bool {
		return st.Cluster.Leader != "" && st.Cluster.Leader != "n1"
	})
	old.Start()
	s.commits("n3")

	wait.For(t, "the end of the hold", rig.Paced(rig.CommandPause, func() error {
		out, err := waiting.Run("upgrade", "finish") // the leader may not have heard of all nodes yet
		return wait.That(err == nil, "%s", out)
	}))
	s.AwaitReady("the end of the hold")
	old.Stop()
	s.commits("n3")
	old.Release = ""
	old.Start()
	s.finish()
}
