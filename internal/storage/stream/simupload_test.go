package stream_test

import (
	"context"
	"log/slog"
	"time"

	"kingbus/internal/recovery/disaster"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/upload"
	"kingbus/internal/storage/stream"
)

// The simulation archives the binlog. The package upload imports stream, so only a test outside of
// stream can import both.
func init() {
	stream.SimUpload.Unarchived, stream.SimUpload.Guard = upload.Hold, upload.Guard
	stream.SimUpload.Run = func(ctx context.Context, on *stream.Stream, node string, c archive.Config,
		log *slog.Logger) {
		c.Written = func() bool { return upload.Written(on.Settings(), c.Store.String()) }
		upload.New(upload.Config{
			Archive: archive.New(c), Stream: on, Node: node, Lag: time.Second, Log: log,
			Retention: func() archive.Retention { return archive.Retention{} },
		}).Run(ctx)
	}
	stream.SimUpload.Recover = func(ctx context.Context, c archive.Config, dir string) error {
		r := disaster.Recovery{Archive: archive.New(c), Dir: dir, TakeOver: true, Progress: func(uint64, uint64) {}}
		found, err := r.Look(ctx)
		if err == nil {
			_, err = r.Begin(ctx, found)
		}
		return err
	}
}
