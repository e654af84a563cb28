package binlogs

import (
	"cmp"
	"context"
	"errors"
	"os"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/recovery/restore/standalone"
	"kingbus/internal/settings/config"
)

// roomOf returns the space to leave, by the command's own settings and those of this machine's node. The user of a
// timer may not read the latter.
func roomOf(cmd *cobra.Command, p cli.Process) *scratch.Room {
	room := &scratch.Room{}
	file, _ := cmd.Flags().GetString("config") // each command with settings has it
	for _, in := range []config.Input{{File: p.Settings}, {File: file, Environ: p.Environ}} {
		if cfg, err := cli.LoadSettings(cmd, p, in, true); err == nil && cfg.DiskReserve > room.Reserve {
			room.DataDir, room.Reserve = cfg.DataDir, cfg.DiskReserve
		}
	}
	return room
}

// guardRoom is Room.Guard for the temporary directories, and for further ones. It also returns the directory
// for standalone.Config.TempDir.
func guardRoom(
	ctx context.Context, room *scratch.Room, workDir string, more ...string,
) (_ context.Context, tempDir string, release func()) {
	workDir = cmp.Or(workDir, scratch.DefaultParent)
	_ = scratch.Sweep(workDir) // what a killed run has left must not end this one. The next sweep reports the error
	standalone.Sweep(os.TempDir())
	standalone.Sweep(workDir)
	tempDir = room.TempDir(os.TempDir(), workDir)
	ctx, release = room.Guard(ctx, append(more, workDir, tempDir)...)
	return ctx, tempDir, release
}

// noRoom returns the *scratch.NoRoom that has ended ctx, or nil.
func noRoom(ctx context.Context) error {
	if cause := context.Cause(ctx); errors.As(cause, new(*scratch.NoRoom)) {
		return cause
	}
	return nil
}
