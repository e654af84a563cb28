package undo

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"kingbus/internal/base/budget"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/recovery/search"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/scantest"
)

// TestFrames: with lists of tables, an undo reads little, and has the same plan or refusal.
func TestFrames(t *testing.T) {
	results := map[string]string{}
	for _, later := range []string{
		"TRUNCATE busy", "TRUNCATE RARE", "ALTER TABLE rare DROP COLUMN w", "ALTER TABLE x DROP FOREIGN KEY k",
		"UPDATE rare SET v = 1", "a row",
	} {
		w := binlogtest.Writer{UUID: gtid.UUID{1}, ServerID: 1, Time: 1}
		files := make([][]byte, 4)
		for i := range files {
			data := w.Begin([]byte(binlog.Magic))
			switch {
			case i < 2:
				data = w.Change(data, []string{"other", "rare"}[i], binlog.TypeDeleteRows, []byte("a"))
			case i == 3:
			case later == "a row":
				data = w.Change(data, "rare", binlog.TypeWriteRows, []byte("a"))
			default:
				data = w.Execute(data, later)
			}
			files[i] = w.Change(data, "busy", binlog.TypeWriteRows, make([]byte, (3-i)<<15))
		}
		plain, framed := &scantest.Binlog{Files: files}, &scantest.Binlog{Files: files, Frame: 1}
		req := Request{Filter: search.Filter{Tables: []string{"rare,other"}, Kinds: []string{"delete"}}, DryRun: true}
		got, want := planOf(t, framed, req), planOf(t, plain, req)
		if got != want || framed.Read > plain.Read/10 {
			t.Errorf("%s: %d of %d bytes were read:\n%s\nwant\n%s", later, framed.Read, plain.Read, got, want)
		}
		if other, has := results[want]; has {
			t.Errorf("%s and %s have the same result: %s", later, other, want)
		}
		results[want] = later
	}
}

// planOf returns the plan or the error of an undo.
func planOf(t *testing.T, b *scantest.Binlog, req Request) string {
	s := &search.Searcher{Binlog: b, Memory: budget.New(1 << 30)}
	u := Undoer{Search: s, Dir: t.TempDir(), Room: func() error { return nil }}
	u.Define = func(_ context.Context, _ Account, database, name string) (*schema.Table, error) {
		return &schema.Table{
			Schema: database, Name: name, Transactional: true, TriggersKnown: true, ChildrenKnown: true,
			Columns: []schema.Column{{Name: "v", DataType: "longblob", Type: "longblob"}},
			Keys:    []schema.Key{{Name: "PRIMARY", Primary: true, Columns: []int{0}}},
		}, nil
	}
	var out strings.Builder
	err := u.Run(t.Context(), req, func(l Line) error {
		if l.Progress != nil {
			return nil
		}
		if l.Plan != nil {
			l.Plan.Range = nil // it ends at the time of the run
		}
		return json.NewEncoder(&out).Encode(l)
	})
	if err != nil {
		out.WriteString(err.Error())
	}
	return out.String()
}
