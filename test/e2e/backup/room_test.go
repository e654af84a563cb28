package backup

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/internal/raftlog/vfs"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestRoom: a backup and a test leave disk space to others, before they begin and while they run.
func TestRoom(t *testing.T) {
	rig.Declare(t)
	need.Root(t)
	t.Parallel()
	archive := rig.NewDisk(t, filepath.Join(t.TempDir(), "archive"))
	s := newSite(t, mysqltest.MariaDB118, "file://"+archive.Dir)
	disk := rig.NewDisk(t, filepath.Join(s.work, "disk"))
	s.work = disk.Dir
	s.must(os.Chmod(s.work, 0o777))
	temp := rig.NewDisk(t, filepath.Join(filepath.Dir(s.work), "tmp"))
	s.must(os.Chmod(temp.Dir, 0o777))
	temp.Leave(4 << 20) // a full temporary directory is no obstacle if --work-dir has room
	s.env = append(s.env, "TMPDIR="+temp.Dir)
	s.create(s.source)
	s.env = s.env[:len(s.env)-1]
	create := append([]string{"backup", "create", "--from", s.source.Addr()}, s.login...)
	both := [][]string{create, {"backup", "test"}}
	s.env = append(s.env, "KINGBUS_DISK_RESERVE=2GiB")
	for _, args := range both {
		rig.Wants(t, s.run(1, nil, args...), "stay free for servers and nodes")
	}
	out, _ := s.node.Run("check", "--all") // one server reaches no goal of a failover
	if same, _ := vfs.SameFileSystem(
		s.node.Dir,
		s.source.DataDir,
	); same != strings.Contains(
		out,
		"[shared_file_system]",
	) {
		t.Errorf("the file system is shared: %v; got %s", same, out)
	}

	s.env = append(s.env, "KINGBUS_DISK_RESERVE=256MiB")
	s.query(s.source, "SET sql_log_bin = 0; CREATE TABLE d.noise SELECT RANDOM_BYTES(1000) AS b FROM d.seq_1_to_60000")
	free := archive.Leave(300 << 20)
	rig.Wants(t, s.run(1, nil, append(create, "--upload-bandwidth=10MB")...), "--resume", archive.Dir+" is nearly full")
	if details, _ := filepath.Glob(archive.Dir + "/backups/*/details*"); len(details) != 1 {
		t.Errorf("want only the first backup: %v", details)
	}
	free()

	s.hangOnCopies()
	for _, args := range both {
		var text bytes.Buffer
		cmd := s.command(args...)
		cmd.Stderr = &text
		s.must(cmd.Start())
		wait.For(t, "the scratch server", func() error {
			found, _ := filepath.Glob(s.work + "/kingbus-scratch-*/data/hangs")
			return wait.That(len(found) > 0, "none")
		})
		free := disk.Leave(300 << 20)
		err := cmd.Wait()
		if cmd.ProcessState.ExitCode() != 1 {
			t.Fatalf("got %v: %s", err, &text)
		}
		rig.Wants(t, text.String(), disk.Dir+" is nearly full")
		if left, _ := filepath.Glob(disk.Dir + "/kingbus-*"); len(left) > 0 {
			t.Errorf("%v are left", left)
		}
		free()
	}
	if results, _ := filepath.Glob(archive.Dir + "/backups/*/test-*"); len(results) > 0 {
		t.Errorf("a full disk says nothing about a backup: %v", results)
	}
}

// hangOnCopies makes each scratch server create the file "hangs" in its copy, and wait.
func (s *site) hangOnCopies() {
	const script = `#!/bin/sh
for arg; do case $arg in --datadir=*/data) : >"${arg#*=}/hangs"; exec sleep 3600; esac; done
exec '%s' "$@"
`
	tool, err := scratch.Program{Path: s.mysqld}.Tool("mariadb-backup")
	s.must(err)
	s.must(child.WriteScript(s.work+"/mariadb-backup", fmt.Sprintf("#!/bin/sh\nexec '%s' \"$@\"\n", tool), 0o755))
	s.must(child.WriteScript(s.work+"/mariadbd", fmt.Sprintf(script, s.mysqld), 0o755))
	s.mysqld = s.work + "/mariadbd"
}
