package e2e

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"kingbus/internal/admin"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/testkit/mysqltest"
)

// TestArchivedBinlog removes all finished binlog files from the node. A new replica gets them from the
// archive, and so do the commands, also after a restart.
func TestArchivedBinlog(t *testing.T) {
	t.Parallel()
	dir := evidence(t)
	src := startSource(t, dir, mysqltest.Options{Name: "source"})
	key, err := exec.CommandContext(t.Context(), program(t), "archive", "key").Output()
	if err != nil {
		t.Fatal(err)
	}
	identity := filepath.Join(dir, "archive.key")
	if err := os.WriteFile(identity, key, 0o600); err != nil {
		t.Fatal(err)
	}
	p := newProcess(t, dir, "n1", src, "--archive", "file://"+t.TempDir(), "--archive-identity-file", identity,
		"--archive-lag", "100ms")
	p.start()
	execute(t, src, "CREATE DATABASE d; CREATE TABLE d.t (a INT PRIMARY KEY AUTO_INCREMENT, b LONGBLOB)")
	for range 4 {
		execute(t, src, "INSERT INTO d.t (b) VALUES (REPEAT('x', 3000000)), ('y'); FLUSH BINARY LOGS")
	}
	all := executedOf(t, src)
	st := p.await("the archive has everything", func(s admin.Status) bool {
		return s.Stream.Executed.Equal(all) && s.Archive != nil && s.Archive.BehindBytes == 0 &&
			s.Archive.Files >= len(s.Stream.Files)-1
	})
	first, last := st.Stream.Files[0].Name, st.Stream.End.File
	if out, err := p.run("binlog", "purge", "--to", last); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	p.await("the node knows that the archive has the removed files", func(s admin.Status) bool {
		return len(s.Stream.Files) == 1 && s.Stream.Purged.IsEmpty()
	})
	replica := mysqltest.Start(t, mysqltest.Options{Name: "replica"})
	p.follow(t.Context(), replica, "SOURCE_AUTO_POSITION=1")
	awaitReplica(t, replica, all)
	execute(t, src, "INSERT INTO d.t (b) VALUES ('live')")
	awaitReplica(t, replica, executedOf(t, src))
	sameTables(t, src, replica)

	p.stop()
	if _, err := os.Stat(filepath.Join(p.dir, "cache")); !os.IsNotExist(err) {
		t.Errorf("the cache is still there: %v", err)
	}
	p.start()
	p.await("the node knows the archive again", func(s admin.Status) bool { return s.Stream.Purged.IsEmpty() })
	var list admin.Binlogs
	out, err := p.run("binlog", "list", "--json")
	if err == nil {
		err = json.Unmarshal([]byte(out), &list)
	}
	if err != nil || len(list.Files) != len(st.Stream.Files) || !list.Files[0].Archived || list.Files[0].Name != first {
		t.Errorf("%v: %s", err, out)
	}
	copied := filepath.Join(dir, "copy")
	if out, err := p.run("export", "--file", first, "--out", copied); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	got, err := os.ReadFile(copied)
	if err != nil {
		t.Fatal(err)
	}
	want, err := os.ReadFile(filepath.Join(src.DataDir, first))
	if err != nil {
		t.Fatal(err)
	}
	if want[binlog.MagicSize+17] &^= binlog.FlagInUse; !bytes.Equal(got, want) {
		t.Errorf("%s has %d bytes, and that of the source %d, or other ones", first, len(got), len(want))
	}
	if out, err := p.run("binlog", "find", "--position", first+":4"); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
