package backup

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/check"
	"kingbus/internal/health"
	"kingbus/internal/recovery/backup/restorer"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/archive/inspect"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestBadDonor has a replica with a wrong row in one night, and a corrupt page in the next one.
func TestBadDonor(t *testing.T) {
	rig.Declare(t)
	long := need.More(t, false, true)
	flavours := need.More(t, *faultFlavours, "mariadb-11.8,mysql-8.4")
	t.Parallel()
	for flavour := range strings.SplitSeq(flavours, ",") {
		t.Run(flavour, func(t *testing.T) {
			dir := t.TempDir()
			s := newSite(t, mysqltest.Flavour(flavour), "file://"+dir)
			s.query(s.source, "CREATE TABLE d.cold (n INT PRIMARY KEY); INSERT INTO d.cold VALUES (1)")
			first := s.create(s.source)
			replica := s.addReplica(first)
			s.query(s.source, "INSERT INTO d.quiet VALUES (3)")
			s.awaitReplica(replica)
			s.drift(replica)
			skipped := s.create(replica)
			s.query(s.source, "INSERT INTO d.quiet VALUES (5)")

			s.corruptRows(replica)
			var last backups.Manifest
			create := append([]string{"backup", "create", "--from", replica.Addr() + "," + s.source.Addr()}, s.login...)
			rig.Wants(t, s.run(0, &last, create...), "The files of "+replica.Addr()+" are probably corrupt")
			if last.Server.Name != s.source.Addr() {
				t.Fatalf("the backup is of %s", last.Server.Name)
			}
			s.wantCopies(0)
			s.catchUp(first, skipped, last)
			s.catchUpAtOnce(dir, first)

			rig.Wants(t, s.awaitWarning("backup_failed", true).Text, replica.Addr(), "corrupt data")
			rig.AdviceOf(t, s.awaitWarning(health.SuspectedCorruption, true)).Choose("accept").Follow(s.node.Run, nil)
			s.awaitWarning(health.SuspectedCorruption, false)
			s.acceptDrift(skipped)
			if long {
				s.repairDonor(replica, last.ID)
				wait.For(t, "the removal of the records", func() error {
					left, _ := filepath.Glob(dir + "/backups/failed/*")
					return wait.That(len(left) == 0, "%v", left)
				})
				s.repairDrift(replica)
			}
			if long && !s.flavour.MariaDB() {
				s.gaps(replica)
			}
		})
	}
}

// drift changes a row of a replica without the binlog.
func (s *site) drift(db *mysqltest.Instance) {
	s.query(db, "SET sql_log_bin = 0; SET GLOBAL read_only = OFF; UPDATE d.quiet SET f = 4 WHERE f = 3; "+
		"SET GLOBAL read_only = ON /*!80000 , GLOBAL super_read_only = ON */")
}

// acceptDrift checks that an acceptance outlasts a restart, and leaves the doubt of the backup with the wrong row.
func (s *site) acceptDrift(wrong string) {
	rig.AdviceOf(s.T, s.awaitWarning(check.BackupTestFailed, true)).Choose("accept").Follow(s.node.Run, nil)
	s.node.Stop()
	s.node.Start()
	s.node.Await("the end of the finding", func(st api.Status) bool {
		return st.Archive != nil && st.Archive.Backups.Any() && !st.Archive.Backups.Failed()
	})
	s.wantDoubt(wrong)
}

func (s *site) wantDoubt(id string) {
	p := s.refusedFor("backup", "--backup", id, "--to", "latest", "--dry-run").Plan
	rig.Wants(s.T, strings.Join(p.Doubts.Texts(), "\n"), "may have wrong rows", p.Server)
}

// repairDrift lets a wrong row stay for two nights, and then follows the advice.
func (s *site) repairDrift(db *mysqltest.Instance) {
	s.run(0, nil, "backup", "test", "--from-backup", s.lastOf(s.source))
	s.drift(db)
	first := s.create(db)
	s.run(4, nil, "backup", "test")
	second := s.create(db, "--despite", "backup")
	rig.Wants(s.T, s.run(9, nil, "backup", "test", "--from-backup", first), "the doubt stays")
	s.run(4, nil, "backup", "test")
	advice := rig.AdviceOf(s.T, s.awaitWarning(check.BackupTestFailed, true))
	onMachine := func(args ...string) (string, error) {
		if args[1] == "create" {
			args = append(args, s.login...)
		}
		return s.run(0, nil, args...), nil
	}
	advice.Choose("backup create").Follow(onMachine, nil)
	if s.flavour.MariaDB() { // kingbus does not see this repair, so only the comparison can end the finding
		s.query(db, "SET sql_log_bin = 0; UPDATE d.quiet SET f = 3 WHERE f = 4")
	} else {
		stop := rig.Supervise(s.T, db)
		advice.Choose("rejoin").Follow(s.node.Run, nil)
		stop()
		s.awaitWarning(check.BackupTestFailed, false)
	}
	advice.Choose("--from "+db.Addr(), "backup test").Follow(onMachine, nil)
	s.awaitWarning(check.BackupTestFailed, false)
	s.wantDoubt(second)
	if p := s.restore(s.lastOf(db), "--to", "latest", "--dry-run").Plan; len(p.Doubts) > 0 {
		s.Errorf("got %+v", p.Doubts)
	}
}

// gaps gives a replica a gap that holds a statement, and then one that holds only a row.
func (s *site) gaps(db *mysqltest.Instance) {
	s.awaitReplica(db)
	s.query(db, "STOP REPLICA")
	commit := func(sql string) (applyIt func()) {
		before := s.executed(s.source)
		s.query(s.source, sql)
		id := s.executed(s.source).Subtract(before).Line()
		return func() {
			s.query(db, "SET GLOBAL super_read_only = OFF; SET gtid_next = '"+id+"'; "+sql+
				"; SET gtid_next = AUTOMATIC; SET GLOBAL super_read_only = ON")
		}
	}
	drop := commit("DROP TABLE IF EXISTS d.fresh")
	commit("INSERT INTO d.cold VALUES (2)")
	commit("INSERT INTO d.cold VALUES (3)")()
	create := append([]string{"backup", "create", "--from", db.Addr()}, s.login...)
	rig.Wants(s.T, s.run(1, nil, create...), "That transaction has a statement")
	rig.Wants(s.T, s.awaitWarning("backup_failed", true).Text, db.Addr(), "a gap that holds a statement")
	drop()
	s.create(db)
	s.run(0, nil, "backup", "test")
}

// lastOf returns the ID of the newest backup of a server.
func (s *site) lastOf(db *mysqltest.Instance) (id string) {
	var l inspect.BackupList
	out, err := rig.Command(s.Context(), s.T, append([]string{"backup", "list", "--json"}, s.archive...)...).Output()
	s.must(errors.Join(err, json.Unmarshal(out, &l)))
	for _, b := range l.Backups {
		if b.Manifest.Server.Name == db.Addr() {
			id = b.ID
		}
	}
	return id
}

// corruptRows overwrites a part of the page with the rows of d.cold, which the server has no reason to read again.
func (s *site) corruptRows(db *mysqltest.Instance) {
	s.query(db, "FLUSH TABLES d.cold FOR EXPORT; UNLOCK TABLES")
	page := int64(4)
	if s.flavour.MariaDB() {
		page = 3
	}
	f, err := os.OpenFile(filepath.Join(db.DataDir, "d/cold.ibd"), os.O_WRONLY, 0)
	s.must(err)
	_, err = f.WriteAt([]byte("a fault of the disk"), page<<14+1000)
	s.must(errors.Join(err, f.Close()))
}

// catchUp checks that a passed test claims nothing about the skipped backup, and that its advice finds the wrong row.
func (s *site) catchUp(first, skipped string, last backups.Manifest) {
	advice := rig.ReadAdvice(s.T, s.run(0, nil, "backup", "test"))
	plan := func() restorer.Plan {
		return s.restore(skipped, "--backup", skipped, "--to", "latest", "--dry-run").Plan
	}
	if p := plan().Proof; p.Backup != backups.NotTested || !p.Binlog || !p.BinlogUntil.Equal(last.Committed) {
		s.Errorf("got %+v", p)
	}
	list, err := rig.Command(s.Context(), s.T, append([]string{"backup", "list"}, s.archive...)...).Output()
	s.must(err)
	s.Logf("%s", list)
	rig.Wants(s.T, string(list), " is tested", "1 untested backup")
	s.node.Await("the test", func(st api.Status) bool {
		return st.Archive.Backups != nil && st.Archive.Backups.Test != nil && st.Archive.Backups.UntestedBackups == 1
	})
	var got struct {
		restorer.Tested
		CaughtUp []restorer.Tested `json:"caught_up"`
	}
	out := advice.Follow(func(args ...string) (string, error) { return s.run(4, &got, args...), nil }, nil)
	rig.Wants(s.T, out, "`d`.`quiet`: different rows", "the skipped backup "+skipped+" has failed")
	if len(got.CaughtUp) != 1 || !got.Passed() || got.Restored != first {
		s.Errorf("only the skipped backup is wrong, but got %+v", got)
	}
	p := s.refusedFor("backup", "--backup", skipped, "--to", "latest", "--dry-run").Plan
	if p.Proof.Backup != backups.TestFailed {
		s.Errorf("got %+v", p)
	}
}

// catchUpAtOnce is a nightly test with --catch-up, where no earlier test has shown that the newest backup is sound.
func (s *site) catchUpAtOnce(dir, first string) {
	results, err := filepath.Glob(dir + "/backups/*/test-*")
	s.must(err)
	for _, path := range results {
		s.must(os.Remove(path))
	}
	var got restorer.Tested
	s.run(4, &got, "backup", "test", "--catch-up")
	if !got.Passed() || got.Restored != first {
		s.Errorf("only the skipped backup is wrong, but got %+v", got)
	}
	s.node.Await("the failure beside the later success", func(st api.Status) bool {
		return st.Archive.Backups.Proven.Equal(got.Ended) && st.Archive.Backups.Failed()
	})
}

// repairDonor follows the advice after a second corrupt copy, which the earlier acceptance does not cover.
func (s *site) repairDonor(db *mysqltest.Instance, sound string) {
	s.run(1, nil, append([]string{"backup", "create", "--from", db.Addr()}, s.login...)...)
	advice := rig.AdviceOf(s.T, s.awaitWarning(health.SuspectedCorruption, true))
	if s.flavour.MariaDB() {
		db.Kill()
		s.replaceData(db, sound)
		mysqltest.Readable(s, db)
	} else {
		stop := rig.Supervise(s.T, db)
		advice.First().Follow(s.node.Run, nil)
		stop()
	}
	advice.Choose("backup create").Follow(func(args ...string) (string, error) {
		return s.run(0, nil, append(args, s.login...)...), nil
	}, nil)
	s.awaitWarning(health.SuspectedCorruption, false)
	s.awaitWarning("backup_failed", false)
}

// awaitWarning waits until `kingbus check` has a warning or an obstacle, or no longer has it.
func (s *site) awaitWarning(id string, present bool) (found health.Finding) {
	wait.For(s, id, rig.Paced(rig.CommandPause, func() error {
		var report check.Report
		out, _ := s.node.Run("check", "--json") // one node does not reach all goals
		if err := json.NewDecoder(strings.NewReader(out)).Decode(&report); err != nil {
			return err
		}
		all := slices.Concat(report.Warnings, report.Obstacles)
		i := slices.IndexFunc(all, func(f health.Finding) bool { return f.ID == id })
		if i >= 0 {
			found = all[i]
		}
		return wait.That(i >= 0 == present, "got %s", out)
	}))
	return found
}
