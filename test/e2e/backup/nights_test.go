package backup

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/recovery/backup/restorer"
	"kingbus/internal/storage/archive/backups"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestNights has two timers, a busy log table, two backups between tests, and a statement without a replay.
func TestNights(t *testing.T) {
	rig.Declare(t)
	long := need.More(t, false, true)
	t.Parallel()
	for flavour := range strings.SplitSeq(*faultFlavours, ",") {
		t.Run(flavour, func(t *testing.T) {
			dir := t.TempDir()
			s := newSite(t, mysqltest.Flavour(flavour), "file://"+dir)
			stop := s.logQueries()
			first := s.create(s.source, "--once-within", "1h")
			stop()
			claims, _ := filepath.Glob(dir + "/backups/*/claim-*")
			s.must(os.Rename(claims[0], claims[0]+"-of-another-machine"))
			if got := s.create(s.source, "--once-within", "1h"); got != first {
				t.Fatalf("the second timer has made the backup %s", got)
			}

			s.query(s.source, "INSERT INTO d.ledger VALUES (1); SET sql_log_bin = 0; INSERT INTO d.ledger VALUES (2)")
			twin := s.create(s.source)
			s.query(s.source, "INSERT INTO d.ledger VALUES (3)")
			s.create(s.source)
			rig.Wants(t, s.run(4, nil, "backup", "test"), first, "`d`.`ledger`: different rows")
			if marks, _ := filepath.Glob(dir + "/backups/*/tried-*"); len(marks) != 1 {
				t.Errorf("the test has left the marks %v", marks)
			}
			var got restorer.Tested
			s.run(0, &got, "backup", "test", "--from-backup", twin)
			if len(got.Unproven) != 1 || got.Proven == (backups.Range{}) || !got.Unproven[0].To.Equal(got.Proven.From) {
				t.Errorf("got %+v", got)
			}
			s.importTablespace()
			s.laterNights(got.Backup, long)
		})
	}
}

// logQueries makes a MariaDB write into a MyISAM log table.
func (s *site) logQueries() (stop func()) {
	if s.flavour.MariaDB() {
		s.query(s.source, "SET sql_log_bin = 0; ALTER TABLE mysql.general_log ENGINE = MyISAM")
	}
	s.query(s.source, "SET GLOBAL log_output = 'TABLE', GLOBAL general_log = ON")
	session, err := s.source.Session(s.Context())
	s.must(err)
	ctx, cancel := context.WithCancel(s.Context())
	var client sync.WaitGroup
	client.Go(func() {
		for session.Exec(s.Context(), "DO 1") == nil && notify.Pause(ctx, 5*time.Millisecond) {
		}
	})
	return func() {
		cancel()
		client.Wait()
		s.must(session.Close())
		s.query(s.source, "SET GLOBAL general_log = OFF")
	}
}

// importTablespace checks that the restorable range ends where a replay does.
func (s *site) importTablespace() {
	s.query(s.source, `USE d; CREATE TABLE original (n INT PRIMARY KEY); CREATE TABLE imported LIKE original;
		ALTER TABLE imported DISCARD TABLESPACE; FLUSH TABLES original FOR EXPORT; UNLOCK TABLES`)
	pages, err := os.ReadFile(filepath.Join(s.source.DataDir, "d/original.ibd"))
	s.must(err)
	s.must(os.WriteFile(filepath.Join(s.source.DataDir, "d/imported.ibd"), pages, 0o644))
	s.query(s.source, "ALTER TABLE d.imported IMPORT TABLESPACE")
	s.awaitArchive()
	rig.Wants(s.T, s.refused(), "needs a file that is in no binlog", "--before-gtid")
	wait.For(s, "the end of the range", rig.Paced(rig.CommandPause, func() error {
		check, _ := s.node.Run("check", "--all", "--goal", "recovery")
		list, _ := rig.Command(s.Context(), s.T, append([]string{"backup", "list"}, s.archive...)...).Output()
		return wait.That(strings.Contains(check, "TABLESPACE") && strings.Contains(string(list), "TABLESPACE"),
			"got %s%s", check, list)
	}))
}

// laterNights tests the first backup after the import. The long run adds a test from the backup before it, two
// tests that reach a time limit, and one that passes.
func (s *site) laterNights(before string, long bool) {
	night := func() string {
		s.query(s.source, "INSERT INTO d.original SELECT COUNT(*) FROM d.original")
		return s.create(s.source)
	}
	s.query(s.source, "DROP TABLE d.imported") // mariadb-backup would need a checkpoint
	last := night()
	rig.Wants(s.T, s.run(0, nil, "backup", "test"), "tested alone", "IMPORT TABLESPACE",
		"untested      the binlog of")
	if !long {
		return
	}
	rig.Wants(s.T, s.run(4, nil, "backup", "test", "--from-backup", before), "IMPORT TABLESPACE needs a file")
	for range 2 {
		last = night()
		s.signalAt(s.command("backup", "test"), "fetching", syscall.SIGTERM, 1)
	}
	night()
	var got restorer.Tested
	s.run(0, &got, "backup", "test")
	if got.Restored != last || len(got.Unproven) != 2 || !got.Unproven[1].To.Equal(got.Proven.From) {
		s.Errorf("got %+v, want a restore of %s", got, last)
	}
}
