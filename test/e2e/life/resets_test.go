package life

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestMariaDBResets runs the shortest sequences in which releases up to 0.7.0 gave wrong data. Each one begins
// with a promotion.
func TestMariaDBResets(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	source, standby := newServer(t, mysqltest.MariaDB118), newServer(t, mysqltest.MariaDB118)
	for name, do := range map[string]func(*sequence){
		"a commit before the new history":    func(s *sequence) { s.reset(); s.renew(); s.commit(0) },
		"a backup from before the promotion": (*sequence).reset,
		"waiting writers":                    func(s *sequence) { s.reset(); s.settleWithWaiting(3) },
		"no list of files":                   (*sequence).resetUnlisted,
		"a commit before the new server_id":  func(s *sequence) { s.loadBackup(2); s.commit(0) },
		"a deleted domain in gtid_slave_pos": func(s *sequence) { s.commit(1); s.promote(0); s.deleteDomain() },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSequence(t, rand.New(rand.NewPCG(1, 1)), source, standby, counts{})
			defer func() {
				if t.Failed() {
					t.Logf("the steps:\n%s", strings.Join(s.story, "\n"))
				}
			}()
			s.begin()
			s.commit(0)
			s.commit(0)
			s.settle()
			s.promote(0)
			s.commit(0)
			s.commit(0)
			s.settle()
			do(s)
			s.finish()
		})
	}
}

// wasPromoted reports whether the source is a MariaDB with a gtid_slave_pos.
func (s *sequence) wasPromoted() bool {
	return s.source.maria && s.source.sql("SELECT @@gtid_slave_pos") != ""
}

// resetUnderWriters resets the binlog of a MariaDB whose applications keep committing.
func (s *sequence) resetUnderWriters() {
	s.reset()
	for range s.rand.IntN(3) {
		s.commit(0)
	}
	if s.chance(50) {
		s.renew()
		s.commit(0)
	}
	if s.chance(50) {
		s.settleWithWaiting(2 + s.rand.IntN(2))
	}
}

// settleWithWaiting is settle while two or three commits of a MariaDB with one domain wait for semi-sync. The second
// one holds the lock on the binlog, so the third one is not written until kingbus follows again.
func (s *sequence) settleWithWaiting(commits int) {
	if s.node.Running() {
		s.node.Stop()
	}
	db := s.source
	db.sql("FLUSH BINARY LOGS; FLUSH BINARY LOGS; SET GLOBAL rpl_semi_sync_master_wait_point = AFTER_SYNC, " +
		"GLOBAL rpl_semi_sync_master_timeout = 3600000, GLOBAL rpl_semi_sync_master_enabled = ON")
	var writers errgroup.Group
	defer func() {
		if s.waiting.Load() > 0 { // the test has failed, and the next sequence needs the server
			db.crash()
			db.start()
		}
		db.sql("SET GLOBAL rpl_semi_sync_master_enabled = OFF")
		db.check(writers.Wait())
	}()
	number := 0
	if last := db.state(); last != "" {
		number = numberOf(last)
	}
	for i := range commits {
		e := entry{id: s.next(), committed: time.Now(), gtid: fmt.Sprintf("0-%d-%d", db.id, number+1+i)}
		insert := fmt.Sprintf("SET server_id = %d, timestamp = %d; INSERT INTO life.ledger VALUES ('entry %d.')",
			db.id, e.committed.Unix(), e.id)
		s.waiting.Add(1)
		writers.Go(func() error {
			defer s.waiting.Add(-1)
			return db.Exec(s.t.Context(), insert)
		})
		wait.For(s.t, "the commit to reach the binlog", func() error {
			state := db.state()
			return wait.That(i == 2 || state == e.gtid, "the binlog ends with %s", state)
		})
		s.uses[e.gtid]++
		s.ledger = append(s.ledger, e)
		s.tell("write %d %s, which waits", e.id, e.gtid)
	}
	s.settle()
}

// resetUnlisted lets a MariaDB use its last GTID again, in a later file than the one that kingbus has read. Then
// kingbus connects, and gets no list of files.
func (s *sequence) resetUnlisted() {
	s.commit(0)
	s.catchUp()
	s.node.Stop()
	read := s.source.end().File
	s.restoreDump(1)
	for s.source.end().File <= read {
		s.source.sql("FLUSH BINARY LOGS")
	}
	s.commit(0)
	s.commit(0)
	s.source.relay.dropList.Store(true)
	s.settle()
}

// canLoadBackup reports whether the source is a MariaDB with one domain, and with GTIDs to go back to.
func (s *sequence) canLoadBackup() bool {
	return s.source.maria && !s.hasSecondDomain() && s.recent(s.ledger, 3) == 3
}

// loadBackup leaves a MariaDB as `restore into` does: without its last n transactions, and with an empty binlog.
func (s *sequence) loadBackup(n int) {
	s.catchUp()
	s.removeFiles()
	s.goBack(n)
	nextSecond()
	last, before := s.ledger[len(s.ledger)-1], s.source.sql("SELECT @@gtid_slave_pos")
	s.restoredTo = last.gtid
	s.evident = s.source.writes(last) && !slices.Contains(strings.Split(before, ","), last.gtid)
	s.source.sql("RESET MASTER; SET GLOBAL gtid_slave_pos = '%s'", last.gtid)
}

func (s *sequence) restoreBackup() {
	s.loadBackup(1 + s.rand.IntN(2))
	if s.chance(50) {
		s.commit(0)
	}
	s.settle()
	s.commit(0)
	s.settle()
}

var forgetApplied = regexp.MustCompile("`(SET GLOBAL gtid_slave_pos[^`]*)`")

// answer says truthfully whether the source was reset or restored, if a refusal asks for that. It returns the
// flags for the next attempt.
func (s *sequence) answer(refusal string) []string {
	statement := forgetApplied.FindStringSubmatch(refusal)
	switch {
	case statement == nil:
	case s.evident:
		s.t.Fatal("kingbus asks about a restore, although gtid_slave_pos shows it")
	case s.restoredTo != "":
		s.total["answer: restored"]++
		return []string{"--restored"}
	default:
		s.total["answer: reset"]++
		s.tell("%s, as the command says", statement[1])
		s.source.sql("%s", statement[1])
	}
	return nil
}

// restore takes the oldest client and a random one as backups of a MariaDB, and replays the binlog on them. Unlike
// a client's request, the rows also show the transactions whose GTIDs a reset has removed.
func (s *sequence) restore() {
	// kingbus makes no backup of a server without GTIDs.
	backups := slices.DeleteFunc(slices.Clone(s.clients), func(c client) bool { return c.state == "" })
	chosen := []int{0, s.rand.IntN(len(backups))}
	if s.everDeleted() { // the last backup that needs a replay is from after the deletion
		chosen = append(chosen, max(0, len(backups)-2))
	}
	for _, i := range slices.Compact(chosen) {
		c, spare := backups[i], s.standby
		spare.sql("TRUNCATE life.ledger; RESET MASTER; SET GLOBAL gtid_slave_pos = '%s', GLOBAL server_id = %d",
			c.state, nextSerial())
		s.tell("restore a backup with the data of %s", c.name)
		_, err := s.command("restore", "replay", spare.Addr(), "--to", "latest", "--backup-gtids", "server",
			"--despite", "backup", "--user", "restorer", "--password-file", rig.PasswordFile(s.t, s.t.TempDir()))
		spare.sql("STOP ALL SLAVES; RESET SLAVE ALL; SET GLOBAL read_only = OFF, GLOBAL server_id = %d", spare.id)
		s.total[fmt.Sprint("restore succeeds: ", err == nil)]++
		if exit, ok := errors.AsType[*exec.ExitError](err); ok && !exit.Exited() {
			s.t.Fatalf("the restore of %s does not end: %v", c.name, err)
		}
		if err != nil {
			if s.mayRefuse(c, byGTID) == "" && !s.unservable(c, byGTID) {
				s.t.Errorf("the backup %s is refused, although kingbus has everything for it", c.name)
			}
			continue
		}
		rows := slices.Clone(c.ledger)
		restoredEntries := spare.sql("SELECT GROUP_CONCAT(entry) FROM life.ledger")
		for _, m := range entryText.FindAllStringSubmatch(restoredEntries, -1) {
			id, err := strconv.Atoi(m[1])
			spare.check(err)
			rows = append(rows, entry{id: id})
		}
		if got, want := rows.ids(), s.ledger.ids(); !slices.Equal(got, want) {
			s.t.Errorf("WRONG DATA: the restore of %s has the rows %v, and the source has %v", c.name, got, want)
		}
	}
}
