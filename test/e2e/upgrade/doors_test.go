package upgrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/formats"
	"kingbus/internal/health"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/keytest"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/product"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// openSite is one node with a source without TLS, an archive without a key, and a port without networks.
type openSite struct {
	*testing.T
	dir, archive string
	hosts        *rig.Hosts
	db           *mysqltest.Instance
	node         *rig.Node
	book         *rig.Book
}

// TestOpenDefaults: 0.10.0 keeps the open defaults of an older cluster. The package refuses such a site until it has
// followed the advice. Without that, the site gets the refusals of a new one, as does a recovery from its archive.
func TestOpenDefaults(t *testing.T) {
	rig.Declare(t)
	need.Root(t)
	t.Parallel()
	s := newOpenSite(t)
	n, release := s.node, s.node.Release
	oldArchive := s.copyArchive()
	var refusal string
	wait.For(t, "the refusal of the package", rig.Paced(rig.CommandPause, func() (err error) {
		refusal, err = s.preinstall() // the node raises its format, and reports its defaults, after its start
		return wait.That(err != nil && strings.Contains(refusal, "unverified_link"), "got %v: %s", err, refusal)
	}))
	rig.Wants(t, refusal, "source-tls=pinned", "archive-identity-file", "primary-networks=NETWORKS")

	n.Env = []string{fmt.Sprint(formats.HoldEnv, "=", formats.Oldest)}
	s.restart("")
	s.awaitRefusals(n)
	s.restart(release)
	for _, setting := range []string{
		"source-tls=preferred", "archive-unencrypted=true", "primary-networks=0.0.0.0/0,::/0",
	} {
		rig.Wants(t, refusal, "kingbus config set "+setting+"\n")
		n.Insist("config", "set", setting)
	}
	wait.For(t, "the consent of the package", rig.Paced(rig.CommandPause, func() error {
		out, err := s.preinstall()
		return wait.That(err == nil, "%s", out)
	}))
	s.restart("")
	s.awaitWorking(n)

	s.followRefusals(s.prepareNode("new", "other", t.TempDir()))
	n.Stop() // the recovered node has the same server_uuid
	s.followRefusals(s.recoverFrom(oldArchive))
	n.Start()
	s.awaitWorking(n)
	s.closeDoors()
	s.book.Stop()
	s.book.Check(s.db, true)
}

func newOpenSite(t *testing.T) *openSite {
	s := &openSite{T: t, dir: rig.Dir(t), archive: t.TempDir(), hosts: rig.NewHosts(t, "db1", "n1", "app", "other")}
	host := s.hosts.All["db1"]
	s.db = rig.StartSource(t, s.dir, mysqltest.Options{
		Name: "db1", Flavour: mysqltest.MySQL84, Own: true, Through: host.Through(), Host: host.Address, Port: 3306,
		Dial: host.Dial, Args: []string{"--tls-version=", "--mysql-native-password=ON"},
	})
	rig.Execute(t, s.db, "ALTER USER repl IDENTIFIED WITH mysql_native_password BY '"+rig.Password+"'; "+
		"CREATE DATABASE d; CREATE TABLE d.t (id INT); "+
		"CREATE USER app IDENTIFIED WITH mysql_native_password BY 'app'; GRANT INSERT ON d.* TO app")
	s.node = s.prepareNode("n1", "n1", s.archive)
	s.node.BeginOld(formats.Oldest - 1)
	s.node.Release = rig.BuildRelease(t, previous)
	s.node.Start()
	s.awaitWorking(s.node)
	s.book = rig.NewBook(t)
	s.book.StartWriter(func(ctx context.Context) {
		for ctx.Err() == nil {
			if c, err := s.connect(ctx, "app", s.node); err == nil {
				_ = s.book.Insert(ctx, c, "app") // the book notes the result
				_ = c.Close()
			}
			rig.Pause(ctx, 50*time.Millisecond)
		}
	})
	s.book.AwaitNext()
	return s
}

// prepareNode returns a single node with the source of the site, and nothing but the defaults.
func (s *openSite) prepareNode(name, on, archive string) *rig.Node {
	host := s.hosts.All[on]
	n := &rig.Node{PrimaryListen: host.Address + ":3306"}
	n.Process = rig.NewProcess(s.T, s.dir, name, s.db, "--primary-listen", n.PrimaryListen,
		"--archive", "file://"+archive, "--archive-lag", "200ms")
	n.Host, n.Defaults = host, true
	return n
}

func (s *openSite) restart(release string) {
	s.node.Stop()
	s.node.Release = release
	s.node.Start()
}

// preinstall runs the script of the package. The installed kingbus is a script that prints the status of the node.
func (s *openSite) preinstall() (string, error) {
	const script = "packaging/preinstall.sh"
	product.Track(s.T, script)
	_, status, err := api.OpGetStatus.Text(s.Context(), s.node.API(), nil)
	prefix := s.TempDir()
	bin := filepath.Join(prefix, "bin")
	err = errors.Join(err, os.Mkdir(bin, 0o755), os.WriteFile(bin+"/kingbus.json", status, 0o644),
		os.WriteFile(bin+"/kingbus", []byte("#!/bin/sh\nexec cat \"$0.json\"\n"), 0o755),
		os.WriteFile(bin+"/getent", []byte("#!/bin/sh\n"), 0o755)) // so the script creates no account
	if err != nil {
		s.Fatal(err)
	}
	cmd := exec.CommandContext(s.Context(), "sh", filepath.Join(product.Root(s.T), script), "upgrade")
	cmd.Env = []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "KINGBUS_PREFIX=" + prefix}
	out, err := cmd.CombinedOutput()
	return string(out), err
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
	s.Helper()
	wait.For(s, "the port of "+n.Name, func() error {
		c, err := s.connect(s.Context(), from, n)
		if err == nil {
			_ = c.Close()
		}
		return wait.That(admits && err == nil || !admits && wire.IsCode(err, wire.ErHostNotPrivileged),
			"%s gets %v", from, err)
	})
}

// copyArchive returns a copy of the archive that has a whole file.
func (s *openSite) copyArchive() string {
	rig.Execute(s.T, s.db, "FLUSH BINARY LOGS")
	var dir string
	wait.For(s, "a copy of the archive", func() error {
		files, _ := filepath.Glob(s.archive + "/binlog/*.json")
		states, _ := filepath.Glob(s.archive + "/state/*.json")
		if len(files) == 0 || len(states) == 0 {
			return wait.That(false, "it has %v and %v", files, states)
		}
		dir = s.TempDir()
		return os.CopyFS(dir, os.DirFS(s.archive)) // the leader may replace an object meanwhile
	})
	return dir
}

// awaitRefusals waits until a node refuses its link, its archive and its applications.
func (s *openSite) awaitRefusals(n *rig.Node) api.Status {
	s.Helper()
	st := n.Await("the refusals", func(st api.Status) bool {
		return strings.Contains(st.Source.Error, "TLS") && st.Archive != nil &&
			strings.Contains(st.Archive.Error, "needs a key") && st.Port.Closed
	})
	rig.Wants(s.T, n.Insist("status"), "give the source a certificate", "needs a key", "primary-networks=NETWORKS")
	return st
}

// awaitWorking waits until the link, the archive and the port of a node work.
func (s *openSite) awaitWorking(n *rig.Node) {
	s.Helper()
	n.Await("the link and the archive", func(st api.Status) bool {
		return st.Source.Connected && st.Archive != nil && st.Archive.Error == "" && !st.Archive.Newest.IsZero()
	})
	s.awaitPort(n, "app", true)
}

// awaitClosedPort waits until the check has the finding port_closed, or no longer has it.
func (s *openSite) awaitClosedPort(n *rig.Node, want bool) (found health.Finding) {
	s.Helper()
	wait.For(s, "the findings of "+n.Name, rig.Paced(rig.CommandPause, func() error {
		report, err := api.OpCheck.Call(s.Context(), n.API())
		i := slices.IndexFunc(report.Warnings, func(f health.Finding) bool { return f.ID == "port_closed" })
		if i >= 0 {
			found = report.Warnings[i]
		}
		return cmp.Or(err, wait.That(i >= 0 == want, "got %+v", report.Warnings))
	}))
	return found
}

// followRefusals starts a node without settings. The node runs, and its advice opens each door.
func (s *openSite) followRefusals(n *rig.Node) {
	t := s.T
	archive := strings.TrimPrefix(n.Args[slices.Index(n.Args, "--archive")+1], "file://")
	stored := func() []string {
		files, _ := filepath.Glob(archive + "/binlog/*")
		parts, _ := filepath.Glob(archive + "/parts/*/*")
		return append(files, parts...)
	}
	before := stored()
	n.Start()
	defer n.Stop()
	st := s.awaitRefusals(n)
	rig.ReadAdvice(t, st.Source.NextStep).Choose("source-tls").Follow(n.Insisting(), nil)
	written := rig.ExecutedOf(t, s.db)
	n.Await("the binlog", func(st api.Status) bool { return st.Stream.Executed.ContainsSet(written) })
	s.awaitPort(n, "app", false)
	rig.AdviceOf(t, s.awaitClosedPort(n, true)).Fill("NETWORKS", "0.0.0.0/0,::/0").Follow(n.Insisting(), nil)
	s.awaitClosedPort(n, false)
	if after := stored(); !slices.Equal(before, after) {
		t.Errorf("the archive had %v, and has %v", before, after)
	}
	rig.ReadAdvice(t, st.Archive.Error).Choose("archive-unencrypted").Follow(n.Insisting(), nil)
	s.awaitWorking(n)
}

// recoverFrom returns a node that was recovered from a copy of the archive, and has not started yet.
func (s *openSite) recoverFrom(archive string) *rig.Node {
	n := s.prepareNode("recovered", "other", archive)
	if err := os.RemoveAll(n.Dir); err != nil {
		s.Fatal(err)
	}
	out, err := rig.Command(s.Context(), s.T, "recover", "--data-dir", n.Dir, "--from-archive", "file://"+archive,
		"--take-over-archive", "--yes-i-know-that-data-can-be-lost").CombinedOutput()
	if err != nil {
		s.Fatalf("%v: %s", err, out)
	}
	return n
}

// closeDoors takes the other way of the refusal. No setting may stop the site on that way.
func (s *openSite) closeDoors() {
	n := s.node
	s.refuseChange("would fail with the TLS mode pinned", "set", "source-tls=pinned")
	rig.Execute(s.T, s.db, "SET GLOBAL tls_version = 'TLSv1.3'; ALTER INSTANCE RELOAD TLS")
	s.refuseChange("needs a CA", "set", "source-tls=verify-ca")
	n.Insist("config", "set", "source-tls=pinned", "primary-networks="+s.hosts.All["app"].Address)
	n.Await("a pinned link", func(st api.Status) bool {
		return st.Source.Connected && st.Source.TLS != "" && st.Source.TLSMode == "pinned"
	})
	s.refuseChange("would admit nobody", "reset", "primary-networks")
	s.awaitPort(n, "other", false)

	key := keytest.Save(s.T, filepath.Join(s.dir, "archive.key"), keytest.New(s.T))
	n.Args = append(n.Args, "--archive-identity-file", key)
	s.restart("")
	n.Await("the encryption", func(st api.Status) bool { return st.Archive != nil && st.Archive.Encrypted })
	s.book.AwaitNext()
}

// refuseChange runs a command of `kingbus config` that would stop the site. The writer must go on.
func (s *openSite) refuseChange(why string, args ...string) {
	s.Helper()
	out, err := s.node.Run(append([]string{"config"}, args...)...)
	if err == nil {
		s.Fatalf("%v was accepted: %s", args, out)
	}
	rig.Wants(s.T, out, "nothing was changed", why)
	s.book.AwaitNext()
}
