package backup

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"

	"kingbus/internal/base/pace"
	"kingbus/internal/recovery/backup/scratch"
)

// cloneLimits returns the options with which a recipient keeps to CreateConfig.Bandwidth. They take whole MiB.
func (c *creation) cloneLimits() []string {
	if c.Bandwidth == 0 {
		return nil
	}
	mib := max(1, c.Bandwidth>>20)
	return []string{fmt.Sprint("--clone-max-data-bandwidth=", mib), fmt.Sprint("--clone-max-network-bandwidth=", mib)}
}

// limited returns a function that runs mariadb-backup within CreateConfig.Bandwidth, by reading its output slowly.
//
// The tool's own --throttle counts reads instead of bytes. With it, each small file would prolong the lock at the
// end of the copy as much as 10 MiB.
//
// RocksDB always needs this stream. Otherwise, the copy would have hard links to the files of the server.
func (c *creation) limited(ctx context.Context, tool scratch.Command, d *donor) (run func() error, _ error) {
	if c.Bandwidth == 0 && !d.plugins.Has("rocksdb") {
		return func() error { return tool.Run(ctx) }, nil
	}
	mbstream, err := c.copy.Server.Program.Tool("mbstream")
	if err != nil {
		return nil, fmt.Errorf("%w. Install the package mariadb-backup", err)
	}
	return func() error { return c.stream(ctx, tool, mbstream) }, nil
}

func (c *creation) stream(ctx context.Context, tool scratch.Command, mbstream string) error {
	if err := os.Mkdir(c.copy.Server.DataDir, 0o700); err != nil {
		return err
	}
	if err := tool.Owner.Take(c.copy.Server.DataDir); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	from, to := io.Pipe()
	tool.Args, tool.Stdout = append(slices.Clip(tool.Args), "--stream=mbstream"), to
	if c.Bandwidth > 0 { // with one thread for the data, the redo log gets every second turn
		tool.Args = append(tool.Args, "--parallel=1")
	}
	unpack := scratch.Command{
		Path: mbstream, Owner: tool.Owner, Writable: tool.Writable, Args: []string{"-x", "-C", c.copy.Server.DataDir},
		Stdin: pace.New(c.Bandwidth).Reader(ctx, from),
	}
	unpacked := make(chan struct{})
	defer context.AfterFunc(ctx, func() { _ = from.Close() })()
	go func() {
		defer close(unpacked)
		if err := unpack.Run(ctx); err != nil {
			cancel(err)
		}
		_ = from.Close() // never fails
	}()
	if err := tool.Run(ctx); err != nil {
		cancel(err)
	}
	_ = to.Close() // never fails
	<-unpacked
	return context.Cause(ctx)
}
