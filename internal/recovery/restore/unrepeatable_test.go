package restore

import (
	"context"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/storage/scan"
	"kingbus/test/kit/historytest"
)

// TestDoubtOf: a doubt names its tables and statements. One that may concern any table names no table.
func TestDoubtOf(t *testing.T) {
	x := scan.Suspect{Why: "uses UUID()", GTIDs: []string{"0-1-2"}}
	x.Tables = []lexer.TableName{{Schema: "d", Table: "t"}}
	if d := doubtOf(x); !strings.HasPrefix(d.Text, "`d`.`t` may have other rows") || len(d.Tables) != 1 ||
		!strings.Contains(d.Text, "a statement in 0-1-2 uses UUID()") {
		t.Errorf("got %+v", d)
	}
	x.More, x.Count = true, 200
	if d := doubtOf(x); !strings.HasPrefix(d.Text, "some tables") || len(d.Tables) > 0 ||
		!strings.Contains(d.Text, "each of 200 statements") {
		t.Errorf("got %+v", d)
	}
}

// TestJudgeAfterReplay: the server shows a keyless table only after the replay has created it. The migration of an
// empty table is no doubt.
func TestJudgeAfterReplay(t *testing.T) {
	historytest.InBubble(t, func(t *testing.T) {
		r, w := emptyRig(t), historytest.NewWriter(t)
		events := w.Execute(w.Begin(nil), "FLUSH TABLES")
		events = w.Execute(events, "CREATE TABLE t (v INT)")
		events = w.Execute(events, "ALTER TABLE t ADD id SERIAL")
		events = w.Change(events, "t", binlog.TypeWriteRows, []byte("row"))
		events = w.Execute(events, "ALTER TABLE t MODIFY id INT AUTO_INCREMENT")
		historytest.Follow(t, r.stream, historytest.MySQLSource(sourceUUID), "binlog.000001", events)
		r.server.executed = sourceUUID + ":1"
		p, err := r.Plan(t.Context(), target, Moment{Latest: true})
		if err != nil || len(p.Doubts) > 0 {
			t.Fatalf("got %+v and %v", p, err)
		}
		r.dial = func(context.Context, mysqlctl.Server) (mysqlctl.Client, error) { return keyless{r.server}, nil }
		how := Options{JudgeAfter: p.JudgeAfter}
		if _, err := r.Step(t.Context(), target, p.End, how, true); err != nil {
			t.Fatal(err)
		}
		far, err := r.Step(t.Context(), target, p.End, how, false)
		if err != nil || !far.Done || len(far.Doubts) != 1 ||
			!strings.Contains(far.Doubts[0].Text, sourceUUID+":5 defines AUTO_INCREMENT in a table without a primary") {
			t.Errorf("got %+v and %v", far, err)
		}
	})
}

// keyless is a server whose tables have no keys.
type keyless struct{ *fake }

func (k keyless) Query(ctx context.Context, sql string) (*wire.Result, error) {
	switch {
	case strings.Contains(sql, "information_schema.statistics WHERE table_schema"):
		return result("name part orders")
	case strings.Contains(sql, "extra AS extra"):
		return result("name extra", []string{"id", "auto_increment"})
	}
	return k.fake.Query(ctx, sql)
}

// TestPlanNamesStatements: only the statements between the backup and the moment are doubts.
func TestPlanNamesStatements(t *testing.T) {
	historytest.InBubble(t, func(t *testing.T) {
		r, w := emptyRig(t), historytest.NewWriter(t)
		events := w.Begin(nil)
		for range 4 {
			events = w.Execute(events, "ALTER TABLE d.t ADD id SERIAL")
			w.Time++
		}
		historytest.Follow(t, r.stream, historytest.MySQLSource(sourceUUID), "binlog.000001", events)
		r.server.executed = sourceUUID + ":1"
		to := at(3)
		to.Backup.GTIDs = set(t, r.server.executed)
		p, err := r.Plan(t.Context(), target, to)
		if err != nil || len(p.Doubts) != 1 || !slices.Equal(p.Warnings, p.Doubts.Texts()) ||
			!slices.Equal(p.Doubts[0].GTIDs, []string{sourceUUID + ":2", sourceUUID + ":3"}) {
			t.Errorf("got %+v and %v", p, err)
		}
	})
}

// TestFulltexts: the result says whether d.t gets a warning, which is never a doubt. The backup has a FULLTEXT index
// in d.f.
func TestFulltexts(t *testing.T) {
	for statements, want := range map[string]bool{
		"CREATE TABLE t (a TEXT, FULLTEXT (a))":                true,
		"CREATE FULLTEXT INDEX i ON t (a); TRUNCATE t":         true,
		"ALTER TABLE u ADD FULLTEXT (a), RENAME TO t":          true,
		"CREATE TABLE u LIKE f; RENAME TABLE u TO t":           true,
		"RENAME TABLE f TO t; OPTIMIZE TABLE u, d.t":           true,
		"RENAME TABLE f TO t; TRUNCATE t":                      true,
		"ALTER TABLE f FORCE, RENAME TO t":                     true,
		"TRUNCATE f; RENAME TABLE f TO x, t TO f, x TO t":      true,
		"TRUNCATE f; RENAME TABLE F TO t":                      true,
		"TRUNCATE f; RENAME TABLE f TO g, u TO t":              false,
		"RENAME TABLE f TO g, u TO t; TRUNCATE t":              false,
		"CREATE TABLE t LIKE f; RENAME TABLE t TO x, u TO t":   false,
		"RENAME TABLE f TO t; DELETE FROM t":                   false,
		"ALTER TABLE t ADD FULLTEXT (a); DROP TABLE t":         false,
		"CREATE TABLE t (`fulltext` INT); OPTIMIZE TABLE t, f": false,
	} {
		f := fulltexts{tables: []lexer.TableName{{Schema: "d", Table: "f"}}}
		for text := range strings.SplitSeq(statements, "; ") {
			f.follow(&scan.Statement{Schema: "d", Text: text}, new(scan.Transaction))
		}
		doubts, remarks := f.doubts().About(lexer.TableName{Schema: "d", Table: "t"}).Split()
		if len(doubts) > 0 || (len(remarks) > 0) != want {
			t.Errorf("%s: got %v and %v", statements, doubts, remarks)
		}
	}
}

// TestFulltextAdvice: the advice copies no table, because that can change a TIMESTAMP.
func TestFulltextAdvice(t *testing.T) {
	var f fulltexts
	f.follow(&scan.Statement{Schema: "d", Text: "CREATE FULLTEXT INDEX i ON t (a)"}, new(scan.Transaction))
	if got := f.doubts()[0].Text; strings.Contains(got, "FORCE") || !strings.Contains(got, "drop all FULLTEXT") {
		t.Errorf("got %q", got)
	}
}
