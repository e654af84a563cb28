package undo

import (
	"strings"
	"testing"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/scantest"
)

// TestDoubtGap: only transactions that the binlog lacks after the mistake are a doubt.
func TestDoubtGap(t *testing.T) {
	const committed = 1000
	lost, _ := gtid.ParseAnySet(gtid.UUID{2}.String() + ":1")
	w := binlogtest.Writer{UUID: gtid.UUID{1}, ServerID: 1, Time: committed}
	files := [][]byte{
		w.Begin([]byte(binlog.Magic)),
		w.Change(w.Begin([]byte(binlog.Magic)), "rare", binlog.TypeDeleteRows, []byte("a")),
		w.Begin([]byte(binlog.Magic)),
	}
	imported := func(at int64) stream.Status {
		return stream.Status{Imports: stream.Imports{{GTIDs: lost, Noticed: time.Unix(at, 0)}}}
	}
	missedAfter := func(file int) stream.Status {
		end := binlog.Position{File: scantest.Name(file), Pos: uint64(len(files[file]))}
		return stream.Status{Histories: history.List{{Number: 2, End: end, Missing: lost}}}
	}
	purgedAfter := func(file int) stream.Status {
		end := missedAfter(file).Histories[0].End
		return stream.Status{Gaps: stream.PurgeGaps{{From: end, At: end}}}
	}
	for name, c := range map[string]struct {
		status stream.Status
		want   bool
	}{
		"no gap":            {},
		"an earlier import": {imported(committed - 9), false},
		"a later one":       {imported(committed + 9), true},
		"an earlier loss":   {missedAfter(0), false},
		"an earlier purge":  {purgedAfter(0), false},
		"a later purge":     {purgedAfter(1), true},
		"a later loss":      {missedAfter(1), true},
	} {
		req := Request{Transactions: []string{gtid.UUID{1}.String() + ":1"}, DryRun: true}
		got := planOf(t, &scantest.Binlog{Files: files, Base: c.status}, req)
		if !strings.Contains(got, `"plan":`) || strings.Contains(got, `"code":"gap"`) != c.want {
			t.Errorf("%s: got %s", name, got)
		}
	}
}
