package backup

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/node/archiving"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/restorer"
	"kingbus/internal/recovery/backup/table"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/recovery/restore/standalone"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
)

var histories = flag.Int("histories", 0, "random histories in TestWays, shared among the servers of -flavours")

// seedRows is the size of each table at the backup.
const seedRows = 60

// TestWays restores the same tables with the replay of their rows, and with the full replay. Both must have the
// rows of the source. Each history and each case is a database, so all share one backup and a few restores.
//
//	history 1   backup ──work──fork──abandoned──┤
//	history 2                    └──work──skipped──cases──moment──other obstacles──▶
func TestWays(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	names, n := strings.Split(*flavours, ","), *histories
	long := n > 0 || need.More(t, false, true)
	if n == 0 {
		names = need.More(t, names[len(names)-1:], []string{"mysql-8.4", "mysql-9.7", "mariadb-11.8"})
		n = need.More(t, 4, 60)
	}
	for i, flavour := range names {
		t.Run(flavour, func(t *testing.T) {
			w := &ways{site: newSource(t, mysqltest.Flavour(flavour), "file://"+t.TempDir())}
			w.setUp((n + i) / len(names))
			w.write()
			w.compareWays(long)
		})
	}
}

type ways struct {
	*site
	histories []*history
	cases     []wayCase
	backup    string
	// selections are those of the cases at the backup. logged has the transactions of each case.
	selections map[string]*table.Selection
	logged     map[string]gtid.Set
	moment     restore.Moment
	// want has the rows at the moment, and last those at the end.
	want, last map[string]string
}

// reviewed is a table with all that the review looks at. lostAround removes those objects after the moment.
const (
	reviewed = `CREATE DATABASE rv; USE rv; CREATE TABLE words (value VARCHAR(30)); INSERT INTO words VALUES ('row');
		SET innodb_ft_user_stopword_table = 'rv/words'; CREATE TABLE p (id INT PRIMARY KEY); INSERT INTO p VALUES (1);
		CREATE TABLE t (id INT PRIMARY KEY, r INT, v TEXT, FULLTEXT (v), FOREIGN KEY (r) REFERENCES p (id));
		SET innodb_ft_user_stopword_table = DEFAULT; CREATE TABLE log (id INT); CREATE VIEW seen AS SELECT id FROM t;
		CREATE TABLE c (r INT, CONSTRAINT up FOREIGN KEY (r) REFERENCES t (id) ON DELETE CASCADE);
		CREATE TABLE gone (r INT, FOREIGN KEY (r) REFERENCES t (id));
		CREATE TRIGGER logs AFTER INSERT ON t FOR EACH ROW INSERT INTO log VALUES (NEW.id)`
	reviewedWork = "USE rv; INSERT INTO t VALUES (1, 1, 'new row'); INSERT INTO words VALUES ('new')"
	lostAround   = `USE rv; ALTER TABLE c DROP FOREIGN KEY up; DROP TABLE gone, log; DROP VIEW seen; DROP TABLE t;
		DELETE FROM p`
)

// script runs statements in one session. Only changes of rows may fail, and only with mayFail.
func (w *ways) script(mayFail bool, scripts ...string) {
	w.Helper()
	session := w.session(w.source)
	for sql := range strings.SplitSeq(strings.Join(scripts, ";"), ";") {
		switch sql = strings.TrimSpace(sql); {
		case sql == "":
		case mayFail:
			w.results(session, []string{sql})
		default:
			w.execute(session, sql)
		}
	}
	w.must(session.Close())
}

// logs runs statements, and returns their transactions.
func (w *ways) logs(scripts ...string) gtid.Set {
	w.Helper()
	before := w.executed(w.source)
	w.script(false, scripts...)
	return w.executed(w.source).Subtract(before)
}

// mark commits a transaction, and returns its GTID.
func (w *ways) mark() gtid.GTID {
	set := w.logs("INSERT INTO d.quiet VALUES (1)")
	return set.Last(set.SIDs()[0])
}

func (w *ways) onSource(ctx context.Context, f func(mysqlctl.Conn) error) error {
	db := w.source
	server := mysqlctl.Server{Name: db.Name, Host: db.Host, Port: uint16(db.Port), User: "dba", Password: rig.Password}
	return mysqlctl.Patiently(nil).On(ctx, server, f)
}

func requested(database string) lexer.TableName { return lexer.TableName{Schema: database, Table: "t"} }

// setUp creates the databases, and the backup.
func (w *ways) setUp(n int) {
	if w.flavour.MariaDB() {
		w.query(w.source, "RESET MASTER") // the site has begun with two domains
	}
	scripts := []string{reviewed, "CREATE DATABASE seed; CREATE TABLE seed.s (id INT PRIMARY KEY)"}
	for i := range seedRows {
		scripts = append(scripts, fmt.Sprintf("INSERT INTO seed.s VALUES (%d)", i+1))
	}
	w.cases = wayCases(w.flavour)
	for _, c := range w.cases {
		scripts = append(scripts, "CREATE DATABASE `"+c.name+"`; USE `"+c.name+"`", c.before)
	}
	for i := range n {
		h := &history{Rand: rand.New(rand.NewPCG(w.random.Uint64(), 0)), name: fmt.Sprint("h", i)}
		h.flavour, w.histories = w.flavour, append(w.histories, h)
		scripts = append(scripts, "CREATE DATABASE "+h.name+"; USE "+h.name, h.create())
	}
	w.script(false, scripts...)
	w.startNode()
	w.awaitArchive()
	w.backup = w.create(w.source)
	w.selections, w.logged = map[string]*table.Selection{}, map[string]gtid.Set{}
	w.must(w.onSource(w.Context(), func(conn mysqlctl.Conn) (err error) {
		for _, c := range w.cases {
			only := []lexer.TableName{requested(c.name)}
			if w.selections[c.name], err = table.Select(w.Context(), conn, only); err != nil {
				return err
			}
		}
		return nil
	}))
}

// takeTurns lets each history work in each round.
func (w *ways) takeTurns(rounds int) {
	for range rounds {
		var scripts []string
		for _, h := range w.histories {
			scripts = append(scripts, h.work())
		}
		w.script(true, append(scripts, "FLUSH BINARY LOGS")...)
	}
}

// write writes the binlog.
func (w *ways) write() {
	for _, h := range w.histories {
		w.script(false, "USE "+h.name, myISAM("m"))
	}
	w.takeTurns(3)
	var skipFlag, skippedFlag []string
	if !w.flavour.MariaDB() { // the source of the next history lacks a transaction in the middle
		skipped := w.logs("INSERT INTO h0.t (id) VALUES (-1)").Line()
		skipFlag, skippedFlag = []string{"--skip-gtid", skipped}, []string{"--skipped", skipped}
	}
	fork := w.mark()
	w.takeTurns(1)
	w.script(false, "ALTER TABLE h0.t ADD abandoned INT; SET binlog_format = STATEMENT; UPDATE h0.t SET b = 'lost'")
	w.awaitArchive()
	w.ask("source", "stop")
	w.source.Kill()
	w.source = w.startRestored("db2", w.restore(w.backup, append(skipFlag, "--before-gtid", fork.String())...))
	w.ask(append([]string{"source", "change", "--host", w.source.Host, "--port", fmt.Sprint(w.source.Port)},
		w.login...)...)
	w.ask(append([]string{"source", "new-history", "--yes"}, skippedFlag...)...)

	w.takeTurns(3)
	w.want = w.dump(w.onSource, false)
	if !w.flavour.MariaDB() {
		before := w.executed(w.source)
		w.takeTurns(1)
		w.script(false, "SET foreign_key_checks = 0; TRUNCATE h0.t")
		w.moment.Skip = w.executed(w.source).Subtract(before)
	}
	runCases := func(everywhere bool) map[string]string {
		for _, c := range w.cases {
			if c.everywhere == everywhere {
				w.logged[c.name] = w.logs("USE `"+c.name+"`", c.after)
			}
		}
		now := w.dump(w.onSource, false)
		for name := range now {
			if strings.HasPrefix(name, "h") { // without the skipped transactions
				now[name] = w.want[name]
			}
		}
		return now
	}
	w.script(false, reviewedWork)
	w.want = runCases(false)
	w.moment.GTID = w.mark()
	w.last = runCases(true)
	w.script(false, lostAround)
	w.awaitArchive()
}

// dump returns the rows of the requested tables, and of the tables that may be their ancestors.
func (w *ways) dump(on table.Source, definitions bool) map[string]string {
	w.Helper()
	all := map[string]string{}
	w.must(on(w.Context(), func(c mysqlctl.Conn) error {
		query := func(sql string) (lines []string) {
			found, err := instance.Rows(w.Context(), c, sql)
			w.must(err)
			for _, row := range found {
				lines = append(lines, fmt.Sprintf("%q", row))
			}
			return slices.Sorted(slices.Values(lines))
		}
		w.must(c.ExecAll(w.Context(), "SET time_zone = '+00:00'"))
		tables, err := instance.Rows(w.Context(), c, "SELECT TABLE_SCHEMA AS db, TABLE_NAME AS t FROM "+
			"information_schema.TABLES WHERE TABLE_NAME IN ('t', 'p', 'g', 'o', 'q') AND TABLE_SCHEMA <> 'rv'")
		for _, row := range tables {
			name, quoted := row["db"]+"."+row["t"], "`"+row["db"]+"`."+row["t"]
			create := query("SHOW CREATE TABLE " + quoted)
			lines := query("SELECT * FROM " + quoted)
			if strings.Contains(create[0], "FULLTEXT") {
				lines = append(lines, query("SELECT id FROM "+quoted+" WHERE MATCH (v) AGAINST ('new')")...)
			}
			all[name] = strings.Join(lines, "\n")
			if definitions {
				all[name+" definition"] = create[0]
			}
		}
		return err
	}))
	return all
}

func (w *ways) same(what string, got, want map[string]string, names []string) {
	w.Helper()
	for _, name := range names {
		a, has := got[name]
		if b, had := want[name]; a != b || has != had {
			lines, others := strings.Split(a, "\n"), strings.Split(b, "\n")
			w.Errorf("%s: %s has\n%.2000q\ninstead of\n%.2000q", what, name,
				slices.DeleteFunc(slices.Clone(lines), func(l string) bool { return slices.Contains(others, l) }),
				slices.DeleteFunc(others, func(l string) bool { return slices.Contains(lines, l) }))
		}
	}
}

func (w *ways) open() *archived.Archive {
	settings := config.Archive{URL: w.archive[1], IdentityFile: w.archive[3]}
	a, err := archived.OpenArchive(w.Context(), standalone.Config{
		Archive: func(ctx context.Context, wrap func(store.Store) store.Store) (*archive.Archive, error) {
			a, _, err := archiving.FromSettings(ctx, settings, wrap)
			return a, err
		},
	})
	w.must(err)
	w.Cleanup(func() { _ = a.Close() }) // it only removes temporary files
	return a
}

// compareWays restores. long adds the full replay of the obstacles for all tables.
func (w *ways) compareWays(long bool) {
	from, fellBack := w.open(), ""
	r := restorer.Request{
		Moment: w.moment, Dir: w.work, Mysqld: w.mysqld, Only: []lexer.TableName{requested("rv")},
		Progress: func(string, string, uint64, uint64) {}, FallsBack: func(why string) { fellBack = why },
	}
	for _, h := range w.histories {
		r.Only = append(r.Only, requested(h.name))
	}
	for _, c := range w.cases {
		if c.obstacle == "" {
			r.Only = append(r.Only, requested(c.name))
		}
	}
	restored := func() (way *restorer.Way, tables map[string]string, review string) {
		old, err := restorer.Start(w.Context(), from, r)
		w.must(err)
		defer func() { w.must(old.Close()) }()
		tables = w.dump(old.On, true)
		w.conflict(from, old)
		return old.Plan.Replay, tables, w.review(old)
	}
	way, short, shortReview := restored()
	if way.Full || fellBack != "" || short["noise.o"] == w.want["noise.o"] {
		w.Fatalf("the replay has not left out the other tables: %+v", way)
	}
	for _, name := range []string{"ancestors.g", "noparent.o", "rv.words"} {
		if !slices.Contains(way.Tables, name) {
			w.Errorf("%s was not replayed", name)
		}
	}
	w.same("the replay of the rows", short, w.want, way.Tables)

	r.Only = append(r.Only, requested("zoned")) // only the scratch server shows this obstacle
	fullWay, full, fullReview := restored()
	if !fullWay.Full || !strings.Contains(fellBack, "time zone") || fullWay.Reason != fellBack {
		w.Fatalf("got %+v after the fallback %q", fullWay, fellBack)
	}
	w.same("the full replay", full, w.want, slices.Sorted(maps.Keys(w.want)))
	for _, name := range way.Tables {
		w.same("the two ways", short, full, []string{name, name + " definition"})
	}
	if shortReview != fullReview {
		w.Errorf("the review says\n%s\ninstead of\n%s", shortReview, fullReview)
	}
	for _, part := range []string{
		"rv.c had the foreign key up", "ON DELETE CASCADE", "rv.gone has referred", "view rv.seen has used",
		"names the table rv.log", "without their parent", "lacks innodb_ft_user_stopword_table",
	} {
		rig.Wants(w.T, shortReview, part)
	}
	w.Logf("%d histories; %d tables are equal on both ways", len(w.histories), len(way.Tables))

	w.decide(from)
	r.Moment = restore.Moment{Latest: true, Options: w.moment.Options}
	r.Only = r.Only[1:2]
	w.plansFull(from, r, "statement format")
	if long {
		old, err := restorer.Start(w.Context(), from, r)
		w.must(err)
		w.same("the full replay to the end", w.dump(old.On, false), w.last, slices.Sorted(maps.Keys(w.last)))
		w.must(old.Close())
	}
	if w.flavour.MariaDB() {
		w.script(false, "SET gtid_domain_id = 7; INSERT INTO d.quiet VALUES (1)")
		w.awaitArchive()
		w.plansFull(w.open(), r, "several GTID domains")
	}
}

func (w *ways) plansFull(from *archived.Archive, r restorer.Request, why string) {
	w.Helper()
	p, err := restorer.Preview(w.Context(), from, r)
	w.must(err)
	if !p.Replay.Full || !strings.Contains(p.Replay.Reason, why) {
		w.Errorf("got %+v, want the full replay because of %q", p.Replay, why)
	}
}

// review copies rv.t into the source, and drops it again. It returns all that the operator is told.
func (w *ways) review(old *restorer.Restored) string {
	request, err := table.ParseRequest("rv.t", "")
	w.must(err)
	request.Selection = old.Selection
	var plan *table.Plan
	w.must(old.On(w.Context(), func(restored mysqlctl.Conn) error {
		w.must(w.onSource(w.Context(), func(now mysqlctl.Conn) (err error) {
			plan, err = request.Plan(w.Context(), restored, now, table.Later{})
			return err
		}))
		return plan.Apply(w.Context(), restored, w.onSource, func(string, uint64, uint64) {})
	}))
	w.script(false, "DROP TABLE rv.t")
	return strings.Join(slices.Concat(old.Plan.Warnings, old.Warnings, plan.Warnings, plan.Doubts.Texts(),
		[]string{plan.Script()}), "\n")
}

// decide judges the binlog of each case alone, and checks that the cases have logged what they are for.
func (w *ways) decide(from *archived.Archive) {
	in := w.readFrom(from, w.cases[0].name)
	defer in.Close()
	surveys, seen := map[string]*restore.Survey{"": {}}, map[string]bool{}
	for _, c := range w.cases {
		surveys[c.name] = new(restore.Survey)
	}
	for tx, err := in.Next(); !errors.Is(err, io.EOF); tx, err = in.Next() {
		w.must(err)
		name := ""
		for n, set := range w.logged {
			if set.Contains(tx.GTID) {
				name = n
			}
		}
		for e, err := in.Event(); !errors.Is(err, io.EOF); e, err = in.Event() {
			w.must(err)
			surveys[name].Event(tx, e)
			t := e.Header.Type
			if e.Change != "" {
				seen[name] = seen[name] || map[string]bool{
					"undone": e.Undone, "partial": t == binlog.TypePartialUpdateRows,
					"large": e.Header.Length > binlog.MaxWhole, "formats": e.Checksum == binlog.ChecksumNone,
					"compressed": tx.Compressed || t.IsMariaDB(), "ancestors": e.Table.Name == "t",
				}[name]
			}
		}
		surveys[name].End(tx)
	}
	for trait, want := range map[string]bool{
		"undone": w.flavour.MariaDB(), // MySQL removes these rows from the binlog
		"large":  true, "compressed": true, "formats": true, "partial": !w.flavour.MariaDB(),
		"ancestors": w.flavour == mysqltest.MySQL97, // it logs cascades
	} {
		if seen[trait] != want {
			w.Errorf("the case %s has its events: %t, want %t", trait, seen[trait], want)
		}
	}
	for _, c := range w.cases {
		sel := w.selections[c.name]
		why := cmp.Or(sel.Obstacle, surveys[c.name].Obstacle(sel.Tables, sel.Related))
		elsewhere := surveys[c.name].Obstacle(nil, nil) != ""
		if (why == "") != (c.obstacle == "") || !strings.Contains(why, c.obstacle) || elsewhere != c.everywhere {
			w.Errorf("%s has the obstacle %q, want %q", c.name, why, c.obstacle)
		}
	}
}

// readFrom returns a reader at the first transaction of a case.
func (w *ways) readFrom(from *archived.Archive, name string) *scan.Reader {
	set := w.logged[name]
	first := set.Last(set.SIDs()[0])
	for set.Contains(gtid.GTID{SID: first.SID, GNO: first.GNO - 1}) {
		first.GNO--
	}
	place, err := from.Catalogue().Find(w.Context(), stream.Target{History: 2, GTID: first})
	w.must(err)
	in, err := scan.Open(w.Context(), from.Catalogue(), place.Position)
	w.must(err)
	return in
}

// conflict applies a DELETE and an INSERT again, while only one of them can work. The server must not hide the error
// of the other one, wherever that is in the BINLOG statement.
func (w *ways) conflict(from *archived.Archive, old *restorer.Restored) {
	for _, prepare := range []string{
		"DELETE FROM twice.t WHERE id = 0", "INSERT INTO twice.t VALUES (0, 0, ''), (1, 1, 'row 1')",
	} {
		in := w.readFrom(from, "twice")
		w.must(old.On(w.Context(), func(c mysqlctl.Conn) error {
			writer, err := restore.NewRowWriter(w.Context(), c)
			w.must(errors.Join(err, c.ExecAll(w.Context(), prepare)))
			for range 2 {
				_, err := in.Next()
				w.must(err)
				for e, err := in.Event(); !errors.Is(err, io.EOF); e, err = in.Event() {
					w.must(err)
					if e.Change != "" {
						w.must(writer.Add(w.Context(), in.Format(), e))
					}
				}
			}
			if err := writer.Flush(w.Context()); !wire.Alive(err) {
				w.Errorf("after %s: got %v, want an error of the server", prepare, err)
			}
			return nil
		}))
		in.Close()
	}
}
