package upload

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"kingbus/internal/storage/archive"
)

// flushPoll is the pause between two looks of Flush at the progress.
const flushPoll = 10 * time.Millisecond

// Flush stores the newest transactions at once, and returns when the archive has all that the stream had at the call.
// Only the leader can do that. It does not wait for an upload that is failing.
func (u *Uploader) Flush(ctx context.Context) (archive.Receipt, error) {
	u.flushing.Add(1)
	defer u.flushing.Add(-1)
	for asked := time.Now(); sleep(ctx, flushPoll); {
		u.mu.Lock()
		done := u.complete.at.After(asked)
		failed := cmp.Or(u.problems[taskClaim].error, u.problems[taskParts].error)
		u.mu.Unlock()
		if ends := u.archivedEnds(u.Stream.Status()); done && len(ends) > 0 {
			owner, end := u.owner.Load(), ends[len(ends)-1]
			return archive.Receipt{ClusterID: owner.ClusterID, Generation: owner.Generation, End: end}, nil
		}
		if failed != nil {
			return archive.Receipt{}, fmt.Errorf("the leader cannot write into the archive: %w", failed)
		}
	}
	return archive.Receipt{}, fmt.Errorf("the leader is still uploading: %w", context.Cause(ctx))
}
