package backup

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/recovery/backup/restorer"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/s3test"
)

var (
	flavours = flag.String("flavours", "mysql-8.4,mariadb-11.8",
		"servers of TestBackups, also mysql-8.0, mysql-9.7 and mariadb-10.11")
	restores = flag.Int("restores", 0, "more restores to random times in TestBackups")
	nights   = flag.Int("nights", 0, "more backups under load in TestBackups, each with its test")
)

// TestBackups follows a cluster through a failover and a new history. Clients write meanwhile, also with DDL
// and XA. All servers but the first one come from `restore --into`.
//
//	history 1   db1 ──first── failover ── db2 ──fork──abandoned──┤
//	history 2                                   └ db3 ──last──▶
func TestBackups(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	for flavour := range strings.SplitSeq(*flavours, ",") {
		t.Run(flavour, func(t *testing.T) {
			t.Parallel()
			newSite(t, mysqltest.Flavour(flavour), s3test.VersityGW(t).URL("cluster")).live()
		})
	}
}

func (s *site) live() {
	const statement = "SET binlog_format = STATEMENT; UPDATE d.quiet SET f = f + 1" // see mysqlctl.Conn.ReplayRows

	chosen := map[string][]moment{} // by the backup that their restore needs
	note := func(id string, n int) { chosen[id] = append(chosen[id], s.moments(n)...) }
	share, tests := (*restores+4)/5, *nights
	if need.More(s, false, true) {
		share, tests = max(share, 1), max(tests, 1)
	}

	stop := s.load()
	newest := s.create(s.source)
	note(newest, share)
	s.query(s.source, statement)
	replica := s.addReplica(newest)
	stop()
	for night := range tests {
		previous := newest
		s.awaitReplica(replica)
		stop = s.load()
		newest = s.create([]*mysqltest.Instance{replica, s.source}[night%2])
		stop()
		s.test(previous)
	}
	former := s.source
	s.failOver(replica)
	if share+tests == 0 && !s.flavour.MariaDB() { // MariaDB starts faster, so it takes the other paths in CI
		return
	}

	stop = s.load()
	note(newest, share)
	fork := s.moments(1)[0]
	abandoned := s.create(s.source)
	note(abandoned, max(1, share))
	stop()
	s.awaitArchive()
	s.test(newest)
	if s.flavour.MariaDB() {
		s.rebuild(former, abandoned)
	}
	s.goBack(newest, fork)
	s.query(s.source, statement)
	s.awaitArchive() // on MariaDB, a moment before the link has caught up has a doubt

	stop = s.load()
	note(newest, max(1, share))
	note(s.create(s.source), share)
	s.test(newest)
	stop()
	s.awaitArchive()
	s.node.Stop()
	s.source.Kill()
	for id, moments := range chosen {
		for _, m := range moments {
			db := s.startRestored("restored", s.restore(id, "--to", m.String()))
			s.compare(db, m)
			s.must(db.Close())
		}
	}
}

// startRestored starts a server on the target, and checks that nothing is left of the restore.
func (s *site) startRestored(name string, o restorer.Outcome, args ...string) *mysqltest.Instance {
	s.Helper()
	db := s.start(name, o.Dir, args...)
	if left := s.query(db, "SELECT user FROM mysql.user WHERE user LIKE '%scratch%'; SHOW REPLICA STATUS; "+
		"SELECT event_name FROM information_schema.events WHERE status = 'ENABLED'"); len(left) > 0 {
		s.Fatalf("the restored server has %v", left)
	}
	if open := s.query(db, "XA RECOVER"); len(open) != len(o.XA) || !slices.Equal(o.Events, []string{"`d`.`purging`"}) {
		s.Fatalf("the restore has listed %v and %v, and the server has %v", o.Events, o.XA, open)
	}
	return db
}

func (s *site) addReplica(id string) *mysqltest.Instance {
	var args []string
	if s.flavour.MariaDB() {
		args = []string{"--read-only"}
	}
	db := s.startRestored("db2", s.restore(id, "--to", "latest", "--replica"), args...)
	s.prepare(db)
	return db
}

// failOver kills the source when the replica has everything, so the ledger has no commit in doubt.
func (s *site) failOver(to *mysqltest.Instance) {
	s.awaitReplica(to)
	s.compare(to, moment{time.Now(), s.ledger})
	s.source.Kill()
	s.node.Await("the source is lost", func(st api.Status) bool { return st.Source.State != "streaming" })
	s.ask("source", "failover", "--to", to.Name, "--despite", "loss")
	s.source = to
	rig.AwaitValue(s.T, to, "SELECT status FROM information_schema.events", "ENABLED")
}

// replaceData follows mysqlctl.MariaRebuild. The server keeps its address and its server_id.
func (s *site) replaceData(db *mysqltest.Instance, id string) {
	o := s.restore(id, "--to", "latest", "--replica")
	s.must(errors.Join(os.RemoveAll(db.DataDir), os.CopyFS(db.DataDir, os.DirFS(o.Dir)), os.RemoveAll(o.Dir)))
	db.SetArgs("--read-only", "--log-slave-updates")
	s.must(db.Start(s.Context()))
	s.ask("server", "rejoin", db.Name)
}

// rebuild makes the former source a replica with new data, and checks them.
func (s *site) rebuild(db *mysqltest.Instance, id string) {
	s.replaceData(db, id)
	s.query(s.source, "INSERT INTO d.quiet VALUES (2)")
	s.awaitReplica(db)
	s.compare(db, moment{time.Now(), s.ledger})
	db.Kill()
}

// goBack makes a server with the data of a moment the source.
func (s *site) goBack(id string, to moment) {
	s.ask("source", "stop")
	s.source.Kill()
	o := s.restore(id, "--to", to.String())
	s.source = s.startRestored("db3", o)
	s.ledger = s.compare(s.source, to)
	s.ask(append([]string{"source", "change", "--host", s.source.Host, "--port", fmt.Sprint(s.source.Port)},
		s.login...)...)
	s.ask("source", "new-history", "--yes")
	for _, xid := range o.XA {
		s.query(s.source, "XA ROLLBACK "+xid)
	}
}
