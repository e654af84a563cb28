package restorer

import (
	"fmt"
	"testing"

	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/scan"
	"kingbus/test/kit/historytest"
	"kingbus/test/kit/scantest"
)

// TestMovesIn: renames and exchanged partitions connect names, in the archive's files and in the open one.
func TestMovesIn(t *testing.T) {
	w := historytest.NewWriter(t)
	b := &scantest.Binlog{Frame: 100}
	for i, statements := range [][]string{
		{"RENAME TABLE a TO b", "CREATE TABLE n LIKE b", "RENAME TABLE x TO y"},
		{"ALTER TABLE b RENAME TO e.c", "ALTER TABLE p EXCHANGE PARTITION p0 WITH TABLE e.c", "DROP TABLE e.c"},
	} {
		file := w.Begin([]byte(binlog.Magic))
		for _, text := range statements {
			file = w.Execute(w.Change(file, "a", binlog.TypeWriteRows, []byte("v")), text)
		}
		if i == 0 {
			file = w.Rotate(file, scantest.Name(1))
		}
		b.Files = append(b.Files, file)
	}
	all := scan.Range{From: binlog.Position{File: scantest.Name(0), Pos: binlog.MagicSize}, To: b.Status().End}
	for until, want := range map[string]string{"": "[d.a d.b d.p e.c]", scantest.Name(1): "[d.a d.b]"} {
		moves, err := movesIn(t.Context(), b, all, func(tx *scan.Transaction) bool { return tx.Position.File == until })
		got := distrust.Scope{Tables: []string{"d.a"}}.Connect(moves)
		if err != nil || fmt.Sprint(got.Tables) != want {
			t.Errorf("up to %q: got %v and %v, want %s", until, got, err, want)
		}
	}
}

// TestMovesUnknown: without the binlog, a table may have had any name.
func TestMovesUnknown(t *testing.T) {
	j, p := restoreJob{from: new(archived.Archive)}, new(Plan)
	j.doubtRows(t.Context(), p, "s", []backups.RowsDoubt{{Text: "why", Scope: distrust.Scope{Tables: []string{"d.a"}}}})
	if len(p.Doubts) != 1 || p.Doubts[0].Tables != nil {
		t.Errorf("got %+v", p.Doubts)
	}
}
