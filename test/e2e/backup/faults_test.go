package backup

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"kingbus/internal/recovery/backup/restorer"
	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

var faultFlavours = flag.String("fault-flavours", "mariadb-11.8", "servers of TestFaults")

// TestFaults has a write without the binlog, obstacles, signals and corrupt objects.
func TestFaults(t *testing.T) {
	rig.Declare(t)
	long := need.More(t, false, true)
	t.Parallel()
	for flavour := range strings.SplitSeq(*faultFlavours, ",") {
		t.Run(flavour, func(t *testing.T) {
			dir := t.TempDir()
			s := newSite(t, mysqltest.Flavour(flavour), "file://"+dir)
			rig.Wants(t, s.refused(), "the archive has no backup")
			s.query(s.source, "CREATE TABLE d.memory (n INT) ENGINE = MEMORY; INSERT INTO d.memory VALUES (1)")
			s.query(s.source, "SET GLOBAL div_precision_increment = 7 /*M! , GLOBAL old_mode = '' */")
			first := s.resumed(dir)
			s.test(first)
			s.query(s.source, "SET binlog_format = STATEMENT; CREATE TABLE d.computed (t TEXT); "+
				"INSERT INTO d.computed VALUES (CONCAT(1 / 3, CHARSET(CONVERT('' USING utf8))))")
			s.query(s.source, "UPDATE d.memory SET n = 2; FLUSH BINARY LOGS; INSERT INTO d.ledger VALUES (1); "+
				"SET sql_log_bin = 0; UPDATE d.quiet SET f = 1.2345679e0 + 2e-7; CREATE TABLE d.unlogged (n INT)")
			second := s.create(s.source)
			s.node.Stop()
			s.source.Kill()

			s.findsDifferences()
			s.findsObstacles(second)
			if long {
				s.interrupt(syscall.SIGINT)
			}
			s.interrupt(syscall.SIGKILL)

			s.corrupt(filepath.Join(dir, "backups", second, "*.tar.zst.age"))
			o := s.restore(first, "--to", "latest", "--accept-archive-end", "--despite", "backup")
			rig.Wants(t, strings.Join(o.Plan.Warnings, "\n"), second+" cannot be used", "FAILED: tables differ")
			s.checkOwner()
			rig.AwaitValue(t, s.startRestored("restored", o), "SELECT COUNT(*) FROM d.ledger", "1")

			s.corrupt(filepath.Join(dir, "backups", first, "*.tar.zst.age"))
			rig.Wants(t, s.refused("--despite=backup"), "no backup leads to this moment", second, first)
			rig.Wants(t, s.run(4, nil, "backup", "test"), "corrupt")
			if results, _ := filepath.Glob(dir + "/backups/*/test-*"); len(results) != 3 {
				t.Errorf("want one result that has passed, and two failures: %v", results)
			}
		})
	}
}

// resumed makes a backup whose first upload fails, after one that is refused.
func (s *site) resumed(archive string) string {
	s.run(1, nil, "backup", "create", "--from", s.source.Addr(), "--user", "nobody", "--password-file", s.login[3])
	list, err := rig.Command(s.Context(), s.T, append([]string{"backup", "list"}, s.archive...)...).Output()
	failed := "a backup of " + s.source.Addr() + " failed at"
	if err != nil || bytes.Contains(list, []byte("unfinished")) || !bytes.Contains(list, []byte(failed)) {
		s.Fatalf("after a refused backup: %v: %s", err, list)
	}
	s.must(os.RemoveAll(archive + "/backups"))

	var text bytes.Buffer
	cmd := s.command(append([]string{"backup", "create", "--from", s.source.Addr()}, s.login...)...)
	cmd.Stderr = &text
	s.must(cmd.Start())
	wait.For(s, "the hold", func() error {
		holds, _ := filepath.Glob(archive + "/backups/*/hold-*")
		if len(holds) == 0 {
			return fs.ErrNotExist
		}
		return os.Mkdir(filepath.Join(filepath.Dir(holds[0]), "000001.tar.zst.age"), 0o700)
	})
	if cmd.Wait() == nil {
		s.Fatal("the upload has succeeded")
	}
	rig.Wants(s.T, text.String(), "stays in "+s.work+"/kingbus-upload-", "--resume")
	if records, _ := filepath.Glob(archive + "/backups/failed/*"); len(records) != 1 {
		s.Errorf("the failed upload has left the records %v", records)
	}
	var made struct{ ID string }
	s.run(0, &made, "backup", "create", "--resume")
	if left, _ := filepath.Glob(s.work + "/kingbus-*"); len(left) > 0 {
		s.Fatalf("%v are left", left)
	}
	return made.ID
}

// refused runs a restore that must fail.
func (s *site) refused(flags ...string) string {
	s.Helper()
	args := []string{"restore", "--into", s.target(), "--to", "latest", "--accept-archive-end"}
	return s.run(1, nil, append(args, flags...)...)
}

func (s *site) findsDifferences() {
	var got restorer.Tested
	rig.Wants(s.T, s.run(4, &got, "backup", "test"), "`d`.`quiet`")
	want := []restorer.Difference{
		{Table: "`d`.`quiet`", How: "different rows"}, {Table: "`d`.`unlogged`", How: "missing after the restore"},
	}
	if !slices.Equal(got.Differences, want) {
		s.Fatalf("got %v, want %v", got.Differences, want)
	}
	if !slices.Equal(got.Different, []string{"d.quiet", "d.unlogged"}) {
		s.Errorf("the stored result names %q", got.Different)
	}
}

// findsObstacles checks that a dry run, a wrong version and a missing key leave no directory.
func (s *site) findsObstacles(newest string) {
	s.refusedFor("backup", "--to", "latest", "--accept-archive-end") // the test has failed
	s.restore(newest, "--to", "latest", "--accept-archive-end", "--dry-run", "--despite=backup")
	mysqld, archive := s.mysqld, s.archive
	s.mysqld = filepath.Join(s.work, "other")
	s.must(child.WriteScript(s.mysqld, "#!/bin/sh\necho mysqld Ver 8.1.0\n", 0o755))
	rig.Wants(s.T, s.refused(), "MySQL 8.1.0")
	rig.Wants(s.T, s.run(1, nil, "backup", "test"), "could not test", "MySQL 8.1.0")
	s.mysqld, s.archive = mysqld, archive[:2]
	rig.Wants(s.T, s.refused(), "--archive-identity-file")
	s.archive = archive
	if _, err := os.Stat(s.target()); !errors.Is(err, fs.ErrNotExist) {
		s.Fatalf("the target exists: %v", err)
	}
}

// interrupt sends a signal to a restore whose server runs. No server may stay, and none may start on the target.
func (s *site) interrupt(signal syscall.Signal) {
	cmd := s.command("restore", "--into", s.target(), "--to", "latest", "--accept-archive-end", "--despite=backup")
	s.must(cmd.Start())
	wait.For(s, "the scratch server", func() error { return wait.That(s.serverRuns(), "none") })
	s.must(cmd.Process.Signal(signal))
	if cmd.Wait() == nil {
		s.Fatal("the restore has succeeded")
	}
	wait.For(s, "the end of the scratch server", func() error { return wait.That(!s.serverRuns(), "it runs") })
	wait.For(s, "the removal of the decrypted files", func() error {
		left, _ := filepath.Glob(s.target() + "/kingbus-scratch-*")
		return wait.That(len(left) == 0, "%v is left", left)
	})
	db, err := mysqltest.Launch(s.Context(), mysqltest.Options{
		Flavour: s.flavour, Copy: &mysqltest.Instance{DataDir: s.target(), ServerID: 9},
	})
	if err == nil {
		s.Fatal("a server has started on the unfinished restore", db.Close())
	}
	rig.Wants(s.T, err.Error(), "ibdata1")
}

// serverRuns reports whether a process has its data directory in the target.
func (s *site) serverRuns() bool {
	all, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	return slices.ContainsFunc(all, func(file string) bool {
		line, _ := os.ReadFile(file)
		return bytes.Contains(line, []byte("--datadir="+s.target()))
	})
}

func (s *site) corrupt(pattern string) {
	files, _ := filepath.Glob(pattern)
	if len(files) == 0 {
		s.Fatal("no file matches", pattern)
	}
	data, err := os.ReadFile(files[0])
	s.must(err)
	data[len(data)/2] ^= 1
	s.must(os.WriteFile(files[0], data, 0o600))
}

// checkOwner checks that nothing in the target belongs to root, or to the scratch server's run.
func (s *site) checkOwner() {
	s.must(filepath.Walk(s.target(), func(path string, info fs.FileInfo, err error) error {
		if err == nil && (info.Sys().(*syscall.Stat_t).Uid == 0 || strings.Contains(info.Name(), "scratch")) {
			return fmt.Errorf("%s belongs to root, or is a leftover", path)
		}
		return err
	}))
}
