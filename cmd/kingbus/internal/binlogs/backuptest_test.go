package binlogs

import (
	"errors"
	"testing"
	"time"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/restorer"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/archive/store"
)

// TestBackupTestEndsDoubt: after the repair of a replica, the test that ends its doubt exits with 0. A test against
// a backup with the same doubt ends nothing.
func TestBackupTestEndsDoubt(t *testing.T) {
	ctx, a := t.Context(), archive.New(archive.Config{Store: store.Folder(t.TempDir())})
	_, err := a.Claim(ctx, archive.Owner{ClusterID: 1})
	leader := archive.StateWriter{Archive: a, Writer: archive.Writer{Generation: 1, Node: "n1"}}
	if err = errors.Join(err, leader.Put(ctx, archive.State{Format: formats.Backups})); err != nil {
		t.Fatal(err)
	}
	from := &archived.Archive{Backups: backups.New(a), State: a.State}
	create := func(role backups.Role) string {
		upload, err := from.Backups.Begin(ctx, true)
		if err != nil {
			t.Fatal(err)
		}
		defer upload.Close()
		m, err := upload.Put(ctx, t.TempDir(), backups.Manifest{
			Server:  backups.Server{Name: string(role), UUID: string(role), Role: role},
			History: 1, Position: binlog.Position{File: "binlog.000001", Pos: 4}, Committed: time.Now(),
		}, backups.Details{}, nil)
		if err != nil {
			t.Fatal(err)
		}
		return m.ID
	}
	exitCode := func(r backups.Result) int {
		var run backupTests
		r.Tables, r.Ended = 1, time.Now()
		run.record(ctx, from, restorer.Tested{Result: r}, false)
		if err := run.exit(&cli.Despite{}, nil); err != nil {
			t.Log(err)
			return cli.ExitCode(err)
		}
		return 0
	}
	source, wrong := create(backups.RoleSource), create(backups.RoleReplica)
	exitCode(backups.Result{Restored: source, Backup: wrong, Failure: "tables differ"})
	stillWrong := create(backups.RoleReplica)
	if got := exitCode(backups.Result{Restored: wrong, Backup: stillWrong, Equal: 1}); got != cli.ExitDoubt {
		t.Errorf("against the wrong backup, the exit code is %d", got)
	}
	if got := exitCode(backups.Result{Restored: source, Backup: create(backups.RoleReplica), Equal: 1}); got != 0 {
		t.Errorf("against the source, the exit code is %d", got)
	}
}
