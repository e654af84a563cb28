package undo

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/recovery/search"
	"kingbus/internal/recovery/undo"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/seed"
	"kingbus/test/kit/wait"
)

// TestClick goes from one row to all that a connection did around it, and undoes later changes of the same rows.
func TestClick(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	base := seed.Of(t)
	list := []mysqltest.Flavour{mysqltest.MySQL84, mysqltest.MariaDB118}
	eachFlavour(t, need.More(t, list[:1], list), func(t *testing.T, flavour mysqltest.Flavour) {
		archive := "--archive=file://" + t.TempDir()
		options := serverOptions("source", flavour)
		options.Own = true
		s := newSite(t, options, archive)
		s.testClick(t, archive)
		s.testIncludeLater(t)
		for _, n := range need.More(t, []uint64{0, 1}, []uint64{2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}) {
			s.testRandomLater(t, rand.New(rand.NewPCG(base, n)))
		}
		s.testReusedID(t)
	})
}

const blog = `CREATE TABLE users (id INT PRIMARY KEY, login VARBINARY(20));
	INSERT INTO users VALUES (1, 'Ann'), (2, 'Bo');
	CREATE TABLE posts (id INT PRIMARY KEY, author INT, url VARCHAR(40));
	INSERT INTO posts VALUES (1, 1, 'http://Old.example/a'), (2, 1, 'http://new.example/b'), (3, 2, NULL);
	CREATE TABLE visits (id SERIAL);`

// deleteUser deletes a user as WordPress does, between the commits of another connection.
func (e *example) deleteUser() (click []transaction, connection string) {
	admin := session(e.T, e.source)
	connection = query(e.T, admin, "USE "+e.schema+"; SELECT CONNECTION_ID()")[0][0]
	for _, sql := range []string{"posts WHERE id = 1", "users WHERE id = 1", "posts WHERE id = 2"} {
		click = append(click, e.record(e.T, func() { query(e.T, admin, "DELETE FROM "+sql) })...)
		e.write("INSERT INTO visits VALUES ()")
	}
	return click, connection
}

func (s *site) testClick(t *testing.T, archive string) {
	// A busy machine can pause for longer than the default.
	const pause = " --pause=1m"
	server := " --server=" + s.source.Addr() + " --user=repl --password-file=" + s.password
	for name, origin := range map[string]string{
		"node": (&repair{site: s, withNode: true}).origin(), "server": server, "archive": " " + archive + server,
		"files": " --binlog=" + s.source.DataDir + server,
	} {
		s.example(t, name, blog, func(e *example) {
			want := e.rows() + "; visits 1; visits 2; visits 3"
			click, connection := e.deleteUser()
			shell := repair{T: e.T, site: s, home: e.TempDir()}
			e.awaitNode(e.T)
			if name == "archive" {
				rig.Execute(e.T, s.source, "FLUSH BINARY LOGS")
				wait.For(e.T, "the archive to have the click", func() error {
					r := finish(e.T, rig.Command(e.Context(), e.T, "binlog", "search", archive, "--limit=2"))
					return wait.That(strings.Contains(r.output, click[2].gtid), "%v", r)
				})
			}
			filters := "--table " + e.schema + ".users --kind delete --rows 1"
			found := shell.shell(0, "kingbus binlog search "+filters+pause+origin)
			names(e.T, result{output: found}, "1 transaction matches", " "+connection+" ", "login='Ann'",
				"Connection "+connection+" committed 3 transactions", e.schema+".posts")
			shell.shell(0, shell.printed(found, `(?m)^  (kingbus undo .*)`)[0])
			e.apply(e.T, client{via: viaStdin}, shell.home+"/"+printedFile.FindString(found))
			e.wantRows(want)
		})
	}
	s.example(t, "JSON, LIKE and named connections", blog, func(e *example) {
		click, connection := e.deleteUser()
		names(e.T, e.deletes(0, "users"), "Connection "+connection+" committed", "kingbus undo")
		var matches, around []string
		r := e.deletes(0, "*", "--where=login LIKE 'A_n%'", "--json", strings.TrimSpace(pause))
		for text := range strings.Lines(r.output) {
			var l search.Line
			if json.Unmarshal([]byte(text), &l) == nil && l.Match != nil {
				matches = append(matches, l.Match.GTID, l.Match.Tables[0].Rows[0].Before[1].Text)
			} else if l.Around != nil {
				around = l.Around.Transactions
			}
		}
		if !slices.Equal(matches, []string{click[1].gtid, "0x416E6E"}) ||
			!slices.Equal(around, search.Compact(gtids(click))) {
			e.Errorf("the click is %q, but the search has %v", click, r)
		}
		names(e.T, e.deletes(0, "posts", "--where=url LIKE '%old.example%'"), "1 transaction matches", click[0].gtid)
		_, other := e.deleteUser()
		e.write("SET pseudo_thread_id = " + other + "; UPDATE posts SET url = 'x'")
		plan := e.kingbus(0, "undo", "--connection", connection+","+other, "--table", e.schema+".*").output
		if !strings.Contains(plan, "groups") || strings.Contains(plan, "unrelated") ||
			!strings.Contains(plan, "'Ann'") {
			e.Errorf("the plan is:\n%s", plan)
		}
	})
	if s.maria { // MySQL logs the real time of a commit
		s.example(t, "pool", blog, func(e *example) {
			var sql string
			for second := range int64(20) {
				sql += fmt.Sprintf("SET timestamp = %d; INSERT INTO visits VALUES ();", time.Now().Unix()+2*second)
			}
			e.write("DELETE FROM users WHERE id = 1;" + sql)
			if r := e.deletes(0, "users"); !strings.Contains(r.output, "busy all the time") ||
				strings.Contains(r.output, "kingbus undo") {
				e.Error(r)
			}
		})
	}
}

// testReusedID: after a restart, the same ID is another connection.
func (s *site) testReusedID(t *testing.T) {
	s.example(t, "restart", blog, func(e *example) {
		e.write("SET pseudo_thread_id = 4242; DELETE FROM posts")
		s.source.Kill()
		must(e.T, s.source.Restart(e.Context()))
		mistake := e.write("SET pseudo_thread_id = 4242; DELETE FROM users")[0].gtid
		want := "Connection 4242 committed " + mistake + " at"
		names(e.T, e.deletes(0, "users", "--pause=10m"), want)
		names(e.T, command(e.T, 0, []string{"binlog", "search", mistake, "--pause=10m", "--server", s.source.Socket,
			"--user=root"}), want)
		names(e.T, e.kingbus(1, "undo", "--connection=4242"), "before and after a restart", "--despite connection")
	})
}

// later returns the later changes in the plan, as TRANSACTION ACTION ROW.
func (e *example) later(args ...string) (list []string) {
	e.Helper()
	out := e.kingbus(0, append([]string{"undo", "--json"}, args...)...).output
	var plan undo.Plan
	must(e.T, json.Unmarshal([]byte(out[strings.Index(out, "{"):]), &plan))
	for _, l := range plan.Later {
		list = append(list, fmt.Sprint(l.By.Name, " ", l.Action, " ", l.Row, " ", l.Partial))
	}
	return list
}

func (s *site) testIncludeLater(t *testing.T) {
	const flag = undo.IncludeLater
	s.bothScripts(t, "a chain of later changes", orders, func(e *example, c client) {
		mistake := e.write("UPDATE orders SET note = 'wrong' WHERE id = 1")
		later := e.write(`UPDATE orders SET note = 'new' WHERE id < 3; UPDATE orders SET id = 7 WHERE id = 1;
			UPDATE orders SET amount = 31 WHERE id = 3; DELETE FROM orders WHERE id = 7;
			INSERT INTO orders VALUES (1, '', 0)`)
		e.refused(e.T, c.args(mistake), flag)
		want := []string{
			later[0].gtid + " update id=1 true", later[1].gtid + " update id=7 false",
			later[3].gtid + " insert id=7 false", later[4].gtid + " delete id=1 false",
		}
		if got := e.later(c.args(mistake, flag)...); !slices.Equal(got, want) {
			e.Errorf("the plan lists %q, want %q", got, want)
		}
		r, script := e.undo(e.T, c.args(mistake, flag)...)
		names(e.T, r, "good work", later[0].gtid+" (in part)", "note: 'new' -> 'wrong'", later[4].gtid)
		e.apply(e.T, c, script)
		e.wantRows("orders 1 one 10; orders 2 new 20; orders 3 three 31")
	})
	for name, c := range map[string]struct{ later, refusal string }{
		"statement":     {"SET binlog_format = STATEMENT; UPDATE orders SET note = 'x'", "leave out " + flag},
		"minimal image": {"SET binlog_row_image = MINIMAL; UPDATE orders SET note = 'x'", "leave out " + flag},
		"rollback": {"XA START 'a'; UPDATE orders SET id = 8 WHERE id = 3; XA END 'a'; XA PREPARE 'a'; XA ROLLBACK 'a'",
			"not committed"},
		"cascade":   {"DELETE FROM orders", "foreign key"},
		"new child": {"UPDATE orders SET note = 'x'; INSERT INTO items VALUES (41, 4)", "a child row was added"},
	} {
		s.example(t, "later "+name, orders+items("ON DELETE CASCADE"), func(e *example) {
			mistake := e.write("UPDATE orders SET note = 'wrong'; INSERT INTO orders VALUES (4, '', 0)")
			e.write(c.later)
			e.refused(e.T, append(gtids(mistake), flag), c.refusal)
		})
	}
	s.example(t, "later changes without a key", keyless, func(e *example) {
		mistake := e.write("UPDATE t SET a = 5")
		e.write("UPDATE t SET a = 6")
		e.refused(e.T, append(gtids(mistake), flag), "cannot follow its rows")
	})
}

// testRandomLater: the rows of the mistake get their old values, whatever has happened to them. All others keep their
// present ones. The rows of a family share id % 10, and a mistake changes all rows of its families.
func (s *site) testRandomLater(t *testing.T, random *rand.Rand) {
	setup := "CREATE TABLE t (id INT PRIMARY KEY, a INT, b TEXT); INSERT INTO t VALUES (0, 0, '')"
	for id := 1; id < 10; id++ {
		setup += fmt.Sprintf(", (%d, 0, REPEAT('x', 300))", id)
	}
	s.example(t, "random later changes", setup, func(e *example) {
		rows := func(where string) string {
			return fmt.Sprint(query(e.T, e.source, "SELECT * FROM "+e.schema+".t WHERE id % 10 "+where+" ORDER BY id"))
		}
		old := rows("< 4")
		mistake := e.write("BEGIN; UPDATE t SET a = -1 WHERE id < 3; DELETE FROM t WHERE id = 3; COMMIT")
		var sql []string
		for i := range 40 {
			family := random.IntN(10)
			sql = append(sql, []string{
				fmt.Sprintf("UPDATE t SET a = %d WHERE id %% 10 >= %d", i, family),
				fmt.Sprintf("UPDATE t SET b = 'v%d' WHERE id %% 10 <= %d", i, family),
				fmt.Sprintf("UPDATE t SET id = id + 10 WHERE id %% 10 IN (%d, 5) ORDER BY id DESC", family),
				fmt.Sprintf("DELETE FROM t WHERE id %% 10 = %d", family),
				fmt.Sprintf("REPLACE INTO t VALUES (%d, %d, 'again')", family, i),
			}[random.IntN(5)])
		}
		e.write(strings.Join(sql, ";"))
		present := rows(">= 4")
		args := append(gtids(mistake), undo.IncludeLater, fmt.Sprint("--skip-changed=", random.IntN(2) == 0))
		e.apply(e.T, client{via: viaStdin}, e.script(e.T, args...))
		if got := rows("< 4") + rows(">= 4"); got != old+present {
			e.Errorf("after %q, the rows are\n%s, want\n%s", sql, got, old+present)
		}
	})
}
