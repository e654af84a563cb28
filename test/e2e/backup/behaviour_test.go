package backup

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/recovery/backup/table"
	"kingbus/internal/recovery/restore"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
)

var schemas = flag.Int("schemas", 0, "random schemas in TestLoggedCascades, and in TestBehaviour on each server")

// TestBehaviour restores random schemas, and lets an application work on them. The source shows the right results
// and errors before it loses anything, and rolls the work back. These must then have the same ones, without a restart:
//
//  1. a server from `restore --into`
//  2. the source, after it has lost tables and got them back from that server
//  3. a replica of the source, in its rows
//
// The binlog lacks the stopwords of a session. Where they matter, a warning takes the place of the right result.
func TestBehaviour(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	names, n := strings.Split(*flavours, ","), *schemas
	if n == 0 {
		names, n = need.More(t, names[len(names)-1:], names), need.More(t, 4, 50)
	}
	for _, flavour := range names {
		const batch = 25 // each restore of a table reads the definitions of all schemas
		for first := 0; first < n; first += batch {
			t.Run(fmt.Sprint(flavour, "/", first), func(t *testing.T) {
				newSite(t, mysqltest.Flavour(flavour), "file://"+t.TempDir()).behave(first, min(batch, n-first))
			})
		}
	}
}

// trial is a schema, the work on it, and the right results.
type trial struct {
	*randomSchema
	definition, statements, want []string
	replayed                     bool // the backup lacks it
}

func (s *site) behave(first, n int) {
	const zone = "+08:00"
	s.query(s.source, "SET GLOBAL time_zone = '"+zone+"'")
	source := s.session(s.source)
	trials := make([]trial, n)
	for i := range trials {
		c := newSchema(rand.New(rand.NewPCG(s.random.Uint64(), uint64(first))), first+i)
		trials[i] = trial{randomSchema: c, definition: c.create()}
	}
	backup := ""
	for i, c := range trials { // half of the schemas are in the backup, and the others only in the binlog
		if i == n/2 {
			backup = s.create(s.source)
		}
		s.execute(source, c.definition...)
		s.results(source, slices.Concat([]string{"BEGIN"}, c.fill(), []string{"COMMIT"}))
	}
	refused := 0
	for i := range trials {
		c := &trials[i]
		s.results(source, slices.Concat([]string{c.use(), "BEGIN"}, c.fill(), []string{"COMMIT"}))
		c.statements = slices.Concat([]string{c.use(), "BEGIN"}, c.work(), []string{"ROLLBACK", c.check()})
		c.replayed = i >= n/2
		if !c.replayed || !c.ownStopwords {
			c.statements = slices.Insert(c.statements, 1, search)
		}
		c.want = s.results(source, c.statements)
		refused += strings.Count(strings.Join(c.want, ""), "ERROR 1451")
	}
	s.Logf("%d schemas; foreign keys have refused %d changes of parents", n, refused)
	s.awaitArchive()
	outcome := s.restore(backup, "--to", "latest")
	whole := s.start("whole", outcome.Dir, "--default-time-zone="+zone, "--innodb-strict-mode=OFF")
	if !s.flavour.MariaDB() {
		s.query(s.source, "SET GLOBAL sql_require_primary_key = ON")
	}
	restored := s.session(whole)
	for _, c := range trials {
		s.agree("the restored server", restored, c, c.statements, c.want)
		statements, requests := c.lose()
		s.execute(source, append([]string{c.use()}, statements...)...)
		var doubts restore.Doubts
		for _, name := range requests {
			doubts = append(doubts, s.restoreTable(whole, name)...)
		}
		inReplay := strings.Contains(fmt.Sprint(outcome.Warnings), "FULLTEXT index of `"+c.name+"`.`docs`")
		onReplicas := strings.Contains(fmt.Sprint(doubts), "on replicas, a FULLTEXT index")
		if inReplay != c.replayed || onReplicas != (c.ownStopwords && !c.replayed) {
			s.Errorf("%s has the warnings %v, and the doubts %v", c.name, outcome.Warnings, doubts)
		}
	}
	s.follow(whole)
	for _, c := range trials {
		c.statements[len(c.statements)-2] = "COMMIT"
		s.agree("the source", source, c, c.statements, c.want)
	}
	s.awaitReplica(whole)
	for _, c := range trials {
		queries := slices.Concat([]string{c.use()}, c.dump(), []string{c.check()})
		if !c.ownStopwords {
			queries = append(queries, search)
		}
		s.agree("the replica", restored, c, queries, s.results(source, queries))
	}
}

// follow makes a server a replica of the source.
func (s *site) follow(replica *mysqltest.Instance) {
	follow := "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '%s', SOURCE_PORT = %d, SOURCE_USER = 'dba', " +
		"SOURCE_PASSWORD = '%s', SOURCE_AUTO_POSITION = 1, GET_SOURCE_PUBLIC_KEY = 1; START REPLICA"
	if s.flavour.MariaDB() {
		follow = "CHANGE MASTER TO MASTER_HOST = '%s', MASTER_PORT = %d, MASTER_USER = 'dba', " +
			"MASTER_PASSWORD = '%s', MASTER_USE_GTID = slave_pos; START REPLICA"
	}
	s.query(replica, fmt.Sprintf(follow, s.source.Host, s.source.Port, rig.Password))
}

func (s *site) session(db *mysqltest.Instance) *mysqltest.Session {
	session, err := db.Session(s.Context())
	s.must(err)
	s.Cleanup(func() { _ = session.Close() }) // the server may have ended
	s.execute(session, "SET NAMES utf8mb4, binlog_format = ROW")
	return session
}

func (s *site) execute(session *mysqltest.Session, statements ...string) {
	s.Helper()
	for _, sql := range statements {
		if err := session.Exec(s.Context(), sql); err != nil {
			s.Fatalf("%s: %v", sql, err)
		}
	}
}

// results returns the rows or the error of each statement.
func (s *site) results(session *mysqltest.Session, statements []string) (all []string) {
	s.Helper()
	for _, sql := range statements {
		rows, err := session.Query(s.Context(), sql)
		verb, _, _ := strings.Cut(sql, " ")
		mayFail := verb == "INSERT" || verb == "UPDATE" || verb == "DELETE"
		var refusal *mysqltest.SQLError // it lacks the name of the server
		if err != nil && (!mayFail || !errors.As(err, &refusal)) {
			s.Fatalf("%s: %v", sql, err)
		}
		all = append(all, fmt.Sprint(rows, refusal))
	}
	return all
}

func (s *site) agree(who string, session *mysqltest.Session, c trial, statements, want []string) {
	s.Helper()
	for i, got := range s.results(session, statements) {
		if got != want[i] {
			s.Errorf("%s, in %s: %s\n got %s\nwant %s\n%v", who, c.name, statements[i], got, want[i],
				strings.Join(c.definition, ";\n"))
			return
		}
	}
}

// restoreTable does the part of `restore --table` that follows the replay. TestTable runs the whole command.
func (s *site) restoreTable(from *mysqltest.Instance, name string) restore.Doubts {
	s.Helper()
	on := func(db *mysqltest.Instance) table.Source {
		server := mysqlctl.Server{Host: db.Host, Port: uint16(db.Port), User: "dba", Password: rig.Password}
		server.Name = db.Name
		return func(ctx context.Context, f func(mysqlctl.Conn) error) error {
			return mysqlctl.Patiently(nil).On(ctx, server, f)
		}
	}
	request, err := table.ParseRequest(name, "")
	s.must(err)
	var plan *table.Plan
	s.must(on(from)(s.Context(), func(old mysqlctl.Conn) error {
		s.must(on(s.source)(s.Context(), func(now mysqlctl.Conn) (err error) {
			plan, err = request.Plan(s.Context(), old, now, table.Later{})
			return err
		}))
		plan.Managed = table.Managed(on(from))
		return plan.Apply(s.Context(), old, on(s.source), func(string, uint64, uint64) {})
	}))
	for _, d := range plan.Doubts { // a single table can lack its neighbours
		expected := d.Kind == "zone" || strings.HasPrefix(d.Text, "on replicas")
		if !expected && (d.Kind != "dependency" || strings.HasSuffix(name, "*")) {
			s.Errorf("%s: %s", name, d.Text)
		}
	}
	if len(plan.Missing) > 0 {
		s.Errorf("%s: %q", name, plan.Missing)
	}
	return plan.Doubts
}
