package restore

import (
	"bufio"
	"crypto/sha256"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"

	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestRestoreFromArchive restores a server from an encrypted archive after its only node has died.
// The backup is in a whole file, and the moment is in the parts of the next one. The first attempt
// is interrupted. A later restore skips the mistake.
func TestRestoreFromArchive(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	dir, bucket, tmp := rig.Dir(t), t.TempDir(), t.TempDir()
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	keyFile := filepath.Join(dir, "archive.key")
	if err := os.WriteFile(keyFile, []byte(key.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	archive := []string{"--archive", "file://" + bucket, "--archive-identity-file", keyFile}
	src := rig.StartSource(t, dir, mysqltest.Options{Name: "db1"})
	n := rig.NewProcess(t, dir, "n1", src, append(archive, "--archive-lag", "200ms")...)
	n.Start()
	createRestorer(t, src)
	rig.Execute(t, src, "CREATE DATABASE d; CREATE TABLE d.t (a INT PRIMARY KEY, b INT); "+
		"CREATE TABLE d.kept (x INT PRIMARY KEY); INSERT INTO d.t VALUES (1, 1)")
	backup := backupOf(t, src)
	rig.Execute(t, src, "INSERT INTO d.kept VALUES (1); FLUSH BINARY LOGS; UPDATE d.t SET b = 2; "+
		"INSERT INTO d.kept VALUES (2)")
	want, before := dataOf(t, src), rig.ExecutedOf(t, src)
	rig.Execute(t, src, "DELETE FROM d.kept")
	deleted := rig.ExecutedOf(t, src).Subtract(before).Line()
	rig.Execute(t, src, "INSERT INTO d.kept VALUES (1)")
	all := rig.ExecutedOf(t, src)
	n.Await("the archive has everything", func(s api.Status) bool {
		return s.Stream.Executed.Equal(all) && s.Archive != nil && s.Archive.BehindBytes == 0 &&
			s.Archive.Files == len(s.Stream.Files)-1
	})
	n.Kill()
	objects := objectsIn(t, bucket)

	restored := mysqltest.Start(t, mysqltest.Options{Name: "restored", Args: []string{"--event-scheduler=ON"}})
	load(t, restored, backup, gtid.Set{}, false)
	restore := func(inst *mysqltest.Instance, args ...string) *exec.Cmd {
		args = append(args, "--server", inst.Addr(), "--user", "restorer", "--password-file", rig.PasswordFile(t, dir))
		cmd := rig.Command(t.Context(), t, append(append([]string{"restore"}, archive...), args...)...)
		cmd.Env = append(cmd.Env, "TMPDIR="+tmp)
		return cmd
	}
	mistake := "--before-gtid=" + deleted
	interruptReplay(t, restore(restored, mistake), restored)
	checkRestored(t, restored)
	if out, err := restore(restored, mistake, "--backup-gtids=server").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if got := dataOf(t, restored); got != want {
		t.Errorf("the data are %s, want %s", got, want)
	}
	checkRestored(t, restored)
	skipAfterConflict(t, restored, deleted, func(args ...string) *exec.Cmd { return restore(restored, args...) })
	out, _ := restore(src, "--to=latest", "--accept-archive-end").CombinedOutput() // the text shows the refusal
	rig.Wants(t, string(out), "it has the server_uuid of the source")
	if !maps.Equal(objects, objectsIn(t, bucket)) {
		t.Error("the archive has changed")
	}
	if left := objectsIn(t, tmp); len(left) > 1 {
		t.Errorf("temporary files are left: %v", left)
	}
}

// skipAfterConflict skips a DELETE, after which a row is inserted again. Only the server remembers
// the skipped transaction between the attempts.
func skipAfterConflict(t *testing.T, restored *mysqltest.Instance, deleted string, restore func(...string) *exec.Cmd) {
	t.Helper()
	says := func(succeeds bool, want string, args ...string) {
		t.Helper()
		out, err := restore(append(args, "--to=latest", "--accept-archive-end", "--backup-gtids=server")...).
			CombinedOutput()
		if (err == nil) != succeeds || !strings.Contains(string(out), want) {
			t.Fatalf("got %v, want %q: %s", err, want, out)
		}
	}
	says(false, "depend on a skipped one", "--skip-gtid="+deleted)
	says(false, "the unfinished restore has skipped "+deleted)
	rig.Execute(t, restored, "SET sql_log_bin = OFF; DELETE FROM d.kept WHERE x = 1")
	says(true, "--skipped "+deleted, "--skip-gtid="+deleted)
	got, err := restored.QueryValue(
		t.Context(),
		"SELECT CONCAT(GROUP_CONCAT(x ORDER BY x), @@GLOBAL.init_replica, ' ', "+
			"(SELECT COUNT(*) FROM performance_schema.persisted_variables)) FROM d.kept",
	)
	if err != nil || got != "1,2 0" {
		t.Errorf("the rows, init_replica and the number of persisted variables are %q: %v", got, err)
	}
}

// interruptReplay runs a restore, and interrupts it while a row lock stops the replay.
func interruptReplay(t *testing.T, cmd *exec.Cmd, restored *mysqltest.Instance) {
	t.Helper()
	lock, err := restored.Session(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := lock.Exec(t.Context(), "BEGIN; SELECT * FROM d.t FOR SHARE"); err != nil {
		t.Fatal(err)
	}
	stderr, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	for lines := bufio.NewScanner(stderr); lines.Scan() && err == nil; {
		out.WriteString(lines.Text() + "\n")
		switch {
		case strings.HasPrefix(lines.Text(), "replaying"):
			err = cmd.Process.Signal(os.Interrupt)
		case strings.HasPrefix(lines.Text(), "detaching"):
			err = lock.Close()
		}
	}
	if err != nil || cmd.Wait() == nil {
		t.Fatalf("the restore was not interrupted: %v\n%s", err, out.String())
	}
	rig.Wants(t, out.String(), "is not restored completely", "--backup-gtids server")
}

// objectsIn returns the checksums of the files in a directory, and zero for each directory.
func objectsIn(t *testing.T, dir string) map[string][sha256.Size]byte {
	t.Helper()
	objects := map[string][sha256.Size]byte{}
	err := filepath.WalkDir(dir, func(name string, e fs.DirEntry, err error) error {
		objects[name] = [sha256.Size]byte{}
		if err != nil || e.IsDir() {
			return err
		}
		data, err := os.ReadFile(name)
		objects[name] = sha256.Sum256(data)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return objects
}
