package backup

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"kingbus/internal/recovery/backup/datacopy"
	"kingbus/internal/recovery/backup/scratch"
)

// PreviewDirectory judges the files of cfg.FromDir, and changes nothing. It returns the names of the logs and the
// settings that Create would remove there.
func PreviewDirectory(ctx context.Context, cfg CreateConfig) (removed []string, _ error) {
	program, err := scratch.Find(ctx, cfg.Mysqld)
	if err != nil {
		return nil, err
	}
	dir, f, err := cfg.judgeDirectory(ctx, program)
	if err != nil {
		return nil, err
	}
	if err := program.Opens(f.Version); err != nil {
		return nil, err
	}
	return scratch.MatchingFiles(dir, slices.Concat(f.LogPatterns, datacopy.MachineFiles)...)
}

// judgeDirectory returns the real path of a user's copy, and what its files show. It changes nothing.
func (c CreateConfig) judgeDirectory(
	ctx context.Context, program scratch.Program,
) (dir string, f datacopy.Files, err error) {
	if dir, err = filepath.EvalSymlinks(c.FromDir); err == nil {
		dir, err = filepath.Abs(dir)
	}
	if err != nil {
		return "", f, fmt.Errorf("--from-dir: %w", err)
	}
	if !c.Confirmed {
		if err := datacopy.RefuseMachines(ctx, dir, "", program); err != nil {
			return "", f, err
		}
	}
	if f, err = datacopy.ReadFiles(dir); err != nil {
		return "", f, err
	}
	if err := datacopy.CheckConfined(c.RunAs, f.Version); err != nil {
		return "", f, err
	}
	return dir, f, c.refuse(f.Doubt)
}

// takeDirectory judges a user's copy. Only then does it change the copy, so that it starts without a binlog.
func (c *creation) takeDirectory(ctx context.Context) error {
	dir, f, err := c.judgeDirectory(ctx, c.copy.Server.Program)
	if err != nil {
		return err
	}
	if err := scratch.CheckWritable(dir); err != nil {
		return err
	}
	if scratch.Keyring(dir) != "" && !c.to.Encrypted() {
		return errPlainKeys
	}
	if err := c.begin(f.Version, dir); err != nil {
		return err
	}
	if err := c.Room.Need(dir, 256<<20); err != nil { // for a new redo log
		return err
	}
	if err := c.copy.JudgeFiles(ctx, &f); err != nil {
		return err
	}
	if err := c.refuse(cmp.Or(f.Doubt, c.copy.Settings.Doubt(time.Time{}))); err != nil {
		return err
	}
	if err := c.copy.AwaitLast(ctx); err != nil {
		return err
	}
	if text := f.Condition(); text != "" {
		c.Progress(text, "", 0, 0)
	}
	return c.copy.Recover(ctx, dir, f, "")
}
