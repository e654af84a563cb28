package ddlwatch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/historytest"
	"kingbus/test/kit/instancetest"
)

const replicaUUID = "00000000-0000-0000-0000-0000000000aa"

type host struct {
	fleet.Host
	source string
}

func (h host) Source() string { return h.source }

func (host) Variables() variable.Values {
	return variable.Values{HiddenStatementTables: "percona.checksums"}
}

// site is a cluster that manages the source db1 and the replica r1.
type site struct {
	*testing.T
	Watcher
	stream *stream.Stream
	writer *binlogtest.Writer
	files  int
	// down are the servers that refuse connections, and queries counts what the others were asked.
	down    []string
	queries int
}

// server has the primary key of d.t, the table d.keyless, a trigger of d.audited, and the cascades from d.p to d.c
// to d.g.
type server struct {
	mysqlctl.Client
	site *site
}

func (server) Close() error { return nil }

func (c server) Query(_ context.Context, sql string) (*wire.Result, error) {
	c.site.queries++
	var found [][]string
	switch {
	case strings.Contains(sql, "referential_constraints"):
		found = [][]string{{"d", "c", "d", "p"}, {"d", "g", "d", "c"}}
	case strings.Contains(sql, "triggers") && strings.HasSuffix(sql, "'audited'"):
		return instancetest.Result([]string{"db", "name", "kind", "body"},
			[][]string{{"d", "note", "UPDATE", "SET NEW.at = SYSDATE()"}}), nil
	case strings.Contains(sql, "triggers"), strings.Contains(sql, "column_default"):
	case strings.HasSuffix(sql, "'t'"):
		found = [][]string{{"", "id", "", ""}, {"", "PRIMARY", "", ""}}
	case strings.HasSuffix(sql, "'keyless'"):
		found = [][]string{{"", "id", "", ""}}
	}
	return instancetest.Result([]string{"db", "name", "parent_db", "parent"}, found), nil
}

func (s *site) dial(_ context.Context, to mysqlctl.Server) (mysqlctl.Client, error) {
	if slices.Contains(s.down, to.Name) {
		return nil, errors.New("connection refused")
	}
	return server{site: s}, nil
}

// newSite returns a site in an upgrade, where a REPLACE still makes tables suspect.
func newSite(t *testing.T) *site { return newSiteAt(t, formats.Cascades-1) }

func newSiteAt(t *testing.T, format uint16) *site {
	s := &site{T: t, stream: historytest.EmptyAt(t, format), writer: historytest.NewWriter(t)}
	s.Watcher = Watcher{
		Fleet: fleet.New(s.stream, host{source: "db1:3306"}, nil), Binlog: &catalogue.Catalogue{Stream: s.stream},
		Dial: s.dial, Log: slog.New(slog.DiscardHandler), logbook: new(logbook),
	}
	for name, uuid := range map[string]string{"db1": historytest.SourceUUID, "r1": replicaUUID} {
		server := mysqlctl.Server{Name: name, Host: name, Port: 3306, User: "u", UUID: uuid}
		if err := s.Fleet.Store.AddServer(t.Context(), server); err != nil {
			t.Fatal(err)
		}
	}
	s.write("FLUSH TABLES")
	s.lead()
	return s
}

// write adds a binlog file. "ROWS t" stands for a rows event of a table, "REPLACE t" for the two events of a
// REPLACE, and "IMPORT t" for the same without foreign_key_checks.
func (s *site) write(statements string) {
	events := s.writer.Begin(nil)
	for text := range strings.SplitSeq(statements, "; ") {
		switch verb, table, _ := strings.Cut(text, " "); verb {
		case "ROWS":
			events = s.writer.Change(events, table, binlog.TypeWriteRows, []byte("row"))
		case "REPLACE":
			events = s.writer.Replace(events, table, rows.FlagSQLForeignKeys)
		case "IMPORT":
			events = s.writer.Replace(events, table, rows.FlagSQLForeignKeys|rows.FlagNoForeignKeyChecks)
		default:
			events = s.writer.Execute(events, text)
		}
	}
	s.files++
	historytest.Follow(s.T, s.stream, historytest.MySQLSource(historytest.SourceUUID),
		fmt.Sprintf("binlog.%06d", s.files), events)
}

// lead lets a new leader read the binlog, and returns the suspect tables of the replica.
func (s *site) lead() string {
	if err := s.newReading().catchUp(s.Context()); err != nil {
		s.Fatal(err)
	}
	if own := s.Fleet.Now().Wrong.Open(historytest.SourceUUID); len(own) > 0 {
		s.Errorf("the source has %+v", own)
	}
	var names []string
	for _, r := range s.Fleet.Now().Wrong.Open(replicaUUID) {
		names = append(names, r.Tables...)
		if r.More {
			names = append(names, "more")
		}
	}
	return strings.Join(names, " ")
}

func TestSuspectTables(t *testing.T) {
	const number, modify = "ALTER TABLE t ADD id SERIAL", " MODIFY id INT AUTO_INCREMENT"
	for statements, want := range map[string]string{
		number: "d.t",
		number + "; ALTER TABLE e.u ADD c CHAR(36) DEFAULT (UUID())": "d.t e.u",
		number + ", RENAME TO u":                                     "d.u",
		number + "; RENAME TABLE t TO u; ALTER TABLE u RENAME e.v":   "e.v",
		number + "; RENAME TABLE t TO x, u TO t, x TO u":             "d.u",
		number + "; ALTER TABLE p EXCHANGE PARTITION a WITH TABLE t": "d.p d.t",
		number + "; ALTER TABLE t DROP PARTITION a; DROP TABLE u":    "d.t",
		number + "; DROP TEMPORARY TABLE t; DROP DATABASE dd":        "d.t",
		number + "; DROP TABLE u, t":                                 "",
		number + "; TRUNCATE t":                                      "",
		number + "; DROP DATABASE d":                                 "",
		"ALTER TABLE t MODIFY id BIGINT AUTO_INCREMENT":              "",

		"ALTER TABLE keyless" + modify:                           "d.keyless",
		"ALTER TABLE u" + modify + "; RENAME TABLE u TO keyless": "d.keyless",

		"ALTER TABLE u" + modify + "; RENAME TABLE u TO t":                                                  "",
		"ALTER TABLE t" + modify + "; ALTER TABLE t ADD PRIMARY KEY (id)":                                   "d.t",
		"ALTER TABLE t" + modify + ", ADD PRIMARY KEY (v)":                                                  "d.t",
		"ALTER TABLE t ADD PRIMARY KEY (id); ALTER TABLE t" + modify:                                        "",
		"ALTER TABLE t" + modify + "; ALTER TABLE t DROP PRIMARY KEY, ADD PRIMARY KEY (id, v)":              "",
		"ALTER TABLE t" + modify + "; DROP TABLE t; RENAME TABLE u TO t; ALTER TABLE t ADD PRIMARY KEY (v)": "",
		"CREATE TABLE keyless (id INT, KEY (id)); ALTER TABLE keyless" + modify:                             "",

		"ALTER TABLE keyless DROP PRIMARY KEY," + modify + ", ADD PRIMARY KEY (id)": "",
		"ALTER TABLE t" + modify + ", ADD KEY (id)":                                 "",

		"UPDATE t SET v = UUID(); RENAME TABLE t TO u": "d.u",
		"UPDATE t SET v = 1; DELETE FROM audited":      "",
		"UPDATE audited SET v = 1":                     "d.audited more",
		"SELECT f()":                                   "more",
		"REPLACE INTO percona.checksums SELECT * FROM t; UPDATE mysql.beat SET v = SYSDATE()": "",

		"UPDATE s SET v = UUID(); INSERT INTO t SELECT * FROM `s`; TRUNCATE s":                "d.t",
		"UPDATE s SET v = UUID(); UPDATE t JOIN s USING (id) SET t.v = s.v; DROP TABLE s":     "d.t",
		"CREATE TABLE s SELECT UUID(); CREATE TABLE t SELECT * FROM s; DROP TABLE s":          "d.t",
		"UPDATE s SET v = UUID(); TRUNCATE s; INSERT INTO t SELECT * FROM s":                  "",
		"UPDATE s SET v = UUID(); INSERT INTO t SELECT 's' FROM u; DROP TABLE s":              "",
		"UPDATE s SET v = UUID(); REPLACE INTO percona.checksums SELECT * FROM s; TRUNCATE s": "",

		"REPLACE p":                      "d.c d.g",
		"REPLACE c; RENAME TABLE g TO h": "d.h",
		"REPLACE g; IMPORT p; ROWS p":    "",

		"CREATE TABLE t (v INT); ROWS u; ALTER TABLE t ADD c INT; " + number + "; ROWS t": "",
		"CREATE TABLE u LIKE x; RENAME TABLE u TO t; " + number:                           "",
		"TRUNCATE t; " + number:                                             "",
		"CREATE TABLE t (v INT); ROWS t; " + number:                         "d.t",
		"CREATE TABLE t (v INT); INSERT INTO T VALUES (1); " + number:       "d.t",
		"CREATE TABLE t (v INT); RENAME TABLE t TO x, u TO t; " + number:    "d.t",
		"CREATE TABLE t (v INT); ALTER TABLE t IMPORT TABLESPACE":           "d.t",
		"CREATE TABLE t SELECT * FROM u; " + number:                         "d.t",
		"CREATE TABLE IF NOT EXISTS t (v INT); " + number:                   "d.t",
		"TRUNCATE t; CREATE OR REPLACE TABLE t (id SERIAL) SELECT v FROM u": "d.t",
	} {
		historytest.RunBubble(t, statements, func(t *testing.T) {
			s := newSite(t)
			s.write(statements)
			if got := s.lead(); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

// TestReplaces: the watch asks a replica if the source is down, and misses nothing while both are. A repeated REPLACE
// costs neither a query nor a record.
func TestReplaces(t *testing.T) {
	historytest.InBubble(t, func(t *testing.T) {
		s := newSite(t)
		r := s.newReading()
		s.write("REPLACE p; CREATE TABLE u (v INT); REPLACE p; REPLACE c")
		s.down = []string{"db1", "r1"}
		if err := r.catchUp(t.Context()); err == nil {
			t.Error("the watch has gone on without the keys")
		}
		s.down = []string{"db1"}
		err := r.catchUp(t.Context())
		if all := s.Fleet.Now().Wrong.Records; err != nil || len(all) != 1 || s.queries != 1 {
			t.Errorf("got %+v after %d queries: %v", all, s.queries, err)
		}
		s.write("ALTER TABLE u ADD FOREIGN KEY (v) REFERENCES x (id); REPLACE x")
		if err := r.catchUp(t.Context()); err != nil || s.queries != 2 {
			t.Errorf("%d queries after new DDL: %v", s.queries, err)
		}
	})
}

// TestRepeatedStatement: a statement in statement format is a recurring cause, and its repetitions cost neither a
// query nor a change of the settings.
func TestRepeatedStatement(t *testing.T) {
	historytest.InBubble(t, func(t *testing.T) {
		s := newSite(t)
		r := s.newReading()
		read := func() []distrust.Record {
			s.write("UPDATE t SET v = UUID(); UPDATE t SET v = UUID()")
			if err := r.catchUp(t.Context()); err != nil {
				t.Fatal(err)
			}
			return s.Fleet.Now().Wrong.Records
		}
		first, queries := read(), s.queries
		if len(first) != 1 || !first[0].Recurs.After(time.Now()) || !strings.Contains(first[0].Text, "uses UUID()") {
			t.Errorf("got %+v", first)
		}
		time.Sleep(time.Second)
		if second := read(); !reflect.DeepEqual(first, second) || s.queries != queries {
			t.Errorf("got %+v, after %d more queries", second, s.queries-queries)
		}
	})
}

// TestReplaceAfterUpgrade: all nodes keep the replicas from cascading, so a REPLACE costs no doubt and no query.
func TestReplaceAfterUpgrade(t *testing.T) {
	historytest.InBubble(t, func(t *testing.T) {
		s := newSiteAt(t, formats.Cascades)
		s.write("REPLACE p")
		if got := s.lead(); got != "" || s.queries > 0 {
			t.Errorf("got %q after %d queries", got, s.queries)
		}
	})
}

// TestReplaceDuringCheck: neither a comparison nor a rebuild ends the doubt if a REPLACE has run meanwhile, also under
// another leader. The second one comes within recurTime of the first, and does not change the table.
func TestReplaceDuringCheck(t *testing.T) {
	for name, end := range map[string]func(s *site, began time.Time) error{
		"comparison": func(s *site, began time.Time) error {
			return s.Fleet.Store.RecordComparison(s.Context(), roster.Result{
				Source: historytest.SourceUUID, Replica: replicaUUID, Began: began, Counts: roster.Counts{Full: true},
			}, time.Now())
		},
		"rebuild": func(s *site, began time.Time) error {
			return s.Fleet.Store.ChangeWrong(s.Context(),
				func(_ *roster.Roster, t distrust.Table, now time.Time) distrust.Table {
					return t.Rebuilt(replicaUUID, distrust.Copying{Source: true, Began: began}, now)
				})
		},
	} {
		historytest.RunBubble(t, name, func(t *testing.T) {
			s := newSite(t)
			check := func(pause time.Duration, meanwhile, want string) distrust.Table {
				t.Helper()
				time.Sleep(pause)
				began := time.Now()
				time.Sleep(time.Second)
				s.write(meanwhile)
				s.lead()
				if err := end(s, began); err != nil {
					t.Fatal(err)
				}
				if got := s.lead(); got != want {
					t.Errorf("%s after %v: got %q, want %q", meanwhile, pause, got, want)
				}
				return s.Fleet.Now().Wrong
			}
			check(0, "REPLACE c", "d.g")
			first := check(time.Hour, "REPLACE c", "d.g")
			if second := check(time.Second, "REPLACE c", "d.g"); !reflect.DeepEqual(first.Records, second.Records) {
				t.Errorf("%+v has become %+v", first.Records, second.Records)
			}
			check(recurTime, "ROWS c", "")
			check(0, "REPLACE c", "d.g")
			check(time.Second, "ROWS c", "")
		})
	}
}

// TestNewLeader: each leader continues where the last one has stored its position, so it repeats no rename.
func TestNewLeader(t *testing.T) {
	historytest.InBubble(t, func(t *testing.T) {
		s := newSite(t)
		s.write("ALTER TABLE t ADD id SERIAL")
		s.write("RENAME TABLE t TO x, u TO t, x TO u; ROWS u")
		for range 3 {
			if got := s.lead(); got != "d.u" {
				t.Fatalf("got %q", got)
			}
		}
	})
}

// TestPurgedPosition: a leader whose position was purged reads all that is left.
func TestPurgedPosition(t *testing.T) {
	historytest.InBubble(t, func(t *testing.T) {
		s := newSite(t)
		s.write("ALTER TABLE t ADD id SERIAL")
		purged := binlog.Position{File: "binlog.000000", Pos: 4}
		if err := s.Fleet.Store.NoteDDL(t.Context(), purged, distrust.DDL{}, nil); err != nil {
			t.Fatal(err)
		}
		if got := s.lead(); got != "d.t" {
			t.Errorf("got %q", got)
		}
	})
}

// TestAfterFailover: the server that has replicated the DDL is suspect, even if it is the source by now.
func TestAfterFailover(t *testing.T) {
	historytest.InBubble(t, func(t *testing.T) {
		s := newSite(t)
		s.write("ALTER TABLE t ADD id SERIAL")
		s.Fleet = fleet.New(s.stream, host{source: "r1:3306"}, nil)
		if got := s.lead(); got != "d.t" {
			t.Errorf("got %q", got)
		}
	})
}

// TestCatchUp: a switchover learns of DDL at once, and not only at the next regular look. A new leader does not take
// the DDL of its backlog for a running migration.
func TestCatchUp(t *testing.T) {
	historytest.InBubble(t, func(t *testing.T) {
		s := newSite(t)
		s.write("CREATE TABLE old (v INT)")
		time.Sleep(time.Minute)
		w := New(s.Fleet, s.Binlog, nil, s.Log)
		ctx, cancel := context.WithCancel(t.Context())
		var watch sync.WaitGroup
		defer watch.Wait()
		defer cancel()
		watch.Go(func() { w.watchBinlog(ctx) })
		if last, err := w.CatchUp(ctx); err != nil || last.Text == "" || time.Since(last.At) < time.Minute {
			t.Errorf("the backlog: %+v, %v", last, err)
		}
		s.write("ALTER TABLE t ADD id SERIAL; TRUNCATE u")
		last, err := w.CatchUp(ctx)
		if err != nil || !strings.HasPrefix(last.Text, "ALTER TABLE for d.t in ") || time.Since(last.At) > time.Second {
			t.Errorf("got %+v, %v", last, err)
		}
		if len(s.Fleet.Now().Wrong.Open(replicaUUID)) != 1 {
			t.Error("the table is not suspect yet")
		}
	})
}
