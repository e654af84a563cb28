package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/node/archiving"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
)

// backup compares how fast a data directory is stored in a directory, and fetched, with tar, zstd and
// age. The commands of kingbus also run servers, so this process calls their code for these two steps.
func (b *bench) backup(ctx context.Context) error {
	for _, tool := range []string{"bash", "tar", "zstd", "age"} {
		if _, err := exec.LookPath(tool); err != nil {
			return fmt.Errorf("install the reference: %w", err)
		}
	}
	t := transfer{bench: b}
	err := b.withBackup(ctx, func(u *backedUp) (err error) {
		t.key = u.bucket.key
		t.data, _, err = u.restoreInto(ctx)
		return err
	})
	if err != nil {
		return err
	}
	inDirs := func(measure func(ctx context.Context, stored, fetched string) error) func() error {
		return func() error {
			stored, fetched := b.newDir("stored"), b.newDir("fetched")
			err := errors.Join(os.Mkdir(stored, 0o700), os.Mkdir(fetched, 0o700), b.folder.settle())
			if err == nil {
				err = measure(ctx, stored, fetched)
			}
			return errors.Join(err, os.RemoveAll(stored), os.RemoveAll(fetched))
		}
	}
	return alternate(b.cfg.Runs, inDirs(t.withKingbus), inDirs(t.withTools))
}

// transfer stores and fetches a data directory.
type transfer struct {
	*bench
	data, key string
	size      uint64 // of the data; withKingbus runs first, and sets it
}

func (t *transfer) record(name string, began time.Time) {
	t.figures.add(name, mbPerSec, float64(t.size)/1e6/time.Since(began).Seconds())
}

func (t *transfer) withKingbus(ctx context.Context, stored, fetched string) error {
	a, _, err := archiving.FromSettings(ctx, config.Archive{URL: "file://" + stored, IdentityFile: t.key}, nil)
	if err != nil {
		return err
	}
	owner, err := a.Claim(ctx, archive.Owner{})
	if err != nil {
		return err
	}
	leader := archive.StateWriter{Archive: a, Writer: archive.Writer{Generation: owner.Generation, Node: "bench"}}
	if err := leader.Put(ctx, archive.State{Format: formats.Backups}); err != nil {
		return err
	}
	s, began := backups.New(a), time.Now()
	upload, err := s.Begin(ctx, false)
	if err != nil {
		return err
	}
	defer upload.Close()
	m := backups.Manifest{History: 1, Position: binlog.Position{File: "binlog.000001"}, Committed: began}
	if m, err = upload.Put(ctx, t.data, m, backups.Details{}, nil); err != nil {
		return err
	}
	t.size = m.Size
	t.record("store, kingbus", began)
	t.figures.add("size", megabytes, float64(m.Size)/1e6)
	t.figures.add("stored, kingbus", megabytes, float64(m.Stored())/1e6)
	began = time.Now()
	err = s.Get(ctx, m, fetched, nil)
	t.record("fetch, kingbus", began)
	return err
}

func (t *transfer) withTools(ctx context.Context, stored, fetched string) error {
	file := filepath.Join(stored, "data.tar.zst.age")
	for _, step := range []struct{ name, script string }{
		{"store", `tar -c -C "$1" . | zstd | age -e -i "$2" >"$3"`},
		{"fetch", `age -d -i "$2" "$3" | zstd -d | tar -x -C "$4"`},
	} {
		began := time.Now()
		cmd := exec.CommandContext(ctx, "bash", "-o", "pipefail", "-c", step.script,
			"bash", t.data, t.key, file, fetched)
		if _, err := timed(cmd); err != nil {
			return err
		}
		if err := t.folder.settle(); err != nil {
			return err
		}
		t.record(step.name+", tools", began)
	}
	st, err := os.Stat(file)
	if err == nil {
		t.figures.add("stored, tools", megabytes, float64(st.Size())/1e6)
	}
	return err
}
