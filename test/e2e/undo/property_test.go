package undo

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/test/kit/columntest"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/seed"
	"kingbus/test/kit/wait"
)

// TestProperty makes random mistakes in random tables, and undoes them. A second server, the twin, gets
// all writes but the mistake. In the end, the source and a replica must have exactly the rows of the twin.
// After a conflicting write, the undo must change nothing. The long form is:
//
//	KINGBUS_TEST_TIER=soak go test -v -timeout 0 ./test/e2e/undo -run Property -cases 500
//
// Further cases have concurrent writers and later ALTERs: see playBusy. For 1,000 of them, give -cases 0 and
// -busy-cases 250. The last cases mix shortcuts with skipped parents: see playFamily and -families.
func TestProperty(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	base := seed.Of(t)
	list := need.More(t, []mysqltest.Flavour{mysqltest.MySQL80, mysqltest.MariaDB118}, allFlavours)
	eachFlavour(t, list, func(t *testing.T, flavour mysqltest.Flavour) {
		s := newTrio(t, flavour)
		g := columntest.New(t, nil, s.source)
		counts, began := map[string]int{}, time.Now()
		for number := 0; number < *cases+*busyCases+*families && counts["failed"] < maxFailures && !s.broken; number++ {
			g.Rand = rand.New(rand.NewPCG(base, uint64(number*len(allFlavours)+slices.Index(allFlavours, flavour))))
			t.Run(fmt.Sprint(number), func(t *testing.T) {
				c := &trial{T: t, trio: s, plan: newPlan(g, s.source.Server, number)}
				defer func() {
					if t.Failed() {
						counts["failed"]++
						c.report(fmt.Sprintf("%s=%d KINGBUS_TEST_TIER=all go test ./test/e2e/undo "+
							"-run 'TestProperty/%s/^%d$' -cases %d -busy-cases %d -families %d",
							seed.Variable, base, flavour, number, *cases, *busyCases, *families))
					}
				}()
				switch {
				case number < *cases:
					c.play()
				case number < *cases+*busyCases:
					c.playBusy()
				default:
					c.playFamily(number - *cases - *busyCases)
				}
				counts["passed"]++
				for kind := range c.plan.kinds {
					counts[kind]++
				}
			})
		}
		var text strings.Builder
		for _, kind := range slices.Sorted(maps.Keys(counts)) {
			fmt.Fprintf(&text, "\n%6d  %s", counts[kind], kind)
		}
		t.Logf("%s: %d cases passed in %v:%s", s.source.Server.Version, counts["passed"],
			time.Since(began).Round(time.Second), &text)
		s.testKeyless(t)
		s.testOtherServer(t)
	})
}

// testKeyless has mistakes in tables without a key, for which a replica must find each row of the script.
func (s *trio) testKeyless(t *testing.T) {
	const table = `CREATE TABLE t (k INT NOT NULL, v INT NOT NULL, s VARCHAR(9), h VARCHAR(99) AS (HEX(s)) VIRTUAL%s;
		INSERT INTO t (k, v, s) VALUES (1, 0, 'a'), (1, 0, 'b'), (2, 0, 'c'), (3, 0, 'd')`
	for _, u := range []undoable{
		{name: "keyless row updated twice", setup: fmt.Sprintf(table, ", KEY (k))"),
			mistake: "BEGIN; UPDATE t SET v = 1; UPDATE t SET k = 105 WHERE k = 1; COMMIT"},
		{name: "keyless with a unique value that moves", mistake: "UPDATE t SET place = place - 1",
			setup: "CREATE TABLE t (place INT UNIQUE, v INT); INSERT INTO t VALUES (1, 10), (2, 20), (3, 30)"},
		{name: "keyless update and delete", setup: fmt.Sprintf(table, ") PARTITION BY KEY (k) PARTITIONS 2"),
			mistake: `BEGIN; UPDATE t SET v = 1; INSERT INTO t (k, v, s) VALUES (5, 0, 'e'), (6, 0, 'f');
			DELETE FROM t WHERE k % 2 = 0; UPDATE t SET s = UPPER(s); COMMIT`},
	} {
		s.example(t, u.name, u.setup, func(e *example) {
			want := e.rows()
			e.apply(e.T, client{via: viaStdin}, e.script(e.T, gtids(e.write(u.mistake))...))
			s.awaitReplica(e.T)
			replica := session(e.T, s.replica)
			defer replica.Close()
			if got := e.rowsIn(replica); got != want {
				e.Errorf("the replica has %s, want %s", got, want)
			}
		})
	}
}

// testOtherServer: a writable server with the same rows refuses the script, unless it is told otherwise.
func (s *trio) testOtherServer(t *testing.T) {
	s.example(t, "a different server", orders, func(e *example) {
		script, other := e.script(e.T, gtids(e.write(deleteOrder))...), &site{source: s.twin, maria: s.maria}
		rig.Execute(e.T, s.twin, "CREATE DATABASE "+e.schema+"; USE "+e.schema+"; "+orders+deleteOrder)
		names(e.T, other.run(e.T, client{via: viaForce}, script),
			"not the source", "@kingbus_any_server=1", "ROLLED BACK")
		other.apply(e.T, client{via: viaStdin, options: []string{"--init-command=SET @kingbus_any_server=1"}}, script)
	})
}

// maxFailures ends the cases of a flavour.
const maxFailures = 20

// trio is a site with a twin, and with a replica of the node.
type trio struct {
	*site
	twin, replica *mysqltest.Instance
	broken        bool // the replica has stopped
}

func newTrio(t *testing.T, flavour mysqltest.Flavour) *trio {
	s := &trio{site: newSite(t, serverOptions("source", flavour))}
	s.twin = mysqltest.Start(t, serverOptions("twin", flavour))
	s.replica = mysqltest.Start(t, serverOptions("replica", flavour))
	if s.maria {
		(&rig.Node{Process: s.node}).FollowMaria(t.Context(), s.replica)
	} else {
		s.node.Follow(t.Context(), s.replica, "SOURCE_AUTO_POSITION=1, GET_SOURCE_PUBLIC_KEY=1")
	}
	return s
}

func (s *trio) awaitReplica(t *testing.T) {
	t.Helper()
	executed, err := s.source.GTIDExecuted(t.Context())
	must(t, err)
	function := "WAIT_FOR_EXECUTED_GTID_SET"
	if s.maria {
		function = "MASTER_GTID_WAIT"
	}
	wait.For(t, "the replica to have "+executed, func() error {
		if query(t, s.replica, fmt.Sprintf("SELECT %s('%s', 1)", function, executed))[0][0] == "0" {
			return nil
		}
		status, err := s.replica.QueryRow(t.Context(), "SHOW REPLICA STATUS")
		if s.broken = status["Last_SQL_Error"] != ""; s.broken {
			return wait.Abort(errors.New("the replica has stopped: " + status["Last_SQL_Error"]))
		}
		return errors.Join(err, fmt.Errorf("the replica has the status %v", status))
	})
}

// trial is one case of TestProperty.
type trial struct {
	*testing.T
	*trio
	plan             *plan
	onSource, onTwin *mysqltest.Session
	log              []string // what has happened, as SQL with comments
}

func (c *trial) note(format string, args ...any) {
	c.log = append(c.log, "-- "+fmt.Sprintf(format, args...))
}

// report prints the SQL of a failed case, and saves it without abbreviations.
func (c *trial) report(repeat string) {
	path := filepath.Join(c.dir, c.plan.prefix+".sql")
	if err := os.WriteFile(path, []byte(strings.Join(c.log, ";\n")+";\n"), 0o600); err != nil {
		c.Error(err)
	}
	var text strings.Builder
	for _, line := range c.log {
		fmt.Fprintf(&text, "%.1000s;\n", line)
	}
	c.Logf("the SQL of this case, which %s has in full:\n%sto repeat this case: %s", path, &text, repeat)
}

const sessionSettings = "SET NAMES utf8mb4, time_zone = '+00:00', sql_mode = 'NO_AUTO_VALUE_ON_ZERO'"

// Errors of statements that a key forbids.
const (
	errDuplicate       = 1062
	errHasChild        = 1451
	errNoParent        = 1452
	errDuplicateInside = 1761 // a cascade would cause a duplicate
)

// attempt runs a statement, and reports whether the keys allowed it.
func (c *trial) attempt(on *mysqltest.Session, sql string) bool {
	c.Helper()
	err := on.Exec(c.Context(), sql)
	if e := (*mysqltest.SQLError)(nil); errors.As(err, &e) &&
		slices.Contains([]int{errDuplicate, errHasChild, errNoParent, errDuplicateInside}, e.Code) {
		return false
	}
	must(c.T, err)
	return true
}

// onlySource runs a statement that the twin does not get.
func (c *trial) onlySource(sql string) bool {
	c.Helper()
	c.log = append(c.log, sql)
	ok := c.attempt(c.onSource, sql)
	if !ok {
		c.note("a key has refused that")
	}
	return ok
}

// both runs statements on the source and on the twin, with the same value of NOW().
func (c *trial) both(statements ...string) {
	c.Helper()
	for _, sql := range statements {
		now := time.Now()
		clock := fmt.Sprintf("SET timestamp = %d.%06d", now.Unix(), now.Nanosecond()/1000)
		query(c.T, c.onSource, clock)
		query(c.T, c.onTwin, clock)
		if c.onlySource(sql) != c.attempt(c.onTwin, sql) {
			c.Fatal("the last statement depends on the mistake, which is an error in the test")
		}
	}
	query(c.T, c.onSource, "SET timestamp = DEFAULT")
}

func (c *trial) play() {
	p := c.plan
	c.onSource, c.onTwin = session(c.T, c.source), session(c.T, c.twin)
	query(c.T, c.onTwin, "SET sql_log_bin = 0")
	c.both(sessionSettings)
	c.onlySource(p.logSettings())
	c.both(p.createTables()...)
	c.both("USE " + p.schema)
	c.both(p.fill()...)
	args := c.makeMistake()
	c.note("unrelated writes")
	c.both(p.unrelatedWrites()...)
	if p.plain {
		args = append(args, "--plain-sql")
	}
	if p.oneIn(4) && p.has("--user") {
		args = append(args, "--user", readerUser, "--password-file", c.password)
	}
	if p.conflict == noConflict && p.oneIn(2) && p.has("--skip-changed without a conflict") {
		args = append(args, "--skip-changed")
	}
	want := c.undoMistake(args)
	sameRows(c.T, "the source", p.snapshot(c.T, c.onSource), want)
	c.awaitReplica(c.T)
	onReplica := session(c.T, c.replica)
	query(c.T, onReplica, sessionSettings)
	sameRows(c.T, "the replica", p.snapshot(c.T, onReplica), want)
	c.both("DROP DATABASE " + p.schema)
}

// makeMistake runs the mistake, and returns the arguments that select it.
func (c *trial) makeMistake() []string {
	p := c.plan
	began := time.Now()
	var logged []transaction
	for i, statements := range p.mistake() {
		if i > 0 && !p.whole && p.selection != byTime {
			c.note("unrelated writes")
			c.both(p.unrelatedWrites()...)
		}
		c.note("the mistake")
		logged = append(logged, c.record(c.T, func() {
			for _, sql := range statements {
				c.onlySource(sql)
			}
		})...)
		if p.oneIn(10) && p.has("rotation of the binlog") {
			c.onlySource("FLUSH LOCAL BINARY LOGS")
		}
	}
	c.note("the transactions of the mistake are %v", logged)
	p.g.Shuffle(len(logged), func(i, j int) { logged[i], logged[j] = logged[j], logged[i] })
	recent := []string{"--table", p.prefix + "*.*", "--since", began.Add(-time.Second).UTC().Format(time.RFC3339),
		"--despite=groups,split"}
	switch p.selection {
	case byGTID:
		return gtids(logged)
	case byStatement:
		return append(recent, "--statement", "%"+marker+"%")
	case byKind:
		return append(recent, "--kind", "delete")
	case byValue:
		return append(recent, "--kind", "update,delete", "--where", fmt.Sprintf("z=%d", victims))
	case byTime:
		return []string{"--since", began.Format(time.RFC3339Nano), "--until", time.Now().Format(time.RFC3339Nano),
			"--despite=groups"}
	}
	var positions []string
	for _, tx := range logged {
		positions = append(positions, tx.position)
	}
	return positions
}

// undoMistake runs the command and the script. It returns the rows that the source must have then.
func (c *trial) undoMistake(args []string) snapshot {
	p := c.plan
	how := p.client()
	c.note("kingbus undo %q, with %s, and the client %q", args, p.conflict, append(how.options, how.via))
	var script string
	if p.conflict == noConflict || p.conflict == beforeScript {
		script = c.script(c.T, args...)
		c.note("the script is %s; unrelated writes", script)
		c.both(p.unrelatedWrites()...)
	}
	want := p.snapshot(c.T, c.onTwin)
	later, gtid := c.writeConflict(want)
	if later == nil {
		p.has(noConflict)
		if script == "" {
			script = c.script(c.T, args...)
		}
		c.apply(c.T, how, script)
		return want
	}
	p.has(p.conflict)
	p.has(later.kind)
	changed := p.snapshot(c.T, c.onSource)
	switch {
	case p.conflict == skipChanged:
		r, script := c.undo(c.T, append(args, "--skip-changed")...)
		if r.code != 0 && len(changed.minus(want).filter(later.row.otherNumber))+
			len(want.minus(changed).filter(later.row.otherNumber)) == 0 {
			names(c.T, r, gtid) // no row is left to undo
			return changed
		}
		if r.code != 0 {
			c.Fatalf("kingbus undo --skip-changed ended with %v", r)
		}
		c.apply(c.T, how, script)
		return append(want.filter(later.row.otherNumber), changed.filter(later.row.sameNumber)...).sorted()
	case p.conflict == beforeScript:
		c.reject(c.T, how, script)
	default:
		c.refused(c.T, args, gtid)
	}
	return changed
}

// writeConflict commits a conflicting write if the plan has one, and if the mistake allows one.
func (c *trial) writeConflict(without snapshot) (_ *conflict, gtid string) {
	p := c.plan
	if p.conflict == noConflict {
		return nil, ""
	}
	for _, later := range p.conflicts(p.snapshot(c.T, c.onSource), without) {
		c.note("conflict: %s", later.kind)
		c.onlySource("BEGIN")
		if c.onlySource(later.sql) && later.holds(p.snapshot(c.T, c.onSource)) {
			return &later, c.record(c.T, func() { c.onlySource("COMMIT") })[0].gtid
		}
		c.onlySource("ROLLBACK")
	}
	return nil, ""
}
