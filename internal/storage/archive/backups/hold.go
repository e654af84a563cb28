package backups

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// A hold is an empty object. It ends by itself, so its writer may be killed, and deletes nothing.
const (
	holdFor   = time.Hour
	holdEvery = 10 * time.Minute
)

// Hold keeps retention from removing a backup and its binlog, until up to an hour after release.
// It needs the permission to write. release is never nil.
func (s *Store) Hold(ctx context.Context, id string) (release func(), err error) {
	ctx, cancel := context.WithCancel(ctx)
	put := func(ctx context.Context) error { return s.mark(ctx, id, holdPrefix+newID(time.Now())) }
	if err := put(ctx); err != nil {
		cancel()
		return cancel, fmt.Errorf("mark the backup %s as in use: %w", id, err)
	}
	var renewing sync.WaitGroup
	renewing.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(holdEvery):
				attempt, end := context.WithTimeout(ctx, holdEvery/2) // it must not use up the store's patience
				_ = put(attempt)                                      // the last hold outlasts several attempts
				end()
			}
		}
	})
	return func() {
		cancel()
		renewing.Wait()
	}, nil
}
