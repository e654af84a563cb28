package ddlwatch

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/historytest"
)

const replicaUUID = "00000000-0000-0000-0000-0000000000aa"

type host struct {
	fleet.Host
	source string
}

func (h host) Source() string { return h.source }

// site is a cluster that manages the source db1 and the replica r1.
type site struct {
	*testing.T
	Watcher
	stream *stream.Stream
	writer *binlogtest.Writer
	files  int
}

func newSite(t *testing.T) *site {
	s := &site{T: t, stream: historytest.Empty(t), writer: historytest.NewWriter(t)}
	s.Watcher = Watcher{
		Fleet: fleet.New(s.stream, host{source: "db1:3306"}, nil), Binlog: &catalogue.Catalogue{Stream: s.stream},
		Log: slog.New(slog.DiscardHandler),
	}
	for name, uuid := range map[string]string{"db1": historytest.SourceUUID, "r1": replicaUUID} {
		server := mysqlctl.Server{Name: name, Host: name, Port: 3306, User: "u", UUID: uuid}
		if err := s.Fleet.Store.AddServer(t.Context(), server); err != nil {
			t.Fatal(err)
		}
	}
	s.write("DO 1")
	s.lead()
	return s
}

// write adds a binlog file. "ROWS t" stands for a rows event of a table.
func (s *site) write(statements string) {
	events := s.writer.Begin(nil)
	for text := range strings.SplitSeq(statements, "; ") {
		if table, is := strings.CutPrefix(text, "ROWS "); is {
			events = s.writer.Change(events, table, binlog.TypeWriteRows, []byte("row"))
		} else {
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
	}
	return strings.Join(names, " ")
}

func TestSuspectTables(t *testing.T) {
	const number = "ALTER TABLE t ADD id SERIAL"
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
		if err := s.Fleet.Store.NoteDDL(t.Context(), binlog.Position{File: "binlog.000000", Pos: 4}, nil); err != nil {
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
