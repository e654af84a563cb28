package backup

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// The ledger has no key, so a transaction that is applied twice is visible.
const schema = `CREATE DATABASE d; USE d; CREATE TABLE ledger (id INT); CREATE TABLE quiet (f FLOAT);
	CREATE TABLE kinds (id INT PRIMARY KEY, j JSON, t TEXT, b BIT(3), u TEXT AS (UPPER(t)) VIRTUAL,
		s INT AS (id * 2) STORED);
	CREATE TABLE altered (id INT PRIMARY KEY, v VARCHAR(9)); CREATE VIEW seen AS SELECT * FROM ledger;
	INSERT INTO quiet VALUES (1.2345678);
	CREATE EVENT purging ON SCHEDULE EVERY 1 DAY STARTS NOW() + INTERVAL 1 DAY DO DELETE FROM ledger`

const mariaSchema = `USE d; CREATE SEQUENCE numbers CACHE 3; CREATE TABLE aria (n INT) ENGINE = Aria;
	CREATE TABLE versions (n INT PRIMARY KEY, v INT) WITH SYSTEM VERSIONING;
	CREATE TABLE random (n INT, r DOUBLE AS (IF(RAND() < 0.5, NULL, RAND())) VIRTUAL);
	SET gtid_domain_id = 7; CREATE TABLE idle (n INT); SET gtid_domain_id = 0`

// script is what one client repeats. # is a new number each time. The last statement of a script that writes to
// the ledger commits the row.
type script []string

func scripts(maria bool) []script {
	all := []script{
		{"BEGIN; INSERT INTO d.ledger VALUES (#)", "COMMIT"},
		{"XA START 'x#'; INSERT INTO d.ledger VALUES (#); XA END 'x#'; XA PREPARE 'x#'", "XA COMMIT 'x#'"},
		{
			"INSERT INTO d.kinds (id, j, t, b) VALUES (#, JSON_OBJECT('a', REPEAT('x', 99)), IF(# % 2, 'é', NULL), 5)",
			"UPDATE d.kinds SET j = JSON_SET(j, '$.a', 'y') WHERE id = #",
			"XA START 'r#'; DELETE FROM d.kinds WHERE id = #; XA END 'r#'; XA PREPARE 'r#'", "XA ROLLBACK 'r#'",
		},
		{
			"ALTER TABLE d.altered ADD c# INT DEFAULT 7", "INSERT INTO d.altered (id) VALUES (#)",
			"CREATE TABLE d.t# (n INT PRIMARY KEY)", "INSERT INTO d.t# VALUES (#)", "RENAME TABLE d.t# TO d.u#",
			"CREATE INDEX i# ON d.altered (c#)", "ALTER TABLE d.altered DROP c#", "DROP TABLE d.u#",
		},
	}
	if maria {
		all = append(all, script{
			"INSERT INTO d.aria VALUES (#)", "INSERT INTO d.random (n) VALUES (NEXTVAL(d.numbers))",
			"INSERT INTO d.versions VALUES (#, 0)", "UPDATE d.versions SET v = 1 WHERE n = #",
		})
	}
	return all
}

// ledger has the commits of one history, by the clock of the clients.
type ledger struct {
	mu      sync.Mutex
	commits map[string]commit // by the number of the row. Those of the previous history have zero times
}

type commit struct{ sent, confirmed time.Time }

// moment is a time, and the ledger of its history.
type moment struct {
	at time.Time
	*ledger
}

func (m moment) String() string { return m.at.UTC().Format(time.RFC3339Nano) }

// load starts the clients. stop returns when each one has finished its script.
func (s *site) load() (stop func()) {
	var running sync.WaitGroup
	var stopped atomic.Bool
	stop = func() {
		stopped.Store(true)
		running.Wait()
	}
	s.Cleanup(stop)
	for _, statements := range scripts(s.flavour.MariaDB()) {
		session, err := s.source.Session(s.Context())
		s.must(err)
		running.Go(func() {
			defer func() { _ = session.Close() }()
			for round := 0; !stopped.Load(); round++ {
				// The pauses grow, so a slow machine does not also get much more to replay.
				pause := time.Duration(len(statements)*min(30+2*round, 250)) * time.Millisecond
				if err := s.write(session, statements, pause); err != nil {
					s.Error(err)
					return
				}
			}
		})
	}
	return stop
}

func (s *site) write(session *mysqltest.Session, statements script, pause time.Duration) error {
	id := strconv.FormatInt(s.numbers.Add(1), 10)
	var last commit
	for _, sql := range statements {
		time.Sleep(pause)
		s.writing.RLock()
		last.sent = time.Now()
		err := session.Exec(s.Context(), strings.ReplaceAll(sql, "#", id))
		last.confirmed = time.Now()
		s.writing.RUnlock()
		if err != nil {
			return err
		}
	}
	if strings.Contains(statements[0], "ledger") {
		s.ledger.mu.Lock()
		defer s.ledger.mu.Unlock()
		s.ledger.commits[id] = last
	}
	return nil
}

// moments lets some random moments pass, with commits before and after each.
func (s *site) moments(n int) (all []moment) {
	for range n {
		s.awaitCommit()
		time.Sleep(rig.Between(s.random, 0, 500*time.Millisecond))
		at := time.Now()
		if s.flavour.MariaDB() { // its binlog has the whole second in which a statement began
			s.writing.Lock()
			at = time.Now().Truncate(time.Second).Add(time.Second)
			time.Sleep(time.Until(at))
			s.writing.Unlock()
		}
		all = append(all, moment{at, s.ledger})
		s.awaitCommit()
	}
	return all
}

func (s *site) awaitCommit() {
	now := time.Now()
	wait.For(s, "another commit", func() error {
		s.ledger.mu.Lock()
		defer s.ledger.mu.Unlock()
		for _, c := range s.ledger.commits {
			if c.sent.After(now) {
				return nil
			}
		}
		return fmt.Errorf("none since %s", now)
	})
}

// compare checks that a server has each commit that was confirmed before a moment, none that was sent after it,
// and none twice. It returns the ledger of a history that begins with that server. The clients must have stopped.
func (s *site) compare(db *mysqltest.Instance, m moment) *ledger {
	s.Helper()
	has := map[string]commit{}
	for _, row := range s.query(db, "SELECT id FROM d.ledger") {
		_, twice := has[row[0]]
		if _, written := m.commits[row[0]]; !written || twice {
			s.Fatalf("at %s, row %s is there twice, or is not of this history", m, row[0])
		}
		has[row[0]] = commit{}
	}
	for id, c := range m.commits {
		if _, there := has[id]; c.confirmed.Before(m.at) && !there || c.sent.After(m.at) && there {
			s.Fatalf("at %s, row %s is there: %t. Its commit took from %s to %s", m, id, there, c.sent, c.confirmed)
		}
	}
	s.Logf("at %s: %d of %d rows, as in the ledger", m, len(has), len(m.commits))
	return &ledger{commits: has}
}
