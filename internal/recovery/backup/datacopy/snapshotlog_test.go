package datacopy

import (
	"os"
	"path/filepath"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/historytest"
)

// TestShortPreviousGTIDs: the last file is empty, and its PREVIOUS_GTIDS lacks the last GTID of the file before it.
func TestShortPreviousGTIDs(t *testing.T) {
	const sid = historytest.SourceUUID + ":"
	dir, f := t.TempDir(), Files{binlogFiles: []string{"binlog.000001", "binlog.000002"}}
	events := historytest.FiveTransactions(historytest.NewWriter(t))
	err := os.WriteFile(filepath.Join(dir, f.binlogFiles[0]), append([]byte(binlog.Magic), events...), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	for has, want := range map[string]struct{ ran, doubt string }{
		"1-4": {"1-4", ""}, "1-5": {"1-5", ""}, "1-6": {"1-5", rowsAhead},
	} {
		v := comparison{has: setOf(t, sid+has)}
		log := f.withEarlier(t.Context(), dir, stream.Status{Executed: setOf(t, sid+"1-4")}, v.has)
		if ran, _, doubt := v.result(log, f, recoveryLog{}); !ran.Equal(setOf(t, sid+want.ran)) || doubt != want.doubt {
			t.Errorf("InnoDB has %s: got %v with the doubt %q", has, ran, doubt)
		}
	}
}
