package binlogs

import (
	"io"
	"testing"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/recovery/backup/restorer"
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

// TestUncheckedBackup: a backup test is incomplete unless the operator has asked for what it has left out.
func TestUncheckedBackup(t *testing.T) {
	for _, c := range []struct {
		how, alone, since string
		incomplete        bool
	}{
		{restorer.Ignored, "", "", false},
		{"it has no stable checksum", "", "", true},
		{restorer.Ignored, "the binlog has a gap", "", false},
		{restorer.Ignored, "the binlog has a gap", "an-earlier-backup", true},
	} {
		tested := restorer.Tested{NotCompared: []restorer.Difference{{Table: "`d`.`t`", How: c.how}}}
		tested.Alone = c.alone
		if err := uncheckedBy(tested, c.since); (err != nil) != c.incomplete ||
			c.incomplete && cli.ExitCode(err) != cli.ExitUnknown {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
