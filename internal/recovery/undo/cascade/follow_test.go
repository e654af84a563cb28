package cascade

import (
	"testing"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/recovery/backup/table"
	"kingbus/internal/recovery/undo"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/stream"
)

// TestStatementsBetweenCauses: the table p exists at the first cause, and its child late does not.
func TestStatementsBetweenCauses(t *testing.T) {
	p, late := lexer.TableName{Schema: "shop", Table: "p"}, lexer.TableName{Schema: "shop", Table: "late"}
	w := &follower{
		finder: &finder{reach: undo.Reach{Tables: []lexer.TableName{p, late}}, keys: keys{p: &node{}}},
		kept:   &table.Selection{Tables: []lexer.TableName{p}}, tx: new(scan.Transaction),
	}
	for text, refused := range map[string]bool{
		"CREATE TABLE other (id INT)":           false,
		"CREATE TABLE IF NOT EXISTS p (id INT)": false,
		"ALTER TABLE p ADD c INT":               true,
		"CREATE TABLE other SELECT f()":         true,

		"CREATE TABLE late (id INT REFERENCES p (id) ON DELETE CASCADE)":               true,
		"CREATE TABLE IF NOT EXISTS Late (id INT REFERENCES p (id) ON DELETE CASCADE)": true,
	} {
		if err := w.statement(&scan.Statement{Schema: "shop", Text: text}); (err != nil) != refused {
			t.Errorf("%s: got %v", text, err)
		}
	}
}

// TestUncommittedBetweenCauses: the scratch server has applied the rows of a transaction that does not commit there.
func TestUncommittedBetweenCauses(t *testing.T) {
	for _, c := range []struct {
		outcome          scan.Outcome
		applied, refused bool
	}{
		{scan.Committed, true, false}, {scan.Prepared, false, false},
		{scan.Prepared, true, true}, {scan.RolledBack, true, true},
	} {
		w := &follower{tx: &scan.Transaction{Outcome: c.outcome}, applied: c.applied}
		if err := w.end(); (err != nil) != c.refused {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

// TestGapsBetweenCauses: the first cause is at position 200, and the next one at 600.
func TestGapsBetweenCauses(t *testing.T) {
	at := func(pos uint64) binlog.Position { return binlog.Position{File: "binlog.000001", Pos: pos} }
	first := scan.Transaction{Position: at(200), Time: time.Unix(1000, 5e8)}
	missing, err := gtid.ParseAnySet("3e11fa47-71ca-11e1-9e33-c80aa9429562:5")
	if err != nil {
		t.Fatal(err)
	}
	imported := func(second int64) stream.Status {
		return stream.Status{Imports: stream.Imports{{Noticed: time.Unix(second, 0)}}}
	}
	began := func(pos uint64, missing gtid.Set) stream.Status {
		return stream.Status{Histories: history.List{{End: at(pos), Missing: missing}}}
	}
	for name, c := range map[string]struct {
		status  stream.Status
		refused bool
	}{
		"an earlier import":            {imported(999), false},
		"an import in the same second": {imported(1000), true},
		"a gap before both":            {began(200, missing), false},
		"a gap between them":           {began(600, missing), true},
		"a gap after both":             {began(601, missing), false},
		"a history without a gap":      {began(400, gtid.Set{}), false},
	} {
		w := &follower{status: c.status, first: first, tx: &first}
		if err := w.checkGaps(); err != nil {
			t.Errorf("%s: the first cause is refused: %v", name, err)
		}
		w.tx = &scan.Transaction{Position: at(600)}
		if err := w.checkGaps(); (err != nil) != c.refused {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestCheckSkipped(t *testing.T) {
	set := func(numbers string) gtid.Set {
		s, err := gtid.ParseAnySet("3e11fa47-71ca-11e1-9e33-c80aa9429562:" + numbers)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	list := history.List{{Number: 2, End: binlog.Position{File: "binlog.000001", Pos: 999}, Skipped: set("5")}}
	for _, c := range []struct {
		file, executed string
		refused        bool
	}{{"binlog.000001", "1-4", false}, {"binlog.000001", "1-6", true}, {"binlog.000002", "1-9", false}} {
		at := stream.Place{Position: binlog.Position{File: c.file, Pos: 500}, Executed: set(c.executed)}
		if err := checkSkipped(list, at); (err != nil) != c.refused {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
