package binlogs

import (
	"io"
	"testing"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/recovery/backup/table"
	"kingbus/internal/recovery/restore"
)

// TestLateDoubtOfTable: a doubt that shows only after the rename gives its exit code, unless it is accepted.
func TestLateDoubtOfTable(t *testing.T) {
	for accepted, fails := range map[string]bool{"dependency": false, "orphans": true} {
		r := tableRestore{backupRestore: &backupRestore{out: cli.TextTo(io.Discard), despite: &cli.Despite{}}}
		r.despite.Accept(accepted)
		err := r.report(&table.Plan{Doubts: restore.Doubts{{Kind: "dependency", Text: "a view cannot be read"}}})
		if (err != nil) != fails || fails && cli.ExitCode(err) != cli.ExitDoubt {
			t.Errorf("despite %s: got %v", accepted, err)
		}
	}
}
