package backup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/base/tempdir"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/archive/store"
)

// uploading returns a creation for a new archive.
func uploading(t *testing.T, work string) *creation {
	a := archive.New(archive.Config{Store: store.Folder(t.TempDir())})
	_, err := a.Claim(t.Context(), archive.Owner{ClusterID: 1})
	wantError(t, err, "")
	w := archive.StateWriter{Archive: a, Writer: archive.Writer{Generation: 1, Node: "n1"}}
	wantError(t, w.Put(t.Context(), archive.State{Format: formats.Backups}), "")
	c := &creation{CreateConfig: CreateConfig{WorkDir: work, Warn: func(string) {}}}
	c.to, err = backups.New(a).Begin(t.Context(), true)
	wantError(t, err, "")
	t.Cleanup(c.to.Close)
	return c
}

// failUpload makes a copy whose manifest the archive refuses. want is a part of the warning.
func failUpload(ctx context.Context, t *testing.T, c *creation, want string) keptCopy {
	var err error
	c.work, err = tempdir.New(c.WorkDir, scratch.DirPrefix)
	wantError(t, err, "")
	defer c.close()
	c.copy.Server.DataDir = filepath.Join(c.work.Path, "data")
	writeFiles(t, c.copy.Server.DataDir, "ibdata1")
	k, err := c.keep()
	wantError(t, err, "")
	var warning error
	c.Warn = func(text string) { warning = errors.New(text) }
	_, err = c.upload(ctx, k)
	wantError(t, err, "store the backup")
	wantError(t, warning, want)
	return k
}

func TestKeptCopy(t *testing.T) {
	work, ctx := t.TempDir(), t.Context()
	left := func(want int) {
		t.Helper()
		if all, _ := os.ReadDir(work); len(all) != want {
			t.Fatalf("got %v, want %d directories", all, want)
		}
	}
	c, other := uploading(t, work), uploading(t, work)
	resume := func(c *creation, want string) {
		t.Helper()
		_, err := Resume(ctx, c.to, c.CreateConfig)
		wantError(t, err, want)
	}
	interrupted, cancel := context.WithCancel(ctx)
	cancel()
	c.Unwanted = func() bool { return true }
	failUpload(interrupted, t, c, "")
	left(0)

	c.Unwanted = nil // as after SIGTERM
	k := failUpload(interrupted, t, c, "--resume --work-dir "+work)
	wantError(t, scratch.Sweep(work), "")
	other.removeKept()
	left(1)
	resume(other, "has no copy for this archive")
	wantError(t, os.Chmod(filepath.Dir(k.DataDir), 0o777), "")
	resume(c, "has no copy for this archive")
	wantError(t, os.Chmod(filepath.Dir(k.DataDir), 0o700), "")
	writeFiles(t, k.DataDir, "ibtmp1")
	resume(c, "its files have changed")
	noRecent := func() {
		t.Helper()
		next := newCreation(c.to, c.CreateConfig)
		defer next.close()
		next.ResumeWithin, next.Progress = time.Hour, func(string, string, uint64, uint64) {}
		if k, found := next.takeRecent(ctx); found {
			t.Fatalf("%s would be uploaded", k.DataDir)
		}
	}
	noRecent()
	left(1)
	c.removeKept()
	left(0)

	c.to.Began = time.Now().Add(-keptFor)
	failUpload(ctx, t, c, "--resume")
	noRecent()
	other.removeKept()
	left(0)
}
