package e2e

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/internal/admin"
	"kingbus/internal/mysql/binlog"
	"kingbus/test/kit/mysqltest"
)

// TestArchivedBinlog removes all finished binlog files from the node. A new replica gets them from the
// archive, and so do the commands, also after a restart.
func TestArchivedBinlog(t *testing.T) {
	declare(t)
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
	vault := t.TempDir()
	p := newProcess(t, dir, "n1", src, "--archive", "file://"+vault, "--archive-identity-file", identity,
		"--archive-lag", "100ms")
	p.start()
	execute(t, src, "CREATE DATABASE d; CREATE TABLE d.t (a INT PRIMARY KEY AUTO_INCREMENT, b LONGBLOB)")
	for range 4 {
		execute(t, src, "INSERT INTO d.t (b) VALUES (REPEAT('x', 3000000)), ('y'); FLUSH BINARY LOGS")
	}
	all, end := executedOf(t, src), endOf(t, src)
	st := p.await("the archive has everything", func(s admin.Status) bool {
		return s.Stream.End.String() == end && s.Archive != nil && s.Archive.BehindBytes == 0 &&
			s.Archive.Files >= len(s.Stream.Files)-1
	})
	first, last := st.Stream.Files[0].Name, st.Stream.End.File
	p.await("the node knows that the archive has the removed files", func(s admin.Status) bool {
		// The status counts a file a moment before retention lets it go.
		if out, err := p.run("binlog", "purge", "--to", last); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return len(s.Stream.Files) == 1 && s.Stream.Purged.IsEmpty()
	})
	replica := mysqltest.Start(t, mysqltest.Options{Name: "replica"})
	p.follow(t.Context(), replica, "SOURCE_AUTO_POSITION=1")
	awaitReplica(t, replica, all)
	execute(t, src, "INSERT INTO d.t (b) VALUES ('live')")
	awaitCaughtUp(t, replica, src)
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
	damageDescription(t, p, src, vault)
}

// damageDescription damages the description of the second file, and restarts the node. The node
// archives new files nevertheless. Its status and the commands name the object.
func damageDescription(t *testing.T, p *process, src *mysqltest.Instance, vault string) {
	const object = "binlog/0000000002-binlog.000002.g1.json"
	if err := os.Truncate(filepath.Join(vault, object), 100); err != nil {
		t.Fatal(err)
	}
	p.stop()
	p.start()
	before := p.await("the status names the object", func(s admin.Status) bool {
		return s.Archive != nil && strings.Contains(s.Archive.Error, object+" is damaged")
	})
	execute(t, src, "FLUSH BINARY LOGS")
	p.await("the archive has a new file", func(s admin.Status) bool {
		return s.Archive != nil && s.Archive.Files > before.Archive.Files
	})
	for _, command := range []string{"list", "verify"} {
		out, err := p.run("archive", command)
		if !strings.Contains(out, "DAMAGED: binlog.000002: the archive's object "+object) ||
			!strings.Contains(out, " files, ") || err == nil {
			t.Errorf("%s: %v: %s", command, err, out)
		}
	}
}
