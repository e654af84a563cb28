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
