package restorer

import (
	"errors"
	"strings"
	"testing"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/archive/store"
)

// TestOlderBackups: a choice lists the old backups only after the recent ones, and tries each once, by its position.
func TestOlderBackups(t *testing.T) {
	a := archive.New(archive.Config{Store: store.Folder(t.TempDir())})
	var ids []string
	for i, age := range []struct{ began, data int }{{2, 2}, {20, 20}, {1, 30}, {40, 40}} {
		now := time.Now().UTC()
		m := backups.Manifest{
			Version: 1, Began: now.AddDate(0, 0, -age.began), Committed: now.AddDate(0, 0, -age.data), History: 1,
			Position: binlog.Position{File: "binlog.000001", Pos: uint64(100 - i)},
			Pieces:   []backups.Object{{Name: "000001.tar.zst", Size: 1}}, // it is missing, so no backup fits
			Details:  backups.Object{Name: "details.json", Size: 1},
		}
		m.ID, m.Next = m.Began.Format("20060102T150405Z-")+"aaaaaa", m.Committed
		wantError(t, a.PutSealed(t.Context(), "backups/"+m.ID+"/manifest.json", m), "")
		ids = append(ids, m.ID)
	}
	for named, want := range map[string][]string{"": ids, ids[0]: ids[:1], ids[2]: ids[2:3], ids[3]: ids[3:]} {
		from := &archived.Archive{Backups: backups.New(a), State: a.State}
		j := restoreJob{Request: Request{Backup: named}, from: from}
		wantError(t, j.listRecent(t.Context()), "")
		if len(j.left) != 1 {
			t.Errorf("%q: %d backups come first", named, len(j.left))
		}
		if _, err := j.next(t.Context()); !errors.As(err, new(noBackupError)) || len(j.passed) != len(want) {
			t.Fatalf("%q: got %v after %v", named, err, j.passed)
		}
		for i, why := range j.passed {
			if !strings.Contains(why.Error(), want[i]) {
				t.Errorf("%q: got %v, want %s", named, why, want[i])
			}
		}
	}
}

// TestForeignBackupIsLast: even an old backup of the cluster comes before that of a staging server.
func TestForeignBackupIsLast(t *testing.T) {
	a := archive.New(archive.Config{Store: store.Folder(t.TempDir())})
	var ids []string
	for i, age := range []int{2, 20, 1} {
		began := time.Now().UTC().AddDate(0, 0, -age)
		m := backups.Manifest{
			Version: 1, ID: began.Format("20060102T150405Z-") + "aaaaaa", Began: began, Committed: began, History: 1,
			Position: binlog.Position{File: "binlog.000001", Pos: uint64(100 - age)},
			Pieces:   []backups.Object{{Name: "000001.tar.zst", Size: 1}},
			Details:  backups.Object{Name: "details.json", Size: 1},
		}
		if i == 2 {
			m.Server.Role = backups.RoleForeign
		}
		wantError(t, a.PutSealed(t.Context(), "backups/"+m.ID+"/manifest.json", m), "")
		ids = append(ids, m.ID)
	}
	j := restoreJob{from: &archived.Archive{Backups: backups.New(a), State: a.State}}
	wantError(t, j.listRecent(t.Context()), "")
	if _, err := j.next(t.Context()); !errors.As(err, new(noBackupError)) || len(j.passed) != len(ids) {
		t.Fatalf("got %v after %v", err, j.passed)
	}
	for i, why := range j.passed {
		wantError(t, why, ids[i])
	}
}
