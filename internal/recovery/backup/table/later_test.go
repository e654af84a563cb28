package table

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/recovery/search"
	"kingbus/internal/storage/scan"
)

// logOf returns a search in some statements of the database d. Their GTIDs and positions count from 1. Like the real
// one, it ignores the case of names.
func logOf(statements string) Search {
	return func(_ context.Context, r search.Request, _ bool, each func(search.Line) error) error {
		table := strings.Trim(strings.TrimPrefix(r.Tables[0], "`d`."), "`")
		for i, text := range slices.Backward(strings.Split(statements, "; ")) {
			e := (&scan.Statement{Schema: "d", Text: text}).Effect()
			s := search.Statement{Text: text}
			for _, n := range e.Tables {
				s.Tables = append(s.Tables, n.String())
			}
			at := binlog.Position{File: "b.000001", Pos: uint64(i + 1)}
			if r.Before != nil && !r.Before.After(at) || len(r.Kinds) > 0 && e.Kind.ChangesRows() ||
				table != "*" && !e.Touches("d", table) {
				continue
			}
			m := search.Match{GTID: fmt.Sprint(i + 1), Position: at, Statements: []search.Statement{s}}
			if err := each(search.Line{Match: &m}); err != nil {
				return err
			}
		}
		return nil
	}
}

// TestEffectiveDrop: the last DROP in the binlog may have removed nothing, or another table.
func TestEffectiveDrop(t *testing.T) {
	const again = "; DROP TABLE IF EXISTS t"
	for _, c := range []struct {
		table, log  string
		ignoresCase bool
		want        string
	}{
		{"t", "INSERT t VALUES (1)" + again + again + again, false, "2 <nil>"},
		{"t", "DROP TABLE t; CREATE TABLE t (n INT)" + again, false, "3 d.t was dropped"},
		{"t", "TRUNCATE t" + again, false, "2 d.t was dropped"},
		{"t", "DROP TABLE t; INSERT T VALUES (1); DROP DATABASE d", false, "1 <nil>"},
		{"t", "DROP TABLE t; DROP TABLE T; DROP DATABASE D", false, "1 <nil>"},
		{"t", "DROP TABLE t; CREATE TABLE T (n INT); DROP TABLE T", true, "3 d.t was dropped"},
		{"t", "RENAME TABLE t TO u" + again, false, "because 1 has renamed it"},
		{"t", "RENAME TABLE t TO u, v TO t" + again, false, "2 <nil>"},
		{"", "INSERT t VALUES (1); DROP DATABASE d; DROP DATABASE IF EXISTS d; DROP SCHEMA D", false, "2 <nil>"},
	} {
		from := lexer.TableName{Schema: "d", Table: c.table}
		d, err := Request{From: from, ignoresCase: c.ignoresCase}.FindDrop(t.Context(), logOf(c.log))
		if got := fmt.Sprint(d.GTID, " ", err); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.log, got, c.want)
		}
	}
}

// TestDropAfterCorruption: the search for the first part of a DROP DATABASE reads files that no replay needs.
func TestDropAfterCorruption(t *testing.T) {
	find := func(ctx context.Context, r search.Request, values bool, each func(search.Line) error) error {
		return cmp.Or(logOf("DROP TABLE IF EXISTS t; DROP DATABASE d")(ctx, r, values, each), io.ErrUnexpectedEOF)
	}
	_, err := Request{From: lexer.TableName{Schema: "d"}}.FindDrop(t.Context(), find)
	if !errors.Is(err, io.ErrUnexpectedEOF) || !strings.Contains(err.Error(), "--before-gtid 1 ") {
		t.Errorf("got %v", err)
	}
}

// TestFindLater: the moment is after the first statement. The result is what has replaced d.t.
func TestFindLater(t *testing.T) {
	restored := fmt.Sprintf("; CREATE TABLE %s (n INT); RENAME TABLE %[1]s TO t", temporaryName("t"))
	for log, want := range map[string]string{
		"; ALTER TABLE t FORCE; CREATE TABLE IF NOT EXISTS t (n INT); DROP TABLE T": " false",
		"; RENAME TABLE t TO old, new TO t; DROP TABLE old":                         " false",
		"; DROP DATABASE d; CREATE TABLE IF NOT EXISTS t (n INT)":                   "2 false",
		"; RENAME TABLE t TO old; CREATE TABLE t LIKE old":                          "3 false",
		"; DROP DATABASE d" + restored:                                              " true",
		restored + "; TRUNCATE t":                                                   "4 false",
		restored + "; DROP DATABASE d":                                              "4 false",
	} {
		plan := restore.Plan{End: binlog.Position{File: "b.000001", Pos: 2}, Next: &restore.Transaction{}}
		whole := lexer.TableName{Schema: "d"}
		l, err := Request{From: whole, To: whole}.FindLater(t.Context(), logOf("TRUNCATE t"+log), plan)
		replaced, restored := l.of("t")
		if got := fmt.Sprint(replaced, " ", restored); err != nil || got != want {
			t.Errorf("%s: got %q and %v, want %q", log, got, err, want)
		}
	}
}
