package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/internal/admin"
	"kingbus/test/kit/mysqltest"
)

// TestRecoverFromArchive loses the only node. A new one begins with the archive, which has the binlog
// and the settings. It gets the last transactions from the source, and a replica continues with it.
func TestRecoverFromArchive(t *testing.T) {
	declare(t)
	t.Parallel()
	ctx := t.Context()
	dir := evidence(t)
	src := startSource(t, dir, mysqltest.Options{Name: "source"})
	key, err := exec.CommandContext(ctx, program(t), "archive", "key").Output()
	if err != nil {
		t.Fatal(err)
	}
	url, identity := "file://"+t.TempDir(), filepath.Join(dir, "archive.key")
	if err := os.WriteFile(identity, key, 0o600); err != nil {
		t.Fatal(err)
	}
	p := newProcess(t, dir, "n1", src, "--archive", url, "--archive-identity-file", identity, "--archive-lag", "100ms")
	p.start()
	execute(t, src, "CREATE DATABASE d; CREATE TABLE d.t (a INT PRIMARY KEY AUTO_INCREMENT); "+
		"INSERT INTO d.t VALUES (); FLUSH BINARY LOGS; INSERT INTO d.t VALUES ()")
	was := p.await("it is ready", func(s admin.Status) bool { return s.Ready && s.Node.ServerUUID != "" })
	if out, err := p.run("user", "add", "other", "--password-file", passwordFile(t, dir)); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	replica := mysqltest.Start(t, mysqltest.Options{Name: "replica"})
	follow := func(rep *mysqltest.Instance) {
		t.Helper()
		execute(t, rep, fmt.Sprintf("CHANGE REPLICATION SOURCE TO SOURCE_HOST='127.0.0.1', SOURCE_PORT=%d, "+
			"SOURCE_USER='other', SOURCE_PASSWORD='%s', SOURCE_SSL=1, SOURCE_AUTO_POSITION=1, SOURCE_CONNECT_RETRY=1, "+
			"SOURCE_RETRY_COUNT=100000; START REPLICA", p.mysqlPort, password))
	}
	follow(replica)
	awaitCaughtUp(t, replica, src)
	all := executedOf(t, src)
	p.await("the archive has everything", func(s admin.Status) bool {
		return s.Stream.Executed.Equal(all) && s.Archive != nil && s.Archive.Files > 0 && s.Archive.BehindBytes == 0 &&
			s.Archive.Settings == "archived"
	})
	p.kill()
	if err := os.RemoveAll(p.dir); err != nil {
		t.Fatal(err)
	}
	execute(t, src, "INSERT INTO d.t VALUES ()")

	begin := func(more ...string) (string, error) {
		args := append([]string{
			"recover", "--data-dir", p.dir, "--from-archive", url, "--archive-identity-file", identity,
		}, more...)
		out, err := exec.CommandContext(ctx, program(t), args...).CombinedOutput()
		return string(out), err
	}
	if out, err := begin(); err == nil || !strings.Contains(out, "nothing was changed") {
		t.Fatalf("without confirmation: %v\n%s", err, out)
	}
	out, err := begin("--yes-i-know-that-data-can-be-lost")
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	t.Log(out)
	p.start()
	p.await("it follows the source again", func(s admin.Status) bool {
		return s.Ready && s.Source.Connected && s.Node.ServerUUID == was.Node.ServerUUID &&
			s.Cluster.ID != was.Cluster.ID
	})
	execute(t, src, "FLUSH BINARY LOGS; INSERT INTO d.t VALUES ()")
	awaitCaughtUp(t, replica, src)
	sameTables(t, src, replica)
	fresh := mysqltest.Start(t, mysqltest.Options{Name: "fresh"})
	follow(fresh)
	awaitCaughtUp(t, fresh, src)
	sameTables(t, src, fresh)
	p.await("the new cluster archives its binlog", func(s admin.Status) bool {
		return s.Archive != nil && s.Archive.Error == "" && s.Archive.BehindBytes == 0 && s.Archive.MissingFiles == 0 &&
			s.Archive.Files > 1
	})
	if out, err := p.run("archive", "verify"); err != nil {
		t.Errorf("the archive: %v\n%s", err, out)
	}
}
