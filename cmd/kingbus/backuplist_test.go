package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/node/archiving"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/archive/upload"
	"kingbus/test/kit/wait"
)

// storeTestedBackup stores an empty directory as a backup that has passed a test.
func storeTestedBackup(t *testing.T, settings config.Archive) backups.Manifest {
	a, _, err := archiving.FromSettings(t.Context(), settings, nil)
	if err != nil {
		t.Fatal(err)
	}
	var begun *backups.Upload
	wait.For(t, "the state in the archive", func() (err error) {
		begun, err = backups.New(a).Begin(t.Context(), false)
		return err
	})
	defer begun.Close()
	m, err := begun.Put(t.Context(), t.TempDir(), backups.Manifest{
		History: 1, Position: binlog.Position{File: "binlog.000001", Pos: 4}, Committed: time.Unix(1700000001, 0),
	}, backups.Details{}, nil)
	if err == nil {
		err = backups.New(a).PutResult(t.Context(),
			backups.Result{Backup: m.ID, Restored: m.ID, Ended: m.Ended, RestoreSeconds: 90, Tables: 2, Equal: 2})
	}
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// TestCommandsCountBackups: each command that describes the archive knows a backup, and its damage.
func TestCommandsCountBackups(t *testing.T) {
	t.Parallel()
	dir, _ := makeFolder(t)
	folder, key := t.TempDir(), writeFile(t, "key", call(t, nil, "archive", "key").stdout)
	direct := func(args ...string) []string {
		return append(args, "--archive", "file://"+folder, "--archive-identity-file", key)
	}
	var d *daemon
	start := func(want verdict.RestorableCode) { // a new leader lists the backups at once
		d = serveNode(t, dir, direct("--archive-lag", "200ms")...)
		d.awaitStatus(string(want), func(st api.Status) bool {
			return st.Verdict != nil && st.Verdict.Restorable.Code == want && st.Archive.Files == 1 &&
				st.Archive.BehindBytes == 0 && st.Archive.Settings == upload.SettingsArchived
		})
	}
	shows := func(code int, args []string, texts ...string) {
		t.Helper()
		d.want(code, texts, args...)
	}
	start(verdict.RestorableArchive)
	shows(0, direct("backup", "list"), "no backups yet")
	m := storeTestedBackup(t, config.Archive{URL: "file://" + folder, IdentityFile: key})
	d.stop()
	empty := t.TempDir()
	plan := call(t, nil, "recover", "--from-archive", "file://"+folder, "--archive-identity-file", key,
		"--data-dir", empty, "--dry-run", "--yes")
	if written, err := os.ReadDir(empty); err != nil || len(written) > 0 {
		t.Errorf("the dry run has written %v: %v", written, err)
	}
	if plan.code != 0 || !strings.Contains(plan.stdout, "restorable from") {
		t.Errorf("recover: %+v", plan)
	}

	const passed = "passed: restored in 1m30s, 2 of 2 tables equal"
	start(verdict.RestorableBackups)
	shows(0, []string{"status"}, "2023-11-14 22:13:22 to", passed)
	shows(0, direct("backup", "list"), m.ID, "last tested", passed)
	shows(0, direct("backup", "list", "--json"), `"last_proven"`)
	shows(0, direct("backup", "pin", m.ID), "stays until")
	shows(0, direct("backup", "unpin", m.ID, "--dry-run"), "would lose its pin")
	shows(0, direct("backup", "list"), "pinned")
	shows(0, direct("backup", "unpin", m.ID), "no longer pinned")
	shows(0, direct("backup", "unpin", m.ID, "--dry-run"), "is not pinned")
	shows(cli.ExitFailed, direct("backup", "pin", "yesterday"), "has no backup")
	shows(cli.ExitUsage, direct("restore", "--backup", m.ID), "restore into DIR")
	shows(cli.ExitUsage, direct("restore", "--to", "backup", "--into", t.TempDir(), "--replica"), "needs the binlog")
	other := writeFile(t, "other", call(t, nil, "archive", "key").stdout)
	shows(0, append(direct("backup", "list"), "--archive-identity-file", other), "NOTHING", m.Keys[0])
	shows(0, []string{"archive", "list"}, "1 backup,")
	shows(0, []string{"archive", "verify"}, "sizes of 1 backup")
	shows(0, direct("archive", "verify"), "read 1 of 1 backup")
	d.stop()

	if err := os.RemoveAll(filepath.Join(folder, "state")); err != nil { // as in a copy of a live archive
		t.Fatal(err)
	}
	shows(cli.ExitFailed, direct("backup", "list"), m.ID, "may be wrong", "archive verify")

	if err := os.Remove(filepath.Join(folder, "backups", m.ID, m.Pieces[0].Name)); err != nil {
		t.Fatal(err)
	}
	start(verdict.RestorableBadBackups)
	shows(0, []string{"status"}, "NO BACKUP IS USABLE", m.Pieces[0].Name)
	shows(cli.ExitFailed, direct("backup", "list"), "NOTHING", m.Pieces[0].Name)
	shows(cli.ExitDamage, []string{"archive", "verify"}, m.Pieces[0].Name)
}
