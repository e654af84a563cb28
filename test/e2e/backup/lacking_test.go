package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestLackingReplica has a replica with all GTIDs that lacks a table, and then one that lacks a filtered row.
func TestLackingReplica(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	long := need.More(t, false, true)
	flavours := map[string]mysqltest.Flavour{"MariaDB": mysqltest.MariaDB118, "MySQL": mysqltest.MySQL84}
	for name, flavour := range flavours {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := lacking{site: newSite(t, flavour, "file://"+rig.Dir(t))}
			s.backup = s.create(s.source)
			s.replica = s.addReplica(s.backup)
			s.noFalseAlarm()
			s.unloggedImport(long || flavour.MariaDB())
			s.query(s.source, "CREATE TABLE d.log (id INT PRIMARY KEY)")
			if !flavour.MariaDB() { // these MariaDB servers lack the configuration for an automatic failover
				s.ask("config", "set", "failover=auto", "failover-accept-loss=after-crash")
				s.loseFilteredRow(1)
				s.restartAndRebuild()
			}
			if long || flavour.MariaDB() {
				s.loseFilteredRow(2)
				s.restoreReplica()
			}
		})
	}
}

type lacking struct {
	*site
	replica *mysqltest.Instance
	backup  string // the newest one
}

func (s *lacking) missing(user string, limit time.Duration) instance.Missing {
	login := func(db *mysqltest.Instance) mysqlctl.Server {
		return mysqlctl.Server{Host: db.Host, Port: uint16(db.Port), User: user, Password: rig.Password}
	}
	return mysqlctl.Patiently(nil).MissingAt(s.Context(), login(s.source), login(s.replica), limit)
}

// finding waits until the check has a finding about the replica, or until it has none with the code.
func (s *lacking) finding(id string, want bool) (found health.Finding) {
	s.Helper()
	wait.For(s, fmt.Sprintf("the finding %s: %v", id, want), rig.Paced(rig.CommandPause, func() error {
		report, err := api.OpCheck.Call(s.Context(), s.node.API())
		if err != nil {
			return err
		}
		all := slices.Concat(report.Obstacles, report.Warnings)
		i := slices.IndexFunc(all, func(f health.Finding) bool { return f.ID == id && f.Server == s.replica.Name })
		if i >= 0 {
			found = all[i]
		}
		return wait.That(i >= 0 == want, "got %+v", all)
	}))
	return found
}

// noFalseAlarm: lag and DDL are no difference, and what an account cannot see is unknown.
func (s *lacking) noFalseAlarm() {
	s.query(s.source, "CREATE USER blind IDENTIFIED BY '"+rig.Password+"'; GRANT PROCESS ON *.* TO blind")
	s.awaitReplica(s.replica)
	if m := s.missing("blind", wait.Limit()); !m.Hidden || m.Unknown == "" || m.Names != nil {
		s.Errorf("without privileges: %+v", m)
	}
	s.query(s.replica, "STOP REPLICA SQL_THREAD")
	s.query(s.source, "CREATE TABLE d.late (id INT PRIMARY KEY)")
	if m := s.missing("dba", time.Second); m.Unknown == "" || m.Names != nil {
		s.Errorf("with lag: %+v", m)
	}
	s.query(s.replica, "START REPLICA SQL_THREAD")

	ctx, stop := context.WithCancel(s.Context())
	var changing sync.WaitGroup
	defer changing.Wait()
	defer stop()
	changing.Go(func() {
		for ctx.Err() == nil {
			if err := s.source.Exec(s.Context(), "CREATE TABLE d.brief (id INT PRIMARY KEY); "+
				"ALTER TABLE d.late ADD c INT; RENAME TABLE d.brief TO d.briefer; ALTER TABLE d.late DROP c; "+
				"DROP TABLE d.briefer"); err != nil {
				s.Error(err)
				return
			}
		}
	})
	for range need.More(s.T, 20, 200) {
		if m := s.missing("dba", wait.Limit()); m.Names != nil || m.Unknown != "" {
			s.Errorf("during DDL: %+v", m)
		}
	}
}

// unloggedImport: each command names what the source has got with sql_log_bin = 0.
func (s *lacking) unloggedImport(backUp bool) {
	if s.flavour.MariaDB() { // so that the columns need more than one query
		s.query(s.source, "CREATE DATABASE a_many")
		var create strings.Builder
		for i := range 210 {
			fmt.Fprintf(&create, "CREATE TABLE a_many.t%d (id INT PRIMARY KEY, a INT, b TEXT) ENGINE = MyISAM;", i)
		}
		s.query(s.source, create.String())
	}
	s.query(
		s.source,
		"SET sql_log_bin = 0; CREATE DATABASE imported; CREATE TABLE imported.`it's` (id INT PRIMARY KEY);"+
			"CREATE TABLE d._late_gho (id INT PRIMARY KEY); ALTER TABLE d.late ADD more INT, MODIFY id BIGINT",
	)
	s.awaitReplica(s.replica)
	want := []string{"imported.it's", "d.late.id bigint", "d.late.more int"}
	if m := s.missing("dba", wait.Limit()); !slices.Equal(m.Names, want) || m.Unknown != "" {
		s.Errorf("got %+v, want %q", m, want)
	}
	rig.Wants(s.T, s.finding(health.MissingTables, true).Line(), want[0], "`kingbus server compare db2`")
	// A dry run has little time. With so many tables, it may list only a part of what was accepted.
	s.query(s.source, "DROP DATABASE IF EXISTS a_many")
	s.awaitReplica(s.replica)
	wait.For(s, "the warning of the dry run", func() error {
		out, err := s.node.Run("source", "switch", "db2", "--dry-run", "--strict")
		return wait.That(err != nil && strings.Contains(out, want[0]), "got %v: %s", err, out)
	})
	if backUp {
		var made struct{ ID string }
		from := s.replica.Addr() + "," + s.source.Addr()
		const withWarnings = 9
		out := s.run(
			withWarnings,
			&made,
			append([]string{"backup", "create", "--strict", "--from", from}, s.login...)...)
		rig.Wants(s.T, out, want...)
		s.backup = made.ID
	}
	s.ask("finding", "accept", health.MissingTables, "db2")
	if out, _ := s.node.Run("source", "switch", "db2", "--dry-run"); strings.Contains(out, want[0]) {
		s.Errorf("the accepted finding is still a warning: %s", out)
	}
	s.query(s.source, "DROP DATABASE IF EXISTS imported; DROP TABLE IF EXISTS d.late, d._late_gho")
	s.finding(health.MissingTables, false)
}

// loseFilteredRow kills the source after the replica has left out a row, and then removes the filter.
func (s *lacking) loseFilteredRow(id int) {
	filter := func(pattern string) {
		change := "CHANGE REPLICATION FILTER REPLICATE_WILD_IGNORE_TABLE = (" + pattern + ")"
		if s.flavour.MariaDB() {
			change = "SET GLOBAL replicate_wild_ignore_table = '" + strings.Trim(pattern, "'") + "'"
		}
		s.query(s.replica, "STOP REPLICA; "+change+"; START REPLICA")
	}
	s.awaitReplica(s.replica)
	filter("'d.log%'")
	s.query(s.source, fmt.Sprintf("INSERT INTO d.log VALUES (%d)", id))
	s.awaitReplica(s.replica)
	s.awaitArchive()
	first := rig.AdviceOf(s.T, s.finding(health.ReplicationFilter, true)).First().Commands[0]
	rig.Wants(s.T, first, "--priority never")

	s.source.Kill()
	s.node.Await("the source is lost", func(st api.Status) bool { return st.Source.State != "streaming" })
	rig.Wants(s.T, s.finding(health.ReplicationFilter, true).Next, "start the source again", "restore a backup")
	filter("")
	s.node.Await("the replica is still refused", func(st api.Status) bool {
		return s.flavour.MariaDB() || strings.Contains(fmt.Sprint(st.Verdict), "it has had a replication filter")
	})
	wait.For(s, "the refusal of a failover", func() error { // an automatic attempt may be running
		out, err := s.node.Run("source", "failover", "db2")
		if err == nil {
			s.Fatalf("the replica was promoted without its row: %s", out)
		}
		return wait.That(strings.Contains(fmt.Sprint(out, err), "it has had a replication filter"), "%v: %s", err, out)
	})
	rig.Wants(s.T, s.finding(health.RemovedFilter, true).Next, "start the source again", "restore a backup")
	rig.AwaitValue(s.T, s.replica, "SELECT @@read_only + 0", "1")
}

// restartAndRebuild follows the first advice for a lost source, and then that for a source which works.
func (s *lacking) restartAndRebuild() {
	s.must(s.source.Start(s.Context()))
	rig.AwaitValue(s.T, s.source, "SELECT @@read_only", "0")
	wait.For(s, "the refusal of a backup", func() error {
		out, _ := s.command(
			append([]string{"backup", "create", "--from", s.replica.Addr()}, s.login...)...).CombinedOutput()
		return wait.That(strings.Contains(string(out), "it has had a replication filter"), "got %s", out)
	})
	defer rig.Supervise(s.T, s.replica)()
	advice := rig.AdviceOf(s.T, s.finding(health.RemovedFilter, true))
	advice.First().Follow(s.node.Run, nil)
	rig.AwaitValue(s.T, s.replica, "SELECT COUNT(*) FROM d.log WHERE id = 1", "1")
	s.finding(health.RemovedFilter, false)
}

// restoreReplica follows docs/failover.md#limits for a source that is lost for good.
func (s *lacking) restoreReplica() {
	advice := rig.AdviceOf(s.T, s.finding(health.RemovedFilter, true))
	s.ask("config", "set", "failover=off")
	s.must(s.replica.Stop())
	s.replaceData(s.replica, s.backup)
	advice.Choose("accept").Follow(s.node.Run, nil)
	s.ask("source", "failover", "db2", "--despite", "loss")
	rig.AwaitValue(s.T, s.replica, "SELECT COUNT(*) FROM d.log WHERE id = 2 AND NOT @@read_only", "1")
}
