package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"kingbus/internal/stream"
)

// joinLog gives the leader a log of the wanted size, by feeding it a set again and again. It also
// makes the set of a source that the leader can follow from there: only the newest file, with the
// uuid of the source. To such a server, everything earlier is purged.
func (b *bench) joinLog(ctx context.Context, leader *kingbus, sp spec) (*dataset, error) {
	var next *dataset
	err := b.withSource(ctx, sp, func(ctx context.Context, src *origin) error {
		if _, err := b.ingestInto(ctx, leader, src, "prepare"); err != nil {
			return err
		}
		if err := leader.stop(true); err != nil {
			return err
		}
		grown, err := b.grow(ctx, leader.dir, src, b.cfg.JoinGB)
		if err != nil {
			return err
		}
		next, err = b.exported(ctx, leader, src.dataset, grown.Files[len(grown.Files)-1:])
		return err
	})
	return next, err
}

// exported makes a set of files from the data folder of a stopped kingbus.
func (b *bench) exported(ctx context.Context, k *kingbus, of *dataset, files stream.Files) (*dataset, error) {
	dir := b.newDir("exported")
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	index := ""
	for _, f := range files {
		cmd := exec.CommandContext(
			ctx,
			k.b.cfg.Kingbus,
			"export",
			"--data-dir",
			k.dir,
			"--file",
			f.Name,
			"--out",
			filepath.Join(dir, f.Name),
		)
		if out, err := cmd.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("export %s: %w: %s", f.Name, err, out)
		}
		index += "./" + f.Name + "\n"
	}
	uuid, err := os.ReadFile(filepath.Join(of.dir, "auto.cnf"))
	if err != nil {
		return nil, err
	}
	if err := errors.Join(
		os.WriteFile(filepath.Join(dir, "auto.cnf"), uuid, 0o640),
		os.WriteFile(filepath.Join(dir, "binlog.index"), []byte(index), 0o640),
	); err != nil {
		return nil, err
	}
	return openSet(of.spec, dir)
}
