package upgrade

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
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

// oldSite is a cluster that has begun with 0.8.0. Its source gets writes all the time.
type oldSite struct {
	*rig.Cluster
	stopWriting func() int
}

func newOldSite(t *testing.T) oldSite {
	rig.Declare(t)
	t.Parallel()
	release, dir := rig.BuildRelease(t, tooOld), rig.Dir(t)
	src := rig.StartSource(t, dir, mysqltest.Options{Name: "source"})
	c := rig.NewClusterOf(t, release, dir, src, 3)
	rig.Execute(t, src, "CREATE DATABASE d; CREATE TABLE d.t (a INT AUTO_INCREMENT PRIMARY KEY, b BLOB)")
	return oldSite{c, writeSteadily(t, src)}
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

// TestBesideTooOld: each node of a cluster of 0.8.0 gets this release in turn. It stops with advice, and leaves its
// directory as it was, while the others commit. Then all nodes are upgraded at once, one of them late.
func TestBesideTooOld(t *testing.T) {
	s := newOldSite(t)
	for i, name := range s.Names {
		s.commits(name)
		n := s.Nodes[name]
		n.Stop()
		before, old := checksums(t, n.Dir), n.Release
		n.Release = ""
		n.Start()
		var exit *exec.ExitError
		if err := n.AwaitEnd(); !errors.As(err, &exit) || exit.ExitCode() != 6 {
			t.Fatalf("%s has ended with %v", name, err)
		}
		log, err := os.ReadFile(n.Log)
		if err != nil {
			t.Fatal(err)
		}
		rig.Wants(t, string(log), "install 0.9.0 on this node", "stop all nodes")
		if after := checksums(t, n.Dir); !maps.Equal(before, after) {
			t.Errorf("the directory of %s has changed from\n%v\nto\n%v", name, before, after)
		}
		s.commits(s.Names[(i+1)%3])
		n.Release = old
		n.Start()
		s.AwaitReady(name + " has its old release again")
	}
	for _, n := range s.Nodes {
		n.Stop()
		n.Release = ""
	}
	s.startWaiting("n1", "once a majority of the nodes is up")
	s.Nodes["n2"].Start()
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

// TestHeldAtTen: a cluster of 0.9.0 that is held at format 10 commits while two of its nodes get this release. The
// package would have refused. `kingbus upgrade finish` lets the new nodes serve, without a restart.
func TestHeldAtTen(t *testing.T) {
	s := newOldSite(t)
	release := rig.BuildRelease(t, previous)
	for _, name := range s.Names {
		n := s.Nodes[name]
		n.Stop()
		n.Release, n.Env = release, []string{formats.HoldEnv + "=10"}
		n.Start()
		s.AwaitReady(name + " has 0.9.0")
	}
	old := s.Nodes["n1"]
	for _, name := range []string{"n3", "n2"} {
		old.Insist("node", "transfer", name)
		s.Nodes[name].Stop()
		s.startWaiting(name, "run `kingbus upgrade finish`")
		s.commits(name)
	}
	waiting := s.Nodes["n3"]
	rig.Wants(t, waiting.Insist("status", "--all"), "HELD at data format 10")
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
