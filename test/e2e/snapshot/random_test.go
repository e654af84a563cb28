package snapshot

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"text/tabwriter"
	"time"

	"kingbus/internal/recovery/backup/restorer"
	"kingbus/internal/recovery/restore"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/seed"
)

var (
	snapshots = flag.Int("snapshots", 0, "random snapshots in TestRandom, on each server of -flavours")
	flavours  = flag.String("flavours", "mysql-8.4,mariadb-11.8", "servers of TestRandom")
)

// trial is one snapshot, and its restore.
type trial struct {
	replica bool
	// binlog and redo are sync_binlog and innodb_flush_log_at_trx_commit.
	binlog, redo int
	block        bool // a copy of the device, and not a snapshot of btrfs
	// engine is that of a further table, or "" for only InnoDB. use says what the clients do with it.
	engine, use string
	// onlyRows leaves DDL out, whose syncs hide relaxed ones.
	onlyRows bool
	// unordered lets a MySQL replica commit in any order.
	unordered bool
	// safe leaves out what a MariaDB cannot recover exactly: XA, and changes of accounts and stored programs.
	safe   bool
	stored bool // it goes through `backup create --from-dir`
	// want has the allowed results, if they are fewer than in the manual.
	want []string
}

// The uses of a table of another engine. An idle one is on the disk. A flushed one is closed just for the snapshot.
const idle, busy, flushed = "idle", "busy", "flushed"

// The results. A wrong one has no doubt.
const (
	exact   = "exact"
	doubted = "doubt"
	refused = "refused"
	wrong   = "wrong"
)

// knownTrials are the short form of the test.
func knownTrials(maria bool) []trial {
	if maria {
		return []trial{
			{
				replica: true, binlog: 1, redo: 2, block: true, onlyRows: true, safe: true, stored: true,
				want: []string{doubted},
			},
			{binlog: 1, redo: 1, safe: true, engine: "Aria", use: flushed},
			{binlog: 1, redo: 1, safe: true, engine: "Aria", use: busy},
		}
	}
	return []trial{
		{replica: true, binlog: 1, redo: 2, block: true, onlyRows: true, stored: true, want: []string{exact}},
		{binlog: 0, redo: 1, block: true, want: []string{exact}},
		{replica: true, binlog: 1, redo: 1, engine: "MyISAM", use: flushed},
		{binlog: 1, redo: 1, engine: "MyISAM", use: busy, block: true},
	}
}

func randomTrial(r *rand.Rand, i int, maria bool) trial {
	syncs := [][2]int{{1, 1}, {1, 2}, {0, 1}, {0, 2}, {1, 1}, {1, 0}, {0, 0}}[i%7]
	x := trial{
		replica: i%2 == 0, binlog: syncs[0], redo: syncs[1], block: r.IntN(4) > 0,
		onlyRows: r.IntN(5) == 0, stored: r.IntN(8) == 0, safe: maria && r.IntN(2) == 0,
	}
	if r.IntN(2) == 0 {
		x.engine, x.use = "MyISAM", []string{idle, busy, flushed}[r.IntN(3)]
		if maria {
			x.engine = []string{"MyISAM", "Aria", "Aria TRANSACTIONAL = 0"}[r.IntN(3)]
		}
		x.block = r.IntN(2) == 0
	}
	x.unordered = x.replica && !maria && !x.synced() && r.IntN(3) == 0
	return x
}

func (x trial) synced() bool { return x.binlog == 1 && x.redo == 1 }

// sound reports whether the snapshot keeps the conditions of the manual.
func (x trial) sound() bool { return x.synced() && x.use != busy && (x.use != flushed || !x.block) }

// ofConditions matches the doubts that a sound snapshot must not get.
var ofConditions = regexp.MustCompile(`not use InnoDB, and were|no record of|unknown which|is of a server with|` +
	`not reported InnoDB's|lacks the files|old ones that`)

// allows reports whether the manual allows a result.
func (x trial) allows(result string, maria bool) bool {
	switch {
	case x.want != nil:
		return slices.Contains(x.want, result)
	case x.sound(): // MariaDB cannot recover each XA transaction, and gives a new GTID to some DDL
		return result == exact || maria && (result == doubted && !x.safe || result == refused && !x.onlyRows)
	}
	return result != wrong
}

// TestRandom takes snapshots under load, and restores each to a later moment. The result must equal the source at that
// moment, or the command must say that it may not.
func TestRandom(t *testing.T) {
	rig.Declare(t)
	for name := range strings.SplitSeq(*flavours, ",") {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var args []string
			if mysqltest.Flavour(name).MariaDB() { // only the archive tells a restore
				args = []string{"--lower-case-table-names=1"}
			}
			s, r := newSite(t, mysqltest.Flavour(name), args...), seed.Rand(t)
			s.manage()
			maria, counts := s.flavour.MariaDB(), map[string]map[string]int{}
			trials := knownTrials(maria)
			for i := len(trials); i < max(*snapshots, need.More(t, 0, 14)); i++ {
				trials = append(trials, randomTrial(r, i, maria))
			}
			for i, x := range trials {
				t.Run(strconv.Itoa(i), func(t *testing.T) {
					t.Logf("%+v", x)
					result := s.in(t).play(x, r)
					t.Log("the result is", result)
					if !x.allows(result, maria) {
						t.Errorf("the result must not be %q", result)
					}
					row := fmt.Sprintf("%d, %d\tInnoDB", x.binlog, x.redo)
					if x.engine != "" {
						row += ", " + x.use + " " + strings.Fields(x.engine)[0]
					} else if x.safe {
						row += ", safe statements"
					}
					if counts[row] == nil {
						counts[row] = map[string]int{}
					}
					counts[row][result]++
				})
			}
			t.Log(table(counts))
		})
	}
}

func table(counts map[string]map[string]int) string {
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\nsync_binlog, flush_log\ttables\texact\tdoubt\trefused\twrong")
	for _, row := range slices.Sorted(maps.Keys(counts)) {
		n := counts[row]
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%d\n", row, n[exact], n[doubted], n[refused], n[wrong])
	}
	_ = w.Flush() // a Builder does not fail
	return text.String()
}

// play runs a trial, and returns its result.
func (s *site) play(x trial, r *rand.Rand) string {
	db, take := s.source, s.snapshot
	if x.replica {
		db = s.replica
	}
	if x.block {
		take = s.blockCopy
	}
	s.reset(x, db)
	var pause sync.RWMutex
	stop := s.load(x, r, &pause)
	time.Sleep(rig.Between(r, 500*time.Millisecond, 2*time.Second))
	s.awaitRows(db)
	dir := func() string {
		if x.use == flushed {
			pause.Lock()
			defer pause.Unlock()
			s.awaitReplica()
			s.query(db, "FLUSH LOCAL TABLES d.other")
		}
		return take(db)
	}()
	if x.engine != "" {
		s.query(s.source, "INSERT INTO d.other VALUES (2)")
	}
	time.Sleep(rig.Between(r, 0, 700*time.Millisecond))
	at, want := func() (time.Time, []string) {
		pause.Lock()
		defer pause.Unlock()
		at := time.Now()
		if s.flavour.MariaDB() { // its binlog has the whole second in which a statement began
			at = at.Truncate(time.Second).Add(time.Second)
			time.Sleep(time.Until(at))
		}
		return at, s.contents(s.source)
	}()
	stop()
	s.query(s.source, "INSERT INTO d.ledger VALUES (0)")
	s.awaitArchive()

	dir, result := s.restore(x, dir, at)
	if result != exact {
		return result
	}
	got := s.contents(s.startOn(dir))
	if slices.Equal(got, want) {
		return result
	}
	s.Logf("the restore lacks %.2000q\nand has too many: %.2000q", without(want, got), without(got, want))
	return wrong
}

// awaitRows waits for commits that a relaxed sync can lose.
func (s *site) awaitRows(db *mysqltest.Instance) {
	_, err := db.Await(s.Context(), "SELECT 1 FROM d.ledger", func(rows [][]string) bool { return len(rows) >= 20 })
	s.must(err)
}

// restore returns the restored directory or "", and exact if the commands have no doubt.
func (s *site) restore(x trial, dir string, at time.Time) (restored, result string) {
	args, said := []string{"--in-place"}, ""
	// try follows the refusal of a backup for a doubt. The exit code is then that of a late doubt.
	try := func(args ...string) (code int, out, text string) {
		code, out, text = s.try(args...)
		if x.sound() && ofConditions.MatchString(text) {
			s.Error("a sound snapshot has got a doubt about its conditions")
		}
		if !x.stored || code != 1 || !strings.Contains(text, "--despite backup\n") {
			return code, out, text
		}
		code, out, more := s.try(append(args, "--despite", "backup")...)
		if code == 0 {
			code = 9
		}
		return code, out, text + more
	}
	if x.stored {
		code, out, text := try("backup", "create", "--from-dir", dir, "--json")
		if code == 1 {
			return "", s.failure(text)
		}
		var made struct{ ID, Doubt string }
		s.must(json.Unmarshal([]byte(out), &made))
		if made.Doubt != "" && code != 9 || made.Doubt == "" && x.synced() && code != 0 {
			s.Errorf("got the exit code %d, and the doubt %q", code, made.Doubt)
		}
		args, said, dir = []string{"--backup", made.ID}, text, fmt.Sprint(s.work, "/restored-", numbers.Add(1))
		s.Cleanup(func() { s.must(os.RemoveAll(dir)) })
	}
	// On MariaDB, the fraction of the time is a doubt of its own.
	code, out, text := try(append([]string{
		"restore", "into", dir, "--to", at.UTC().Format(time.RFC3339Nano), "--json", "--despite", "time",
	}, args...)...)
	if code == 1 {
		return "", s.failure(said + text)
	}
	if !strings.Contains(said+text, "the snapshot must be atomic") {
		s.Error("the command has not printed its condition")
	}
	var o restorer.Outcome
	s.must(json.Unmarshal([]byte(out), &o))
	if !slices.ContainsFunc(o.Doubts, func(d restore.Doubt) bool { return d.Kind == "backup" }) {
		return dir, exact
	}
	if code != 9 {
		s.Errorf("got the exit code %d despite a doubt", code)
	}
	return dir, doubted
}

// failure returns the result of a command that has failed. Without a doubt, a replay must not stop.
func (s *site) failure(text string) string {
	switch {
	case strings.Contains(text, "may lack rows or have wrong ones"):
		return doubted
	case strings.Contains(text, "Use another snapshot"):
		return refused
	}
	return wrong
}

// reset removes what the last trial has made, and changes the settings of a server.
func (s *site) reset(x trial, db *mysqltest.Instance) {
	const syncs = "SET GLOBAL sync_binlog = %d, GLOBAL innodb_flush_log_at_trx_commit = %d, " +
		"GLOBAL innodb_flush_log_at_timeout = 10"
	s.query(s.source, fmt.Sprintf(syncs, 1, 1))
	s.query(s.replica, fmt.Sprintf(syncs, 1, 1))
	for user := range strings.FieldsSeq(s.query(s.source, "SELECT user FROM mysql.user WHERE user LIKE 'u%'")) {
		s.query(s.source, "DROP USER "+user)
	}
	// The ledger has no key, so a transaction that is applied twice is visible.
	s.query(s.source, "DROP DATABASE d; CREATE DATABASE d; CREATE TABLE d.ledger (id INT); "+
		"CREATE TABLE d.xa (id INT); CREATE TABLE d.sums (id INT PRIMARY KEY, n INT); "+
		"INSERT INTO d.sums VALUES (1, 0); CREATE TABLE d.altered (id INT PRIMARY KEY)")
	if x.engine != "" {
		s.query(s.source, "CREATE TABLE d.other (id INT) ENGINE = "+x.engine+"; INSERT INTO d.other VALUES (1)")
	}
	s.awaitReplica()
	if !s.flavour.MariaDB() {
		s.query(s.replica, fmt.Sprint("STOP REPLICA; SET GLOBAL replica_preserve_commit_order = ", !x.unordered,
			"; START REPLICA"))
	}
	if x.safe { // a snapshot gets a doubt if its last binlog file has a recent DROP USER, such as those above
		s.query(db, "FLUSH LOCAL BINARY LOGS")
	}
	s.query(db, "FLUSH LOCAL TABLES")
	s.must(exec.Command("sync", "--file-system", db.DataDir).Run())
	s.query(db, fmt.Sprintf(syncs, x.binlog, x.redo))
	s.awaitSyncs(db, x.binlog, x.redo)
}

// script is what one client repeats. # is a new number each time.
type script []string

var rowScripts = []script{
	{"INSERT INTO d.ledger VALUES (#)"},
	{"BEGIN; INSERT INTO d.ledger VALUES (#); UPDATE d.sums SET n = n + #; COMMIT"},
	{
		"XA START 'c#'; INSERT INTO d.xa VALUES (#); XA END 'c#'; XA PREPARE 'c#'", "XA COMMIT 'c#'",
		"XA START 'r#'; INSERT INTO d.xa VALUES (-#); XA END 'r#'; XA PREPARE 'r#'", "XA ROLLBACK 'r#'",
		"XA START 'o#'; INSERT INTO d.xa VALUES (#); XA END 'o#'; XA COMMIT 'o#' ONE PHASE",
	},
}

// Many of these statements change nothing, so InnoDB has no GTID for them. Their replay would undo the next one.
var statementScripts = []script{
	{
		"DROP TABLE IF EXISTS d.t#", "CREATE TABLE d.t# (n INT PRIMARY KEY)", "INSERT INTO d.t# VALUES (#)",
		"ALTER TABLE d.altered ADD c# INT DEFAULT 7", "INSERT INTO d.altered (id) VALUES (#)",
		"CREATE TABLE d.a# (n INT)", "CREATE TABLE IF NOT EXISTS d.a# (m INT)", "RENAME TABLE d.a# TO d.b#",
		"CREATE INDEX i# ON d.altered (c#)", "TRUNCATE d.b#", "DROP TABLE d.b#", "ANALYZE TABLE d.t#",
		"OPTIMIZE TABLE d.t#", "ALTER TABLE d.altered DROP c#",
	},
	{
		"DROP USER IF EXISTS u#", "CREATE USER u#", "GRANT SELECT, INSERT ON d.* TO u#", "GRANT INSERT ON d.* TO u#",
		"REVOKE INSERT ON d.* FROM u#", "FLUSH PRIVILEGES", "CREATE USER ux#", "CREATE USER IF NOT EXISTS ux#",
		"DROP USER ux#",
	},
	{
		"DROP PROCEDURE IF EXISTS d.p#", "CREATE PROCEDURE d.p#() DO #", "DROP VIEW IF EXISTS d.v#",
		"CREATE VIEW d.v# AS SELECT # AS n", "DROP TRIGGER IF EXISTS d.g#",
		"CREATE TRIGGER d.g# BEFORE DELETE ON d.sums FOR EACH ROW DO #", "CREATE DATABASE IF NOT EXISTS d",
		"FLUSH BINARY LOGS",
	},
}

var unsafeScript = regexp.MustCompile(`^(XA|DROP USER|DROP PROCEDURE) `)

const emptyTransaction = "SET gtid_next = 'eeeeeeee-eeee-eeee-eeee-eeeeeeeeeeee:#'; BEGIN; COMMIT; " +
	"SET gtid_next = AUTOMATIC"

// load starts the clients, whose statements have a read lock of pause. stop lets each one finish its statement, or its
// XA transactions.
func (s *site) load(x trial, r *rand.Rand, pause *sync.RWMutex) (stop func()) {
	var running sync.WaitGroup
	var stopped atomic.Bool
	stop = func() {
		stopped.Store(true)
		running.Wait()
	}
	s.Cleanup(stop)
	ofRows := slices.Clip(rowScripts)
	if x.use == busy || x.use == flushed {
		ofRows = append(ofRows, script{"INSERT INTO d.other VALUES (#)", "UPDATE d.other SET id = -# WHERE id = #"})
	}
	all := ofRows
	if !x.onlyRows {
		all = slices.Concat(all, statementScripts, []script{{"CREATE TABLE d.Upper# (n INT)"}})
	}
	if !x.onlyRows && !s.flavour.MariaDB() {
		all = append(all, script{emptyTransaction})
	}
	for i, statements := range all {
		if x.safe && unsafeScript.MatchString(statements[0]) {
			continue
		}
		session, err := s.source.Session(s.Context())
		s.must(err)
		r, rows := rand.New(rand.NewPCG(r.Uint64(), 0)), i < len(ofRows)
		longest := 250 * time.Millisecond
		if rows {
			longest = 30 * time.Millisecond
		}
		running.Go(func() {
			defer func() { _ = session.Close() }()
			for !stopped.Load() {
				id := strconv.FormatInt(numbers.Add(1), 10)
				for _, sql := range statements {
					if !rows && stopped.Load() {
						return
					}
					time.Sleep(rig.Between(r, 0, longest))
					pause.RLock()
					err := session.Exec(s.Context(), strings.ReplaceAll(sql, "#", id))
					pause.RUnlock()
					if err != nil {
						s.Errorf("%s: %v", sql, err)
						return
					}
				}
			}
		})
	}
	return stop
}

// contents returns the rows, definitions, accounts and prepared transactions of a server, as sorted lines.
func (s *site) contents(db *mysqltest.Instance) (lines []string) {
	queries := []string{
		"SELECT table_name, column_name FROM information_schema.columns WHERE table_schema = 'd'",
		"SELECT table_name, index_name FROM information_schema.statistics WHERE table_schema = 'd'",
		"SELECT routine_name FROM information_schema.routines WHERE routine_schema = 'd'",
		"SELECT trigger_name FROM information_schema.triggers WHERE trigger_schema = 'd'",
		"SELECT user FROM mysql.user WHERE user LIKE 'u%'",
		"SELECT user, select_priv, insert_priv FROM mysql.db WHERE db = 'd'", "XA RECOVER",
	}
	if !s.flavour.MariaDB() {
		queries = append(queries, "SELECT @@gtid_executed")
	}
	for name := range strings.FieldsSeq(s.query(db, "SHOW TABLES FROM d")) {
		queries = append(queries, fmt.Sprintf("SELECT '%s', t.* FROM d.%[1]s t", name))
	}
	for _, sql := range queries {
		lines = append(lines, strings.Split(s.query(db, sql), "\n")...)
	}
	slices.Sort(lines)
	return lines
}

// without returns the lines that a has more often than b.
func without(a, b []string) (more []string) {
	left := map[string]int{}
	for _, line := range b {
		left[line]++
	}
	for _, line := range a {
		left[line]--
		if left[line] < 0 {
			more = append(more, line)
		}
	}
	return more
}
